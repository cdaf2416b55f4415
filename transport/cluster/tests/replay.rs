//! Runs `quorate replay` on a recording.

use std::process::{Command, Output};

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::recording::RecordedRaft;
use quorate_raft_core::{Config, Raft, Recovered};

fn replay(file: &std::path::Path, options: &[&str]) -> (Option<i32>, String) {
    let program = env!("CARGO_BIN_EXE_quorate");
    let run = Command::new(program)
        .arg("replay")
        .arg(file)
        .args(options)
        .output();
    let Output {
        status,
        stdout,
        stderr,
    } = run.unwrap();
    let said = String::from_utf8([stdout, stderr].concat()).unwrap();
    (status.code(), said)
}

/// A sole node elects itself, and gets one command.
fn recording() -> Vec<u8> {
    let config = Config::new(NodeId(1), [NodeId(1)]);
    let raft = Raft::new(config, Recovered::default(), None, 7, Instant::ORIGIN).unwrap();
    let mut raft = RecordedRaft::new(raft, 1 << 20);
    let now = raft.poll_timeout().unwrap();
    raft.handle_timeout(now);
    while let Some(write) = raft.poll_write() {
        raft.handle_written(write.receipt, now);
    }
    raft.propose("x = 1".into(), now).unwrap();
    raft.recording().unwrap().into()
}

#[test]
fn a_recording_is_replayed_and_becomes_a_test() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("n1.flight");
    std::fs::write(&file, recording()).unwrap();

    let (code, said) = replay(&file, &["--steps", "2"]);
    assert_eq!(code, Some(0), "{said}");
    assert!(
        said.starts_with("n1 starts in t0, applied up to 0; "),
        "{said}"
    );
    assert!(said.contains("Propose(b\"x = 1\") -> Ok("), "{said}");
    assert!(said.contains("at the end: Leader in t1"), "{said}");
    assert!(
        said.ends_with("the replay gives the recorded state\n"),
        "{said}"
    );
    assert_eq!(said.lines().count(), 5, "{said}");

    let (code, said) = replay(&file, &["--test"]);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("include_bytes!(\"n1.flight\")"), "{said}");
    if cfg!(target_os = "linux") {
        let mut full = std::process::Command::new(env!("CARGO_BIN_EXE_quorate"));
        full.arg("replay")
            .arg(&file)
            .stdout(std::fs::File::create("/dev/full").unwrap());
        assert_eq!(full.output().unwrap().status.code(), Some(2));
    }

    std::fs::write(&file, "no recording").unwrap();
    let (code, said) = replay(&file, &[]);
    assert_eq!(code, Some(2), "{said}");
    assert!(
        said.ends_with("this is no recording of a Raft machine\n"),
        "{said}"
    );
}

#[track_caller]
fn assert_refused(recording: &[u8], expected: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, recording).unwrap();
    let (code, said) = replay(file.path(), &[]);
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains(expected), "{said}");
}

/// The release 0.1.2 (commit cb5bbe81) wrote the file, with the calls of [`recording`].
#[test]
fn a_recording_in_another_format_is_refused() {
    assert_refused(
        include_bytes!("format-0.1.2/raft.flight"),
        "has format 2, but this version reads 3; use the version that wrote it",
    );
}

/// The release 0.1.3 (commit 13be6e4a) wrote the file, with the calls of [`recording`].
#[test]
fn a_recording_of_another_version_with_the_same_format_is_refused() {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    assert_refused(
        include_bytes!("format-0.1.3/raft.flight"),
        &format!(r#"use that version ("0.1.3" wrote it, and this is "{VERSION}")"#),
    );
}
