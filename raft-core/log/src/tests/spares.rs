//! How many purged segments stay for reuse.

use quorate_raft_core::Index;

use super::{TestDisk, at, entries, open, snapshot};
use crate::Log;

/// Fills about 20 segments, and purges them.
fn cycle(log: &mut Log) {
    for _ in 0..60 {
        let first = log.last().index.0 + 1;
        log.write(&entries(1, first..=first + 11)).unwrap();
        log.sync().unwrap();
    }
    let last = log.last().index.0;
    log.save_snapshot(&snapshot(at(1, last), 10)).unwrap();
    log.purge(Index(last)).unwrap();
}

fn count(disk: &TestDisk, prefix: &str) -> usize {
    let names = disk.files().into_keys();
    names.filter(|name| name.starts_with(prefix)).count()
}

#[test]
fn a_tended_log_allocates_no_file_until_it_is_quiet() {
    let disk = TestDisk::new(1);
    let (mut log, _) = open(&disk).unwrap();
    cycle(&mut log);
    assert_eq!(count(&disk, "spare-"), 4);

    log.tend().unwrap();
    cycle(&mut log);
    let spares = count(&disk, "spare-");
    assert!(spares >= 19, "{spares}");
    drop(log);
    let (mut log, _) = open(&disk).unwrap();
    for _ in 0..59 {
        log.tend().unwrap();
    }
    assert_eq!(count(&disk, "spare-"), spares);
    cycle(&mut log);
    assert_eq!(count(&disk, "spare-"), spares);

    for _ in 0..61 {
        log.tend().unwrap();
    }
    assert_eq!(count(&disk, "spare-"), 4);
}

#[test]
fn spares_give_way_on_a_full_disk_also_if_some_are_deleted() {
    let disk = TestDisk::new(1);
    let (mut log, _) = open(&disk).unwrap();
    log.tend().unwrap();
    cycle(&mut log);
    let mut names = disk.files().into_keys();
    let newest = names.rfind(|name| name.starts_with("spare-")).unwrap();
    disk.remove(&newest).unwrap();
    disk.fill();
    log.tend().unwrap();
    assert_eq!(count(&disk, "spare-"), 4);
}
