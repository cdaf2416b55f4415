//! How a shared log frees space while its groups go on writing.

use quorate_clocks::SplitMix64;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entry, Index, Snapshot};
use quorate_test_kit::{bound, seeds};

use super::shared::{all_of, interleave, open_shared};
use super::{TestDisk, at, entries, snapshot};
use crate::format::segment_name;
use crate::{GroupLog, LogStore};

fn segments(disk: &TestDisk) -> usize {
    let names = disk.files().into_keys();
    names.filter(|name| name.starts_with("segment-")).count()
}

/// A shared log with two groups. The first has `needed` entries. Behind them are many segments with
/// `purged` entries of the second.
fn quiet_and_busy(disk: &TestDisk, needed: u64, purged: u64) -> (GroupLog, GroupLog) {
    let log = open_shared(disk).unwrap();
    let quiet = interleave(&log, 1, needed).remove(0);
    let mut busy = log.group(GroupId(9)).unwrap();
    for last in (20..=purged).step_by(20) {
        busy.write(&entries(1, last - 19..=last)).unwrap();
        busy.sync().unwrap();
    }
    busy.save_snapshot(&snapshot(at(1, purged), 50)).unwrap();
    busy.purge(Index(purged)).unwrap();
    (quiet, busy)
}

#[test]
fn a_step_reads_little_and_removes_one_file() {
    let disk = TestDisk::default();
    let (mut quiet, mut busy) = quiet_and_busy(&disk, 200, 2_000);
    let mut has_more = true;
    while has_more {
        let before = (disk.read_bytes(), segments(&disk));
        has_more = busy.free_space().unwrap();
        let read_bytes = disk.read_bytes() - before.0;
        assert!(read_bytes < 16 << 10, "{read_bytes} bytes");
        assert!(segments(&disk) + 1 >= before.1);
    }
    assert!(segments(&disk) < 10, "{} segments", segments(&disk));
    assert_eq!(
        all_of(&mut quiet),
        Vec::from_iter(entries(1, 1..=200).entries)
    );
}

#[test]
fn steps_keep_up_with_large_writes() {
    let disk = TestDisk::default();
    let (_quiet, mut busy) = quiet_and_busy(&disk, 200, 2_000);
    let mut last = 2_000;
    while busy.free_space().unwrap() && disk.files().contains_key(&segment_name(1)) {
        busy.write(&entries(1, last + 1..=last + 100)).unwrap();
        last += 100;
    }
    // The entries have the same size, and the last steps copy nothing.
    assert!(last - 2_000 <= 200 + 5 * 100, "{last}");
}

#[test]
fn no_file_goes_for_a_purge_that_is_not_saved() {
    let disk = TestDisk::default();
    let (mut group, mut busy) = quiet_and_busy(&disk, 10, 400);
    // The copy of the first entries goes to a later file than entries 11 to 130.
    assert!(busy.free_space().unwrap());
    for first in [11, 51, 91] {
        group.write(&entries(1, first..=first + 39)).unwrap();
        group.sync().unwrap();
    }
    busy.free_space().unwrap();
    group.write(&entries(1, 131..=131)).unwrap();
    group.save_snapshot(&snapshot(at(1, 131), 50)).unwrap();
    busy.save_snapshot(&snapshot(at(1, 400), 50)).unwrap();
    while busy.free_space().unwrap() {}
    drop((group, busy));

    // A purge writes no frame, and a start makes a compaction due.
    let log = open_shared(&disk).unwrap();
    let mut group = log.group(GroupId(0)).unwrap();
    group.purge(Index(130)).unwrap();
    while group.free_space().unwrap() {}
    let mut group = open_shared(&disk.crash(0))
        .unwrap()
        .group(GroupId(0))
        .unwrap();
    let opened = (&mut group as &mut dyn LogStore).recover().unwrap();
    assert_eq!(opened.recovered.last, Index(131));
}

/// A group, and what it must contain.
struct Model {
    log: GroupLog,
    term: u64,
    entries: Vec<Entry>,
    snapshot: Option<Snapshot>,
}

impl Model {
    fn covered(&self) -> u64 {
        self.snapshot
            .as_ref()
            .map_or(0, |taken| taken.position.index.0)
    }

    /// Replaces the last `replaced` entries, as far as no snapshot has them.
    fn write(&mut self, replaced: u64, count: u64) {
        let kept = (self.entries.len() as u64)
            .saturating_sub(replaced)
            .max(self.covered());
        self.term += u64::from(replaced > 0);
        let write = entries(self.term, kept + 1..=kept + count);
        self.log.write(&write).unwrap();
        self.entries.truncate(kept as usize);
        self.entries.extend(write.entries);
    }

    /// Purges all but the last `kept` entries.
    fn purge(&mut self, kept: usize) {
        let last = self
            .entries
            .iter()
            .rev()
            .nth(kept)
            .map(|entry| entry.position);
        if let Some(last) = last.filter(|last| last.index.0 > self.covered()) {
            let taken = self.snapshot.insert(snapshot(last, 50));
            self.log.save_snapshot(taken).unwrap();
            self.log.purge(last.index).unwrap();
        }
    }

    fn check(&self, found: &mut GroupLog, when: &str) {
        let covered = self.covered();
        let opened = (found as &mut dyn LogStore).recover().expect(when);
        assert_eq!(opened.snapshot, self.snapshot, "{when}");
        let entries = found.entries(Index(covered + 1), Index(u64::MAX), usize::MAX);
        assert_eq!(entries.unwrap(), self.entries[covered as usize..], "{when}");
    }
}

#[test]
fn compactions_between_writes_and_crashes_lose_nothing() {
    for seed in seeds(0..bound(1, 12)) {
        let disk = TestDisk::default();
        let mut random = SplitMix64::new(seed);
        let log = open_shared(&disk).unwrap();
        let model = |id| Model {
            log: log.group(GroupId(id)).unwrap(),
            term: 1,
            entries: Vec::new(),
            snapshot: None,
        };
        let mut groups: Vec<_> = (0..5).map(model).collect();
        for round in 0..1_000 {
            // The first two groups are busy, and make the garbage.
            let [busy, any] = [2, 5].map(|count| random.below(count) as usize);
            match random.below(32) {
                0..=5 => groups[busy].write(0, 10),
                6..=7 => groups[busy].purge(2),
                8..=11 => groups[any].write(0, 1),
                12 => groups[any].write(random.below(9), 1 + random.below(3)),
                13 => groups[any].purge(20),
                _ => drop(groups[busy].log.free_space().unwrap()),
            }
            if random.below(20) == 0 {
                groups
                    .iter_mut()
                    .for_each(|group| group.log.sync().unwrap());
                groups[busy].log.free_space().unwrap();
                let crashed = open_shared(&disk.crash(round)).unwrap();
                for group in &groups {
                    let found = &mut crashed.group(group.log.id()).unwrap();
                    group.check(found, &format!("seed {seed}, round {round}"));
                }
            }
        }
        assert!(segments(&disk) < 30, "{} segments", segments(&disk));
    }
}
