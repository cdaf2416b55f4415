//! A host comes back on an older copy of its directory.

use quorate_raft_node::health::Condition;
use quorate_raft_node::{Fault, GroupId, Node, NodeId};
use quorate_test_kit::{copy_directory, soon, until};

use super::LONG_QUEUES;
use super::cluster::{Cluster, FOUNDERS, commands, propose};
use crate::common::Ledger;

fn resume(cluster: &mut Cluster, id: NodeId) -> Node<Ledger> {
    cluster.open(id);
    let group = cluster
        .host(id)
        .group(GroupId(1), FOUNDERS, Ledger::default());
    group.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_on_an_older_copy_stands_aside_until_it_is_repaired() {
    let [one, two, copied] = FOUNDERS;
    let mut cluster = Cluster::with_queues(LONG_QUEUES, |_| {});
    let mut members = cluster.group_of(1, Ledger::default);
    propose(&members, "old").await;
    cluster.wait_idle(&members).await;
    soon("a shutdown", cluster.host(copied).shutdown()).await;
    let data = cluster.path(copied);
    let copy = data.with_extension("copy");
    copy_directory(&data, &copy);

    members[2] = resume(&mut cluster, copied);
    let last = propose(&members, "new").await;
    cluster.wait_idle(&members).await;
    for id in FOUNDERS {
        soon("a shutdown", cluster.host(id).shutdown()).await;
    }
    copy_directory(&copy, &data);

    members = vec![resume(&mut cluster, copied), resume(&mut cluster, two)];
    let is_copy = |node: &Node<Ledger>| {
        let conditions = node.status().conditions(copied);
        conditions.contains(Condition::OlderCopy)
    };
    until("the verdict", || members.iter().all(is_copy)).await;
    members.push(resume(&mut cluster, one));
    until("the repair", || !members.iter().any(is_copy)).await;
    assert_eq!(commands(&members[0], &last).await, ["old", "new"]);
    cluster.wait_idle(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_stops_if_its_snapshot_has_entries_that_the_leader_has_lost() {
    let [one, two, three] = FOUNDERS;
    let mut cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        options.groups.snapshot_every = 8;
        options.groups.keep_entries = 0;
    });
    let members = cluster.group_of(1, Ledger::default);
    propose(&members, "old").await;
    cluster.wait_idle(&members).await;
    // The counts of starts do not reveal a copy that is made while the host runs.
    let copies = [one, two].map(|id| (id, cluster.path(id).with_extension("copy")));
    for (id, copy) in &copies {
        copy_directory(&cluster.path(*id), copy);
    }
    let third = &members[2];
    soon("a compacted log", async {
        while third.status().raft.start.index.0 < 40 {
            propose(&members, "lost").await;
        }
    })
    .await;
    cluster.cut(three);
    let term = third.fresh_status().await.unwrap().raft.term;

    for (id, copy) in &copies {
        soon("a shutdown", cluster.host(*id).shutdown()).await;
        copy_directory(copy, &cluster.path(*id));
    }
    let _majority = loop {
        let members = [one, two].map(|id| resume(&mut cluster, id));
        if propose(&members, "new").await.position.term > term {
            break members;
        }
        for id in [one, two] {
            soon("a shutdown", cluster.host(id).shutdown()).await;
        }
    };
    cluster.mend(three);
    let fault = soon("the end", third.failed()).await;
    let is_in_snapshot = matches!(fault, Some(Fault::LogsDiverged { committed, theirs, .. })
        if theirs.index < committed.index);
    assert!(is_in_snapshot, "{fault:?}");
}
