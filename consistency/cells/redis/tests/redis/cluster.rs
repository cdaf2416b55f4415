//! A cluster of three primaries and two replicas, whose nodes fall silent or may forget.
#![allow(clippy::disallowed_types, reason = "signals its servers")]

use std::future::{pending, ready};
use std::io;
use std::process::Command;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use quorate_cells::{CellStore, Swap, settle};
use quorate_cells_redis::{RedisCells, SetupError};
use quorate_test_kit::{PATIENCE, eventually, free_address, soon};
use quorate_test_servers::Redis;
use redis::aio::{ConnectionLike, ConnectionManager};
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::{Cmd, Pipeline, RedisFuture, RedisResult, Value};
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use crate::checks::{RISKS, assert_names};
use crate::support::{command, connect, done, query};

/// The slots of each primary, and a key in them.
const SHARES: [(&str, &str); 3] = [
    ("0 5000", "{b}"),
    ("5001 10000", "{c}"),
    ("10001 16383", "{a}"),
];

/// The id of a server's process, which is stopped until this is dropped.
struct Frozen(String);

impl Frozen {
    async fn new(node: &ConnectionManager) -> Self {
        let info: redis::InfoDict = query(node, "INFO server").await.unwrap();
        let frozen = Self(info.get("process_id").unwrap());
        frozen.signal("STOP");
        frozen
    }

    fn signal(&self, name: &str) {
        let kill = format!("kill -s {name} {}", self.0);
        assert!(
            Command::new("sh")
                .args(["-c", &kill])
                .status()
                .unwrap()
                .success()
        );
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.signal("CONT");
    }
}

async fn until(node: &ConnectionManager, words: &str, expected: &str, times: usize) {
    eventually(expected, async || {
        let answer: String = query(node, words).await.ok()?;
        (answer.matches(expected).count() == times).then_some(())
    })
    .await;
}

/// Nodes 3 and 4 are the replicas of nodes 0 and 1.
async fn cluster() -> Option<(Vec<Redis>, Vec<ConnectionManager>)> {
    let mut servers = Vec::new();
    let mut nodes = Vec::new();
    for _ in 0..5 {
        let bus = free_address().port();
        let server = Redis::cluster_node(bus)?;
        let meet = format!("CLUSTER MEET 127.0.0.1 {} {bus}", server.port());
        for node in &nodes {
            command(node, &meet).await.unwrap();
        }
        let node = connect(server.port()).await;
        command(&node, "CONFIG SET cluster-node-timeout 3000")
            .await
            .unwrap();
        nodes.push(node);
        servers.push(server);
    }
    for (node, (slots, _)) in nodes.iter().zip(SHARES) {
        command(node, &format!("CLUSTER ADDSLOTSRANGE {slots}"))
            .await
            .unwrap();
    }
    for (primary, replica) in nodes.iter().zip(&nodes[3..]) {
        let id: String = query(primary, "CLUSTER MYID").await.unwrap();
        until(replica, &format!("CLUSTER REPLICATE {id}"), "OK", 1).await;
        until(replica, "INFO replication", "master_link_status:up", 1).await;
    }
    for node in &nodes {
        until(node, "CLUSTER INFO", "cluster_state:ok", 1).await;
        until(node, "CLUSTER NODES", "slave", 2).await;
        // A replica is only announced to clients after it has received something.
        command(node, "CONFIG SET repl-ping-replica-period 1")
            .await
            .unwrap();
    }
    eventually("announced replicas", async || {
        let slots: Vec<Vec<redis::Value>> = query(&nodes[2], "CLUSTER SLOTS").await.ok()?;
        (slots.iter().filter(|range| range.len() == 4).count() == 2).then_some(())
    })
    .await;
    Some((servers, nodes))
}

/// Connects again after a timeout, which a busy machine can cause.
async fn checked<F>(
    connect: impl Fn() -> F + Clone + Send + 'static,
) -> Result<RedisCells<ClusterConnection>, SetupError>
where
    F: Future<Output = RedisResult<ClusterConnection>> + Send + 'static,
{
    eventually("a verdict", async || {
        match RedisCells::connect_cluster(connect.clone(), "").await {
            Err(SetupError::Redis(error)) if error.is_io_error() => None,
            verdict => Some(verdict),
        }
    })
    .await
}

async fn write_to_all_primaries(cells: &impl CellStore, name: &str) {
    for (_, tag) in SHARES {
        let create = Swap::new(format!("{tag}{name}"), None, "one");
        let version = done(settle(cells, &create, PATIENCE).await);
        done(
            settle(
                cells,
                &Swap::new(create.key, Some(version), "two"),
                PATIENCE,
            )
            .await,
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn slow_a_silent_replica_or_primary_stops_no_keys() {
    let Some((servers, nodes)) = cluster().await else {
        return;
    };
    let client = ClusterClient::new(servers.iter().map(Redis::url)).unwrap();
    let given = client.get_async_connection().await.unwrap();
    let refused = RedisCells::new(given.clone(), "").await.unwrap_err();
    assert!(refused.to_string().contains("connect_cluster"), "{refused}");
    let connect = move || {
        let client = client.clone();
        async move { client.get_async_connection().await }
    };
    let cells = checked(connect.clone()).await.unwrap();
    let hasty = RedisCells::connect_cluster(connect, "").accept_lost_writes();
    let hasty = hasty.await.unwrap();
    let shared = checked(move || ready(Ok(given.clone()))).await.unwrap();

    // No node has the scripts yet.
    let _replica = Frozen::new(&nodes[4]).await;
    write_to_all_primaries(&shared, "first").await;

    let _primary = Frozen::new(&nodes[0]).await;
    // Answers of a healthy node must not hide the silent one.
    let healthy = async {
        loop {
            let _ = cells.load(b"{a}").await;
        }
    };
    tokio::select! {
        () = write_to_all_primaries(&cells, "second") => {}
        () = healthy => {}
    }
    // This caller drops each call before the cells would give up.
    let swap = Swap::new("{b}", None, "");
    let within = std::time::Duration::from_millis(300);
    soon("the new primary", async {
        while settle(&hasty, &swap, within).await.is_err() {}
    })
    .await;
}

/// A cluster with a silent primary never answers `INFO`.
#[derive(Clone)]
struct Silent;

impl ConnectionLike for Silent {
    fn req_packed_command<'a>(&'a mut self, _: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(pending())
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        _: &'a Pipeline,
        _: usize,
        _: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        Box::pin(pending())
    }

    fn get_db(&self) -> i64 {
        0
    }
}

#[tokio::test]
async fn only_the_check_waits_for_a_silent_primary() {
    let cells = || RedisCells::connect_cluster(|| ready(Ok(Silent)), "");
    let accepting = cells().accept_lost_writes().now_or_never();
    assert!(matches!(accepting, Some(Ok(_))));
    assert!(matches!(cells().await, Err(SetupError::Redis(_))));
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn count(&self, text: &str) -> usize {
        let log = self.0.lock().unwrap();
        String::from_utf8_lossy(&log).matches(text).count()
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn slow_one_primary_that_may_forget_is_refused_unless_the_program_accepts_that() {
    let Some((servers, nodes)) = cluster().await else {
        return;
    };
    // With a single subscriber, another test could disable an event by reaching it first.
    let _second = Dispatch::new(NoSubscriber::new());
    let logs = Log::default();
    let writer = logs.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone());
    let _subscriber = tracing::subscriber::set_default(subscriber.finish());
    let warnings = || logs.count("may evict cells");
    let client = ClusterClient::new(servers.iter().map(Redis::url)).unwrap();
    let connect = move || {
        let client = client.clone();
        async move { client.get_async_connection().await }
    };
    let set = async |node: usize, setting, value| {
        let words = format!("CONFIG SET {setting} {value}");
        command(&nodes[node], &words).await.unwrap();
    };
    let deny = async |right| {
        for node in &nodes {
            let words = format!("ACL SETUSER default {right}");
            command(node, &words).await.unwrap();
        }
    };
    let accepting = async || {
        let cells = RedisCells::connect_cluster(connect.clone(), "");
        cells.accept_lost_writes().await.unwrap()
    };
    // The settings of a replica count only after its promotion.
    set(3, "appendfsync", "no").await;
    deny("-cluster|countkeysinslot").await;
    let running = checked(connect.clone()).await.unwrap();
    let accepted = accepting().await;
    write_to_all_primaries(&accepted, "first").await;
    assert_eq!(warnings(), 0);

    for (number, (setting, risky, safe)) in RISKS.into_iter().enumerate() {
        let primary = number % SHARES.len();
        set(primary, setting, risky).await;
        assert_names(&checked(connect.clone()).await.unwrap_err(), setting, risky);
        let refusal = eventually("a refusal", async || {
            let error = running.load(b"{a}").await.err()?;
            error.to_string().contains(setting).then_some(error)
        });
        assert_names(&refusal.await, setting, risky);
        write_to_all_primaries(&accepted, &format!("accepted {number}")).await;
        eventually("one warning", async || {
            accepted.load(b"{a}").await.ok()?;
            (warnings() == 1).then_some(())
        })
        .await;
        set(primary, setting, safe).await;
        write_to_all_primaries(&running, &format!("repaired {number}")).await;
    }

    set(2, "appendonly", "no").await;
    deny("-config").await;
    assert_names(
        &checked(connect.clone()).await.unwrap_err(),
        "appendonly",
        "no",
    );
    deny("-info").await;
    let refused = checked(connect.clone()).await.unwrap_err();
    assert!(refused.to_string().contains("denies INFO"), "{refused}");
    write_to_all_primaries(&accepting().await, "hidden").await;
}
