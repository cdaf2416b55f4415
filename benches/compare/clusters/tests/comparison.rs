//! Runs the harness with real clusters.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use quorate_measure::{Role, Row};

struct Run {
    has_succeeded: bool,
    rows: Vec<Row>,
    log: String,
}

/// Runs the quick comparison with more options, which are separated by spaces.
fn compare(options: &str, system: Option<PathBuf>, fault: &str) -> Run {
    // Clusters that compete for the processor hold needless elections.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-compare-clusters"))
        .args(["--overview", "--json", "--folder"])
        .arg(data.path())
        .args(options.split(' '))
        .args(system.map(|program| format!("--system=mine={}", program.display())))
        .envs([("FAULT", fault), ("RUST_BACKTRACE", "1")])
        .output()
        .unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    eprintln!("{log}");
    assert_eq!(data.path().read_dir().unwrap().count(), 0, "data is left");
    let rows = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    Run {
        has_succeeded: output.status.success(),
        rows: rows.map(Result::unwrap).collect(),
        log,
    }
}

/// Builds one program of this workspace.
fn build(options: &str) -> PathBuf {
    let output = Command::new(env!("CARGO"))
        .args(["build", "--locked", "--message-format=json"])
        .args(["--target-dir", concat!(env!("CARGO_TARGET_TMPDIR"), "/..")])
        .args([
            "--no-default-features",
            "--package=quorate-compare-clusters",
        ])
        .args(options.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let mut messages = messages.map(Result::<serde_json::Value, _>::unwrap);
    let program = messages.find_map(|message| Some(message["executable"].as_str()?.into()));
    program.unwrap()
}

fn names(row: &Row) -> Vec<&str> {
    row.systems.iter().map(|it| it.name.as_str()).collect()
}

#[test]
fn the_quick_comparison_has_tails_beside_the_floor_timeouts_and_a_control() {
    let run = compare("--runs 1", None, "");
    assert!(run.has_succeeded);
    let [p50, p99, crash, freeze, rates @ ..] = &run.rows[..] else {
        panic!("{:?}", run.rows);
    };
    for tail in [p50, p99] {
        assert_eq!(
            names(tail),
            ["quorate Member", "openraft", "floor: no Raft"]
        );
    }
    for failover in [crash, freeze] {
        let notes = failover
            .systems
            .iter()
            .map(|it| it.note.as_deref().unwrap());
        let notes = Vec::from_iter(notes);
        assert!(notes[0].starts_with("election timeout 500–1000 ms"));
        assert!(notes[1].starts_with("lease 300 ms + election timeout 150–300 ms"));
    }
    assert_eq!(rates.len(), 5);
    for rate in rates {
        let expected = ["quorate Member", "openraft", "control: quorate Member"];
        assert_eq!(names(rate), expected);
    }
}

#[test]
fn an_added_system_gets_intervals_in_the_rows_that_it_can_run() {
    let floor = build("--package=quorate-compare-floor --bin=quorate-compare-floor");
    let run = compare("--only member --rows small", Some(floor), "");
    assert!(run.has_succeeded);
    let (reads, writes) = run.rows.split_last().unwrap();
    assert_eq!(names(reads), ["quorate Member", "control: quorate Member"]);
    assert_eq!(writes.len(), 4);
    for row in writes {
        let mine = &row.systems[1];
        assert_eq!((&*mine.name, mine.role()), ("mine", Role::Rival));
        assert_eq!(mine.samples.len(), 6);
        assert!(row.ratio(mine).unwrap().interval.is_some());
    }
}

/// Runs a system that must fail, beside `Member`.
fn with_fault(fault: &str) -> Run {
    let faulty = build("--example=faulty");
    let run = compare("--only member --rows small --runs 1", Some(faulty), fault);
    assert!(!run.has_succeeded);
    assert_eq!(run.rows.len(), 5);
    for row in &run.rows {
        assert_eq!(names(row), ["quorate Member", "control: quorate Member"]);
    }
    run
}

#[test]
fn a_system_whose_follower_loses_one_key_gets_no_figures() {
    let run = with_fault("lost key");
    assert_eq!(run.rows[0].failed["mine"], "lost writes");
    assert!(run.log.contains("node 3: cannot read key 777"));
}

#[test]
fn a_system_that_drops_writes_only_under_the_widest_load_gets_no_figures() {
    let run = with_fault("overload");
    assert_eq!(run.rows[0].failed["mine"], "lost writes");
}

#[test]
fn a_node_that_never_answers_has_failed_but_has_lost_no_writes() {
    let run = with_fault("hang");
    assert_eq!(run.rows[0].failed["mine"], "failed");
    assert!(run.log.contains("node 3: no answer"));
}

#[test]
fn a_node_that_exits_is_reported_with_its_last_words() {
    let run = with_fault("no start");
    assert_eq!(run.rows[0].failed["mine"], "failed");
    assert!(run.log.contains("the licence has expired"));
}

#[test]
fn a_script_that_stays_the_parent_of_its_node_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("node");
    let faulty = build("--example=faulty");
    let text = format!("#!/bin/sh\n'{}' \"$@\"\nexit\n", faulty.display());
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let run = compare("--only floor --rows small --runs 1", Some(script), "");
    assert!(!run.has_succeeded && run.log.contains("start it with `exec`"));
}

#[test]
fn another_program_is_refused_before_anything_is_measured() {
    let run = compare("--only member", Some("true".into()), "");
    assert!(!run.has_succeeded && run.rows.is_empty());
    assert!(run.log.contains("must call `quorate_compare_system::main`"));
    let run = compare("--only member --baseline false", None, "");
    assert!(!run.has_succeeded && run.log.contains("is not a build of"));
}
