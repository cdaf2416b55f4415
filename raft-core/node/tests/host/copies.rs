//! A host comes back on an older copy of its directory.

use quorate_raft_node::health::Condition;
use quorate_raft_node::{GroupId, Node, NodeId};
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
