//! Snapshots whose files are written and read while the log is in use.

use quorate_raft_core::{Index, Persist};

use super::{TestDisk, all, at, entries, open, snapshot};
use crate::WriteError;

#[test]
fn the_log_can_be_used_while_a_snapshot_is_written() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=5)).unwrap();
    let taken = snapshot(at(1, 3), 700);
    let prepared = log.snapshot_writer().write(&taken).unwrap();
    log.write(&entries(1, 6..=9)).unwrap();
    log.sync().unwrap();
    assert_eq!(log.latest_snapshot().unwrap(), None);
    // Saving only renames the file and syncs the directory, whatever the size of the snapshot.
    let before = disk.writes_and_syncs();
    let changes = disk.operations();
    log.save_prepared(prepared).unwrap();
    assert_eq!(disk.writes_and_syncs(), before);
    assert!(disk.operations() <= changes + 3);
    assert_eq!(log.latest_snapshot().unwrap(), Some(taken.clone()));
    drop(log);
    let (log, opened) = open(&disk.crash(0)).unwrap();
    assert_eq!(opened.snapshot, Some(taken));
    assert_eq!(all(&log).len(), 9);
}

#[test]
fn a_prepared_snapshot_is_removed_if_a_newer_one_was_installed() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=9)).unwrap();
    let writer = log.snapshot_writer();
    let own = writer.write(&snapshot(at(1, 5), 9)).unwrap();
    let of_leader = Persist {
        snapshot: Some(snapshot(at(2, 20), 7)),
        ..Persist::default()
    };
    log.write(&of_leader).unwrap();
    log.save_prepared(own).unwrap();
    assert_eq!(log.latest_snapshot().unwrap(), of_leader.snapshot);
    assert_eq!(
        disk.files().len(),
        3,
        "the file of the older one is removed"
    );
}

#[test]
fn a_snapshot_that_is_not_saved_leaves_no_file() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=9)).unwrap();
    log.sync().unwrap();
    let writer = log.snapshot_writer();
    let taken = snapshot(at(1, 5), 9);
    // Two snapshots at the same position do not conflict.
    let first = writer.write(&taken);
    let second = writer.write(&taken);
    assert_eq!(disk.files().len(), 4);
    drop(first);
    log.save_prepared(second.unwrap()).unwrap();
    assert_eq!(disk.files().len(), 3);
    assert_eq!(log.latest_snapshot().unwrap(), Some(taken.clone()));
    // A failed write leaves no file, either.
    disk.fail_after(2);
    let error = writer.write(&snapshot(at(1, 6), 9)).unwrap_err();
    assert!(matches!(error, WriteError::Io { .. }), "{error}");
    drop(log);
    disk.heal();
    let (_, opened) = open(&disk).unwrap();
    assert_eq!(opened.snapshot, Some(taken));
    assert_eq!(disk.files().len(), 3);
}

#[test]
fn a_prepared_snapshot_of_another_log_is_refused() {
    let disk = TestDisk::default();
    let other = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=9)).unwrap();
    let (of_other, _) = open(&other).unwrap();
    let writer = of_other.snapshot_writer();
    let prepared = writer.write(&snapshot(at(1, 5), 9)).unwrap();
    let error = log.save_prepared(prepared).unwrap_err();
    assert!(matches!(error, WriteError::SnapshotOutsideLog { .. }));
    let beyond = log.snapshot_writer().write(&snapshot(at(1, 10), 9));
    let error = log.save_prepared(beyond.unwrap()).unwrap_err();
    assert!(matches!(error, WriteError::SnapshotOutsideLog { .. }));
    log.write(&entries(1, 10..=10)).unwrap();
    log.sync().unwrap();
}

#[test]
fn an_open_snapshot_file_can_be_read_after_it_was_replaced() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    assert!(log.snapshot_file().unwrap().is_none());
    log.write(&entries(1, 1..=9)).unwrap();
    let taken = snapshot(at(1, 5), 300_000);
    log.save_snapshot(&taken).unwrap();
    let file = log.snapshot_file().unwrap().unwrap();
    log.save_snapshot(&snapshot(at(1, 7), 9)).unwrap();
    log.purge(Index(7)).unwrap();
    assert_eq!((file.position(), file.read().unwrap()), (at(1, 5), taken));
}
