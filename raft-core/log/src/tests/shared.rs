//! Groups that share a log, on a disk that loses its power or fails.

use std::cell::{Cell, RefCell};

use quorate_clocks::NodeId;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entry, Index, Membership, Persist};
use quorate_test_kit::{bound, seeds};

use super::{DIRECTORY, TestDisk, at, entries, hard_state, options, snapshot};
use crate::contract::{check, check_failures};
use crate::{GroupLog, LogOptions, LogStore, OpenError, SharedLog, StoreError};

pub(crate) fn open_shared(disk: &TestDisk) -> Result<SharedLog, OpenError> {
    SharedLog::open_in(disk.start(), DIRECTORY.as_ref(), options())
}

/// With the default size of segments.
fn open_large(disk: &TestDisk) -> SharedLog {
    SharedLog::open_in(disk.start(), DIRECTORY.as_ref(), LogOptions::default()).unwrap()
}

/// Every write of another group, so that the frames of both alternate.
fn write(log: &SharedLog, group: u64, from: u64, to: u64) {
    let mut group = log.group(GroupId(group)).unwrap();
    for first in (from..=to).step_by(4) {
        group.write(&entries(1, first..=first + 3)).unwrap();
    }
    group.sync().unwrap();
}

#[test]
fn no_group_syncs_into_a_replaced_segment() {
    let disk = TestDisk::default();
    let log = open_large(&disk);
    write(&log, 1, 1, 4);
    disk.replace_file(&crate::format::segment_name(1), b"another file");
    for id in [2, 3] {
        let mut group = log.group(GroupId(id)).unwrap();
        group.write(&entries(1, 1..=4)).unwrap();
        assert!(group.sync().unwrap_err().to_string().contains("replaced"));
    }
}

#[test]
fn each_group_keeps_the_rules_of_a_store() {
    for seed in seeds(0..bound(1, 4)) {
        let disk = RefCell::new(TestDisk::default());
        let starts = Cell::new(seed);
        let open = || {
            starts.set(starts.get() + 1);
            let crashed = disk.borrow().crash(starts.get());
            disk.replace(crashed);
            let log = open_shared(&disk.borrow())?;
            let next = 1 + 4 * starts.get();
            write(&log, 2, next, next);
            Ok::<_, StoreError>(log.group(GroupId(1))?)
        };
        check(seed, open).unwrap();
        check_failures(seed, open, |fails| {
            if fails {
                disk.borrow().fail_after(seed % 7);
            } else {
                disk.borrow().heal();
            }
        })
        .unwrap();
    }
}

#[test]
fn a_quiet_group_neither_keeps_old_files_nor_loses_anything() {
    let disk = TestDisk::default();
    let log = open_shared(&disk).unwrap();
    let mut quiet = log.group(GroupId(1)).unwrap();
    let vote = hard_state(3, 1);
    quiet
        .write(&Persist {
            hard_state: Some(vote),
            ..entries(1, 1..=30)
        })
        .unwrap();
    log.set_metadata(GroupId(1), "old".into());
    log.set_metadata(GroupId(1), "new".into());
    quiet.write(&entries(2, 21..=60)).unwrap();
    quiet.save_snapshot(&snapshot(at(1, 3), 100)).unwrap();
    quiet.purge(Index(2)).unwrap();
    let kept = [entries(1, 3..=20), entries(2, 21..=60)];
    let kept: Vec<_> = kept.into_iter().flat_map(|write| write.entries).collect();
    let mut busy = log.group(GroupId(2)).unwrap();
    let mut most = 0;
    for round in 0..160 {
        let first = round * 8 + 1;
        busy.write(&entries(1, first..=first + 7)).unwrap();
        busy.save_snapshot(&snapshot(at(1, first + 6), 50)).unwrap();
        busy.purge(Index(first + 5)).unwrap();
        while busy.free_space().unwrap() {}
        most = most.max(disk.files().len());

        if round % 7 != 0 {
            continue;
        }
        // Everything of the quiet group was durable long ago.
        let crashed = open_shared(&disk.crash(round)).unwrap();
        assert_eq!(crashed.groups(), [GroupId(1), GroupId(2)]);
        assert_eq!(crashed.metadata(GroupId(1)), "new");
        let mut quiet = crashed.group(GroupId(1)).unwrap();
        assert_eq!(quiet.hard_state().unwrap(), vote);
        assert_eq!(quiet.snapshot().unwrap(), Some(snapshot(at(1, 3), 100)));
        let found = quiet.entries(Index(3), Index(99), usize::MAX).unwrap();
        assert_eq!(found, kept, "round {round}");
    }
    // Without copies, there would be more than 60.
    assert!(most < 40, "{most} files");
    let found = busy.entries(Index(1), Index(9_999), usize::MAX).unwrap();
    assert_eq!(found.last().map(|entry| entry.position), Some(at(1, 1_280)));
}

#[test]
fn a_removed_group_stays_removed_and_can_begin_again() {
    let disk = TestDisk::default();
    let log = open_shared(&disk).unwrap();
    write(&log, 1, 1, 8);
    write(&log, 2, 1, 8);
    let held = log.group(GroupId(1)).unwrap();
    assert!(log.group(GroupId(1)).is_err());
    assert!(log.remove(GroupId(1)).is_err());
    drop(held);
    log.remove(GroupId(1)).unwrap();
    log.remove(GroupId(7)).unwrap();
    drop(log);
    for seed in seeds(0..10) {
        let log = open_shared(&disk.crash(seed)).unwrap();
        assert_eq!(log.groups(), [GroupId(2)]);
        let mut again = log.group(GroupId(1)).unwrap();
        assert_eq!(again.entries(Index(1), Index(9), 1).unwrap(), []);
        again.write(&entries(2, 1..=1)).unwrap();
        again.sync().unwrap();
    }
}

#[test]
fn the_log_stays_small_although_it_restarts_often_and_groups_are_only_removed() {
    let mut disk = TestDisk::default();
    write(&open_shared(&disk).unwrap(), 1, 1, 8);
    for round in 0..100 {
        disk = disk.crash(round);
        let log = open_shared(&disk).unwrap();
        write(&log, 2, 1, 40);
        log.remove(GroupId(2)).unwrap();
        assert!(disk.files().len() < 16, "{} files", disk.files().len());
    }
    let log = open_shared(&disk.crash(0)).unwrap();
    assert_eq!(log.groups(), [GroupId(1)]);
    let found = log
        .group(GroupId(1))
        .unwrap()
        .entries(Index(1), Index(9), usize::MAX);
    assert_eq!(found.unwrap(), Vec::from_iter(entries(1, 1..=8).entries));
}

#[test]
fn a_removal_that_has_failed_does_not_succeed_by_repetition() {
    let disk = TestDisk::default();
    let log = open_shared(&disk).unwrap();
    write(&log, 1, 1, 8);
    disk.fail_after(0);
    assert!(log.remove(GroupId(1)).is_err());
    disk.heal();
    assert!(log.remove(GroupId(1)).is_err());
}

#[test]
fn a_failing_disk_is_not_taken_for_another_kind_of_log() {
    for failing in 0.. {
        let disk = TestDisk::default();
        disk.fail_after(failing);
        match open_shared(&disk) {
            Ok(_) => break,
            Err(error) => assert!(matches!(error, OpenError::Io { .. }), "{error}"),
        }
    }
    let disk = TestDisk::default();
    let (mut single, _) = super::open(&disk).unwrap();
    single.claim(NodeId(1), &Membership::default()).unwrap();
    let error = open_shared(&disk).unwrap_err();
    assert!(matches!(error, OpenError::NotShared { .. }), "{error}");
    assert!(
        error.to_string().contains("the single member n1"),
        "{error}"
    );
}

#[test]
fn no_group_syncs_after_a_frame_was_too_large() {
    let options = LogOptions {
        max_record_bytes: 1_000,
        ..options()
    };
    let log = SharedLog::open_in(TestDisk::default().start(), DIRECTORY.as_ref(), options).unwrap();
    let [mut large, mut small] = [1, 2].map(|id| log.group(GroupId(id)).unwrap());
    large.write(&entries(1, 1..=20)).unwrap();
    small.write(&entries(1, 1..=1)).unwrap();
    large.sync().unwrap_err();
    let error = small.sync().unwrap_err().to_string();
    assert!(error.contains("max_record_bytes is 1000"), "{error}");
}

/// Each group writes `count` entries, one at a time and in turn.
pub(super) fn interleave(log: &SharedLog, groups: u64, count: u64) -> Vec<GroupLog> {
    let open = |id| log.group(GroupId(id)).unwrap();
    let mut groups: Vec<_> = (0..groups).map(open).collect();
    for index in 1..=count {
        for group in &mut groups {
            group.write(&entries(1, index..=index)).unwrap();
        }
        groups[0].sync().unwrap();
    }
    groups
}

pub(crate) fn all_of(group: &mut GroupLog) -> Vec<Entry> {
    group
        .entries(Index(1), Index(u64::MAX), usize::MAX)
        .unwrap()
}

#[test]
fn a_group_reads_and_keeps_little_of_the_others() {
    let disk = TestDisk::default();
    drop(interleave(&open_large(&disk), 500, 10));
    let mut group = open_large(&disk).group(GroupId(250)).unwrap();
    // Nothing is preloaded any more.
    group.sync().unwrap();
    let before = disk.read_bytes();
    let found = all_of(&mut group);
    let read_bytes = disk.read_bytes() - before;
    assert_eq!(found, Vec::from_iter(entries(1, 1..=10).entries));
    assert!(read_bytes < 10 * 3_000, "{read_bytes} bytes");

    let mut one = None;
    // The disk's own record of the reads does not count.
    disk.take_read_segments();
    let memory = allocation_counter::measure(|| {
        one = all_of(&mut group).pop();
        disk.take_read_segments();
    });
    assert!(one.is_some() && memory.bytes_current < 400, "{memory:?}");
}

#[test]
fn the_start_of_a_group_reads_nothing_and_gets_the_preloaded_entries() {
    let disk = TestDisk::default();
    let mut groups = interleave(&open_large(&disk), 2, 50);
    for group in &mut groups {
        group.save_snapshot(&snapshot(at(1, 5), 50)).unwrap();
    }
    for index in 51..=4_000 {
        groups[1].write(&entries(1, index..=index)).unwrap();
    }
    groups[1].sync().unwrap();
    drop(groups);
    let log = open_large(&disk);
    let before = disk.read_bytes();
    // 256 KiB hold the snapshot and 1,955 frames.
    for (group, kept) in [(0, 1..=50), (1, 2_046..=4_000)] {
        let group: &mut dyn LogStore = &mut log.group(GroupId(group)).unwrap();
        let tail = group.recover().unwrap().recovered.tail;
        assert_eq!(tail.first().unwrap().position.index.0, *kept.start());
        assert_eq!(tail, entries(1, kept).entries);
    }
    assert_eq!(disk.read_bytes(), before);
}

#[test]
fn groups_share_a_sync() {
    let disk = TestDisk::default();
    let log = open_shared(&disk).unwrap();
    let mut groups: Vec<_> = (0..50).map(|id| log.group(GroupId(id)).unwrap()).collect();
    let (_, before) = disk.writes_and_syncs();
    for group in &mut groups {
        group.write(&entries(1, 1..=4)).unwrap();
    }
    for group in &mut groups {
        group.sync().unwrap();
    }
    let (_, after) = disk.writes_and_syncs();
    assert!(after - before <= 3, "{} syncs", after - before);
}

#[test]
fn threads_write_at_the_same_time() {
    let disk = TestDisk::default();
    let log = open_shared(&disk).unwrap();
    std::thread::scope(|scope| {
        for group in 0..4 {
            let mut group = log.group(GroupId(group)).unwrap();
            scope.spawn(move || {
                for index in 1..=200 {
                    group.write(&entries(1, index..=index)).unwrap();
                    group.sync().unwrap();
                    if index % 20 == 0 {
                        let taken = snapshot(at(1, index - 5), 50);
                        group.save_snapshot(&taken).unwrap();
                        group.purge(Index(index - 10)).unwrap();
                        while group.free_space().unwrap() {}
                    }
                }
            });
        }
    });
    drop(log);
    let log = open_shared(&disk.crash(3)).unwrap();
    for group in log.groups() {
        let mut group = log.group(group).unwrap();
        let found = group.entries(Index(191), Index(200), usize::MAX).unwrap();
        let expected: Vec<_> = entries(1, 191..=200).entries.into_iter().collect();
        assert_eq!(found, expected);
        assert_eq!(group.snapshot().unwrap(), Some(snapshot(at(1, 195), 50)));
    }
}

#[test]
fn a_missing_oldest_segment_is_damage_if_a_group_needs_it() {
    let disk = TestDisk::default();
    let log = open_shared(&disk).unwrap();
    write(&log, 1, 1, 1);
    (0..40).for_each(|round| write(&log, 2, 12 * round + 1, 12 * round + 12));
    let mut busy = log.group(GroupId(2)).unwrap();
    busy.save_snapshot(&snapshot(at(1, 2), 50)).unwrap();
    busy.purge(Index(1)).unwrap();
    while busy.free_space().unwrap() {}
    let disk = disk.crash(1);
    disk.remove(&crate::format::segment_name(1)).unwrap();
    let error = open_shared(&disk).unwrap_err();
    assert!(
        error.is_damage() && error.to_string().contains("g1 needs it"),
        "{error}"
    );
}

#[test]
fn a_full_disk_takes_identities_while_the_file_of_the_segment_has_room() {
    // A small segment ends before its file has to grow.
    for (is_large, bytes, batch) in [
        (false, 1, 1),
        (false, 90, 7),
        (true, 2_500, 1),
        (true, 300, 5_000),
    ] {
        let disk = TestDisk::default();
        let mut options = LogOptions::default();
        if !is_large {
            options.segment_bytes = 16 << 10;
        }
        let log = SharedLog::open_in(disk.start(), DIRECTORY.as_ref(), options).unwrap();
        write(&log, 1, 1, 4);
        let mut group = log.group(GroupId(2)).unwrap();
        disk.fill();
        assert!(!group.lacks_room_for_identity(bytes));
        let mut identities = (0..=u8::MAX).cycle().map(|byte| vec![byte; bytes].into());
        while !group.lacks_room_for_identity(bytes) {
            for identity in identities.by_ref().take(batch) {
                group.save_identity(&identity).unwrap();
                if group.lacks_room_for_identity(bytes) {
                    break;
                }
            }
            group.sync().unwrap();
        }
        disk.enlarge();
        assert!(!group.lacks_room_for_identity(bytes));
    }
}

#[test]
fn identities_on_a_full_disk_leave_room_for_an_election_in_each_group() {
    const BYTES: usize = 200;
    for count in [10, 300, 1_000] {
        let disk = TestDisk::default();
        let log = open_large(&disk);
        write(&log, 0, 1, 4);
        let mut groups = Vec::from_iter((1..=count).map(|id| log.group(GroupId(id)).unwrap()));
        disk.fill();
        'restarts: for start in 0..=u8::MAX {
            for group in &mut groups {
                if group.lacks_room_for_identity(BYTES) {
                    break 'restarts;
                }
                group.save_identity(&vec![start; BYTES].into()).unwrap();
                group.sync().unwrap();
            }
        }
        let vote = Persist {
            hard_state: Some(hard_state(1, 1)),
            ..Persist::default()
        };
        for persist in [vote, entries(1, 1..=1)] {
            for group in &mut groups {
                group.write(&persist).unwrap();
            }
            groups.iter_mut().for_each(|group| group.sync().unwrap());
        }
    }
}
