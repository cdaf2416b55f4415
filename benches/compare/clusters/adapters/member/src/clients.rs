//! `Client`s of Quorate's `Member`, with their default settings. They only write.

use std::sync::Mutex;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use quorate_compare_system::{Place, Store};
use quorate_raft::{Client, ClientSettings};

use crate::Map;

pub struct Writer(Client<Map>);

pub fn connect(place: &Place) -> Result<Writer> {
    let mut addresses = place.all.map(|node| node.advertised);
    addresses.rotate_left(place.id as usize - 1);
    Ok(Writer(Client::new(ClientSettings::new(addresses))?))
}

impl Store for Writer {
    async fn leads(&self) -> Result<bool> {
        Ok(false)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        Ok(self.0.write((key, value)).await?)
    }

    async fn get(&self, _: u64, _: bool) -> Result<Bytes> {
        bail!("a client only writes")
    }
}

/// Idle clients that share nothing. Each has one write at a time.
pub struct Pool(Mutex<Vec<Writer>>);

impl Pool {
    pub fn new(place: &Place, count: usize) -> Result<Self> {
        let clients = (0..count).map(|_| connect(place));
        Ok(Self(Mutex::new(clients.collect::<Result<_>>()?)))
    }
}

impl Store for Pool {
    async fn leads(&self) -> Result<bool> {
        Ok(false)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        let client = self.0.lock().unwrap().pop().context("no client is idle")?;
        let result = client.put(key, value).await;
        self.0.lock().unwrap().push(client);
        result
    }

    async fn get(&self, _: u64, _: bool) -> Result<Bytes> {
        bail!("a client only writes")
    }
}
