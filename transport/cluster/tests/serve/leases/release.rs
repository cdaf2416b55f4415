//! `quorate lease release` beside the jobs of `quorate lease run`.

use std::time::Duration;

use quorate::api::{AcquireLease, LeaseState, RenewLease};
use quorate::client::{Client, Level, Route, WriteOptions};
use quorate_test_kit::eventually;

use super::run::{assert_ends_before_next_holder, code, job, lease, started};
use crate::serve::guides::{Terminal, commands};
use crate::serve::processes::{Cluster, Node, start};
use crate::serve::support::{directory, fresh_key};

fn shown(node: &Node, name: &str) -> Option<LeaseState> {
    let output = lease(node, &["show", name, "--json"]).output().unwrap();
    serde_json::from_slice(&output.stdout).ok()
}

/// Returns what the command has said on stderr.
fn release(node: &Node, name: &str) -> String {
    let grant = format!("{name}:{}", shown(node, name).unwrap().token);
    let output = lease(node, &["release", &grant]).output().unwrap();
    assert_eq!(output.stdout, b"released\n", "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
#[ignore = "slow"]
fn the_runbook_ends_a_stuck_job_before_the_next_holder_starts() {
    let dir = directory();
    let node = start(&dir.path().join("data"), &[]);
    let deaf = "trap '' TERM; echo $$; exec sleep 100";
    let (mut wrapper, worker) = started(&mut job(&node, "nightly", "15", deaf));
    let mut terminal = Terminal::new(dir.path());
    terminal.run(&format!("export QUORATE_SERVER={}", node.http.address()));
    let token = shown(&node, "nightly").unwrap().token.to_string();
    terminal.replace("1800000000000001", &token);
    let [show] = commands("recovery.md#stuck-lock", "lease show")
        .try_into()
        .unwrap();
    assert!(terminal.run(&show).contains(r#""has_job":true"#));
    let [release] = commands("recovery.md#stuck-lock", "lease release")
        .try_into()
        .unwrap();
    terminal.run(&release);
    assert_ends_before_next_holder(&node, "nightly", worker);
    assert_eq!(wrapper.wait().code(), Some(124));
}

#[test]
#[ignore = "slow"]
fn the_lease_is_free_as_soon_as_the_released_job_has_stopped() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    // With --hold, the lease cannot expire during the test.
    let run = [
        "run",
        "job",
        "--ttl=15",
        "--hold=600",
        "sh",
        "-c",
        "echo $$; exec sleep 100",
    ];
    let (mut wrapper, _) = started(&mut lease(&node, &run));
    release(&node, "job");
    assert_eq!(wrapper.wait().code(), Some(124));
    assert_eq!(shown(&node, "job"), None);
}

#[test]
#[ignore = "slow"]
fn a_lease_without_a_running_job_is_free_at_once() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    for holder in [
        &["run", "job", "--hold=600", "true"][..],
        &["acquire", "job", "--ttl=600"],
    ] {
        assert_eq!(code(lease(&node, holder)), Some(0));
        assert_eq!(release(&node, "job"), "");
        assert_eq!(shown(&node, "job"), None);
    }
    // A job that releases its lease keeps it until its end.
    let program = env!("CARGO_BIN_EXE_quorate");
    let command = format!("'{program}' lease --server {}", node.http.address());
    let script = format!("{command} release $QUORATE_LEASE 2>&1 && {command} list");
    let output = job(&node, "job", "600", &script).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(
        said.contains("may still be running") && said.contains(" s (released)"),
        "{said}"
    );
    assert_eq!(shown(&node, "job"), None);
}

/// Acquires a lease, and renews it as `lease run` does.
async fn records_a_job(client: &mut Client) -> bool {
    let name = fresh_key();
    let ttl_ms = 600_000;
    let asked = AcquireLease {
        owner: "ann".into(),
        ttl_ms,
    };
    let once = WriteOptions::default().idempotency_key(&name);
    let token = client
        .acquire(&name, &asked, &once)
        .await
        .ok()
        .unwrap()
        .token;
    let mut options = WriteOptions::default();
    options.job_runs = Some(true);
    let asked = RenewLease { token, ttl_ms };
    client.renew(&name, &asked, &options).await.ok().unwrap();
    let read = client
        .lease(&name, Level::Linearizable, Route::Leader)
        .await;
    read.ok().unwrap().found.unwrap().has_job
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_that_never_hears_from_a_member_still_records_jobs() {
    let cluster = Cluster::steady();
    let mut nodes = [1, 2, 3].map(|id| Node::start(cluster.founder(id, &[1, 2, 3], &[])));
    let client = Client::new(cluster.servers(), Duration::from_secs(10));
    let mut client = client.with_retries(Duration::from_secs(120));
    eventually("the first job", async || {
        records_a_job(&mut client.clone()).await.then_some(())
    })
    .await;
    let leader = client.members(Route::Leader).await.ok().unwrap().leader;
    nodes[usize::try_from(leader.unwrap()).unwrap() - 1]
        .process
        .kill();
    assert!(records_a_job(&mut client).await);
}
