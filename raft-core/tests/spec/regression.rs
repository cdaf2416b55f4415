//! Disks that lose synced entries, and how their members react.

use crate::common::{Cluster, HEARTBEAT, TIMEOUT};
use quorate_clocks::NodeId;
use quorate_raft_core::{Event, Heartbeat, Index, Leadership, LogRegression, Message};

/// Three members. 1 and 2 hold all committed entries, and 3 holds none. Then the disk of 2 loses
/// them.
fn lossy(policy: LogRegression) -> Cluster {
    let mut cluster = Cluster::with(3, |config| config.log_regression = policy);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.isolate(3);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command);
    }
    cluster.settle();
    assert_eq!(cluster.raft(1).commit(), Index(4));
    let mut lost = cluster.node(2).disk.clone();
    lost.entries.truncate(1);
    cluster.boot(2, lost);
    cluster
}

fn regressions(cluster: &mut Cluster, id: u64) -> Vec<(Index, Index)> {
    let told = |event: &Event| match event {
        Event::LogRegressed { held, last } => Some((*held, last.index)),
        _ => None,
    };
    cluster.node(id).events.iter().filter_map(told).collect()
}

/// The committed entries are only on the disk of 1, so nobody may win without them.
#[test]
fn a_member_that_lost_entries_does_not_vote_for_candidates_without_them() {
    let mut cluster = lossy(LogRegression::Resynchronise);
    let heartbeat = Heartbeat {
        term: cluster.raft(1).term(),
        commit: Index(4),
        round: 0,
        mark: 0,
        mark_commit: Index(0),
    };
    cluster.deliver((1, 2, Message::Heartbeat(heartbeat)));
    assert_eq!(regressions(&mut cluster, 2), [(Index(4), Index(1))]);
    cluster.network.clear();
    cluster.crash(1);
    cluster.heal();
    cluster.run(TIMEOUT * 12);
    assert_eq!(cluster.leaders(), [0; 0]);
    let now = cluster.now;
    let explained = cluster.raft(2).explain(now);
    assert!(
        matches!(explained.leadership, Leadership::LacksEntries { .. }),
        "{explained}"
    );
    cluster.restart(1);
    cluster.run(TIMEOUT * 4);
    for id in [1, 2, 3] {
        assert_eq!(cluster.applied(id), ["a", "b", "c"]);
    }
    assert_eq!(regressions(&mut cluster, 2).len(), 1);
}

#[test]
fn a_member_can_halt_after_a_loss() {
    let mut cluster = lossy(LogRegression::Halt);
    cluster.heal();
    cluster.run(TIMEOUT * 4);
    assert_eq!(regressions(&mut cluster, 2), [(Index(4), Index(1))]);
    cluster.propose(1, "d");
    cluster.run(TIMEOUT);
    assert_eq!(cluster.raft(2).last().index, Index(1));
    assert_eq!(cluster.applied(3), ["a", "b", "c", "d"]);
    let now = cluster.now;
    let text = cluster.raft(2).explain(now).to_string();
    assert!(text.contains("n2 has halted"), "{text}");
}

#[test]
fn a_member_can_rejoin_as_a_learner() {
    let mut cluster = lossy(LogRegression::RejoinAsLearner);
    cluster.heal();
    cluster.run(TIMEOUT);
    assert_eq!(cluster.members(1), "voters n1 n3, learners n2");
    assert_eq!(cluster.applied(2), ["a", "b", "c"]);
    cluster.change(1, |change| change.voter(NodeId(2))).unwrap();
    cluster.run(TIMEOUT);
    assert_eq!(cluster.members(2), "voters n1 n2 n3");
}

/// A disk that was restored from a copy may also have wrong entries. Here the copy ends with an
/// entry that an earlier leader sent to nobody else.
#[test]
fn the_rest_of_a_damaged_log_does_not_count_as_committed() {
    let mut cluster = Cluster::new(5);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.cut = [3, 4, 5].map(|id| (1, id)).to_vec();
    cluster.propose(1, "replaced");
    cluster.settle();
    let copy = cluster.node(2).disk.clone();
    cluster.crash(1);
    cluster.heal();
    cluster.elect(3);
    for command in ["a", "b", "c"] {
        cluster.propose(3, command);
    }
    cluster.run(HEARTBEAT * 3);
    assert_eq!(cluster.applied(2), ["a", "b", "c"]);
    cluster.boot(2, copy);
    cluster.run(TIMEOUT);
    assert_eq!(regressions(&mut cluster, 2).len(), 1);
    assert_eq!(cluster.applied(2), ["a", "b", "c"]);
}
