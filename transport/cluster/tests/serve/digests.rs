//! A member whose state differs from the leader's.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use axum::http::Method;
use futures_util::future::try_join_all;
use quorate::api::{Members, ProblemKind, Status};
use quorate::seam::{Command, Operation};
use quorate::serve::Server;
use quorate_clocks::Instant;
use quorate_raft_core::{Index, Payload, Persist};
use quorate_raft_log::{Log, LogOptions};
use quorate_test_kit::eventually;

use super::commands::{done, fails, run};
use super::support::{Http, Running, directory, three};

/// Changes the value that the entry at `revision` writes, and keeps the checksums of the log valid.
pub(super) fn falsify(data: &Path, revision: u64) {
    let (mut log, _) = Log::open(&data.join("log"), LogOptions::default()).unwrap();
    let entries = log.entries(Index(revision), log.last().index, usize::MAX);
    let mut entries = entries.unwrap();
    let Payload::Command(bytes) = &mut entries[0].payload else {
        panic!("{entries:?}");
    };
    let mut command = Command::decode(bytes).unwrap();
    let Operation::Put { value, .. } = &mut command.operation else {
        panic!("{command:?}");
    };
    *value = "blue".into();
    *bytes = command.encode();
    let persist = Persist {
        entries: entries.into(),
        ..Persist::default()
    };
    log.write(&persist).unwrap();
    log.sync().unwrap();
}

async fn has_metric(node: &Running, line: &str) {
    eventually(line, async || {
        let metrics = node.http.get("/metrics").await;
        metrics
            .text()
            .lines()
            .find(|found| *found == line)
            .map(drop)
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_differs_is_marked_until_it_is_cleared_or_removed() {
    let dir = directory();
    let options = RefCell::new(BTreeMap::new());
    let mut nodes = three(dir.path(), |own| {
        options.borrow_mut().insert(own.id, own.clone());
    })
    .await;
    let wrong = nodes.remove(2);
    let leader = &nodes[0];
    let revision = leader.http.put("/v1/kv/a", "cyan").await.ok().revision();
    let has_it = |status: &Status| status.durable >= revision;
    wrong.wait_for("the write", has_it).await;

    let id = wrong.id();
    let mut options = options.borrow()[&wrong.server.id()].clone();
    options.listen = wrong.server.raft_address();
    options.http = wrong.server.http_address();
    wrong.server.shutdown().await.unwrap();
    falsify(&options.data, revision);
    let start = async || {
        let server = Server::start(options.clone()).await.unwrap();
        server.node().leader().await.unwrap();
        let http = Http::new(server.http_address());
        Running { server, http }
    };
    let wrong = start().await;

    let tick = Command {
        stamp: Instant::ORIGIN,
        idempotency_key: None,
        operation: Operation::Tick,
    };
    let compare = || try_join_all((0..4_096).map(|_| leader.server.node().propose(tick.encode())));
    compare().await.unwrap();
    has_metric(leader, "quorate_digests_compared_total 2").await;
    has_metric(leader, "quorate_diverged_members 1").await;
    let line = format!("the state of n{id} differs from the leader's, found at index 4096");
    let explanation = leader.http.get("/v1/explain").await;
    assert!(explanation.text().contains(&line), "{explanation:?}");
    let members: Members = leader.http.get("/v1/members").await.json();
    for member in members.members {
        let expected = (member.id == id).then_some(4_096);
        assert_eq!(member.progress.unwrap().diverged_at, expected);
    }
    has_metric(&wrong, "quorate_diverged_members 1").await;
    wrong.server.shutdown().await.unwrap();
    let wrong = start().await;
    let status = run(leader, &["status"]).await;
    let said = String::from_utf8_lossy(&status.stdout);
    assert_eq!(status.status.code(), Some(4), "{status:?}");
    assert!(said.contains(&line), "{said}");
    assert!(
        said.contains(&format!("node {id} has different data")),
        "{said}"
    );

    // The leader sends a current backup in its place.
    for (arguments, value) in [
        (&["backup", "-"][..], "cyan"),
        (&["backup", "-", "--force"], "blue"),
    ] {
        let backup = run(&wrong, arguments).await;
        assert!(
            String::from_utf8_lossy(&backup.stdout).contains(value),
            "{backup:?}"
        );
    }
    let stale = wrong.http.get("/v1/backup?consistency=eventual").await;
    assert!(
        stale
            .problem(ProblemKind::NotReady)
            .detail
            .contains("--force")
    );

    let refused = fails(leader, &["members", "clear-diverged", "9"], 1).await;
    assert!(refused.contains("node 9 is not a member"), "{refused}");
    done(leader, &["members", "clear-diverged", &id.to_string()]).await;
    has_metric(&wrong, "quorate_diverged_members 0").await;
    has_metric(leader, "quorate_diverged_members 0").await;
    eventually("the next mark", async || {
        compare().await.unwrap();
        wrong.server.node().status().mark()
    })
    .await;

    let path = format!("/v1/members/{id}");
    leader.http.send(Method::DELETE, &path, &[], "").await.ok();
    has_metric(leader, "quorate_diverged_members 0").await;
}
