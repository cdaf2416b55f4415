//! A known bug of other implementations that concerns the disk. `raft-core/tests/known_bugs` has
//! the others.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_raft_core::{Entry, HardState, Index, Payload, Persist, Position, Term};
use quorate_raft_log::{Log, LogOptions, Opened};

fn open(directory: &Path) -> (Log, Opened) {
    Log::open(directory, LogOptions::default()).unwrap()
}

fn entries(term: u64, indexes: std::ops::RangeInclusive<u64>) -> Persist {
    let entry = |index| Entry {
        position: Position {
            term: Term(term),
            index: Index(index),
        },
        payload: Payload::Command(Bytes::from(format!("{index}/{term}"))),
    };
    Persist {
        hard_state: Some(HardState {
            term: Term(term),
            vote: None,
        }),
        entries: indexes.map(entry).collect(),
        ..Persist::default()
    }
}

/// The terms of all entries.
fn terms(log: &Log) -> Vec<u64> {
    let all = log.entries(Index(1), log.last().index, usize::MAX).unwrap();
    all.iter().map(|entry| entry.position.term.0).collect()
}

/// The files of a log, with their content.
fn files(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let files = fs::read_dir(directory).unwrap().map(|file| file.unwrap());
    let files = files.filter(|file| file.file_name() != "lock");
    let mut files: Vec<_> = files
        .map(|file| (file.path(), fs::read(file.path()).unwrap()))
        .collect();
    files.sort();
    files
}

/// A write that replaces entries is atomic. After a crash, the log has all old entries and
/// the old term, or all new ones and the new term.
///
/// Source: openraft 9540c904; hashicorp/raft `raft.go`.
#[test]
fn replacing_entries_is_atomic_in_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = open(directory.path());
    log.write(&entries(1, 1..=5)).unwrap();
    log.sync().unwrap();
    let before = files(directory.path());
    // The file `end` follows only after the sync.
    let old_end = fs::read(directory.path().join("end")).unwrap();
    let set_end_back = || fs::write(directory.path().join("end"), &old_end).unwrap();
    // The leader of term 2 replaces the entries from the third on.
    log.write(&entries(2, 3..=4)).unwrap();
    log.sync().unwrap();
    drop(log);
    set_end_back();
    let after = files(directory.path());
    let (path, new) = after
        .iter()
        .find(|(path, content)| !before.contains(&(path.clone(), content.clone())))
        .expect("something was written");
    let (_, old) = before.iter().find(|(known, _)| known == path).unwrap();
    let end = (0..new.len()).rev().find(|&at| new.get(at) != old.get(at));
    let end = end.unwrap() + 1;
    let start = (0..end).find(|&at| new.get(at) != old.get(at)).unwrap();
    let mut seen = [false; 2];
    for cut in start..=end {
        // The crash cut the write here.
        let torn = [&new[..cut], old.get(cut..).unwrap_or_default()].concat();
        fs::write(path, torn).unwrap();
        set_end_back();
        let (log, opened) = open(directory.path());
        let found = terms(&log);
        let is_after = found == [1, 1, 2, 2];
        assert!(is_after || found == [1; 5], "cut at {cut}: {found:?}");
        let term = opened.recovered.hard_state.term;
        assert_eq!(term, Term(if is_after { 2 } else { 1 }), "cut at {cut}");
        seen[usize::from(is_after)] = true;
    }
    assert_eq!(
        seen, [true; 2],
        "some cuts must lose the write, and others keep it"
    );
}
