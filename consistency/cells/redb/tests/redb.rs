//! Cells in a file.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts a program and kills it"
)]

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use quorate_cells::{CellStore, ListCells, Swap, Swapped, contract};
use quorate_cells_redb::RedbCells;
use quorate_test_kit::{Process, run_with_small_files, this_test};
use redb::{Database, ReadableDatabase, TableDefinition};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("cells");
    let cells = RedbCells::open(&path).expect("a new file");
    let another = RedbCells::open(&path)
        .expect_err("the file is open")
        .to_string();
    assert!(another.contains("already open"), "{another}");
    let checked = contract::check(Arc::new(cells), RedbCells::MAX_VALUE_BYTES, async || {});
    checked
        .await
        .unwrap_or_else(|violation| panic!("{violation}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_keeps_the_contract_and_hides_expired_cells() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let cells = RedbCells::open(directory.path().join("cells")).expect("a new file");
    let brief = Swap::new("brief", None, "").keep_for(Duration::from_millis(1));
    let swapped = cells.swap(&brief).await.expect("the disk works");
    assert!(matches!(swapped, Swapped::Done { .. }));
    while cells
        .load(b"brief")
        .await
        .expect("the disk works")
        .entry
        .is_some()
    {}
    let page = cells.list(b"", None).await.expect("the disk works");
    assert_eq!(page.cells, []);
    let checked = contract::check_listing(Arc::new(cells)).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

/// Runs in a process of its own, which the next test kills. It prints the number of each cell that
/// is on the disk.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits to be killed"]
async fn write_until_killed() {
    let path = std::env::var_os("CELLS").expect("the next test sets it");
    let cells = RedbCells::open(path).expect("the file is closed");
    let mut writers = JoinSet::new();
    for writer in 0..8_u64 {
        let cells = cells.clone();
        writers.spawn(async move {
            for number in (writer..).step_by(8) {
                let swap = Swap::new(number.to_string(), None, "value");
                match cells.swap(&swap.keep_for(Duration::from_secs(3_600))).await {
                    Ok(Swapped::Done { .. }) => println!("done {number}"),
                    other => panic!("write {number}: {other:?}"),
                }
            }
        });
    }
    writers.join_all().await;
}

fn start_writing(path: &Path) -> Process {
    let mut command = this_test("redb::write_until_killed");
    Process::start(command.env("CELLS", path).stdout(Stdio::piped()))
}

#[test]
fn a_kill_during_the_first_start_does_no_harm() {
    for _ in 0..20 {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("cells");
        let mut process = start_writing(&path);
        let files = || fs::read_dir(&directory).expect("a directory").count();
        // A pause would let the creation end before the kill.
        while files() == 0 && process.status().is_none() {
            thread::yield_now();
        }
        process.kill();
        RedbCells::open(&path).expect("a complete file or a new one");
    }
}

#[tokio::test]
async fn every_write_that_was_done_survives_a_kill() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("cells");
    let mut process = start_writing(&path);
    let mut done = Vec::new();
    while let Some(line) = process.line() {
        let Some(number) = line.strip_prefix("done ") else {
            continue;
        };
        done.push(number.to_owned());
        if done.len() == 100 {
            process.kill();
        }
    }
    assert!(done.len() >= 100, "it ended after {} writes", done.len());
    let cells = RedbCells::open(&path).expect("the kernel has closed the file");
    for key in done {
        let seen = cells.load(key.as_bytes()).await.expect("a good file");
        assert!(seen.entry.is_some(), "write {key} was lost");
    }
}

#[tokio::test]
async fn a_changed_bit_is_refused_or_harmless() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cells");
    let cells = RedbCells::open(&path).unwrap();
    let swap = Swap::new("key", None, "the value");
    assert!(matches!(
        cells.swap(&swap).await.unwrap(),
        Swapped::Done { .. }
    ));
    let written = cells.load(b"key").await.unwrap().entry;
    drop(cells);
    let good = fs::read(&path).unwrap();
    let value = good.windows(9).position(|found| found == b"the value");
    let value = value.unwrap();
    // The flags in redb's header, which choose the newest commit; and the cell, from its key to its
    // value.
    let flags = (0..8).map(|bit| (9, bit));
    for (at, bit) in flags.chain((value - 27..value + 9).map(|at| (at, 0))) {
        let mut damaged = good.clone();
        damaged[at] ^= 1 << bit;
        fs::write(&path, damaged).unwrap();
        match RedbCells::open(&path) {
            Ok(cells) => assert_eq!(cells.load(b"key").await.unwrap().entry, written, "{at}"),
            Err(error) => assert!(error.to_string().contains("is damaged"), "{error}"),
        }
    }
}

#[test]
fn writes_go_on_after_the_disk_had_no_room() {
    run_with_small_files("redb::fill_the_disk");
}

#[tokio::test]
#[ignore = "needs the limit that the previous test sets"]
async fn fill_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cells");
    let cells = RedbCells::open(&path).unwrap();
    let write = async |key, bytes| cells.swap(&Swap::new(key, None, vec![7; bytes])).await;
    let has = async |key| cells.load(key).await.unwrap().entry.is_some();
    assert!(matches!(
        write("before", 1).await.unwrap(),
        Swapped::Done { .. }
    ));

    // A write comes first after one failure, and a load after the other.
    let too_large = RedbCells::MAX_VALUE_BYTES;
    write("large", too_large).await.unwrap_err();
    assert!(matches!(write("after", 1).await, Ok(Swapped::Done { .. })));
    write("large", too_large).await.unwrap_err();
    RedbCells::open(&path).expect_err("the file is still locked");
    #[cfg(target_os = "linux")]
    let rewritten = written_bytes() + path.metadata().unwrap().len();
    assert!(has(b"before").await && has(b"after").await && !has(b"large").await);
    #[cfg(target_os = "linux")]
    assert!(written_bytes() >= rewritten, "the cache is trusted");
    RedbCells::open(&path).expect_err("the file is locked again");
}

/// How much this process has written.
#[cfg(target_os = "linux")]
fn written_bytes() -> u64 {
    let counts = fs::read_to_string("/proc/self/io").unwrap();
    let written = counts.lines().find_map(|line| line.strip_prefix("wchar: "));
    written.unwrap().parse().unwrap()
}

#[cfg(unix)]
#[tokio::test]
async fn writes_fail_while_the_file_has_no_name() {
    let directory = tempfile::tempdir().unwrap();
    let [path, away] = ["cells", "away"].map(|name| directory.path().join(name));
    let cells = RedbCells::open(&path).unwrap();
    let swap = Swap::new("key", None, "value");
    fs::rename(&path, &away).unwrap();
    for _ in 0..2 {
        let error = cells.swap(&swap).await.unwrap_err();
        assert!(error.is_permanent(), "{error}");
        assert!(
            error.to_string().contains("was deleted or moved"),
            "{error}"
        );
    }
    fs::rename(&away, &path).unwrap();
    assert!(matches!(cells.swap(&swap).await, Ok(Swapped::Done { .. })));
}

#[cfg(unix)]
#[tokio::test]
async fn writes_fail_if_another_file_has_replaced_the_database() {
    let directory = tempfile::tempdir().unwrap();
    let [path, copy] = ["cells", "copy"].map(|name| directory.path().join(name));
    let cells = RedbCells::open(&path).unwrap();
    fs::copy(&path, &copy).unwrap();
    fs::rename(&copy, &path).unwrap();
    let swap = Swap::new("key", None, "value");
    for _ in 0..2 {
        let error = cells.swap(&swap).await.unwrap_err();
        assert!(error.to_string().contains("replaced"), "{error}");
    }
}

#[test]
fn the_database_of_another_program_is_refused() {
    for name in ["orders", "cells", "about"] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("other");
        let database = Database::create(&path).unwrap();
        let transaction = database.begin_write().unwrap();
        let table = TableDefinition::<&[u8], &[u8]>::new(name);
        transaction.open_table(table).unwrap();
        transaction.commit().unwrap();
        drop(database);
        let error = RedbCells::open(&path).unwrap_err().to_string();
        assert!(error.contains("of another program"), "{error}");
        let database = Database::open(&path).unwrap();
        let transaction = database.begin_read().unwrap();
        assert_eq!(transaction.list_tables().unwrap().count(), 1);
    }
}

#[test]
fn one_of_several_first_starts_gets_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cells");
    fs::write(directory.path().join("cells.unfinished"), "half a file").unwrap();
    let opened = thread::scope(|scope| {
        let starts = [(); 8].map(|()| scope.spawn(|| RedbCells::open(&path)));
        starts.map(|start| start.join().unwrap())
    });
    let errors = opened.iter().filter_map(|opened| opened.as_ref().err());
    let refused = errors.filter(|error| error.to_string().contains("already open"));
    assert_eq!(refused.count(), 7, "{opened:?}");
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
}

#[cfg(unix)]
#[test]
fn a_new_file_is_created_behind_a_symbolic_link() {
    let directory = tempfile::tempdir().unwrap();
    let [link, target] = ["link", "target"].map(|name| directory.path().join(name));
    std::os::unix::fs::symlink(&target, &link).unwrap();
    RedbCells::open(&link).unwrap();
    assert!(link.is_symlink() && target.exists());
}
