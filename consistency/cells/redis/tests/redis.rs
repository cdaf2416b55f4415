//! Cells on private Redis servers.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::{CellError, CellStore, Swap, Swapped, Version, contract, settle};
use quorate_cells_redis::{RedisCells, SetupError};
use quorate_test_servers::{Cut, Proxy, Redis};
use redis::RedisResult;
use redis::aio::ConnectionManager;

async fn connect(port: u16) -> ConnectionManager {
    let client = redis::Client::open(("127.0.0.1", port)).expect("a valid address");
    let connection = client.get_connection_manager().await;
    connection.expect("the server accepts connections")
}

async fn command(connection: &mut ConnectionManager, words: &str) -> RedisResult<String> {
    let mut words = words.split(' ');
    let mut command = redis::cmd(words.next().expect("a command"));
    words.for_each(|word| {
        command.arg(word);
    });
    command.query_async(connection).await
}

async fn setup() -> Option<(Redis, ConnectionManager, RedisCells<ConnectionManager>)> {
    let server = Redis::start()?;
    let connection = connect(server.port()).await;
    let cells = RedisCells::new(connection.clone(), "cells:").await;
    Some((
        server,
        connection,
        cells.expect("noeviction is the default"),
    ))
}

#[track_caller]
fn done(answer: Result<Swapped, CellError>) -> Version {
    match answer {
        Ok(Swapped::Done { version, .. }) => version,
        other => panic!("expected Done, got {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract() {
    let Some((_server, _, cells)) = setup().await else {
        return;
    };
    let largest = RedisCells::<ConnectionManager>::MAX_VALUE_BYTES;
    let checked = contract::check(Arc::new(cells), largest, async || {}).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_that_lose_or_hide_cells_are_refused() -> RedisResult<()> {
    let Some((server, mut connection, cells)) = setup().await else {
        return Ok(());
    };
    // After a restart or a failover, the server does not know the scripts.
    let created = Swap::new("key", None, "value").keep_for(Duration::MAX);
    let version = done(cells.swap(&created).await);
    command(&mut connection, "SCRIPT FLUSH").await?;
    let replaced = Swap::new("key", Some(version), "other");
    done(cells.swap(&replaced).await);

    // A full server refuses writes, and still answers reads.
    command(&mut connection, "CONFIG SET maxmemory 1").await?;
    let refused = cells.swap(&Swap::new("full", None, "value")).await;
    assert!(matches!(refused, Err(CellError::NotDone(_))), "{refused:?}");
    let seen = cells.load(b"key").await.expect("reads work");
    assert_eq!(seen.entry.expect("it exists").value, "other");
    // A replay of an idempotency key begins with this write.
    let known = cells.swap(&Swap::new("key", None, "again")).await;
    let found = matches!(&known, Ok(Swapped::Conflict(Some(seen))) if seen.entry.is_some());
    assert!(found, "{known:?}");
    command(&mut connection, "CONFIG SET maxmemory 0").await?;

    command(&mut connection, "SET cells:other text").await?;
    let other = cells.load(b"other").await;
    assert!(matches!(other, Err(CellError::NotDone(_))), "{other:?}");

    for policy in ["allkeys-lru", "volatile-ttl"] {
        let set = format!("CONFIG SET maxmemory-policy {policy}");
        command(&mut connection, &set).await?;
        let refused = RedisCells::new(connection.clone(), "cells:").await;
        assert!(matches!(refused, Err(SetupError::Evicts { .. })));
    }

    let primary = Redis::start().expect("it is installed");
    let follow = format!("REPLICAOF 127.0.0.1 {}", primary.port());
    command(&mut connection, &follow).await?;
    let read = cells.load(b"key").await;
    assert!(matches!(read, Err(CellError::NotDone(_))), "{read:?}");
    let write = cells.swap(&replaced).await;
    assert!(matches!(write, Err(CellError::NotDone(_))), "{write:?}");
    let create = cells.swap(&created).await;
    assert!(matches!(create, Err(CellError::NotDone(_))), "{create:?}");
    drop(server);
    Ok(())
}

/// Needs Redis 7 or Valkey.
#[tokio::test(flavor = "multi_thread")]
async fn creating_a_cell_needs_no_script_and_is_unknown_without_the_time() -> RedisResult<()> {
    let Some((_server, mut connection, cells)) = setup().await else {
        return Ok(());
    };
    command(&mut connection, "ACL SETUSER default -@scripting -time").await?;
    let create = Swap::new("key", None, "value");
    let written = cells.swap(&create).await;
    assert!(matches!(written, Err(CellError::Unknown(_))), "{written:?}");
    command(&mut connection, "ACL SETUSER default +time").await?;
    done(cells.swap(&create).await);
    let second = cells.swap(&Swap::new("key", None, "other")).await;
    let Ok(Swapped::Conflict(Some(seen))) = second else {
        panic!("expected a conflict, got {second:?}");
    };
    assert_eq!(seen.entry.expect("it exists").value, "value");
    Ok(())
}

/// One writer alone never meets a conflict with itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_whose_answer_was_lost_is_done_once() {
    let Some((server, _, direct)) = setup().await else {
        return;
    };
    let proxy = Proxy::start(server.port());
    let cells = RedisCells::without_check(connect(proxy.port()).await, "cells:");
    let cuts = [Cut::BeforeRequest, Cut::BeforeAnswer, Cut::WithinAnswer];
    let mut version = None;
    for (number, cut) in cuts.into_iter().cycle().take(9).enumerate() {
        let swap = Swap::new("cut", version, number.to_string());
        proxy.cut("cells:cut", cut);
        version = Some(done(settle(&cells, &swap, Duration::from_secs(60)).await));
        assert_eq!(proxy.planned(), 0);
        let seen = direct.load(b"cut").await.expect("the server is up");
        assert_eq!(seen.entry.expect("it was written").value, swap.value);
    }
}
