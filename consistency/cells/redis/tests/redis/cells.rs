//! Reads and writes on one server.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use quorate_cells::{CellError, CellStore, Swap, Swapped, Version, contract, settle};
use quorate_cells_redis::{RedisCells, SetupError};
use quorate_test_kit::{Cut, PATIENCE, Proxy};
use quorate_test_servers::Redis;
use redis::aio::{ConnectionLike, ConnectionManager};
use redis::{Cmd, Pipeline, RedisError, RedisFuture, RedisResult, ServerErrorKind, Value};

use crate::support::{cells_on, command, done, setup};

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
    let Some((server, connection, cells)) = setup().await else {
        return Ok(());
    };
    // After a restart or a failover, the server does not know the scripts.
    let created = Swap::new("key", None, "value").keep_for(Duration::MAX);
    let version = done(cells.swap(&created).await);
    command(&connection, "SCRIPT FLUSH").await?;
    let replaced = Swap::new("key", Some(version), "other");
    done(cells.swap(&replaced).await);

    // A full server refuses writes, and still answers reads.
    command(&connection, "CONFIG SET maxmemory 1").await?;
    let refused = cells.swap(&Swap::new("full", None, "value")).await;
    assert!(matches!(refused, Err(CellError::NotDone(_))), "{refused:?}");
    let seen = cells.load(b"key").await.expect("reads work");
    assert_eq!(seen.entry.expect("it exists").value, "other");
    // A replay of an idempotency key begins with this write.
    let known = cells.swap(&Swap::new("key", None, "again")).await;
    let found = matches!(&known, Ok(Swapped::Conflict(Some(seen))) if seen.entry.is_some());
    assert!(found, "{known:?}");
    command(&connection, "CONFIG SET maxmemory 0").await?;

    command(&connection, "SET cells:other text").await?;
    let other = cells.load(b"other").await;
    assert!(matches!(other, Err(CellError::NotDone(_))), "{other:?}");

    for policy in ["allkeys-lru", "volatile-ttl"] {
        let set = format!("CONFIG SET maxmemory-policy {policy}");
        command(&connection, &set).await?;
        let refused = RedisCells::new(connection.clone(), "cells:").await;
        assert!(matches!(refused, Err(SetupError::Evicts { .. })));
    }

    let primary = Redis::start().expect("it is installed");
    let follow = format!("REPLICAOF 127.0.0.1 {}", primary.port());
    command(&connection, &follow).await?;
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
    let Some((_server, connection, cells)) = setup().await else {
        return Ok(());
    };
    command(&connection, "ACL SETUSER default -@scripting -time").await?;
    let create = Swap::new("key", None, "value");
    let written = cells.swap(&create).await;
    assert!(matches!(written, Err(CellError::Unknown(_))), "{written:?}");
    command(&connection, "ACL SETUSER default +time").await?;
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
    let cells = cells_on(proxy.port()).await;
    let cuts = [Cut::BeforeRequest, Cut::BeforeAnswer, Cut::WithinAnswer];
    let mut version = None;
    for (number, cut) in cuts.into_iter().cycle().take(9).enumerate() {
        let swap = Swap::new("cut", version, number.to_string());
        proxy.cut("cells:cut", cut);
        version = Some(done(settle(&cells, &swap, PATIENCE).await));
        assert_eq!(proxy.planned(), 0);
        let seen = direct.load(b"cut").await.expect("the server is up");
        assert_eq!(seen.entry.expect("it was written").value, swap.value);
    }
}

/// Acts like a `ClusterConnection` that loses an answer, sends the command again, and returns the
/// error of that copy.
#[derive(Clone)]
struct Resending {
    connection: ConnectionManager,
    error: RedisError,
    fails: Arc<AtomicBool>,
}

impl Resending {
    fn last_answer<T>(&self, first: RedisResult<T>) -> RedisResult<T> {
        if self.fails.load(SeqCst) {
            Err(self.error.clone())
        } else {
            first
        }
    }
}

impl ConnectionLike for Resending {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(async {
            let first = self.connection.req_packed_command(command).await;
            self.last_answer(first)
        })
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        commands: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        Box::pin(async move {
            let first = self.connection.req_packed_commands(commands, offset, count);
            let first = first.await;
            self.last_answer(first)
        })
    }

    fn get_db(&self) -> i64 {
        self.connection.get_db()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_unknown_if_the_connection_may_have_sent_it_twice() {
    let Some((_server, connection, direct)) = setup().await else {
        return;
    };
    let errors: [RedisError; 3] = [
        (ServerErrorKind::ClusterDown.into(), "the cluster is down").into(),
        (ServerErrorKind::ReadOnly.into(), "this is a replica").into(),
        std::io::Error::from(std::io::ErrorKind::ConnectionRefused).into(),
    ];
    // Without `INFO`, `new` cannot see that its connection leads to a cluster.
    let denied = command(&connection, "ACL SETUSER default -info").await;
    denied.expect("the server is up");
    let cases = errors.map(|error| [(error.clone(), false), (error, true)]);
    for (error, is_given) in cases.concat() {
        let key = format!("{error} {is_given}");
        let fails = Arc::new(AtomicBool::new(false));
        let resending = Resending {
            connection: connection.clone(),
            error,
            fails: fails.clone(),
        };
        let cells = if is_given {
            RedisCells::new(resending, "cells:")
        } else {
            RedisCells::connect_cluster(move || ready(Ok(resending.clone())), "cells:")
        };
        let cells = cells.accept_lost_writes().await.expect("it connects");
        let mut version = None;
        for value in ["created", "replaced"] {
            let swap = Swap::new(key.clone(), version, value);
            // The server must know the script.
            let other = Swap::new("other", Some(Version(1)), "");
            let swapped = direct.swap(&other).await.expect("the server is up");
            assert!(matches!(swapped, Swapped::Conflict(_)));
            fails.store(true, SeqCst);
            let answer = cells.swap(&swap).await;
            let seen = direct.load(&swap.key).await.expect("the server is up");
            assert_eq!(seen.entry.expect("it was written").value, value);
            assert!(matches!(answer, Err(CellError::Unknown(_))), "{answer:?}");
            fails.store(false, SeqCst);
            version = Some(done(cells.swap(&swap).await));
        }
    }
}
