//! The log as a [`LogStore`].

use bytes::BytesMut;
use quorate_clocks::NodeId;
use quorate_raft_core::wire::encode_membership;
use quorate_raft_core::{DiskId, DiskRecord, DiskState, Index, Membership, Payload, Persist};

use super::{TestDisk, at, entries, entry, hard_state, open, snapshot};
use crate::identity::Identity;
use crate::owner::Owner;
use crate::{ClaimError, LogStore, Opened, own_disk};

fn founders() -> Membership {
    Membership::of_voters([1, 2, 3].map(NodeId)).unwrap()
}

/// Opens the log, and reads it again as any other store.
fn recover(disk: &TestDisk) -> (Opened, Opened) {
    let (mut log, opened) = open(disk).unwrap();
    let store: &mut dyn LogStore = &mut log;
    (opened, store.recover().unwrap())
}

#[test]
fn a_store_recovers_like_the_log() {
    let disk = TestDisk::default();
    let (opened, read) = recover(&disk);
    assert_eq!(opened, read);

    let (mut log, _) = open(&disk).unwrap();
    let mut members = entry(1, 90, 0);
    members.payload = Payload::Membership(founders());
    for first in (1..=81).step_by(10) {
        log.write(&entries(1, first..=first + 9)).unwrap();
        log.sync().unwrap();
    }
    log.write(&Persist {
        hard_state: Some(hard_state(3, 2)),
        entries: vec![members, entry(3, 91, 2000)].into(),
        ..Persist::default()
    })
    .unwrap();
    log.save_snapshot(&snapshot(at(1, 70), 10)).unwrap();
    drop(log);
    let (opened, read) = recover(&disk);
    assert_eq!(opened, read);
    assert_eq!(read.recovered.memberships.len(), 2);

    let (mut log, _) = open(&disk).unwrap();
    log.purge(Index(70)).unwrap();
    drop(log);
    let (opened, mut read) = recover(&disk);
    // Without the term before the first entry, that entry is the start.
    let oldest = opened.recovered.start.index.next();
    assert!(oldest > Index(1) && oldest < Index(70), "{oldest}");
    assert_eq!(read.recovered.start, at(1, oldest.0));
    read.recovered.start = opened.recovered.start;
    read.recovered.runs[0].index = oldest;
    let tail = std::mem::take(&mut read.recovered.tail);
    assert_eq!(tail.last(), opened.recovered.tail.last());
    read.recovered.tail.clone_from(&opened.recovered.tail);
    assert_eq!(opened, read);

    // A snapshot from a leader replaces everything.
    let (mut log, _) = open(&disk).unwrap();
    let installed = snapshot(at(3, 200), 10);
    log.write(&Persist {
        snapshot: Some(installed.clone()),
        ..Persist::default()
    })
    .unwrap();
    let store: &mut dyn LogStore = &mut log;
    assert_eq!(store.snapshot().unwrap(), Some(installed));
    drop(log);
    let (opened, read) = recover(&disk);
    assert_eq!(opened, read);
}

#[test]
fn the_member_and_the_disk_are_the_same_through_both_interfaces() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let store: &mut dyn LogStore = &mut log;
    assert!(store.identity().unwrap().is_empty());
    let mut record = store.claim(NodeId(1), &founders()).unwrap();
    assert_eq!(record.state, DiskState::New);
    record.state = DiskState::Removed;
    store.remember(&record).unwrap();
    assert_eq!(store.claim(NodeId(1), &founders()).unwrap(), record);
    let refused = store.claim(NodeId(2), &founders());
    assert!(matches!(refused, Err(ClaimError::OtherMember { .. })));
    drop(log);
    let (mut log, _) = open(&disk).unwrap();
    assert_eq!(log.disk_record().unwrap(), record);
    assert_eq!(log.claim(NodeId(1), &founders()).unwrap(), founders());
    drop(log);

    // A backup leaves out the file `disk`.
    disk.remove(own_disk::FILE.name).unwrap();
    let (mut log, _) = open(&disk).unwrap();
    let store: &mut dyn LogStore = &mut log;
    let restored = store.claim(NodeId(1), &founders()).unwrap();
    assert_eq!(restored.state, DiskState::New);
    assert_ne!(restored.disk, record.disk);
}

#[test]
fn a_failed_disk_is_reported_with_the_error_of_the_log() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    disk.fail_after(0);
    let store: &mut dyn LogStore = &mut log;
    let failed = store.claim(NodeId(1), &founders()).unwrap_err();
    assert!(matches!(failed, ClaimError::Write(_)), "{failed:?}");
}

#[test]
fn the_identity_has_a_fixed_format() {
    let founders = founders();
    let record = DiskRecord::new(DiskId(9));
    let mut expected = BytesMut::from(&[1, 3, 7, 0, 0, 0, 0, 0, 0, 0][..]);
    encode_membership(&founders, &mut expected);
    record.encode(&mut expected);
    let identity = Identity {
        owner: Some(Owner::new(NodeId(7), founders)),
        disk: Some(record),
    };
    let bytes = identity.encode();
    assert_eq!(bytes, expected);
    assert_eq!(Identity::decode(&bytes).unwrap(), identity);
    for len in 1..bytes.len() {
        assert!(Identity::decode(&bytes.slice(..len)).is_err(), "{len}");
    }
    let newer = [&[4], &bytes[1..]].concat().into();
    let refused = Identity::decode(&newer).unwrap_err().to_string();
    assert!(refused.contains("has version 4"), "{refused}");
}

#[test]
fn an_io_error_of_another_store_can_mean_a_full_disk() {
    use std::io::{Error, ErrorKind};

    let is_full = |kind| crate::StoreError::from(Error::from(kind)).is_full();
    assert!(is_full(ErrorKind::StorageFull) && is_full(ErrorKind::QuotaExceeded));
    assert!(!is_full(ErrorKind::PermissionDenied));
}
