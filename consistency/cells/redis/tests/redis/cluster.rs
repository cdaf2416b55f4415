//! A cluster of three primaries and two replicas, whose nodes fall silent or evict keys.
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
use redis::{Cmd, Pipeline, RedisFuture, Value};
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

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
    let cells = RedisCells::connect_cluster_checked(connect.clone(), "")
        .await
        .unwrap();
    let hasty = RedisCells::connect_cluster(connect, "").await.unwrap();

    // No node has the scripts yet.
    let _replica = Frozen::new(&nodes[4]).await;
    write_to_all_primaries(&RedisCells::without_check(given, ""), "first").await;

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
async fn connect_cluster_does_not_wait_for_a_silent_primary() {
    let cells = RedisCells::connect_cluster(|| ready(Ok(Silent)), "").now_or_never();
    assert!(matches!(cells, Some(Ok(_))));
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
async fn slow_one_primary_that_may_evict_cells_is_refused_or_logged() {
    let Some((servers, nodes)) = cluster().await else {
        return;
    };
    // With a single subscriber, another test could disable an event by reaching it first.
    let _second = Dispatch::new(NoSubscriber::new());
    let logs = Log::default();
    let writer = logs.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone());
    let _subscriber = tracing::subscriber::set_default(subscriber.finish());
    let errors = || logs.count("may evict cells");
    let client = ClusterClient::new(servers.iter().map(Redis::url)).unwrap();
    let connect = move || {
        let client = client.clone();
        async move { client.get_async_connection().await }
    };
    let set_policy = async |policy| {
        let words = format!("CONFIG SET maxmemory-policy {policy}");
        command(&nodes[1], &words).await.unwrap();
    };
    let checked = RedisCells::connect_cluster_checked(connect.clone(), "").await;
    let checked = checked.unwrap();
    write_to_all_primaries(&checked, "first").await;
    assert_eq!(errors(), 0);

    set_policy("volatile-lru").await;
    let error = eventually("a refusal", async || checked.load(b"{a}").await.err()).await;
    assert!(error.to_string().contains("is volatile-lru"), "{error}");
    assert_eq!(errors(), 1);
    let refused = RedisCells::connect_cluster_checked(connect.clone(), "").await;
    assert!(matches!(refused, Err(SetupError::Evicts { policy }) if policy == "volatile-lru"));
    let unchecked = RedisCells::connect_cluster(connect.clone(), "").await;
    let unchecked = unchecked.unwrap();
    quorate_test_kit::until("an error before the first call", || errors() == 2).await;
    write_to_all_primaries(&unchecked, "second").await;

    set_policy("noeviction").await;
    write_to_all_primaries(&checked, "third").await;

    for node in &nodes {
        command(node, "ACL SETUSER default -info").await.unwrap();
    }
    let refused = RedisCells::connect_cluster_checked(connect.clone(), "").await;
    assert!(refused.unwrap_err().to_string().contains("denies INFO"));
    let denied = RedisCells::connect_cluster(connect, "").await.unwrap();
    write_to_all_primaries(&denied, "fourth").await;
    eventually("a warning of each unchecked store", async || {
        for cells in [&unchecked, &denied] {
            cells.load(b"{a}").await.ok()?;
        }
        (logs.count("denies INFO memory") == 2).then_some(())
    })
    .await;
}
