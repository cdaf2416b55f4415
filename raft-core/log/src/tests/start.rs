//! What the start of a shared log reads, keeps in memory, and recovers.

use std::collections::BTreeMap;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{
    Entry, HardState, Index, Membership, Payload, Persist, Recovered, Snapshot,
};
use quorate_test_kit::{bound, seeds};

use super::shared::{all_of, open_shared};
use super::{DIRECTORY, TestDisk, at, entry, hard_state, snapshot};
use crate::format::{segment_name, segment_number};
use crate::{GroupLog, Log, LogOptions, LogStore, Opened, SharedLog, Sweep, Swept, Wanted};

const GROUPS: u64 = 20;
const ENTRIES: u64 = 100;
const PAYLOAD_BYTES: usize = 600;
const STEP_BYTES: usize = 32 << 10;
const COMPACTOR: GroupId = GroupId(99);

fn of(entries: impl IntoIterator<Item = Entry>) -> Persist {
    Persist {
        entries: entries.into_iter().collect(),
        ..Persist::default()
    }
}

/// The term tells the groups apart.
fn entries_of(group: u64) -> impl Iterator<Item = Entry> {
    (1..=ENTRIES).map(move |index| entry(group + 1, index, PAYLOAD_BYTES))
}

/// A log of twenty times the 64 KiB that it may preload. Three groups share each record.
fn long_log() -> TestDisk {
    let disk = TestDisk::default();
    let log = open_shared(&disk).unwrap();
    let open = |id| (log.group(GroupId(id)).unwrap(), entries_of(id));
    let mut groups = Vec::from_iter((0..GROUPS).map(open));
    for _ in 0..ENTRIES {
        for (group, entries) in &mut groups {
            group.write(&of(entries.next())).unwrap();
        }
        log.sync().unwrap();
    }
    disk
}

fn segment_bytes(disk: &TestDisk) -> u64 {
    let files = disk.files().into_iter();
    let segments = files.filter(|(name, _)| segment_number(name).is_some());
    segments.map(|(_, bytes)| bytes.len() as u64).sum()
}

fn recover(group: &mut GroupLog) -> Opened {
    (group as &mut dyn LogStore).recover().unwrap()
}

/// Reads the wanted entries in steps of at most `max_bytes`.
fn sweep(
    log: &SharedLog,
    mut wanted: Vec<Wanted>,
    max_bytes: usize,
) -> BTreeMap<GroupId, Vec<Entry>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    wanted.retain(|it| it.from <= it.to);
    while !wanted.is_empty() {
        let swept = Sweep::new(log).step(&wanted, max_bytes / 4, max_bytes);
        let mut step_bytes = 0;
        for (wanted, swept) in wanted.iter_mut().zip(swept) {
            assert_ne!(swept, Swept::Unavailable, "{wanted:?}");
            if let Swept::Entries(entries) = swept {
                step_bytes += entries.iter().map(|it| it.payload.len()).sum::<usize>();
                wanted.from = entries.last().unwrap().position.index.next();
                found.entry(wanted.group).or_default().extend(entries);
            }
        }
        assert!(step_bytes <= max_bytes, "{step_bytes} bytes");
        wanted.retain(|it| it.from <= it.to);
    }
    found
}

fn all_wanted(group: u64) -> Wanted {
    Wanted {
        group: GroupId(group),
        from: Index(1),
        to: Index(ENTRIES),
    }
}

#[test]
fn all_groups_start_from_one_reading_in_little_memory() {
    let disk = long_log();
    let log_bytes = segment_bytes(&disk);
    let before = disk.read_bytes();
    let mut log = None;
    let memory = allocation_counter::measure(|| log = Some(open_shared(&disk).unwrap()));
    assert!(memory.bytes_max < log_bytes / 5, "{memory:?}");
    let read_bytes = disk.read_bytes() - before;
    // The headers and the last batch are read again.
    assert!(
        read_bytes < log_bytes + log_bytes / 20,
        "{read_bytes} of {log_bytes}"
    );

    let log = log.unwrap();
    for id in 0..GROUPS {
        let recovered = recover(&mut log.group(GroupId(id)).unwrap()).recovered;
        assert_eq!(recovered.runs, [at(id + 1, 1)]);
        assert_eq!(recovered.last, Index(ENTRIES));
        assert_eq!(Vec::from(recovered.tail), [entries_of(id).last().unwrap()]);
    }
    assert_eq!(disk.read_bytes() - before, read_bytes);
}

#[test]
fn a_sweep_reads_the_files_once_and_in_order() {
    let disk = long_log();
    let log = open_shared(&disk).unwrap();
    disk.take_read_segments();
    let before = disk.read_bytes();
    let found = sweep(&log, (0..GROUPS).map(all_wanted).collect(), STEP_BYTES);
    for id in 0..GROUPS {
        assert_eq!(found[&GroupId(id)], Vec::from_iter(entries_of(id)));
    }
    assert!(disk.read_bytes() - before <= segment_bytes(&disk));
    let reads = disk.take_read_segments();
    assert!(reads.is_sorted(), "{reads:?}");
    assert!(
        reads.len() as u64 <= GROUPS * ENTRIES / 10,
        "{} reads",
        reads.len()
    );
}

#[test]
fn groups_that_read_one_by_one_read_the_files_once_together() {
    let disk = long_log();
    let log = open_shared(&disk).unwrap();
    let before = disk.read_bytes();
    for id in 0..GROUPS {
        let found = if id % 2 == 0 {
            all_of(&mut log.group(GroupId(id)).unwrap())
        } else {
            sweep(&log, vec![all_wanted(id)], STEP_BYTES)[&GroupId(id)].clone()
        };
        assert_eq!(found, Vec::from_iter(entries_of(id)));
    }
    assert!(disk.read_bytes() - before <= segment_bytes(&disk));
}

#[test]
fn damage_after_the_start_fails_the_group_that_reads_it() {
    let flip: fn(&mut Vec<u8>) = |bytes| bytes[400] ^= 1;
    let cut: fn(&mut Vec<u8>) = |bytes| bytes.truncate(400);
    for (change, damaged) in [(flip, 1), (cut, GROUPS)] {
        let disk = long_log();
        let log = open_shared(&disk).unwrap();
        disk.damage(&segment_name(3), change);
        for wanted in [
            Vec::from_iter((0..GROUPS).map(all_wanted)),
            vec![all_wanted(0)],
        ] {
            let swept = Sweep::new(&log).step(&wanted, usize::MAX, usize::MAX);
            assert_eq!(swept[0], Swept::Unavailable);
        }
        for id in 0..GROUPS {
            let mut group = log.group(GroupId(id)).unwrap();
            match group.entries(Index(1), Index(ENTRIES), usize::MAX) {
                Ok(found) => assert!(id >= damaged && found.into_iter().eq(entries_of(id))),
                Err(error) => assert!(id < damaged && error.to_string().contains("checksum")),
            }
        }
    }
}

#[test]
fn a_log_with_large_records_is_opened_with_one_reading() {
    for bytes in [40 << 10, 70 << 10] {
        let disk = TestDisk::default();
        let open = || Log::open_in(disk.start(), DIRECTORY.as_ref(), LogOptions::default());
        let (mut log, _) = open().unwrap();
        for index in 1..=40 {
            log.write(&of([entry(1, index, bytes)])).unwrap();
            log.sync().unwrap();
        }
        drop(log);
        let before = disk.read_bytes();
        assert_eq!(open().unwrap().1.recovered.last, Index(40));
        let read_bytes = disk.read_bytes() - before;
        let log_bytes = segment_bytes(&disk);
        // The last batch, and the zeros after it, are read again.
        assert!(
            read_bytes < log_bytes + log_bytes / 5,
            "{read_bytes} of {log_bytes}"
        );
    }
}

/// What a group has written.
#[derive(Default)]
struct Model {
    hard_state: HardState,
    snapshot: Option<Snapshot>,
    /// Those after the snapshot.
    entries: Vec<Entry>,
}

impl Model {
    fn covered(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |it| it.position.index.0)
    }

    /// Does one random thing to the group, and to this model.
    fn change(&mut self, group: &mut GroupLog, random: &mut SplitMix64) {
        let covered = self.covered();
        let count = self.entries.len() as u64;
        let mut persist = Persist::default();
        let choice = random.below(20);
        if choice < 4 || self.hard_state.term.0 == 0 {
            self.hard_state = hard_state(self.hard_state.term.0 + 1, choice);
            persist.hard_state = Some(self.hard_state);
        }
        let term = self.hard_state.term.0;
        match choice {
            0 | 1 => self.entries.truncate(random.below(count + 1) as usize),
            2 => {
                persist.snapshot = Some(snapshot(at(term, covered + count + 3), 30));
                self.snapshot.clone_from(&persist.snapshot);
                self.entries.clear();
            }
            4..7 if count > 0 => {
                let last = self
                    .entries
                    .drain(..=random.below(count) as usize)
                    .next_back();
                let taken = snapshot(last.unwrap().position, random.below(1_500) as usize);
                group.save_snapshot(&taken).unwrap();
                let through = taken.position.index.0.saturating_sub(random.below(4));
                group.purge(Index(through)).unwrap();
                self.snapshot = Some(taken);
                return;
            }
            _ => {}
        }
        let first = self.covered() + self.entries.len() as u64 + 1;
        let new = (first..=first + random.below(3)).map(|index| match random.below(6) {
            0 => Entry {
                position: at(term, index),
                payload: Payload::Membership(
                    Membership::of_voters([NodeId(0), NodeId(1 + random.below(99))]).unwrap(),
                ),
            },
            size => entry(term, index, (size as usize - 1) * 60),
        });
        persist.entries = new.collect();
        self.entries.extend(persist.entries.clone());
        group.write(&persist).unwrap();
    }
}

/// Compares each group with its model, and with a recovery that reads all its entries. Returns the
/// number of groups that have started from an outline with a membership.
fn check_start(disk: &TestDisk, models: &BTreeMap<GroupId, Model>) -> usize {
    let log = open_shared(disk).unwrap();
    // The heads can list the empty group that has saved them.
    log.remove(COMPACTOR).unwrap();
    assert_eq!(log.groups(), Vec::from_iter(models.keys().copied()));
    let mut wanted = Vec::new();
    let mut outlined = 0;
    for (&group, model) in models {
        let mut store = log.group(group).unwrap();
        outlined += usize::from(store.outline().memberships().count() > 0);
        let mut quick = recover(&mut store);
        // Drops all that the opening has kept.
        store.sync().unwrap();
        assert!(store.outline().is_empty());
        let mut slow = recover(&mut store);
        let [tail, all] = [&mut quick, &mut slow].map(|it| std::mem::take(&mut it.recovered.tail));
        assert!(Vec::from(all).ends_with(&Vec::from(tail)));
        assert_eq!(quick, slow);

        let snapshot = model.snapshot.as_ref();
        let expected = Recovered::from_log(model.hard_state, snapshot, model.entries.clone());
        assert_eq!(quick.snapshot, model.snapshot);
        assert_eq!(quick.recovered.hard_state, expected.hard_state);
        assert_eq!(quick.recovered.memberships, expected.memberships);
        assert_eq!(quick.recovered.last, expected.last);
        let from = expected.applied.next();
        let to = expected.last;
        wanted.push(Wanted { group, from, to });
    }
    let mut found = sweep(&log, wanted, 8 << 10);
    for (group, model) in models {
        assert_eq!(found.remove(group).unwrap_or_default(), model.entries);
    }
    outlined
}

#[test]
fn each_group_recovers_the_same_from_its_outline_as_from_its_entries() {
    for seed in seeds(0..bound(6, 200)) {
        let mut random = SplitMix64::new(seed);
        let mut disk = TestDisk::new(seed);
        let mut models = BTreeMap::<_, Model>::new();
        let mut outlined = 0;
        for _ in 0..12 {
            let log = open_shared(&disk).unwrap();
            // Compacts in steps between the writes of the others, and can stop halfway.
            let mut compactor = log.group(COMPACTOR).unwrap();
            for _ in 0..80 {
                // The higher groups are quiet, so their entries are copied.
                let most = 1 + random.below(6);
                let group = GroupId(random.below(most));
                if random.below(60) == 0 {
                    log.remove(group).unwrap();
                    models.remove(&group);
                    continue;
                }
                let model = models.entry(group).or_default();
                model.change(&mut log.group(group).unwrap(), &mut random);
                if random.below(2) == 0 {
                    log.sync().unwrap();
                    compactor.free_space().unwrap();
                }
            }
            log.sync().unwrap();
            disk = disk.crash(seed);
            outlined += check_start(&disk.copy(), &models);
        }
        assert!(outlined > 0, "seed {seed}");
        assert!(!disk.files().contains_key(&segment_name(1)), "seed {seed}");
    }
}
