//! Leases and cells while Redis restarts from an older file, and while Sentinel fails over.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::{CellStore, Swap, Swapped, WriteId, settle};
use quorate_cells_redis::RedisCells;
use quorate_leases::AtomicFence;
use quorate_leases_tokio::{Lease, Leases};
use quorate_test_kit::{PATIENCE, eventually, soon, until};
use quorate_test_servers::{Redis, Sentinel};
use redis::aio::{ConnectionManager, MultiplexedConnection};
use redis::{RedisResult, Role};
use tokio::time::sleep;

use crate::support::{cells_on, command, connect, done, query, setup};

/// For a holder that must notice its loss soon.
const SHORT: Duration = Duration::from_secs(2);
/// For a holder that must keep its lease until the test ends.
const LONG: Duration = Duration::from_secs(600);

/// A resource outside Redis, behind a fence. It lists who has written.
#[derive(Default)]
struct Resource(Mutex<(AtomicFence, String)>);

impl Resource {
    /// Writes without asking whether the lease is held, like a process that was paused after
    /// asking.
    fn write(&self, holder: char, lease: &Lease) {
        let (fence, writers) = &mut *self.0.lock().expect("no panic");
        if fence.check_and_raise(lease.token()).is_ok() {
            writers.push(holder);
        }
    }

    fn writers(&self) -> String {
        self.0.lock().expect("no panic").1.clone()
    }
}

async fn acquire(cells: impl CellStore + 'static, ttl: Duration) -> Lease {
    let leases = Leases::new(cells).with_ttl(ttl);
    eventually("a grant", async || leases.acquire("job").await.ok()).await
}

/// The old holder `a` still has a grant that the store has lost, and `b` has the next one.
fn only_the_next_holder_writes(a: &Lease, b: &Lease) {
    assert!(b.token() > a.token(), "{} after {}", b.token(), a.token());
    let resource = Resource::default();
    for (holder, lease) in [('A', a), ('B', b), ('A', a), ('B', b)] {
        resource.write(holder, lease);
    }
    assert_eq!(resource.writers(), "ABB");
}

async fn restart_from_a_file_that_lacks(grants: usize) {
    let Some((server, _, cells)) = setup().await else {
        return;
    };
    done(cells.swap(&Swap::new("kept", None, "value")).await);
    let mut tokens = Vec::new();
    let mut saved = None;
    for _ in 0..grants {
        let lease = acquire(cells.clone(), SHORT).await;
        tokens.push(lease.token());
        lease.release().await;
        saved.get_or_insert_with(|| server.save());
    }
    let a = acquire(cells.clone(), SHORT).await;
    done(cells.swap(&Swap::new("request", None, "ran")).await);

    let server = server.restart_from(&saved.expect("there was a grant"));
    let restarted = cells_on(server.port()).await;
    let kept = restarted.load(b"kept").await.expect("the server is up");
    assert!(kept.entry.is_some(), "the server has not loaded the file");
    let b = acquire(restarted.clone(), LONG).await;
    assert!(tokens.iter().all(|token| b.token() > *token), "{tokens:?}");
    only_the_next_holder_writes(&a, &b);
    soon("the end of A's lease", a.lost()).await;
    // A's release must leave B's grant alone.
    a.release().await;
    let third = Leases::new(restarted.clone()).try_acquire("job").await;
    assert!(third.expect("the server is up").is_none());
    assert!(b.is_held());

    // A lost cell can be created again, so an idempotency key would run again.
    done(restarted.swap(&Swap::new("request", None, "ran")).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_holder_writes_after_a_restart_that_loses_one_grant() {
    restart_from_a_file_that_lacks(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_holder_writes_after_a_restart_that_loses_several_grants() {
    restart_from_a_file_that_lacks(3).await;
}

/// A primary, its replica and their Sentinel.
struct Group {
    old: Redis,
    new: Redis,
    sentinel: Sentinel,
    to_old: ConnectionManager,
    to_sentinel: ConnectionManager,
}

impl Group {
    async fn start() -> Option<Self> {
        let (old, to_old, _) = setup().await?;
        let new = old.replica()?;
        replica_has_caught_up(&to_old).await;
        let sentinel = Sentinel::start("main", &old)?;
        let to_sentinel = connect(sentinel.port()).await;
        // Sentinel demotes the old primary after four publish periods, and rests for 30 s after a
        // pause of its process.
        let times = "SENTINEL DEBUG PUBLISH-PERIOD 600000 TILT-TRIGGER 600000 INFO-PERIOD 500";
        command(&to_sentinel, times).await.expect("needs Redis 7");
        Some(Self {
            old,
            new,
            sentinel,
            to_old,
            to_sentinel,
        })
    }

    /// The recipe in the crate's docs.
    async fn cells(&self) -> RedisCells<MultiplexedConnection> {
        let connected = async || {
            let sentinels = vec![self.sentinel.url()];
            let connect = move || {
                let sentinel = redis::sentinel::Sentinel::build(sentinels.clone());
                async move {
                    let primary = sentinel?.async_master_for("main", None).await?;
                    primary.get_multiplexed_async_connection().await
                }
            };
            RedisCells::connect(connect, "cells:").await.ok()
        };
        eventually("a connection to the primary", connected).await
    }

    async fn fail_over(&self) {
        let switched = async || {
            let primary = query(&self.to_sentinel, "SENTINEL MASTER main").await;
            let primary: BTreeMap<String, String> = primary.expect("Sentinel is up");
            if primary["port"] == self.new.port().to_string() {
                return Some(());
            }
            if !primary["flags"].contains("failover_in_progress") {
                // Fails until Sentinel has heard from the replica.
                let _ = command(&self.to_sentinel, "SENTINEL FAILOVER main").await;
            }
            None
        };
        eventually("the end of the failover", switched).await;
    }
}

async fn replica_has_caught_up(primary: &ConnectionManager) {
    let caught_up = async || match query(primary, "ROLE").await {
        Ok(Role::Primary {
            replication_offset,
            replicas,
        }) => (replicas.first()?.replication_offset as u64 == replication_offset).then_some(()),
        other => panic!("expected a primary, got {other:?}"),
    };
    eventually("a replica that has caught up", caught_up).await;
}

/// Creates cells until `stops` is set, and lists those that were acknowledged.
async fn write(cells: impl CellStore, written: Arc<Mutex<Vec<Swap>>>, stops: Arc<AtomicBool>) {
    while !stops.load(SeqCst) {
        let swap = new_cell();
        if let Ok(Swapped::Done { .. }) = cells.swap(&swap).await {
            written.lock().expect("no panic").push(swap);
        }
        sleep(Duration::from_millis(5)).await;
    }
}

fn new_cell() -> Swap {
    Swap::new(format!("{:?}", WriteId::random()), None, "value")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_failover_as_in_the_readme_loses_no_write() -> RedisResult<()> {
    let Some(group) = Group::start().await else {
        return Ok(());
    };
    let resource = Resource::default();
    let a = acquire(group.cells().await, LONG).await;
    resource.write('A', &a);
    let followed = Arc::default();
    let stayed = Arc::default();
    let stops = Arc::default();
    let follows = group.cells().await;
    let stays = cells_on(group.old.port()).await;
    let writers = [
        tokio::spawn(write(follows, Arc::clone(&followed), Arc::clone(&stops))),
        tokio::spawn(write(stays, Arc::clone(&stayed), Arc::clone(&stops))),
    ];
    let count = |written: &Mutex<Vec<Swap>>| written.lock().expect("no panic").len();
    let both_write = || count(&followed) > 0 && count(&stayed) > 0;
    until("writes of both clients", both_write).await;

    command(&group.to_old, "CLIENT PAUSE 600000 WRITE").await?;
    replica_has_caught_up(&group.to_old).await;
    group.fail_over().await;
    let follow = format!("REPLICAOF 127.0.0.1 {}", group.new.port());
    command(&group.to_old, &follow).await?;
    command(&group.to_old, "CLIENT UNPAUSE").await?;

    let before = count(&followed);
    let writes_again = || count(&followed) > before + 1;
    until("writes on the new primary", writes_again).await;
    stops.store(true, SeqCst);
    for writer in writers {
        writer.await.expect("no panic");
    }
    let primary = cells_on(group.new.port()).await;
    for written in [followed, stayed] {
        let written = written.lock().expect("no panic").clone();
        for swap in written {
            let seen = primary.load(&swap.key).await.expect("it is up");
            assert!(seen.entry.is_some(), "{:?} was lost", swap.key);
        }
    }

    let other = Leases::new(primary.clone()).try_acquire("job").await;
    assert!(other.expect("it is up").is_none() && a.is_held());
    resource.write('A', &a);
    let token = a.token();
    // B gets the lease only if A's release finds the new primary.
    a.release().await;
    let b = acquire(primary, LONG).await;
    resource.write('B', &b);
    assert!(b.token() > token);
    assert_eq!(resource.writers(), "AAB");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_holder_writes_after_a_failover_that_loses_a_grant() -> RedisResult<()> {
    let Some(group) = Group::start().await else {
        return Ok(());
    };
    let follows = group.cells().await;
    let stays = cells_on(group.old.port()).await;
    acquire(stays.clone(), SHORT).await.release().await;
    replica_has_caught_up(&group.to_old).await;
    group.fail_over().await;

    // Both servers are primaries until Sentinel demotes the old one.
    let a = acquire(stays, SHORT).await;
    let b = acquire(group.cells().await, LONG).await;
    only_the_next_holder_writes(&a, &b);

    command(&group.to_sentinel, "SENTINEL DEBUG PUBLISH-PERIOD 100").await?;
    let demoted = async || match query(&group.to_old, "ROLE").await {
        Ok(Role::Replica { .. }) => Some(()),
        _ => None,
    };
    eventually("the demotion of the old primary", demoted).await;
    soon("the end of A's lease", a.lost()).await;
    assert!(b.is_held());
    let swap = new_cell();
    done(settle(&follows, &swap, PATIENCE).await);
    let seen = cells_on(group.new.port()).await.load(&swap.key).await;
    assert!(seen.expect("it is up").entry.is_some());
    Ok(())
}
