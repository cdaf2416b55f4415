//! The file `end`, and the repair of damaged logs.

use std::path::Path;

use bytes::{BufMut, BytesMut};
use quorate_clocks::NodeId;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{
    DiskId, DiskRecord, DiskState, Index, Membership, Persist, Position, Term,
};

use super::shared::open_shared;
use super::{DIRECTORY, TestDisk, all, at, entries, entry, hard_state, open, options, snapshot};
use crate::format::{SEGMENT_HEADER_BYTES, SegmentHeader, segment_name};
use crate::identity::Identity;
use crate::{Log, LogOptions, LogStore as _, OpenError, Opened, set_aside};

const LAST: u64 = 60;

fn repair(disk: &TestDisk) -> Result<(Log, Opened), OpenError> {
    Log::repair_in(disk.start(), DIRECTORY.as_ref(), options())
}

fn write(log: &mut Log, persist: &Persist) {
    log.write(persist).unwrap();
    log.sync().unwrap();
}

fn vote(term: u64) -> Persist {
    Persist {
        hard_state: Some(hard_state(term, 1)),
        ..Persist::default()
    }
}

/// Three segments with entries of term 2, a snapshot at entry 10, and a last vote in term 5.
fn filled(has_peers: bool) -> TestDisk {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let mut record = DiskRecord::of_member(DiskId(1));
    record
        .others
        .extend(has_peers.then_some((NodeId(2), DiskId(2))));
    log.remember(&record).unwrap();
    log.claim(NodeId(1), &Membership::default()).unwrap();
    (1..=LAST).for_each(|index| write(&mut log, &entries(2, index..=index)));
    log.save_snapshot(&snapshot(at(2, 10), 30)).unwrap();
    write(&mut log, &vote(5));
    assert_eq!(log.segments.len(), 3);
    disk
}

fn flip_entry(disk: &TestDisk, index: u64) {
    let text = format!(" {index}/2 {index}/2 ");
    for (name, bytes) in disk.files() {
        let found = bytes
            .windows(text.len())
            .position(|it| it == text.as_bytes());
        if let Some(at) = found.filter(|_| name.starts_with("segment")) {
            return disk.damage(&name, |bytes| bytes[at] ^= 1);
        }
    }
    panic!("no segment has entry {index}");
}

fn assert_promises_are_kept(mut log: Log) {
    assert_eq!(log.disk_record().unwrap().lost(), Some(at(2, LAST)));
    assert!(log.hard_state().term > Term(5));
    let indexes = log.start().index.0 + 1..=log.last().index.0;
    assert_eq!(
        all(&log),
        Vec::from_iter(indexes.map(|it| entry(2, it, 100)))
    );
}

#[test]
fn after_any_damage_to_a_segment_the_log_knows_what_it_has_lost() {
    let whole = filled(true);
    for name in [1, 2, 3].map(segment_name) {
        let used = whole.bytes(&name).iter().rposition(|it| *it != 0).unwrap();
        for (at, kind) in (0..used).step_by(101).chain([used; 4]).zip((0..4).cycle()) {
            let disk = whole.copy();
            match kind {
                0 => disk.damage(&name, |bytes| bytes[at] ^= 4),
                1 => disk.damage(&name, |bytes| bytes[at..].fill(0)),
                2 => disk.damage(&name, |bytes| bytes.truncate(at)),
                _ => disk.remove(&name).unwrap(),
            }
            assert!(open(&disk).unwrap_err().is_damage());
            let damaged = disk.files().remove(&name);
            assert_promises_are_kept(repair(&disk).unwrap().0);
            assert_eq!(disk.files().remove(&format!("damaged-1/{name}")), damaged);
        }
    }
}

#[test]
fn an_unreadable_sector_is_damage_unless_the_log_does_not_use_it() {
    let whole = filled(true);
    for name in [1, 2, 3].map(segment_name) {
        let disk = whole.copy();
        disk.spoil(&name, 512..1_024);
        assert!(open(&disk).unwrap_err().is_damage());
        assert_promises_are_kept(repair(&disk).unwrap().0);
    }
    for name in ["end", "disk", &crate::snapshot::name(at(2, 10))] {
        let disk = whole.copy();
        let (mut log, _) = open(&disk).unwrap();
        log.purge(Index(10)).unwrap();
        (LAST + 1..=2 * LAST).for_each(|index| write(&mut log, &entries(5, index..=index)));
        disk.spoil(name, 0..10);
        match open(&disk) {
            Ok((_, opened)) => assert_eq!(opened.damaged_snapshots.len(), 1, "{name}"),
            Err(error) => assert!(error.is_damage(), "{name}: {error}"),
        }
    }

    let disk = TestDisk::default();
    let open = || Log::open_in(disk.start(), DIRECTORY.as_ref(), LogOptions::default());
    write(&mut open().unwrap().0, &entries(2, 1..=3));
    disk.spoil(&segment_name(1), 8_192..12_288);
    assert_eq!(open().unwrap().0.last(), at(2, 3));
    assert_eq!(open().unwrap().1.torn_bytes, 0, "the sector was replaced");
}

/// The record of a member with a peer, in the cluster with this id.
pub(super) fn record_in(cluster: u128) -> DiskRecord {
    let mut record = DiskRecord::of_member(DiskId(1));
    record.others.insert(NodeId(2), DiskId(2));
    let mut bytes = BytesMut::new();
    record.encode(&mut bytes);
    bytes[16] |= 128;
    bytes.put_u128_le(cluster);
    // It has had no recovery.
    bytes.put_bytes(0, 5);
    DiskRecord::decode(&mut bytes.freeze()).unwrap()
}

fn kept_folders(disk: &TestDisk) -> Vec<String> {
    let files = disk.files().into_keys();
    let mut folders = Vec::from_iter(files.filter_map(|it| Some(it.split_once('/')?.0.to_owned())));
    folders.dedup();
    folders
}

#[test]
fn the_files_of_an_earlier_repair_go_only_when_their_cluster_has_sent_all_entries_again() {
    for (cluster, left) in [(7, &["damaged-2"][..]), (8, &["damaged-1", "damaged-2"])] {
        let disk = filled(true);
        open(&disk).unwrap().0.remember(&record_in(7)).unwrap();
        flip_entry(&disk, 40);
        repair(&disk).unwrap();
        let note = "cluster=00000000000000000000000000000007 index=60\n";
        assert_eq!(disk.bytes("damaged-1/loss"), note.as_bytes());
        flip_entry(&disk, 20);
        let (mut log, _) = repair(&disk).unwrap();
        let mut keeps_both = |change: &dyn Fn(&mut Log)| {
            change(&mut log);
            log.tend().unwrap();
            kept_folders(&disk).len() == 2
        };
        assert!(keeps_both(&|log| write(log, &entries(2, 20..=LAST - 1))));
        // A recovery also ends the healing, and changes the id of the cluster.
        assert!(keeps_both(&|log| log
            .remember(&record_in(cluster))
            .unwrap()));
        assert!(keeps_both(&|log| log
            .write(&entries(2, LAST..=LAST))
            .unwrap()));
        keeps_both(&|log| log.sync().unwrap());
        keeps_both(&|_| {});
        assert_eq!(kept_folders(&disk), left);
    }
}

#[test]
fn a_log_that_was_set_aside_goes_only_when_the_new_disk_is_admitted_and_has_caught_up() {
    let disk = filled(true);
    for _ in 0..2 {
        open(&disk).unwrap().0.remember(&record_in(7)).unwrap();
        set_aside(disk.start(), DIRECTORY.as_ref()).unwrap();
    }
    let (mut log, _) = open(&disk).unwrap();
    assert!(log.has_replaced_files());
    let mut record = record_in(7);
    record.state = DiskState::Admitted { since: Index(70) };
    log.remember(&record).unwrap();
    for (indexes, folders) in [(1..=69, 2), (70..=70, 1)] {
        write(&mut log, &entries(2, indexes));
        log.tend().unwrap();
        assert_eq!(kept_folders(&disk).len(), folders);
    }
}

#[test]
fn a_log_that_was_set_aside_with_a_state_that_its_cluster_has_dropped_stays() {
    for has_state in [false, true] {
        let disk = filled(true);
        open(&disk).unwrap().0.remember(&record_in(7)).unwrap();
        let files = disk.start();
        let directory = Path::new(DIRECTORY);
        if has_state {
            files.establish(&directory.join("set-aside")).unwrap();
        }
        let folder = set_aside(files.clone(), directory).unwrap();
        let note = files.kind(&folder.join("loss")).unwrap();
        assert_eq!(note.is_none(), has_state);
    }
}

#[test]
fn the_snapshots_that_a_group_has_given_up_go_only_when_it_has_its_entries_again() {
    let disk = TestDisk::default();
    let group = GroupId(1);
    let folder = Path::new(DIRECTORY).join("snapshots");
    let identity = Identity {
        owner: None,
        disk: Some(record_in(7)),
    };
    for _ in 0..2 {
        let log = open_shared(&disk).unwrap();
        let mut store = log.group(group).unwrap();
        store.save_identity(&identity.encode()).unwrap();
        drop(store);
        let given_up = log.give_up_snapshot(group, at(2, LAST), &folder, String::new());
        given_up.unwrap().unwrap();
    }
    let log = open_shared(&disk).unwrap();
    let mut other = log.group(GroupId(2)).unwrap();
    other.save_identity(&identity.encode()).unwrap();
    other.write(&entries(2, 1..=LAST)).unwrap();
    let mut store = log.group(group).unwrap();
    store.save_identity(&identity.encode()).unwrap();
    for (indexes, folders) in [(1..=LAST - 1, 2), (LAST..=LAST, 1)] {
        store.write(&entries(2, indexes)).unwrap();
        store.tend().unwrap();
        assert_eq!(kept_folders(&disk).len(), 2, "before the sync");
        store.sync().unwrap();
        store.tend().unwrap();
        assert_eq!(kept_folders(&disk).len(), folders);
    }
}

#[test]
fn a_repair_keeps_the_entries_from_the_snapshot_to_the_damage() {
    for (damaged, intact) in [(5, LAST), (11, 10), (40, 39), (LAST, LAST - 1)] {
        let disk = filled(true);
        flip_entry(&disk, damaged);
        let (log, opened) = repair(&disk).unwrap();
        let done = log.repaired().unwrap();
        assert_eq!((done.intact, done.lost), (at(2, intact), at(2, LAST)));
        assert_eq!(opened.snapshot, Some(snapshot(at(2, 10), 30)));
        assert_eq!(repair(&disk).unwrap().0.repaired(), None);
    }
}

#[test]
fn a_second_repair_does_not_forget_the_first_loss() {
    let disk = filled(true);
    for index in [40, 20] {
        flip_entry(&disk, index);
        assert_promises_are_kept(repair(&disk).unwrap().0);
    }
}

#[test]
fn a_power_failure_at_any_step_of_a_repair_changes_nothing_about_its_result() {
    let damaged = filled(true);
    flip_entry(&damaged, 30);
    for steps in 0.. {
        let disk = damaged.copy();
        disk.fail_after(steps);
        let is_done = repair(&disk).is_ok();
        for crashed in (0..4)
            .map(|seed| disk.crash(steps + seed))
            .chain([disk.copy()])
        {
            let (log, _) = repair(&crashed).unwrap();
            assert_eq!(log.last(), at(2, 29), "{steps}");
            assert_promises_are_kept(log);
        }
        // The new segment is damaged before the next start.
        let is_new = |name: &String| name.ends_with(".log") && !damaged.files().contains_key(name);
        let disk = disk.copy();
        if let Some(new) = disk
            .files()
            .into_keys()
            .find(|it| it.starts_with("segment") && is_new(it))
        {
            disk.damage(&new, |bytes| bytes[..SEGMENT_HEADER_BYTES].fill(0));
            assert_promises_are_kept(repair(&disk).unwrap().0);
        }
        if is_done {
            break;
        }
    }
}

#[test]
fn a_damaged_snapshot_is_kept_whether_the_log_needs_it_or_not() {
    for (purged, intact) in [(0, at(2, LAST)), (50, Position::ZERO)] {
        let disk = filled(true);
        let name = crate::snapshot::name(at(2, 50));
        let (mut log, _) = open(&disk).unwrap();
        log.save_snapshot(&snapshot(at(2, 50), 30)).unwrap();
        log.purge(Index(purged)).unwrap();
        disk.damage(&name, |bytes| bytes[70] ^= 1);
        assert_eq!(repair(&disk).unwrap().0.last(), intact);
        assert!(disk.files().contains_key(&format!("damaged-1/{name}")));
    }
}

#[test]
fn the_only_member_keeps_its_intact_part_only_on_request() {
    for has_end in [true, false] {
        let disk = filled(false);
        flip_entry(&disk, 40);
        if !has_end {
            disk.remove("end").unwrap();
        }
        let before = disk.files();
        assert!(repair(&disk).unwrap_err().is_damage());
        assert_eq!(disk.files(), before);
        let (mut log, _) = Log::salvage_in(disk.start(), DIRECTORY.as_ref(), options()).unwrap();
        assert_eq!((log.last(), log.hard_state().term), (at(2, 39), Term(6)));
        assert_eq!(log.disk_record().unwrap().lost(), None);
    }
}

/// Writes as an earlier release does, which leaves the file `end` behind.
#[test]
fn a_log_without_a_write_is_repaired() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let mut record = DiskRecord::of_member(DiskId(1));
    record.others.insert(NodeId(2), DiskId(2));
    log.remember(&record).unwrap();
    drop(log);
    disk.damage(&segment_name(1), |header| header[25] ^= 1);
    let (log, _) = repair(&disk).unwrap();
    assert_eq!(log.repaired().unwrap().lost, Position::ZERO);
}

fn written_on(disk: &TestDisk) -> &TestDisk {
    let end = disk.bytes("end");
    let (mut log, _) = open(disk).unwrap();
    (61..=62).for_each(|index| write(&mut log, &entries(2, index..=index)));
    disk.damage("end", |bytes| *bytes = end);
    disk
}

#[test]
fn nothing_is_repaired_without_knowing_how_far_the_log_reached() {
    let harms: [fn(&TestDisk); 5] = [
        |disk| disk.remove("end").unwrap(),
        |disk| disk.damage("end", |bytes| bytes.fill(0)),
        |disk| disk.damage("disk", |bytes| bytes[20] ^= 1),
        |disk| flip_entry(written_on(disk), 61),
        |disk| written_on(disk).damage(&segment_name(3), |bytes| bytes[25] ^= 1),
    ];
    for harm in harms {
        let disk = filled(true);
        harm(&disk);
        let before = disk.files();
        let salvaged = Log::salvage_in(disk.start(), DIRECTORY.as_ref(), options());
        assert!(salvaged.unwrap_err().is_damage());
        assert_eq!(disk.files(), before);
    }
}

#[test]
fn a_power_failure_hides_no_damage_after_a_vote_or_tending_or_a_stop() {
    let steps: [fn(&mut Option<Log>); 3] = [
        |log| write(log.as_mut().unwrap(), &vote(6)),
        |log| log.as_mut().unwrap().tend().unwrap(),
        |log| *log = None,
    ];
    for step in steps {
        let disk = filled(true);
        let (mut log, _) = open(&disk).unwrap();
        let before = disk.bytes(&segment_name(3));
        write(&mut log, &entries(2, 61..=61));
        let mut log = Some(log);
        step(&mut log);
        for crashed in (0..12).map(|seed| disk.crash(seed)) {
            crashed.damage(&segment_name(3), |bytes| bytes.clone_from(&before));
            assert!(open(&crashed).unwrap_err().is_damage());
        }
    }
}

#[test]
fn the_files_have_these_bytes_and_one_copy_of_the_end_is_enough() {
    let disk = filled(true);
    let copy = b"QRTEND\r\n\x01\0\0\0\x41\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\
        \x3c\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\xae\x43\x4b\x21";
    assert_eq!(disk.bytes("end"), copy.repeat(2));
    for byte in [0, 20, 47, 48, 95] {
        disk.damage("end", |bytes| bytes[byte] ^= 1);
        open(&disk).unwrap();
        assert_eq!(disk.bytes("end"), copy.repeat(2));
    }
    flip_entry(&disk, 40);
    repair(&disk).unwrap();
    let fields: [&[u8]; 10] = [
        b"QRTDISK\n\x03\0\0\0",
        &1_u128.to_le_bytes(),
        // Admitted with a loss, since entry 0, without founders.
        &[65],
        &[0; 21],
        &1_u32.to_le_bytes(),
        &2_u64.to_le_bytes(),
        &2_u128.to_le_bytes(),
        &2_u64.to_le_bytes(),
        &LAST.to_le_bytes(),
        b"V\xa1\x89N",
    ];
    assert_eq!(disk.bytes("disk"), fields.concat());
}

#[test]
fn the_log_of_an_earlier_release_needs_the_file_end_from_its_first_write_on() {
    let disk = filled(true);
    for name in [1, 2, 3].map(segment_name) {
        disk.damage(&name, |bytes| {
            let start = bytes.first_chunk_mut::<SEGMENT_HEADER_BYTES>().unwrap();
            let header = SegmentHeader::decode(start).unwrap();
            *start = SegmentHeader {
                has_end: false,
                ..header
            }
            .encode();
        });
    }
    disk.remove("end").unwrap();
    write(&mut open(&disk).unwrap().0, &vote(6));
    disk.remove("end").unwrap();
    assert!(open(&disk).unwrap_err().is_damage());
}

#[test]
fn tending_replaces_a_deleted_end_and_fails_for_a_deleted_segment() {
    let disk = filled(true);
    let (mut log, _) = open(&disk).unwrap();
    disk.remove("end").unwrap();
    log.tend().unwrap();
    open(&disk.copy()).unwrap();
    disk.remove(&segment_name(3)).unwrap();
    assert!(log.tend().unwrap_err().to_string().contains("was deleted"));
    log.write(&vote(6)).unwrap_err();
}

#[test]
fn a_sync_and_tending_fail_unless_the_name_of_the_segment_leads_to_the_open_file() {
    let harms: [fn(&TestDisk, &str); 2] = [
        |disk, name| disk.remove(name).unwrap(),
        |disk, name| disk.replace_file(name, &disk.bytes(name)),
    ];
    for harm in harms {
        for has_write in [true, false] {
            let disk = filled(true);
            let (mut log, _) = open(&disk).unwrap();
            write(&mut log, &vote(6));
            harm(&disk, &segment_name(3));
            let result = if has_write {
                log.write(&entries(2, 61..=61)).unwrap();
                log.sync()
            } else {
                log.tend()
            };
            assert!(result.unwrap_err().to_string().contains("was deleted"));
            log.write(&vote(7)).unwrap_err();
        }
    }
}

#[test]
fn tending_moves_aside_a_file_that_has_replaced_the_end() {
    let disk = filled(true);
    let (mut log, _) = open(&disk).unwrap();
    disk.replace_file("end", b"another file");
    log.tend().unwrap();
    open(&disk.copy()).unwrap();
    assert_eq!(disk.bytes("damaged-1/end"), b"another file");
}

#[test]
fn a_log_that_is_half_set_aside_never_opens() {
    for steps in 0.. {
        let disk = filled(true);
        let files = disk.files().len();
        disk.fail_after(steps);
        let is_done = set_aside(disk.start(), DIRECTORY.as_ref()).is_ok();
        let disk = disk.crash(steps);
        let kept = || disk.files().keys().filter(|it| it.contains('/')).count();
        match repair(&disk) {
            Ok((log, _)) if kept() == 0 => assert_eq!(log.last(), at(2, LAST)),
            Ok((log, _)) => assert_eq!((log.last(), kept()), (Position::ZERO, files)),
            Err(error) => {
                assert!(error.is_damage() && !is_done);
                set_aside(disk.start(), DIRECTORY.as_ref()).unwrap();
                assert_eq!(
                    (open(&disk).unwrap().0.last(), kept()),
                    (Position::ZERO, files)
                );
            }
        }
        if is_done {
            break;
        }
    }
}

#[test]
fn spare_files_give_way_on_a_full_disk() {
    let disk = filled(true);
    let (mut log, _) = open(&disk).unwrap();
    log.save_snapshot(&snapshot(at(2, LAST), 30)).unwrap();
    log.purge(Index(LAST)).unwrap();
    disk.fill();
    let (mut log, _) = open(&disk).unwrap();
    log.remember(&DiskRecord::of_member(DiskId(1))).unwrap();
}
