//! Members that are removed, and members that return.

use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};
use quorate_clocks::NodeId;
use quorate_raft_core::{Message, Role};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// The others commit the removal before the last command. The removed leader would not learn what
/// became of it.
#[test]
fn a_removed_leader_reports_the_fate_of_its_last_commands() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.change(1, |change| change.remove(ONE)).unwrap();
    cluster.propose(1, "a");
    let sent: Vec<_> = cluster.network.drain(..).collect();
    assert_eq!(sent.len(), 4);
    let (to_second, to_third): (Vec<_>, Vec<_>) = sent.into_iter().partition(|next| next.1 == 2);
    // 2 has the command before 3 has the removal, and the answer to 3 is lost.
    to_second.into_iter().for_each(|next| cluster.deliver(next));
    to_third
        .into_iter()
        .take(1)
        .for_each(|next| cluster.deliver(next));
    cluster.run(TIMEOUT / 2);
    assert_eq!(cluster.raft(1).role(), Role::Follower);
    assert_eq!(cluster.applied(1), ["a"]);
    cluster.run(HEARTBEAT);
    // Because it was told to, not because of a timeout.
    assert_eq!(cluster.leaders(), [2]);
}

/// The first probe is lost, and a late answer arrives, which says nothing about the probe. There
/// are no proposals that would trigger another append, and nothing can be committed without 2.
#[test]
fn a_returning_member_catches_up_in_any_order_of_answers() {
    let mut cluster = Cluster::new(1);
    cluster.elect(1);
    cluster.boot(2, Disk::default());
    cluster
        .change(1, |change| change.voter(TWO).even_if_behind())
        .unwrap();
    cluster.run(HEARTBEAT * 3);
    cluster.propose(1, "a");
    let mut late = None;
    while let Some(sent) = cluster.network.pop_front() {
        if matches!(sent.2, Message::AppendReply(_)) {
            late = Some(sent.clone());
        }
        cluster.deliver(sent);
    }
    cluster.change(1, |change| change.remove(TWO)).unwrap();
    cluster.run(HEARTBEAT * 3);
    let position = cluster
        .change(1, |change| change.voter(TWO).even_if_behind())
        .unwrap();
    cluster.network.clear();
    cluster.deliver(late.expect("2 has answered"));
    cluster.run(TIMEOUT * 4);
    assert!(cluster.raft(1).commit() >= position.index);
    assert_eq!(cluster.members(2), "voters n1 n2");
}
