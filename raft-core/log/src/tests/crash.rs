//! Crashes after each operation, and failed syncs.

use quorate_raft_core::{Index, Persist};

use super::{TestDisk, all, at, entries, hard_state, open, snapshot};
use crate::WriteError;
use crate::format::segment_name;

/// Writes that fill segments, replace entries, save and install snapshots, and purge.
///
/// Stops when the disk fails. Returns the last acknowledged index.
fn workload(disk: &TestDisk) -> u64 {
    let mut acknowledged = 0;
    let mut run = || -> Result<(), Box<dyn std::error::Error>> {
        let (mut log, _) = open(disk)?;
        for round in 0..12_u64 {
            let first = round * 8 + 1;
            // Every second snapshot is written while the log is in use.
            let prepared = match round % 6 {
                5 => {
                    let taken = snapshot(at(round, first - 2), 700);
                    Some(log.snapshot_writer().write(&taken)?)
                }
                _ => None,
            };
            let hard_state = Some(hard_state(round + 1, 1));
            log.write(&Persist {
                hard_state,
                ..entries(round + 1, first..=first + 7)
            })?;
            log.write(&entries(round + 1, first + 4..=first + 7))?;
            log.sync()?;
            acknowledged = first + 7;
            if let Some(prepared) = prepared {
                log.save_prepared(prepared)?;
                log.purge(Index(first - 2))?;
            } else if round % 3 == 2 {
                log.save_snapshot(&snapshot(at(round + 1, first + 2), 700))?;
                log.purge(Index(first))?;
            }
        }
        Ok(())
    };
    let _ = run();
    acknowledged
}

#[test]
fn acknowledged_entries_survive_a_crash_at_any_operation() {
    let healthy = TestDisk::default();
    assert_eq!(workload(&healthy), 96);
    let operations = healthy.operations();
    assert!(operations > 60, "{operations}");
    for at in 0..operations {
        for seed in 0..8 {
            let disk = TestDisk::new(seed);
            disk.fail_after(at);
            let acknowledged = workload(&disk);
            let (log, opened) = open(&disk.crash(at * 8 + seed)).unwrap();
            assert!(opened.recovered.last.0 >= acknowledged, "operation {at}");
            assert!(opened.recovered.last.0 <= acknowledged + 8);
            let term = opened.recovered.hard_state.term.0;
            assert!(term >= acknowledged / 8, "operation {at}: term {term}");
            assert!(log.start().index <= opened.recovered.applied);
            assert_eq!(
                all(&log).len() as u64,
                log.last().index.0 - log.start().index.0
            );
        }
    }
}

#[test]
fn a_batch_that_is_cut_at_any_byte_keeps_its_complete_records() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=5)).unwrap();
    log.sync().unwrap();
    let synced = log.stats().log_bytes;
    log.write(&entries(1, 6..=7)).unwrap();
    let first = synced + log.buffer.len() as u64;
    log.write(&entries(2, 7..=9)).unwrap();
    disk.sync_unconfirmed(&mut log);
    let end = log.stats().log_bytes;
    for cut in synced..=end {
        let disk = disk.copy();
        let name = segment_name(1);
        disk.damage(&name, |bytes| bytes.truncate(usize::try_from(cut).unwrap()));
        let (mut log, opened) = open(&disk).unwrap();
        let expected = if cut < first {
            5
        } else if cut < end {
            7
        } else {
            9
        };
        assert_eq!(opened.recovered.last, Index(expected), "cut at {cut}");
        let whole = if cut < first {
            synced
        } else if cut < end {
            first
        } else {
            end
        };
        assert!(opened.torn_bytes <= cut - whole && (cut == whole) == (opened.torn_bytes == 0));
        // The log can be written again, and opened once more.
        log.write(&entries(3, expected + 1..=expected + 1)).unwrap();
        log.sync().unwrap();
        let (_, opened) = open(&disk).unwrap();
        assert_eq!(
            (opened.recovered.last, opened.torn_bytes),
            (Index(expected + 1), 0)
        );
    }
}

/// Two records in one batch: the second reaches the disk and the first does not.
#[test]
fn a_record_after_a_torn_one_is_removed_and_never_comes_back() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=1)).unwrap();
    log.sync().unwrap();
    let synced = usize::try_from(log.stats().log_bytes).unwrap();
    log.write(&entries(1, 2..=2)).unwrap();
    let second = synced + log.buffer.len();
    log.write(&entries(1, 3..=3)).unwrap();
    disk.sync_unconfirmed(&mut log);
    let name = segment_name(1);
    disk.damage(&name, |bytes| bytes[synced..second].fill(0));
    let (mut log, opened) = open(&disk).unwrap();
    assert_eq!(opened.recovered.last, Index(1));
    assert!(opened.torn_bytes > 0);
    // This record has the length and the number of the lost one, and ends where the removed one
    // began.
    log.write(&entries(2, 2..=2)).unwrap();
    log.sync().unwrap();
    drop(log);
    let (_, opened) = open(&disk).unwrap();
    assert_eq!(opened.recovered.last, Index(2));
}

#[test]
fn all_waiting_records_need_one_write_and_one_sync() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    for round in 0..5 {
        let before = disk.writes_and_syncs();
        for index in 1..=4 {
            log.write(&entries(1, round * 4 + index..=round * 4 + index))
                .unwrap();
        }
        assert_eq!(disk.writes_and_syncs(), before);
        log.sync().unwrap();
        log.sync().unwrap();
        // The second write is that of the file `end`.
        assert_eq!(disk.writes_and_syncs(), (before.0 + 2, before.1 + 1));
    }
    assert_eq!(log.stats().syncs, 5);
}

#[test]
fn after_a_failed_sync_the_log_refuses_all_calls() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=1)).unwrap();
    log.sync().unwrap();
    log.write(&entries(1, 2..=2)).unwrap();
    // The write succeeds and the sync does not.
    disk.fail_after(1);
    let error = log.sync().unwrap_err();
    assert!(
        matches!(error, WriteError::Io { doing: "sync", .. }),
        "{error}"
    );
    // The disk works again, but the log cannot know what is durable.
    disk.fail_after(u64::MAX / 2);
    let before = disk.operations();
    let poisoned = |error: WriteError| matches!(error, WriteError::Poisoned { .. });
    assert!(poisoned(log.sync().unwrap_err()));
    assert!(poisoned(log.write(&entries(1, 3..=3)).unwrap_err()));
    assert!(poisoned(
        log.save_snapshot(&snapshot(at(1, 1), 1)).unwrap_err()
    ));
    assert!(poisoned(log.purge(Index(1)).unwrap_err()));
    assert!(log.entries(Index(1), Index(1), 1).is_err());
    assert!(log.latest_snapshot().is_err());
    assert_eq!(disk.operations(), before);
}

/// After a failed sync, the operating system marks the pages as written, and the next process reads
/// them from the cache. Opening the log must make them durable.
#[test]
fn entries_that_a_restarted_process_finds_survive_a_power_failure() {
    let last_after_crashes = |disk: &TestDisk| -> Vec<u64> {
        let last = |seed| open(&disk.crash(seed)).unwrap().1.recovered.last.0;
        (0..20).map(last).collect()
    };
    let mut was_forgotten = false;
    for seed in 0..8 {
        let disk = TestDisk::new(seed);
        let (mut log, _) = open(&disk).unwrap();
        log.write(&entries(1, 1..=2)).unwrap();
        log.sync().unwrap();
        log.write(&entries(1, 3..=5)).unwrap();
        log.write(&entries(1, 6..=9)).unwrap();
        disk.fail_after(1);
        log.sync().unwrap_err();
        drop(log);
        was_forgotten |= last_after_crashes(&disk) == [2; 20];
        disk.heal();
        assert_eq!(open(&disk).unwrap().1.recovered.last, Index(9));
        assert_eq!(last_after_crashes(&disk), [9; 20]);
    }
    assert!(was_forgotten);
}

/// Opening a log erases a torn end. If the sync fails, it is erased only in the cache, and the next
/// start finds nothing to erase. If a new record has the length of the torn one, the old record
/// after it must still not come back.
#[test]
fn a_torn_end_never_comes_back_even_if_erasing_it_failed_once() {
    let vote = |term| Persist {
        hard_state: Some(hard_state(term, term)),
        ..Persist::default()
    };
    let torn = TestDisk::default();
    let (mut log, _) = open(&torn).unwrap();
    let synced = usize::try_from(log.stats().log_bytes).unwrap();
    log.write(&vote(1)).unwrap();
    let second = synced + log.buffer.len();
    log.write(&vote(2)).unwrap();
    torn.sync_unconfirmed(&mut log);
    // The power failed during the sync: the disk has only the second vote.
    torn.damage(&segment_name(1), |bytes| bytes[synced..second].fill(0));
    let healthy = torn.copy();
    open(&healthy).unwrap();
    for failing in 0..healthy.operations() {
        // The seed decides whether a failed sync forgets the zeros.
        for seed in 0..8 {
            let disk = torn.fork(seed);
            disk.fail_after(failing);
            open(&disk).unwrap_err();
            disk.heal();
            let (mut log, _) = open(&disk).unwrap();
            log.write(&vote(3)).unwrap();
            log.sync().unwrap();
            let found = open(&disk.crash(seed)).unwrap().1.recovered;
            assert_eq!(found.hard_state, hard_state(3, 3), "operation {failing}");
        }
    }
}
