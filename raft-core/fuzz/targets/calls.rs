//! Makes calls on one member in any order, with arbitrary messages. No call may panic, terms,
//! commits and applied entries may never go back, and all queues must stay within the settings.

use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Config, Event, Index, Raft, Recovered, Snapshot};
use quorate_raft_core_fuzz::Input;
use quorate_transport::Receipt;

const MAX_OUTBOX: usize = 8;
const MAX_READS: usize = 4;

fn call(raft: &mut Raft, input: &mut Input<'_>, now: Instant, newest: Receipt) {
    let other = NodeId(input.below(5));
    match input.byte() % 25 {
        0..=6 => {
            if let Some(message) = input.message() {
                raft.handle_message(other, message, now);
            }
        }
        7 | 8 => raft.handle_timeout(now),
        9 | 10 => raft.handle_written(newest, now),
        11 => raft.handle_written(Receipt(input.number()), now),
        12 => raft.handle_unreachable(other, now),
        13 => drop(raft.propose(vec![1; usize::from(input.byte() % 80)].into(), now)),
        14 => drop(raft.read(now)),
        15 => drop(raft.read_anywhere(now)),
        16 => drop(raft.lease_read(now)),
        17 => {
            let change = match input.byte() % 4 {
                0 => raft.change().voter(other),
                1 => raft.change().learner(other),
                2 => raft.change().witness(other).even_if_behind(),
                _ => raft.change().remove(other),
            };
            let _ = raft.change_membership(&change, now);
        }
        18 => drop(raft.leave_joint(now)),
        19 => drop(raft.transfer_leadership(other, now)),
        20 => drop(raft.campaign(now)),
        21 => raft.compact(Index(input.number())),
        22 => raft.provide_entries(Index(input.number()), input.entries(), now),
        23 => drop(raft.propose_anywhere(vec![2; usize::from(input.byte() % 80)].into(), now)),
        _ => {
            let position = input.position();
            let membership = raft.membership().clone();
            let data = vec![7; usize::from(input.byte() % 8)].into();
            let snapshot = Snapshot {
                position,
                membership,
                data,
            };
            let is_there = !input.byte().is_multiple_of(4);
            raft.provide_snapshot(other, is_there.then_some(snapshot), now);
        }
    }
}

pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let mut config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    config.leases = input.byte() & 1 == 1;
    config.max_outbox = MAX_OUTBOX;
    config.max_reads = MAX_READS;
    config.max_uncommitted_bytes = 500;
    config.max_command_bytes = 64;
    config.max_append_bytes = 100;
    config.max_committed_bytes = 100;
    config.window_bytes = 200;
    config.max_snapshot_bytes = 64;
    config.snapshot_chunk_bytes = 3;
    let mut now = Instant::from_millis(1);
    let mut raft = Raft::new(
        config,
        Recovered::default(),
        quorate_raft_core::Identity::trusting_any_disk(),
        7,
        now,
    )
    .expect("sound settings");
    let mut newest = Receipt::default();
    while !input.is_empty() {
        let before = (raft.term(), raft.commit(), raft.applied());
        now = now + Duration::from_millis(input.below(200) * 4);
        call(&mut raft, &mut input, now, newest);
        if input.byte() % 4 > 0 {
            while let Some(write) = raft.poll_write() {
                newest = write.receipt;
            }
            let transmits = std::iter::from_fn(|| raft.poll_transmit()).count();
            // The limit, and the messages that polling adds.
            assert!(transmits <= 64 * MAX_OUTBOX, "{transmits} messages");
            while let Some(event) = raft.poll_event() {
                if let Event::Committed { entries } = event {
                    assert!(
                        entries
                            .last()
                            .is_some_and(|last| last.position.index <= raft.commit())
                    );
                }
            }
        }
        let after = (raft.term(), raft.commit(), raft.applied());
        assert!(before.0 <= after.0 && before.1 <= after.1 && before.2 <= after.2);
        let status = raft.status();
        assert!(status.applied <= status.commit && status.commit <= status.last.index);
        assert!(status.peers.iter().all(|peer| peer.matched < peer.next));
    }
}
