//! Quorate's `Member`, with its default settings.

mod clients;
pub mod groups;
mod memory;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use quorate_compare_system::harness::{self, Part, Task};
use quorate_compare_system::{Place, Store};
use quorate_raft::{App, Member, NodeId, ReadLevel, Role, Settings, StoreError, Stored};
use quorate_raft_node::Config;
use serde::{Deserialize, Serialize};

pub fn run(place: &Place) -> Result<()> {
    match place.part {
        Part::Node => harness::run(place, start::<Map>),
        Part::Clients(1) => harness::run(place, async |place| clients::connect(place)),
        Part::Clients(count) => harness::run(place, async |place| clients::Pool::new(place, count)),
        Part::InMemory(threads) => harness::run_in_memory(place, threads, memory::start),
    }
}

/// Quorate always has its default timeouts.
pub fn timeouts(_are_default: bool) -> String {
    let shortest = Config::new(NodeId(1), [NodeId(1)])
        .election_timeout
        .as_millis();
    format!("election timeout {shortest}–{} ms", 2 * shortest)
}

pub trait State: Stored<Command = (u64, Bytes), Response = ()> {
    /// Whether [`State::get`] can wait for the disk, which rules out [`Member::read_inline`].
    const CAN_BLOCK: bool;

    fn get(&self, key: u64) -> Result<Bytes>;
}

/// The state in memory. A clone is cheap.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Map(imbl::OrdMap<u64, Bytes>);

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
    const CAN_BLOCK: bool = false;

    fn get(&self, key: u64) -> Result<Bytes> {
        self.0.get(&key).cloned().context("the key is missing")
    }
}

pub struct Running<S: State>(Member<S>);

pub async fn start<S: State>(place: &Place) -> Result<Running<S>> {
    Ok(Running(Member::start(settings(place)).await?))
}

fn settings(place: &Place) -> Settings {
    let mut settings = Settings::new(NodeId(place.id), &place.folder, place.own().listen);
    let address = |id| place.of(id).advertised.to_string();
    settings.advertise = Some(address(place.id));
    settings.founders = (1..=3).map(|id| (NodeId(id), address(id))).collect();
    settings
}

impl<S: State> Store for Running<S> {
    async fn leads(&self) -> Result<bool> {
        Ok(self.0.status().raft.role == Role::Leader)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        Ok(self.0.write((key, value)).await?)
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        let results = self.0.write_many(pairs).await;
        Ok(results.into_iter().collect::<Result<(), _>>()?)
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        let level = if is_linearizable {
            ReadLevel::Linearizable
        } else {
            ReadLevel::Local
        };
        let view = move |state: &S, _| state.get(key);
        if S::CAN_BLOCK {
            self.0.read(level, view).await?
        } else {
            self.0.read_inline(level, view).await?
        }
    }

    async fn perform(&self, task: Task) -> Result<()> {
        ensure!(
            matches!(task, Task::LeaseRead),
            "a member cannot perform {task:?}"
        );
        Ok(self.0.read(ReadLevel::Lease, |_: &S, _| ()).await?)
    }
}
