//! The cost of a witness depends on terms and memberships, not on the number of entries.

use crate::common::{Cluster, HEARTBEAT, TIMEOUT, of_log};
use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::recording::RecordedRaft;
use quorate_raft_core::wire::entries_len;
use quorate_raft_core::{
    Config, DiskId, DiskRecord, DiskState, Entry, HardState, Index, Membership, Message, Payload,
    Position, Raft, Recovered, Role, Term,
};
use quorate_transport::Wire;

const WITNESS: u64 = 3;

/// Members with commands, and a witness.
fn cluster(count: u64) -> Cluster {
    with_witnesses(count, &[WITNESS])
}

fn with_witnesses(count: u64, witnesses: &[u64]) -> Cluster {
    Cluster::with(count, |config| {
        let witnesses = witnesses.iter().copied().map(NodeId);
        config.founders = config.founders.with_witnesses(witnesses).unwrap();
    })
}

/// Proposes `count` commands of 100 bytes, which do not reach the witness.
fn propose_unheard(cluster: &mut Cluster, count: usize) {
    cluster.cut = vec![(1, WITNESS)];
    let command = Bytes::from(vec![7; 100]);
    for _ in 0..count.div_ceil(1_000) {
        for _ in 0..count.min(1_000) {
            let now = cluster.now;
            cluster.raft(1).propose(command.clone(), now).unwrap();
        }
        cluster.settle();
    }
    cluster.heal();
}

/// The cost of a witness that catches up with `count` entries, in bytes: all appends, all writes,
/// and its whole state.
fn cost(count: usize) -> [usize; 3] {
    let mut cluster = cluster(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    propose_unheard(&mut cluster, count);
    let mut sent = 0;
    let mut written = 0;
    // The leader notices the loss, and sends the entries again.
    for _ in 0..10 {
        cluster.pass(HEARTBEAT);
        cluster.tick(1);
        while let Some((from, to, message)) = cluster.network.pop_front() {
            if to != WITNESS {
                cluster.deliver((from, to, message));
                continue;
            }
            if let Message::Append(_) = message {
                sent += message.encoded_len();
            }
            let now = cluster.now;
            let raft = cluster.raft(WITNESS);
            raft.handle_message(NodeId(from), message, now);
            while let Some(write) = raft.poll_write() {
                written += entries_len(&of_log(&write.what).entries);
                raft.handle_written(write.receipt, now);
            }
            let answers: Vec<_> = std::iter::from_fn(|| raft.poll_transmit()).collect();
            for answer in answers {
                let answer = (WITNESS, answer.to.0, answer.message);
                cluster.network.push_back(answer);
            }
        }
    }
    let last = cluster.raft(1).status().last;
    let witness = cluster.raft(WITNESS);
    assert_eq!(witness.status().last, last);
    assert!(last.index.0 > count as u64);
    let state = RecordedRaft::new(witness.clone(), 1).recording().unwrap();
    [sent, written, state.len()]
}

#[test]
fn a_hundred_thousand_entries_cost_a_witness_as_much_as_one() {
    let [one, many] = [cost(1), cost(100_000)];
    assert_eq!(one, many);
    let [sent, written, _] = many;
    assert!(sent < 200 && written < 50, "{many:?}");
}

/// Checks that the witness's disk has every position and membership of the leader's log, and
/// nothing else.
fn has_the_outline_of(cluster: &mut Cluster, leader: u64) {
    let outline = |entry: &Entry| Entry {
        position: entry.position,
        payload: match &entry.payload {
            Payload::Command(_) => Payload::Empty,
            other => other.clone(),
        },
    };
    let expected: Vec<Entry> = cluster
        .node(leader)
        .disk
        .entries
        .iter()
        .map(outline)
        .collect();
    assert_eq!(cluster.node(WITNESS).disk.entries, expected);
    let members = cluster.members(leader);
    assert_eq!(cluster.members(WITNESS), members);
    let applied = cluster.raft(leader).applied();
    assert_eq!(cluster.raft(WITNESS).applied(), applied);
}

#[test]
fn a_witness_can_lose_the_end_of_a_run_and_restart() {
    let mut cluster = with_witnesses(5, &[WITNESS, 4]);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    for _ in 0..10 {
        cluster.propose(1, "kept");
    }
    cluster.run(HEARTBEAT * 2);
    // These reach only one witness. The other could commit them with it, but nobody learns of that.
    cluster.cut = [2, 4, 5].map(|other| (1, other)).to_vec();
    cluster.cut.push((WITNESS, 1));
    for _ in 0..10 {
        cluster.propose(1, "lost");
    }
    cluster.settle();
    let last = cluster.raft(WITNESS).status().last;
    assert_eq!(last, cluster.raft(1).status().last);
    // It has one run in memory, and loses the second half.
    cluster.crash(1);
    cluster.cut.clear();
    cluster.elect(2);
    for _ in 0..3 {
        cluster.propose(2, "newer");
    }
    cluster.run(HEARTBEAT * 3);
    assert!(cluster.raft(WITNESS).status().last.index < last.index);
    has_the_outline_of(&mut cluster, 2);

    cluster.crash(WITNESS);
    cluster.propose(2, "while it is down");
    cluster.run(HEARTBEAT);
    cluster.restart(WITNESS);
    cluster.run(HEARTBEAT * 3);
    has_the_outline_of(&mut cluster, 2);
    // Its vote counts: with it, three of five are enough.
    cluster.crash(4);
    cluster.propose(2, "decided by a witness");
    cluster.run(HEARTBEAT * 3);
    assert_eq!(cluster.applied(2).last().unwrap(), "decided by a witness");
}

#[test]
fn a_witness_gets_the_memberships_between_the_runs() {
    let mut cluster = cluster(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.isolate(WITNESS);
    for learner in 7..10 {
        cluster.propose(1, "a");
        cluster.propose(1, "b");
        let change = cluster.change(1, |change| change.learner(NodeId(learner)));
        change.unwrap();
        cluster.run(HEARTBEAT);
    }
    let now = cluster.now;
    let handed_over = cluster.raft(1).transfer_leadership(NodeId(2), now);
    handed_over.unwrap();
    cluster.settle();
    cluster.propose(2, "c");
    // It has been cut off for long, and then receives everything at once.
    cluster.run(TIMEOUT);
    cluster.heal();
    cluster.run(TIMEOUT * 2);
    assert!(cluster.members(WITNESS).contains("learners n7 n8 n9"));
    let leader = cluster.leaders()[0];
    has_the_outline_of(&mut cluster, leader);
    // Removing an entry removes its membership, as on every member.
    cluster.crash(WITNESS);
    cluster.restart(WITNESS);
    cluster.run(HEARTBEAT * 3);
    has_the_outline_of(&mut cluster, leader);
}

/// A witness does not vote for a candidate with a shorter log. If it alone had the newest entry,
/// nobody could win after the leader has lost its unsynced entries.
#[test]
fn a_witness_is_never_ahead_of_all_members_that_can_lead() {
    let mut cluster = cluster(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.crash(2);
    cluster.sync_at_once = false;
    let position = cluster.propose(1, "not synced");
    cluster.settle();
    assert_eq!(cluster.raft(1).status().last, position);
    assert!(cluster.raft(WITNESS).status().last < position);
    let now = cluster.now;
    cluster.node(1).sync(now);
    cluster.settle();
    assert_eq!(cluster.raft(WITNESS).status().last, position);
}

/// It does not vote for candidates that lack its entries, and cannot lead itself. So it receives
/// only entries that its acknowledgement can commit.
#[test]
fn a_witness_does_not_block_an_election() {
    let mut cluster = cluster(4);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.cut = vec![(1, 2), (1, 4)];
    cluster.propose(1, "not committed");
    cluster.run(HEARTBEAT * 3);
    cluster.crash(1);
    cluster.heal();
    cluster.run(TIMEOUT * 8);
    let [leader] = cluster.leaders()[..] else {
        panic!("three of four are up, and nobody leads")
    };
    cluster.propose(leader, "committed");
    cluster.run(HEARTBEAT * 2);
    assert_eq!(cluster.applied(leader), ["committed"]);
}

/// A new disk was admitted with an entry that another leader has replaced. So no membership in its
/// log calls it a witness.
#[test]
fn a_member_does_not_stand_as_the_earlier_voter_with_its_id() {
    let role_if_admitted_since = |since| {
        let voters = |count| Membership::of_voters((1..=count).map(NodeId)).unwrap();
        let payloads = [
            Payload::Membership(voters(WITNESS)),
            Payload::Membership(voters(2)),
            Payload::Empty,
        ];
        let term = Term(1);
        let entries = (1..)
            .map(Index)
            .zip(payloads)
            .map(|(index, payload)| Entry {
                position: Position { term, index },
                payload,
            });
        let recovered = Recovered::from_log(HardState { term, vote: None }, None, entries);
        let config = Config::joining(NodeId(WITNESS));
        let start = Instant::ORIGIN;
        let due = start + config.election_timeout * 3;
        let mut record = DiskRecord::new(DiskId(7));
        record.state = DiskState::Admitted { since };
        let mut raft = Raft::new(config, recovered, Some(record), 0, start).unwrap();
        raft.handle_timeout(due);
        raft.role()
    };
    // Its removal may not be committed, and has replaced the entry of the admission.
    assert_eq!(role_if_admitted_since(Index(2)), Role::PreCandidate);
    assert_eq!(role_if_admitted_since(Index(3)), Role::Follower);
}
