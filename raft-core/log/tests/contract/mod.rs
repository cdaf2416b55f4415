//! The test kit accepts correct stores, and names the rule that another one breaks.

mod flawed;

use std::path::Path;
use std::sync::atomic::Ordering;

use flawed::{BARE_ENTRIES, BARE_SNAPSHOTS, Disk, FlawedLog, Mistake};
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entry, Index, Payload, Persist, Position, Term};
use quorate_raft_log::contract::{self, Violation};
use quorate_raft_log::{Log, LogOptions, LogStore, MemoryDisk, OpenError, SharedLog, StoreError};
use quorate_test_kit::seeds;

fn open_log(directory: &Path) -> Result<Log, OpenError> {
    let options = LogOptions {
        segment_bytes: 4 << 10,
        ..LogOptions::default()
    };
    Ok(Log::open(directory, options)?.0)
}

fn check_memory(mistake: Mistake, seed: u64) -> Result<(), Violation> {
    let disk = Disk::default();
    let open = || Ok::<_, StoreError>(FlawedLog::open(&disk, mistake));
    contract::check(seed, open)?;
    contract::check_failures(seed, open, |fails| {
        disk.fails.store(fails, Ordering::Relaxed)
    })
}

/// Kills a process that writes to a wrong store, and returns the violation.
fn killed<S: LogStore>(test: &str, open: impl FnMut(&Path) -> Result<S, OpenError>) -> Violation {
    let checked = contract::check_kills(1, test, open);
    let Err(Violation::Killed {
        directory,
        violation,
    }) = checked
    else {
        panic!("{checked:?}");
    };
    std::fs::remove_dir_all(directory).unwrap();
    *violation
}

#[test]
fn a_correct_store_passes() {
    for seed in seeds(0..20) {
        check_memory(0, seed).unwrap();
    }
}

#[test]
fn the_log_in_memory_passes() {
    for seed in seeds(0..20) {
        let disk = MemoryDisk::default();
        contract::check(seed, || disk.open()).unwrap();
    }
}

// The kit accepts a store that purges nothing, and checks rule 9 only between processes.
#[test]
fn the_log_in_memory_frees_purged_entries_and_opens_only_once() {
    let disk = MemoryDisk::default();
    let mut log = disk.open().unwrap();
    for index in [1, 2, 3].map(Index) {
        let term = Term(1);
        let position = Position { term, index };
        let payload = Payload::Empty;
        let persist = Persist {
            entries: vec![Entry { position, payload }].into(),
            ..Persist::default()
        };
        log.write(&persist).unwrap();
    }
    log.purge(Index(2)).unwrap();
    let refused = disk.open().unwrap_err().to_string();
    assert!(refused.contains("open already"), "{refused}");

    drop(log);
    let kept = disk.open().unwrap().entries(Index(1), Index(3), usize::MAX);
    assert_eq!(kept.unwrap().len(), 1);
}

#[test]
fn each_broken_rule_is_named() {
    for mistake in [1, 2, 3, 4, 5, 6, 7, 10] {
        for seed in 0..10 {
            match check_memory(mistake, seed) {
                Err(Violation::Rule { rule, .. }) if rule == mistake => {}
                other => panic!("rule {mistake}, seed {seed}: {other:?}"),
            }
        }
    }
}

#[test]
fn a_store_that_loses_the_records_of_a_membership_is_caught() {
    for mistake in [BARE_SNAPSHOTS, BARE_ENTRIES] {
        let checked = check_memory(mistake, 1);
        assert!(
            matches!(checked, Err(Violation::Rule { .. })),
            "{mistake}: {checked:?}"
        );
    }
}

#[test]
fn a_disk_that_never_fails_proves_nothing() {
    let disk = Disk::default();
    let open = || Ok::<_, StoreError>(FlawedLog::open(&disk, 0));
    let checked = contract::check_failures(1, open, |_| {});
    assert_eq!(checked, Err(Violation::NeverFailed));
}

#[test]
fn kills_do_not_harm_a_shared_log() {
    let open = |directory: &Path| {
        let options = LogOptions {
            segment_bytes: 4 << 10,
            ..LogOptions::default()
        };
        Ok::<_, StoreError>(SharedLog::open(directory, options)?.group(GroupId(1))?)
    };
    contract::check_kills(2, "contract::kills_do_not_harm_a_shared_log", open).unwrap();
}

#[test]
fn kills_do_not_harm_the_log() {
    contract::check_kills(1, "contract::kills_do_not_harm_the_log", open_log).unwrap();
}

#[test]
fn a_store_that_dies_with_its_process_is_caught() {
    let test = "contract::a_store_that_dies_with_its_process_is_caught";
    let disk = Disk::default();
    let violation = killed(test, |directory| {
        let mut store = FlawedLog::open(&disk, 0);
        store.lock = Some(open_log(directory)?);
        Ok(store)
    });
    assert!(
        matches!(violation, Violation::Rule { rule: 2, .. }),
        "{violation}"
    );
}

#[test]
fn a_store_that_two_processes_can_open_is_caught() {
    let test = "contract::a_store_that_two_processes_can_open_is_caught";
    let process = std::process::id().to_string();
    let violation = killed(test, |directory| open_log(&directory.join(&process)));
    assert!(
        matches!(violation, Violation::Rule { rule: 9, .. }),
        "{violation}"
    );
}

#[test]
fn a_wrong_test_name_is_reported() {
    let refused = killed("no_such_test", open_log).to_string();
    assert!(
        refused.contains("the test no_such_test has ended"),
        "{refused}"
    );
}
