//! Rules for writing, snapshots and purging.

use quorate_raft_core::{HardState, Index, Persist, Position, Term};

use super::{DIRECTORY, TestDisk, all, at, entries, entry, hard_state, open, options, snapshot};
use crate::{Log, LogOptions, OpenError, WriteError};

#[test]
fn a_write_that_does_not_continue_the_log_is_refused_and_changes_nothing() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(2, 1..=5)).unwrap();
    log.save_snapshot(&snapshot(at(2, 3), 1)).unwrap();
    let refused = |log: &mut Log, persist: &Persist| {
        let error = log.write(persist).unwrap_err();
        matches!(error, WriteError::OutOfOrder { .. })
    };
    assert!(refused(&mut log, &entries(2, 7..=8)), "a hole");
    assert!(
        refused(&mut log, &entries(1, 6..=6)),
        "a term that goes back"
    );
    assert!(refused(&mut log, &entries(3, 3..=3)), "in the snapshot");
    assert!(refused(&mut log, &entries(3, 0..=0)), "there is no entry 0");
    let mut torn = entries(2, 6..=9);
    let mut with_a_hole = Vec::from(torn.entries);
    with_a_hole.remove(1);
    torn.entries = with_a_hole.into();
    assert!(refused(&mut log, &torn), "a hole between entries");
    let old = Persist {
        snapshot: Some(snapshot(at(2, 3), 1)),
        ..Persist::default()
    };
    assert!(refused(&mut log, &old), "an old snapshot");
    let error = log.save_snapshot(&snapshot(at(2, 6), 1)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot save a snapshot at 6/t2: the log has only the entries after 0/t0 up to 5/t2"
    );
    assert!(
        log.save_snapshot(&snapshot(at(1, 4), 1)).is_err(),
        "another term"
    );
    log.save_snapshot(&snapshot(at(2, 2), 1)).unwrap();
    assert_eq!(log.latest_snapshot().unwrap().unwrap().position, at(2, 3));
    log.write(&entries(2, 6..=6)).unwrap();
    log.sync().unwrap();
    assert_eq!(all(&log).len(), 6);
}

#[test]
fn records_over_the_limit_are_refused() {
    let disk = TestDisk::default();
    let options = LogOptions {
        max_record_bytes: 200,
        ..options()
    };
    let (mut log, _) = Log::open_in(disk.start(), DIRECTORY.as_ref(), options).unwrap();
    let error = log.write(&entries(1, 1..=2)).unwrap_err();
    assert!(
        matches!(
            error,
            WriteError::TooLarge {
                bytes: 263,
                limit: 200
            }
        ),
        "{error}"
    );
    log.write(&entries(1, 1..=1)).unwrap();
    log.sync().unwrap();
    assert_eq!(log.last(), at(1, 1));
}

#[test]
fn a_batch_larger_than_a_segment_fits() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    for index in 1..=3 {
        let entries = vec![entry(1, index, 100_000)].into();
        let persist = Persist {
            entries,
            ..Persist::default()
        };
        log.write(&persist).unwrap();
        log.sync().unwrap();
    }
    let written = all(&log);
    drop(log);
    let (log, opened) = open(&disk).unwrap();
    assert_eq!(all(&log), written);
    assert_eq!(opened.recovered.tail, written.into());
}

/// The entries at which a log lengthens a file, and those at which it begins a segment.
fn slow_entries(seed: u64) -> (Vec<u64>, Vec<u64>) {
    let disk = TestDisk::new(seed);
    let options = LogOptions {
        segment_bytes: 1 << 20,
        ..LogOptions::default()
    };
    let (mut log, _) = Log::open_in(disk.start(), DIRECTORY.as_ref(), options).unwrap();
    let mut growths = Vec::new();
    let mut beginnings = Vec::new();
    for index in 1..=280 {
        let room = log.active.room;
        let segments = log.segments.len();
        let persist = Persist {
            entries: [entry(1, index, 4_096)].into_iter().collect(),
            ..Persist::default()
        };
        log.write(&persist).unwrap();
        log.sync().unwrap();
        if log.segments.len() > segments {
            beginnings.push(index);
        } else if log.active.room > room {
            assert!(log.active.room - room <= 256 << 10);
            growths.push(index);
        }
    }
    (growths, beginnings)
}

#[test]
fn members_grow_their_files_and_begin_segments_at_different_entries() {
    let members = [1, 2, 3].map(slow_entries);
    assert_eq!(members[0], slow_entries(1), "the seed decides");
    for (at, (growths, beginnings)) in members.iter().enumerate() {
        // Each member takes a whole first step, and so also begins its second at the same entry.
        let later = &growths[2..];
        assert!((2..=4).contains(&later.len()), "{growths:?}");
        assert_eq!(beginnings.len(), 1);
        for (other_growths, other_beginnings) in &members[..at] {
            assert_ne!(later[..2], other_growths[2..4]);
            assert_ne!(beginnings, other_beginnings);
        }
    }
}

#[test]
fn the_vote_survives_when_its_segment_is_purged() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let state = hard_state(7, 3);
    log.write(&Persist {
        hard_state: Some(state),
        ..Persist::default()
    })
    .unwrap();
    log.write(&entries(7, 1..=200)).unwrap();
    log.sync().unwrap();
    log.write(&entries(7, 201..=201)).unwrap();
    log.save_snapshot(&snapshot(at(7, 200), 5)).unwrap();
    log.purge(Index(200)).unwrap();
    assert_eq!(log.start(), at(7, 200));
    drop(log);
    let (log, opened) = open(&disk).unwrap();
    assert_eq!(opened.recovered.hard_state, state);
    assert_eq!(opened.recovered.start, at(7, 200));
    assert_eq!(opened.recovered.runs, [at(7, 201)]);
    assert_eq!(log.hard_state(), state);
}

#[test]
fn only_entries_in_a_snapshot_are_purged() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    for round in 0..20 {
        log.write(&entries(1, round * 10 + 1..=round * 10 + 10))
            .unwrap();
        log.sync().unwrap();
    }
    log.purge(Index(u64::MAX)).unwrap();
    assert_eq!(log.start(), Position::ZERO);
    log.save_snapshot(&snapshot(at(1, 100), 5)).unwrap();
    log.purge(Index(60)).unwrap();
    assert!(log.start().index <= Index(60) && log.start().index > Index(20));
    log.purge(Index(u64::MAX)).unwrap();
    assert!(log.start().index <= Index(100) && log.start().index > Index(60));
    assert_eq!(log.last(), at(1, 200));
    assert!(log.entries(Index(1), Index(5), 1).unwrap().is_empty());
}

/// The first remaining segment begins after entries that were replaced later.
#[test]
fn a_log_that_begins_after_replaced_entries_can_be_opened() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=60)).unwrap();
    log.sync().unwrap();
    log.write(&entries(1, 61..=62)).unwrap();
    log.sync().unwrap();
    assert_eq!(log.stats().segments, 2);
    let persist = Persist {
        hard_state: Some(HardState {
            term: Term(2),
            vote: None,
        }),
        ..entries(2, 41..=45)
    };
    log.write(&persist).unwrap();
    log.save_snapshot(&snapshot(at(1, 40), 5)).unwrap();
    log.purge(Index(40)).unwrap();
    assert_eq!((log.stats().segments, log.start()), (1, at(1, 40)));
    let written = all(&log);
    drop(log);
    let (log, opened) = open(&disk).unwrap();
    assert_eq!(opened.recovered.start, at(1, 40));
    assert_eq!(opened.recovered.runs, [at(2, 41)]);
    assert_eq!(all(&log), written);
}

#[test]
fn an_installed_snapshot_replaces_the_log_atomically() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=20)).unwrap();
    log.save_snapshot(&snapshot(at(1, 5), 9)).unwrap();
    let install = Persist {
        hard_state: Some(hard_state(4, 1)),
        snapshot: Some(snapshot(at(3, 10), 7)),
        entries: vec![entry(4, 11, 3)].into(),
    };
    log.write(&install).unwrap();
    // The file of the snapshot is durable, but not the record that names it.
    let before = disk.copy();
    log.sync().unwrap();
    drop(log);
    let (_, opened) = open(&before).unwrap();
    assert_eq!(opened.snapshot.unwrap().position, at(1, 5));
    assert_eq!(opened.recovered.last, Index(20));
    assert_eq!(opened.recovered.hard_state, HardState::default());
    assert_eq!(
        before.files().len(),
        3,
        "the snapshot without a record is removed"
    );
    let (log, opened) = open(&disk).unwrap();
    assert_eq!(opened.snapshot, install.snapshot);
    assert_eq!(opened.recovered.start, at(3, 10));
    assert_eq!(opened.recovered.hard_state, hard_state(4, 1));
    assert_eq!(all(&log), Vec::from(install.entries));
    assert_eq!(disk.files().len(), 3, "the old snapshot is removed");
}

#[test]
fn the_tail_is_as_large_as_its_limit_allows() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=100)).unwrap();
    log.sync().unwrap();
    drop(log);
    for (tail_bytes, count) in [(0, 0), (163, 0), (164, 1), (1640, 10), (1 << 20, 100)] {
        let options = LogOptions {
            tail_bytes,
            ..options()
        };
        let (_, opened) = Log::open_in(disk.start(), DIRECTORY.as_ref(), options).unwrap();
        assert_eq!(opened.recovered.tail.len(), count);
        assert_eq!(opened.recovered.last, Index(100));
    }
}

#[test]
fn a_missing_log_that_must_exist_is_not_created() {
    let disk = TestDisk::default();
    let must_exist = || LogOptions {
        must_exist: true,
        ..options()
    };
    let open_again = || Log::open_in(disk.start(), DIRECTORY.as_ref(), must_exist());
    assert!(matches!(open_again(), Err(OpenError::Missing { .. })));
    assert!(matches!(open_again(), Err(OpenError::Missing { .. })));
    drop(open(&disk).unwrap());
    open_again().unwrap();

    let volume = tempfile::tempdir().unwrap();
    let missing = volume.path().join("n1");
    let refused = Log::open(&missing, must_exist());
    assert!(matches!(refused, Err(OpenError::Missing { .. })));
    assert!(!missing.exists(), "no directory is created");
}
