//! How many purged segments stay for reuse.

use quorate_raft_core::Index;

use super::{TestDisk, all, at, entries, open, snapshot};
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

    for _ in 0..59 {
        log.tend().unwrap();
    }
    for left in (0..spares).rev() {
        log.tend().unwrap();
        assert_eq!(count(&disk, "spare-"), left.max(4));
    }
}

fn spare_bytes(disk: &TestDisk) -> usize {
    let files = disk.files().into_iter();
    let spares = files.filter(|(name, _)| name.starts_with("spare-"));
    spares.map(|(_, bytes)| bytes.len()).sum()
}

/// A log with many spares, of which the next one to be freed has 4.5 MiB.
fn with_large_spare(disk: &TestDisk) -> Log {
    let (mut log, _) = open(disk).unwrap();
    log.tend().unwrap();
    cycle(&mut log);
    let mut names = disk.files().into_keys();
    let newest = names.rfind(|name| name.starts_with("spare-")).unwrap();
    disk.damage(&newest, |bytes| bytes.resize(9 << 19, 7));
    for _ in 0..59 {
        log.tend().unwrap();
    }
    log
}

#[test]
fn a_quiet_log_frees_at_most_a_mib_at_a_time() {
    let disk = TestDisk::new(1);
    let mut log = with_large_spare(&disk);
    for freed_bytes in [1 << 20, 1 << 20, 1 << 20, 1 << 20, 1 << 19] {
        let before = spare_bytes(&disk);
        log.tend().unwrap();
        assert_eq!(before - spare_bytes(&disk), freed_bytes);
    }
}

#[test]
fn a_spare_that_is_partly_freed_can_be_used() {
    let disk = TestDisk::new(1);
    let mut log = with_large_spare(&disk);
    log.tend().unwrap();
    let first = log.last().index.0 + 1;
    for first in (first..).step_by(12).take(9) {
        log.write(&entries(1, first..=first + 11)).unwrap();
        log.sync().unwrap();
    }
    let written = all(&log);
    let (log, _) = open(&disk.crash(1)).unwrap();
    assert_eq!(all(&log), written);
}

#[test]
fn spares_go_at_once_when_they_exceed_a_budget() {
    let disk = TestDisk::new(1);
    let mut log = with_large_spare(&disk);
    log.spares.budget_bytes = 0;
    log.tend().unwrap();
    assert_eq!(count(&disk, "spare-"), 4);
}

#[cfg(unix)]
#[test]
#[allow(clippy::disallowed_methods, reason = "only a real disk has links")]
fn a_spare_with_another_link_is_removed_but_not_truncated() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    let (mut log, _) = Log::open(&path, super::options()).unwrap();
    log.tend().unwrap();
    cycle(&mut log);
    let files = std::fs::read_dir(&path)
        .unwrap()
        .map(|it| it.unwrap().path());
    let spares = files.filter(|it| it.to_string_lossy().contains("spare-"));
    let newest = spares.max().unwrap();
    std::fs::write(&newest, vec![7; 3 << 20]).unwrap();
    let copy = directory.path().join("copy");
    std::fs::hard_link(&newest, &copy).unwrap();
    for _ in 0..60 {
        log.tend().unwrap();
    }
    assert!(!newest.exists());
    assert_eq!(copy.metadata().unwrap().len(), 3 << 20);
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
