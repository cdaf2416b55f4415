//! The feature `metrics`: what a recorder sees.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use metrics::{Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use quorate_raft::{GroupId, Groups};
use quorate_test_kit::{block_until, this_test};
use tracing_subscriber::fmt::format::FmtSpan;

use super::certificates::issue;
use super::*;

/// By the name of the metric and the values of its labels, with spaces between them.
static SERIES: Mutex<BTreeMap<String, Arc<AtomicU64>>> = Mutex::new(BTreeMap::new());
static IS_PAUSED: AtomicBool = AtomicBool::new(false);

/// A series of a node, of a member and of a host. Their reports must go on after the panic.
const PANICS_ONCE: [&str; 3] = [
    "quorate_apply_lag_entries 1",
    "quorate_program_version 1",
    "quorate_groups 12",
];

/// Unlike `DebuggingRecorder`, keeps the values when they are read.
struct Keeper;

fn register(key: &Key) -> Arc<AtomicU64> {
    let labels = Vec::from_iter(key.labels().map(|label| label.value()));
    let name = format!("{} {}", key.name(), labels.join(" "));
    let is_new = !SERIES.lock().unwrap().contains_key(&name);
    let panics = is_new && PANICS_ONCE.contains(&name.as_str());
    let series = Arc::clone(SERIES.lock().unwrap().entry(name).or_default());
    assert!(!panics, "a bug in the recorder");
    series
}

impl Recorder for Keeper {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> metrics::Counter {
        register(key).into()
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        register(key).into()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

fn value(series: &str) -> Option<u64> {
    let bits = SERIES
        .lock()
        .unwrap()
        .get(&format!("quorate_{series}"))?
        .load(SeqCst);
    Some(if series.contains("_total ") {
        bits
    } else {
        f64::from_bits(bits) as u64
    })
}

async fn becomes(series: &str, expected: u64) {
    until(series, || value(series) == Some(expected)).await;
}

async fn exceeds(series: &str, bound: u64) {
    until(series, || value(series) > Some(bound)).await;
}

/// After a command with `true`, this state cannot be read back.
#[derive(Default, Deserialize, Serialize)]
struct Fragile(Option<Command>);

impl App for Fragile {
    type Command = bool;
    type Response = ();
    const VERSION: u32 = 3;

    fn since(_: &bool) -> u32 {
        1
    }

    fn apply(&mut self, breaks: bool) -> Result<(), StoreError> {
        block_until("the end of the pause", || !IS_PAUSED.load(SeqCst));
        self.0 = breaks.then_some(Command::Unreadable);
        Ok(())
    }
}

#[test]
fn metrics_show_versions_sessions_lag_failed_snapshots_and_certificates() {
    let output = this_test("member::gauges::recorded").output().unwrap();
    let [said, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(said.contains("ok. 1 passed"), "{said}{errors}");
    assert!(said.contains("correct how the program encodes"), "{said}");
    assert!(!said.contains("whether it is full"), "{said}");
    let panics = said.matches("the metrics recorder has panicked").count();
    assert_eq!(panics, PANICS_ONCE.len(), "{said}");
    for span in ["write{member=2}", "write{member=11 group=1}"] {
        assert!(said.contains(span), "{said}");
    }
}

#[tokio::test]
#[ignore = "needs the recorder of its process"]
async fn recorded() {
    metrics::set_global_recorder(Keeper).unwrap();
    tracing_subscriber::fmt()
        .with_env_filter("error,quorate_raft[write]=debug")
        .with_span_events(FmtSpan::CLOSE)
        .with_ansi(false)
        .init();
    tokio::join!(of_members(), of_a_host(), of_groups());

    let docs = [
        include_str!("../../src/lib.rs"),
        include_str!("../../../node/src/lib.rs"),
        include_str!("../../../../transport/tcp/src/lib.rs"),
    ]
    .concat();
    for series in SERIES.lock().unwrap().keys() {
        let (name, labels) = series.split_once(' ').unwrap();
        assert!(docs.contains(&format!("`{name}`")), "{name}");
        let is_of_one_group = name.ends_with("_index") || name.ends_with("_version");
        assert!(!(labels.starts_with('5') && is_of_one_group), "{series}");
    }
}

async fn of_members() {
    let cluster = Cluster::of(3);
    let start = async |id| {
        let mut settings = cluster.settings(id);
        settings.founding = quorate_raft::Founding::All;
        settings.hold_version = Some(2);
        settings.tune(|options| options.snapshot_every = 10);
        Member::<Fragile>::start(settings).await.unwrap()
    };
    let members = [start(1).await, start(2).await, start(3).await];
    becomes("program_version 1", 3).await;
    becomes("cluster_version 1", 2).await;
    becomes("sessions 1", 0).await;
    members[1].write(false).await.unwrap();

    IS_PAUSED.store(true, SeqCst);
    let (written, ()) = tokio::join!(members[0].write(false), async {
        exceeds("apply_lag_entries 1", 0).await;
        IS_PAUSED.store(false, SeqCst);
    });
    written.unwrap();
    becomes("apply_lag_entries 1", 0).await;
    exceeds("sessions 1", 1).await;

    stop(&members[2]).await;
    becomes("snapshots_failed_total 1", 0).await;
    for _ in 0..25 {
        members[0].write(true).await.unwrap();
    }
    exceeds("snapshots_failed_total 1", 0).await;
    let lag = |node, peer| value(&format!("peer_lag_entries {node} {peer}"));
    let leads = |node| lag(node, 3) >= Some(25) && lag(node, 3 - node) == Some(0);
    until("the lag of member 3", || leads(1) || leads(2)).await;
    let silent = |node| value(&format!("silent_voters {node}"));
    until("a silent voter", || silent(1).max(silent(2)) == Some(1)).await;
    stop(&members[0]).await;
    stop(&members[1]).await;
    until("no lag", || lag(1, 3).max(lag(2, 3)) == Some(0)).await;
}

async fn of_groups() {
    let cluster = Cluster::of(3);
    let ids = [11, 12, 13].map(NodeId);
    let mut hosts = Vec::new();
    for (at, id) in (1..).zip(ids) {
        let mut settings = cluster.settings(at);
        settings.id = id;
        settings.founders = ids
            .into_iter()
            .zip(settings.founders.into_values())
            .collect();
        hosts.push(Groups::open(settings).await.unwrap());
    }
    for group in [1, 2].map(GroupId) {
        let member = hosts[0].create(group, &ids, Counter(0)).await.unwrap();
        member.write(Command::Add(1)).await.unwrap();
        until("three voters", || {
            member.status().raft.membership.is_voter(ids[2])
        })
        .await;
    }
    becomes("groups 12", 2).await;
    becomes("has_leader 12", 1).await;
    exceeds("entries_applied_total 11", 2).await;

    // The groups are idle.
    hosts[2].shutdown().await;
    let silent = |host| value(&format!("silent_voters {host}")).unwrap_or(0);
    until("a silent voter in each group", || {
        silent(11) + silent(12) == 2
    })
    .await;
    hosts[1].shutdown().await;
    becomes("groups_without_leader 11", 2).await;
    becomes("has_leader 11", 0).await;
}

async fn of_a_host() {
    let cluster = Cluster::of(5);
    let mut settings = cluster.settings(5);
    [settings.tls] = issue(&cluster, ["node-5"], 2100);
    let host = Groups::open(settings.clone()).await.unwrap();
    host.create(GroupId(1), &[NodeId(5)], Counter(0))
        .await
        .unwrap();
    let expiry = |file| format!("certificate_expiry_timestamp_seconds 5 {file}");
    becomes(&expiry("authorities"), 67_090_118_400).await;
    becomes("certificate_reloads_failed_total 5", 0).await;

    fs::write(settings.tls.unwrap().certificate, "").unwrap();
    exceeds("certificate_reloads_failed_total 5", 0).await;
    assert_eq!(value(&expiry("certificate")), Some(4_102_444_800));
    issue(&cluster, ["node-5"], 2101);
    becomes(&expiry("certificate"), 4_133_980_800).await;
    host.shutdown().await;
}
