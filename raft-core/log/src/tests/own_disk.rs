//! The record of a member's disk.

use bytes::BufMut;
use quorate_clocks::NodeId;
use quorate_raft_core::wire::encode_membership;
use quorate_raft_core::{
    ClusterId, Config, DiskRecord, DiskState, Index, Membership, Raft, Recovered,
};

use super::{TestDisk, entries, open};
use crate::identity::Identity;
use crate::small_file::SmallFile;
use crate::{LogStore, OpenError, own_disk, owner};

fn founders() -> Membership {
    Membership::of_voters([1, 2, 3].map(NodeId)).unwrap()
}

const ADMITTED: DiskState = DiskState::Admitted { since: Index::ZERO };

#[test]
fn a_new_disk_keeps_its_id_and_what_it_learns() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let mut record = log.disk_record().unwrap();
    assert_eq!(record.state, DiskState::New);
    log.claim(NodeId(1), &founders()).unwrap();
    record.state = DiskState::Removed;
    log.remember(&record).unwrap();
    drop(log);
    let (mut log, _) = open(&disk).unwrap();
    assert_eq!(log.disk_record().unwrap(), record);

    let (mut other, _) = open(&TestDisk::new(1)).unwrap();
    assert_ne!(other.disk_record().unwrap().disk, record.disk);
}

#[test]
fn a_directory_without_records_belongs_to_a_member() {
    let disk = TestDisk::default();
    let (log, _) = open(&disk).unwrap();
    // As version 1 wrote it.
    let old = SmallFile {
        version: 1,
        ..owner::FILE
    };
    old.write(&log.disk, |out| {
        out.put_u64_le(1);
        encode_membership(&founders(), out);
    })
    .unwrap();
    let (mut log, _) = open(&disk).unwrap();
    assert_eq!(log.founders(NodeId(1), &founders()).unwrap(), founders());
    assert_eq!(log.disk_record().unwrap().state, ADMITTED);
    drop(log);
    assert_eq!(disk.bytes(owner::FILE.name)[8], 2);

    // One that has entries, and no owner either.
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=1)).unwrap();
    log.sync().unwrap();
    assert_eq!(log.disk_record().unwrap().state, ADMITTED);
}

#[test]
fn a_copy_without_its_record_counts_as_a_new_disk() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let record = log.disk_record().unwrap();
    log.claim(NodeId(1), &founders()).unwrap();
    log.write(&entries(1, 1..=5)).unwrap();
    log.sync().unwrap();
    drop(log);
    disk.remove(own_disk::FILE.name).unwrap();
    let (mut log, opened) = open(&disk).unwrap();
    assert_eq!(opened.recovered.last, Index(5));
    let restored = log.disk_record().unwrap();
    assert_eq!(restored.state, DiskState::New);
    assert_ne!(restored.disk, record.disk);
}

#[test]
fn a_crash_at_any_time_keeps_a_record_that_was_returned() {
    let start = |disk: &TestDisk| {
        let (mut log, _) = open(disk).ok()?;
        let record = log.disk_record().ok()?;
        log.claim(NodeId(1), &founders()).ok()?;
        Some(record)
    };
    let healthy = TestDisk::default();
    start(&healthy).unwrap();
    for at in 0..=healthy.operations() {
        for seed in 0..16 {
            let disk = TestDisk::new(seed);
            disk.fail_after(at);
            let before = start(&disk);
            let disk = disk.crash(seed);
            let after = start(&disk).unwrap();
            assert_eq!(after.state, DiskState::New, "operation {at}, seed {seed}");
            assert!(before.is_none_or(|before| before == after));
        }
    }
}

#[test]
fn a_damaged_record_is_an_error() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.disk_record().unwrap();
    drop(log);
    for at in 0..disk.bytes(own_disk::FILE.name).len() {
        let damaged = disk.copy();
        damaged.damage(own_disk::FILE.name, |bytes| bytes[at] ^= 4);
        match open(&damaged).unwrap_err() {
            OpenError::Corrupt { path, .. } => assert!(path.ends_with("disk"), "{path:?}"),
            other => panic!("{at}: {other}"),
        }
    }
}

/// An older program can open the directory until the cluster has an id.
#[test]
fn only_a_record_with_the_id_of_the_cluster_has_version_2() {
    let mut fixture = vec![0; 16 + 9 + 13 + 4 + 21];
    // The disk 9 is admitted in the cluster 7, and knows no founders.
    (fixture[0], fixture[16], fixture[42]) = (9, 129, 7);
    let with_id = DiskRecord::decode(&mut fixture.clone().into()).unwrap();
    assert_eq!(
        (with_id.state, with_id.cluster()),
        (ADMITTED, Some(ClusterId(7)))
    );
    let disk = TestDisk::default();
    for (record, version) in [(DiskRecord::new(with_id.disk), 1), (with_id, 2)] {
        open(&disk).unwrap().0.remember(&record).unwrap();
        assert_eq!(disk.bytes(own_disk::FILE.name)[8], version);
        assert_eq!(open(&disk).unwrap().0.disk_record().unwrap(), record);
        let identity = Identity {
            owner: None,
            disk: Some(record),
        };
        assert_eq!(identity.encode()[0], version);
        assert_eq!(Identity::decode(&identity.encode()).unwrap(), identity);
    }
    assert_eq!(
        disk.bytes(own_disk::FILE.name)[12..][..fixture.len()],
        fixture
    );
}

/// A program that reads only version 2 would overwrite the charter. Before the first commit, no
/// other record has the seats.
#[test]
fn a_record_with_a_charter_has_version_3() {
    let id = NodeId(1);
    let now = quorate_clocks::Instant::ORIGIN;
    let raft = Raft::new(Config::new(id, [id]), Recovered::default(), None, 0, now).unwrap();
    let record = raft.disk_record().unwrap().clone();
    assert!(record.founders.cluster().is_some());

    let disk = TestDisk::default();
    open(&disk).unwrap().0.remember(&record).unwrap();
    assert_eq!(disk.bytes(own_disk::FILE.name)[8], 3);
    assert_eq!(open(&disk).unwrap().0.disk_record().unwrap(), record);
    let identity = Identity {
        owner: None,
        disk: Some(record),
    };
    assert_eq!(identity.encode()[0], 3);
}

#[test]
fn a_record_that_the_member_needs_fails_on_a_full_disk_and_can_be_repeated() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let old = log.disk_record().unwrap();
    let new = DiskRecord::of_member(old.disk);
    let after_crash = || open(&disk.crash(0)).unwrap().0.disk_record().unwrap();
    let store: &mut dyn LogStore = &mut log;
    disk.fill();
    assert!(store.try_write_record(&new).unwrap_err().is_full());
    disk.enlarge();
    assert_eq!(after_crash(), old);
    assert!(store.try_write_record(&new).unwrap());
    assert_eq!(after_crash(), new);

    // After any other error, the content of the disk is unknown.
    disk.fail_after(0);
    store.try_write_record(&old).unwrap_err();
    disk.heal();
    store.sync().unwrap_err();
}
