//! Runs the command in temporary folders, with invented results.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs, and writes files"
)]

#[cfg(target_os = "linux")]
mod measuring;
mod publishing;
mod reports;

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

use quorate_measure::{Row, Summary, control_name};
use serde_json::{Value, json};

struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn run(&self, arguments: &[&str]) -> Output {
        Command::new(env!("CARGO_BIN_EXE_quorate-report"))
            .current_dir(self.0.path())
            .env("CARGO", self.path("cargo"))
            .env("FOLDER", self.0.path())
            .args(arguments)
            .output()
            .unwrap()
    }

    /// Returns the standard output.
    #[track_caller]
    fn succeeds(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn fails(&self, arguments: &[&str], message: &str) {
        let output = self.run(arguments);
        assert!(matches!(output.status.code(), Some(1 | 2)), "{output:?}");
        has(&String::from_utf8_lossy(&output.stderr), message);
    }
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

/// Six samples around the figure, each off by the factor `noise`.
fn system(name: &str, figure: f64, noise: f64) -> Summary {
    Summary::of(name, [figure * noise, figure / noise].repeat(3))
}

/// Quorate takes 100 ns, and the rival twice as long.
fn row(title: &str, ours: &str, rival: &str) -> Row {
    let systems = vec![
        system(ours, 100.0, 1.0),
        system(rival, 200.0, 1.1),
        system(&control_name(ours), 100.0, 1.1),
    ];
    Row::new(title, "ns", systems)
}

type Comparisons = Vec<(&'static str, Vec<Row>)>;

fn overview() -> Comparisons {
    let clusters = [
        "writes of 16 bytes, 1 caller",
        "writes of 16 bytes, 64 callers",
        "writes of 16 bytes, 4,096 callers",
        "writes of 16 bytes, 16 batches of 256",
        "linearizable reads of 16 bytes, 64 callers",
        "p50 at 1,000 writes a second",
        "p99 at 1,000 writes a second",
    ];
    let failovers = [
        "gap after the leader's process crashes",
        "gap after the leader's process freezes",
    ];
    let failovers = failovers.map(|title| row(title, "quorate Member", "openraft"));
    let clusters = clusters.map(|title| row(title, "quorate Member", "openraft"));
    let rows = |titles: &[&str]| {
        titles
            .iter()
            .map(|it| row(it, "quorate", "omnipaxos, slow"))
            .collect()
    };
    vec![
        ("clusters", clusters.into()),
        (
            "raft-batches",
            rows(&[
                "3 members, batches of 1, 256 bytes",
                "3 members, batches of 64, 256 bytes",
            ]),
        ),
        (
            "hybrid-clocks",
            rows(&["hybrid clock: shared, next stamp on one thread"]),
        ),
        (
            "version-vectors",
            rows(&["version vectors of 16 actors: compare (Concurrent)"]),
        ),
        (
            "keys",
            rows(&[
                "run a new key from a header, and expire one",
                "replay a known key from a header",
            ]),
        ),
        ("failover", failovers.into()),
    ]
}

fn results(scope: &str, comparisons: &Comparisons) -> Value {
    let comparison = |(name, rows): &(_, _)| json!({ "name": name, "commit": "abc", "rows": rows });
    json!({
        "machine": { "processor": "Processor X", "details": "linux", "versions": ["Quorate 9.9"] },
        "scope": scope,
        "comparisons": Vec::from_iter(comparisons.iter().map(comparison)),
    })
}

fn lines(rows: &[Row]) -> String {
    rows.iter().map(|row| row.to_json() + "\n").collect()
}
