//! Quorate's `Member`, with its default settings.

use anyhow::{Context, Result};
use bytes::Bytes;
use quorate_raft::{App, Member, NodeId, ReadLevel, Role, Settings, StoreError, Stored};
use serde::{Deserialize, Serialize};

use super::Store;
use crate::node::Place;

pub trait State: Stored<Command = (u64, Bytes), Response = ()> {
    fn get(&self, key: u64) -> Result<Bytes>;
}

/// The state in memory, also of openraft. A clone is cheap.
#[derive(Clone, Default, Deserialize, Serialize)]
pub struct Map(pub imbl::OrdMap<u64, Bytes>);

impl App for Map {
    type Command = (u64, Bytes);
    type Response = ();

    fn apply(&mut self, (key, value): (u64, Bytes)) -> Result<(), StoreError> {
        self.0.insert(key, value);
        Ok(())
    }

    fn cheap_copy(&self) -> Option<Self> {
        Some(self.clone())
    }
}

impl State for Map {
    fn get(&self, key: u64) -> Result<Bytes> {
        self.0.get(&key).cloned().context("the key is missing")
    }
}

pub async fn start<S: State>(place: &Place) -> Result<Member<S>> {
    let mut settings = Settings::new(NodeId(place.id), &place.folder, place.own().listen);
    let address = |id| place.of(id).advertised.to_string();
    settings.advertise = Some(address(place.id));
    settings.founders = (1..=3).map(|id| (NodeId(id), address(id))).collect();
    Ok(Member::start(settings).await?)
}

impl<S: State> Store for Member<S> {
    async fn leads(&self) -> Result<bool> {
        Ok(self.status().raft.role == Role::Leader)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        Ok(self.write((key, value)).await?)
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        let results = self.write_many(pairs).await;
        Ok(results.into_iter().collect::<Result<(), _>>()?)
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        let level = if is_linearizable {
            ReadLevel::Linearizable
        } else {
            ReadLevel::Local
        };
        self.read_inline(level, move |state, _| state.get(key))
            .await?
    }
}
