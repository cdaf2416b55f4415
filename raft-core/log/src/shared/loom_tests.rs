//! Two threads use one shared log, in every order of their locks.

use std::sync::Arc;

use loom::thread::{Builder, JoinHandle};
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entry, Index, Persist};

use crate::tests::shared::{all_of, open_shared};
use crate::tests::{TestDisk, at, entries, snapshot};
use crate::{GroupLog, LogStore, RemoveError, SharedLog, Swept, Wanted};

/// The default stack of loom is too small for the log.
fn spawn<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    Builder::new().stack_size(1 << 16).spawn(run).unwrap()
}

fn model(run: impl Fn() + Send + Sync + 'static) {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(2);
    model.max_branches = 10_000;
    let run = Arc::new(run);
    model.check(move || {
        let run = Arc::clone(&run);
        spawn(move || run()).join().unwrap();
    });
}

fn group(log: &SharedLog, id: u64) -> GroupLog {
    log.group(GroupId(id)).unwrap()
}

/// The entries of a group after a power failure.
fn durable(disk: &TestDisk, id: u64) -> Vec<Entry> {
    all_of(&mut group(&open_shared(&disk.crash(0)).unwrap(), id))
}

fn of(write: Persist) -> Vec<Entry> {
    write.entries.into()
}

#[test]
fn a_write_is_durable_when_its_sync_returns() {
    model(|| {
        let disk = Arc::new(TestDisk::default());
        let log = open_shared(&disk).unwrap();
        let threads = [1, 2].map(|id| {
            let disk = Arc::clone(&disk);
            let mut group = group(&log, id);
            spawn(move || {
                group.write(&entries(id, 1..=2)).unwrap();
                group.sync().unwrap();
                assert_eq!(durable(&disk, id), of(entries(id, 1..=2)));
            })
        });
        for thread in threads {
            thread.join().unwrap();
        }
    });
}

#[test]
fn a_group_is_either_opened_or_removed_first() {
    model(|| {
        let disk = TestDisk::default();
        let log = open_shared(&disk).unwrap();
        group(&log, 1).write(&entries(1, 1..=2)).unwrap();
        let remover = log.clone();
        let removing = spawn(move || remover.remove(GroupId(1)));
        let mut opened = group(&log, 1);
        let found = all_of(&mut opened);
        opened.sync().unwrap();
        assert_eq!(durable(&disk, 1), found);
        match removing.join().unwrap() {
            Ok(()) => assert_eq!(found, []),
            Err(RemoveError::InUse(_)) => assert_eq!(found, of(entries(1, 1..=2))),
            Err(RemoveError::Store(error)) => panic!("{error}"),
        }
    });
}

/// Runs `meanwhile` on group 1, while another thread copies the entries 1 and 2 of that group and
/// removes their file. `meanwhile` returns the entries that the group must have in the end.
fn during_a_compaction(meanwhile: fn(&SharedLog, &mut GroupLog) -> Vec<Entry>) {
    let prepared = Arc::new(TestDisk::default());
    let disk = Arc::clone(&prepared);
    model(move || {
        let log = open_shared(&disk).unwrap();
        group(&log, 1).write(&entries(1, 1..=2)).unwrap();
        let mut busy = group(&log, 2);
        // Each round fills a segment with a snapshot that the next round replaces.
        for (index, bytes) in [(1, 4_100), (2, 4_100), (3, 1)] {
            busy.write(&entries(1, index..=index)).unwrap();
            busy.save_snapshot(&snapshot(at(1, index), bytes)).unwrap();
            busy.sync().unwrap();
        }
    });
    model(move || {
        let disk = prepared.copy();
        let log = open_shared(&disk).unwrap();
        let mut quiet = group(&log, 1);
        let mut busy = group(&log, 2);
        // After a sync, reads use the files.
        quiet.sync().unwrap();
        assert!(busy.free_space().unwrap());
        let compacting = spawn(move || while busy.free_space().unwrap() {});
        let expected = meanwhile(&log, &mut quiet);
        compacting.join().unwrap();
        assert!(
            log.0.back().log.start().index > Index(1),
            "the file is not removed"
        );
        assert_eq!(all_of(&mut quiet), expected);
        quiet.sync().unwrap();
        assert_eq!(durable(&disk, 1), expected);
    });
}

#[test]
fn a_copy_never_brings_replaced_entries_back() {
    during_a_compaction(|_, group| {
        group.write(&entries(2, 2..=2)).unwrap();
        [of(entries(1, 1..=1)), of(entries(2, 2..=2))].concat()
    });
}

#[test]
fn a_read_finds_entries_that_a_compaction_moves() {
    during_a_compaction(|_, group| {
        assert_eq!(all_of(group), of(entries(1, 1..=2)));
        of(entries(1, 1..=2))
    });
}

#[test]
fn a_sweep_never_reads_a_file_that_a_compaction_removes() {
    during_a_compaction(|log, group| {
        let expected = of(entries(1, 1..=2));
        let wanted = Wanted {
            group: group.id(),
            from: Index(1),
            to: Index(2),
        };
        // `Sweep::step` would hide a failed read.
        let swept = log.0.sweep(&[wanted], usize::MAX, usize::MAX).unwrap();
        match &swept[..] {
            [Swept::Entries(found)] => assert_eq!(*found, expected),
            // The copy is not durable yet.
            other => assert_eq!(other, [Swept::Unavailable]),
        }
        expected
    });
}
