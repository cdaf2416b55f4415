//! Judges histories that others recorded, and compares the answers with what is known of them.
//!
//! The histories are not part of this repository: see [`folder_and_manifest`].
// The test prints the time of each check, and does not depend on it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::time::Instant;

use quorate_consistency::formats::{read_awdit_file, read_elle};
use quorate_consistency::isolation::{Isolation, Options, Order, Promise, diagnose};
use quorate_consistency::{Inconclusive, ReadLimits, Verdict};

use super::verify::verify_anomaly;
use super::watched::watch;
use crate::common::published::folder_and_manifest;

/// Returns the promises of a verdict such as `read committed: holds; serializable: violated`, and
/// whether they hold.
fn published(verdict: &str) -> Vec<(Promise, bool)> {
    let mut all = Vec::new();
    let mut names: Vec<&str> = Vec::new();
    for part in verdict.split([',', ';']).map(str::trim) {
        let (name, holds) = match part.split_once(": ") {
            Some((name, verdict)) => (name, Some(verdict.starts_with("holds"))),
            None => (part, None),
        };
        names.push(name);
        if let Some(holds) = holds {
            all.extend(names.drain(..).map(|name| (promise(name), holds)));
        }
    }
    all
}

fn promise(name: &str) -> Promise {
    let in_session = |isolation| Promise::new(isolation, Order::Session);
    match name {
        // As AWDIT calls them.
        "rc" => in_session(Isolation::MonotonicView),
        "ra" => in_session(Isolation::ReadAtomic),
        "cc" => Promise::CAUSAL,
        _ => name.parse().unwrap(),
    }
}

#[test]
#[ignore = "needs the histories of others: set QUORATE_HISTORIES"]
fn published_transactions_keep_what_is_known_of_them() {
    let (folder, manifest) = folder_and_manifest();
    let mut count = 0;
    for row in manifest.lines() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        if let [
            _,
            file,
            format @ ("awdit-test" | "elle edn"),
            _,
            verdict,
            ..,
        ] = cells[..]
        {
            examine(&folder.join(file), format, verdict);
            count += 1;
        }
    }
    assert!(
        count >= 20,
        "MANIFEST.md lists {count} histories of transactions, and at least 20 are expected"
    );
}

fn examine(path: &Path, format: &str, verdict: &str) {
    let reader = BufReader::new(File::open(path).unwrap());
    let limits = ReadLimits::default();
    let history = if format == "awdit-test" {
        read_awdit_file(reader, limits).unwrap().transactions
    } else {
        read_elle(reader, limits).unwrap()
    };
    let options = Options::default();
    let start = Instant::now();
    let diagnosis = diagnose(&history, &options).unwrap();
    let kept: Vec<_> = diagnosis.kept().iter().map(ToString::to_string).collect();
    println!(
        "{} ({}): {:?}, keeps {}",
        path.display(),
        history.len(),
        start.elapsed(),
        kept.join(", ")
    );
    for (promise, anomaly) in diagnosis.broken() {
        assert_eq!(
            verify_anomaly(&history, &options, promise, anomaly),
            Ok(()),
            "{}",
            path.display()
        );
        println!(
            "  {promise}: {}\n{}",
            anomaly.kind,
            anomaly.explain(&history)
        );
    }
    for (promise, holds) in published(verdict) {
        let found = diagnosis.verdict(promise);
        assert_eq!(found.holds(), holds, "{}, {promise}", path.display());
        assert!(
            !matches!(found, Verdict::Unknown(_)),
            "{}, {promise}",
            path.display()
        );
    }
    for isolation in Isolation::ALL {
        let expected = match diagnosis.verdict(Promise::new(isolation, Order::RealTime)) {
            // Without times, all transactions overlap.
            Verdict::Unknown(Inconclusive::NoTimes) => {
                diagnosis.verdict(Promise::new(isolation, Order::Session))
            }
            expected => expected,
        };
        let monitor = watch(&history, &options, isolation, 0);
        let told = || format!("{}, {isolation:?}: {:?}", path.display(), monitor.verdict());
        assert_eq!(monitor.verdict().holds(), expected.holds(), "{}", told());
    }
}
