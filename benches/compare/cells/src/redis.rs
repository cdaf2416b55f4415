//! Redis: beside the crate `idempotent`, and a lock by hand.

use std::rc::Rc;
use std::sync::Arc;

use quorate_cells_redis::RedisCells;
use quorate_test_servers::Redis;
use redis::Client;
use tokio::sync::Mutex;

use crate::Result;
use crate::measure::Table;
use crate::ours::{Held, layer, pay};

const RENEW: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then \
    return redis.call('PEXPIRE', KEYS[1], 10000) end \
    return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', 10000)";

/// Starts the server of all systems. It persists nothing, because an fsync for each write would
/// hide the differences between the clients.
pub(crate) fn server() -> Option<Redis> {
    Redis::start_with(&["--appendonly", "no"])
}

pub(crate) async fn tables(server: &Redis) -> Result<[Table; 3]> {
    let client = Client::open(server.url())?;
    let connection = client.get_connection_manager().await?;
    let cells = RedisCells::new(connection.clone(), "cells:").accept_lost_writes();
    let store = Arc::new(cells.await?);
    let layer = layer(store.clone());
    pay(&layer, "known").await;
    let held = Rc::new(Mutex::new(Held::acquire(store).await));

    let once = layer.clone();
    let mut key = 0;
    let new = Table::new("Redis, a new key").system("quorate", move || {
        key += 1;
        let once = once.clone();
        let key = key.to_string();
        async move { assert!(!pay(&once, &key).await) }
    });
    let replay = Table::new("Redis, a replay").system("quorate", move || {
        let once = layer.clone();
        async move { assert!(pay(&once, "known").await) }
    });
    #[cfg(feature = "idempotent")]
    let (new, replay) = with_idempotent(client, new, replay).await?;

    // Quorate also sends only the hash of its script.
    let load = redis::cmd("SCRIPT").arg("LOAD").arg(RENEW).take();
    let hash: String = load.query_async(&mut connection.clone()).await?;
    let renew = Rc::new(
        redis::cmd("EVALSHA")
            .arg(hash)
            .arg(1)
            .arg("lock")
            .arg("ann")
            .take(),
    );
    let renewal = Table::new("Redis, a renewal of a lock")
        .system("quorate", move || {
            let held = held.clone();
            async move { held.lock().await.renew().await }
        })
        .system("by hand", move || {
            let mut connection = connection.clone();
            let renew = renew.clone();
            async move {
                let renewed = renew.exec_async(&mut connection).await;
                renewed.expect("the server is up");
            }
        });
    Ok([new, replay, renewal])
}

#[cfg(feature = "idempotent")]
async fn with_idempotent(client: Client, new: Table, replay: Table) -> Result<(Table, Table)> {
    use idempotent::middleware::IdempotencyLayer;
    use idempotent::valkey::ValkeyStore;

    let store = ValkeyStore::with_client(client).try_build().await?;
    let layer = IdempotencyLayer::new(store).scope(|_| Some("ann".to_owned()));
    let service = tower::Layer::layer(&layer, crate::ours::handler());
    pay(&service, "known").await;
    let once = service.clone();
    let mut key = 0;
    let new = new.system("idempotent", move || {
        key += 1;
        let once = once.clone();
        let key = key.to_string();
        async move { assert!(!pay(&once, &key).await) }
    });
    let replay = replay.system("idempotent", move || {
        let once = service.clone();
        async move { assert!(pay(&once, "known").await) }
    });
    Ok((new, replay))
}
