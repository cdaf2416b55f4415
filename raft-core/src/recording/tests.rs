//! Replays that differ from the recording.

use std::string::ToString;

use quorate_clocks::{Instant, NodeId, SplitMix64};

use super::{RecordedRaft, Recording};
use crate::{Config, Raft, Recovered};

#[test]
fn a_change_without_a_call_is_located() {
    let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    let raft = Raft::new(
        config,
        Recovered::default(),
        crate::Identity::trusting_any_disk(),
        0,
        Instant::ORIGIN,
    )
    .unwrap();
    let mut recorded = RecordedRaft::new(raft, 1 << 10);
    for at in 1..=9 {
        if at == 5 {
            // The next election timeout will differ.
            recorded.raft.random = SplitMix64::new(99);
        }
        let due = recorded.poll_timeout().unwrap();
        recorded.handle_timeout(due);
    }
    let recording = Recording::decode(recorded.recording().unwrap()).unwrap();
    let mut told = std::vec::Vec::new();
    let replayed = recording.replay(|step| told.push(std::format!("{step:.5}")));
    assert_eq!((replayed.steps, replayed.differs_at), (9, Some(5)));
    assert!(
        told[4].starts_with("#5 ") && told[4].ends_with("Timeo…"),
        "{told:?}"
    );

    // The checksum of each call leaves out this field; the hash at the end has it.
    recorded.raft.term_start = crate::Index(7);
    let recording = Recording::decode(recorded.recording().unwrap()).unwrap();
    assert!(recording.replay(|_| {}).raft != *recorded);
    assert!(
        recorded
            .explain(Instant::ORIGIN)
            .to_string()
            .contains("no leader")
    );
}

#[test]
fn handicaps_are_replayed_from_the_first_state_and_from_calls() {
    let unfit = crate::Handicap {
        is_unfit: true,
        ..Default::default()
    };
    let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    let mut raft = Raft::new(
        config,
        Recovered::default(),
        crate::Identity::trusting_any_disk(),
        0,
        Instant::ORIGIN,
    )
    .unwrap();
    raft.handicaps.push((NodeId(2), unfit));
    let mut recorded = RecordedRaft::new(raft, 1 << 10);
    recorded.set_handicaps(std::vec![(NodeId(3), unfit)]);
    let recording = Recording::decode(recorded.recording().unwrap()).unwrap();
    assert_eq!(recording.start().handicaps, [(NodeId(2), unfit)]);
    let replayed = recording.replay(|_| {});
    assert_eq!(replayed.differs_at, None);
    assert_eq!(replayed.raft.handicaps, [(NodeId(3), unfit)]);
}

/// A sole leader with a record uses the summary of its admission in each timeout.
#[test]
fn a_recording_replays_from_whichever_call_it_begins_with() {
    for max_bytes in 2..64 {
        let config = Config::new(NodeId(1), [NodeId(1)]);
        let raft = Raft::new(config, Recovered::default(), None, 0, Instant::ORIGIN).unwrap();
        let mut recorded = RecordedRaft::new(raft, max_bytes);
        for _ in 0..40 {
            let now = recorded.poll_timeout().unwrap();
            recorded.handle_timeout(now);
            while let Some(write) = recorded.poll_write() {
                recorded.handle_written(write.receipt, now);
            }
            while recorded.poll_event().is_some() {}
            let recording = Recording::decode(recorded.recording().unwrap()).unwrap();
            assert_eq!(recording.replay(|_| {}).differs_at, None, "{max_bytes}");
        }
        assert_eq!(recorded.role(), crate::Role::Leader);
    }
}
