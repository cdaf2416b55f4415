//! A replayed recording does the same as the recorded machine.

use std::cell::Cell;

use crate::common::ANY_DISK;
use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::recording::{RecordedRaft, Recording, RecordingError};
use quorate_raft_core::{Config, Entries, Event, Index, Raft, Recovered, Snapshot, Term};
use quorate_transport::contract::{self, Cue, Plan};

const MAX_BYTES: usize = 4_000;

fn recorded(id: NodeId) -> RecordedRaft {
    let mut config = Config::new(id, [1, 2, 3].map(NodeId));
    config.window_bytes = 2_000;
    config.max_append_bytes = 1_000;
    config.snapshot_chunk_bytes = 3;
    let raft = Raft::new(
        config,
        Recovered::default(),
        ANY_DISK,
        id.0,
        Instant::ORIGIN,
    )
    .unwrap();
    RecordedRaft::new(raft, MAX_BYTES)
}

fn check(raft: &RecordedRaft) -> (u64, bool) {
    let recording = Recording::decode(raft.recording().unwrap()).unwrap();
    let replayed = recording.replay(|_| {});
    assert_eq!(
        replayed.differs_at,
        None,
        "{:?}",
        raft.explain(Instant::ORIGIN)
    );
    assert!(replayed.raft == **raft);
    (replayed.steps, recording.start().term() > Term::ZERO)
}

/// The test kit for every machine: three members with clients on a faulty network.
#[test]
fn a_replay_reaches_the_same_state() {
    let checked = Cell::new(0);
    let steps = Cell::new(0);
    let forgotten = Cell::new(0);
    let user = |raft: &mut RecordedRaft, cue: Cue<Event>, now: Instant| match cue {
        Cue::Command(random) => match random % 16 {
            0..=2 => drop(raft.propose(random.to_le_bytes().to_vec().into(), now)),
            3 | 4 => {
                drop(raft.propose_anywhere(random.to_le_bytes().to_vec().into(), now));
            }
            5 => drop(raft.read(now)),
            6 => drop(raft.read_anywhere(now)),
            7 => drop(raft.lease_read(now)),
            8 => drop(raft.change_membership(&raft.change().learner(NodeId(3)), now)),
            9 => drop(raft.change_membership(&raft.change().voter(NodeId(3)), now)),
            10 => drop(raft.transfer_leadership(NodeId(random / 16 % 3 + 1), now)),
            11 => drop(raft.campaign(now)),
            12 => drop(raft.leave_joint(now)),
            13 => drop(raft.forget_leader(now)),
            14 => raft.compact(Index(raft.applied().0.saturating_sub(random % 8))),
            _ => {
                let (made, has_begun) = check(raft);
                checked.set(checked.get() + 1);
                steps.set(steps.get() + made);
                forgotten.set(forgotten.get() + u64::from(has_begun));
            }
        },
        Cue::Event(Event::Load { from, .. }) => raft.provide_entries(from, Entries::new(), now),
        Cue::Event(Event::SnapshotWanted { to }) => {
            let position = raft.position_at(raft.applied()).unwrap();
            let snapshot = Snapshot {
                position,
                membership: raft.membership_at(position.index).unwrap().clone(),
                data: Bytes::from_static(b"state"),
            };
            raft.provide_snapshot(to, Some(snapshot), now);
        }
        _ => {}
    };
    for seed in 0..10 {
        contract::check(&Plan::new(seed), recorded, user).unwrap();
    }
    let checked = checked.get();
    let steps = steps.get();
    let forgotten = forgotten.get();
    assert!(
        checked > 100 && steps > 10 * checked,
        "{checked} replays of {steps} steps"
    );
    assert!(
        forgotten > 50,
        "the recorder went on from a later state {forgotten} times"
    );
}

#[test]
fn a_recording_that_is_cut_or_damaged_is_refused() {
    let mut raft = recorded(NodeId(1));
    for _ in 0..3 {
        raft.handle_timeout(raft.poll_timeout().unwrap());
        while raft.poll_write().is_some() || raft.poll_transmit().is_some() {}
    }
    let whole = raft.recording().unwrap();
    assert!(Recording::decode(whole.clone()).is_ok());
    for at in 0..whole.len() {
        assert!(Recording::decode(whole.slice(..at)).is_err(), "cut at {at}");
        let mut damaged = whole.to_vec();
        damaged[at] ^= 1 << (at % 8);
        let error = Recording::decode(damaged.into()).unwrap_err();
        let is_named = match at {
            0..8 => matches!(error, RecordingError::NotARecording),
            8..12 => matches!(error, RecordingError::UnknownVersion { .. }),
            _ => matches!(error, RecordingError::Damaged),
        };
        assert!(is_named, "byte {at}: {error}");
    }
}
