//! Checks histories that others recorded from real systems, and compares the verdicts with those
//! that they published.
//!
//! The histories are not part of this repository: see [`folder_and_manifest`].
#![cfg(feature = "std")]
// The test prints the time of each check, and does not depend on it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_consistency::formats::{EventModel, Format, Notation, read_awdit_file, read_events};
use quorate_consistency::{
    Checker, Fuel, History, Linearizability, Model, ReadLimits, Register, Strings, Together,
    Verdict, verify, verify_violation,
};

use crate::common::published::folder_and_manifest;

#[test]
#[ignore = "needs the histories of others: set QUORATE_HISTORIES"]
fn published_histories_get_their_verdicts() {
    let (folder, manifest) = folder_and_manifest();
    let mut took = BTreeMap::new();
    for row in manifest.lines() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let [_, file, format, _, published, ..] = cells[..] else {
            continue;
        };
        if !["jepsen-log", "kv-edn-lines", "awdit-test"].contains(&format) {
            continue;
        }
        let path = folder.join(file);
        let guessed = guess(&path);
        let (holds, time) = match format {
            "jepsen-log" => {
                assert_eq!(guessed, Some(Format::JepsenLog), "{file}");
                examine(
                    &Register::new(),
                    &read(&Register::new(), &path, Notation::Log),
                )
            }
            "kv-edn-lines" => {
                assert_eq!(guessed, Some(Format::Edn), "{file}");
                let history = read(&Strings, &path, Notation::Edn);
                let (apart, time) = examine(&Strings, &history);
                // Checking all keys as one object is much harder.
                let start = Instant::now();
                let together = Checker::new(&Together(Strings), &history);
                let verdict = run_in_slices(together);
                println!("{file}: {time:?}, and {:?} as one object", start.elapsed());
                assert_eq!(verdict.holds(), apart, "{file}");
                assert_eq!(verdict.violation().is_some(), !apart, "{file}");
                (apart, time)
            }
            _ => {
                assert_eq!(guessed, Some(Format::Awdit), "{file}");
                let reader = BufReader::new(File::open(&path).unwrap());
                let transactions = read_awdit_file(reader, ReadLimits::default())
                    .unwrap()
                    .transactions;
                assert!(transactions.len() > 1, "{file}");
                continue;
            }
        };
        assert_eq!(
            holds,
            published == "holds",
            "{file}: {published} was published"
        );
        took.entry(format.to_owned())
            .or_insert_with(Vec::new)
            .push((time, file.to_owned()));
    }
    for format in ["jepsen-log", "kv-edn-lines"] {
        let mut times = took.remove(format).unwrap_or_default();
        let count = times.len();
        assert!(
            count >= 4,
            "MANIFEST.md lists {count} histories in the format {format}, and at least 4 are \
             expected"
        );
        times.sort();
        let sum: Duration = times.iter().map(|(time, _)| *time).sum();
        let (slowest, file) = times.last().unwrap();
        println!(
            "{format}: {} histories in {sum:?}, the median in {:?}, the slowest ({file}) in \
             {slowest:?}",
            times.len(),
            times[times.len() / 2].0,
        );
    }
}

fn guess(path: &Path) -> Option<Format> {
    let mut beginning = [0; 512];
    let len = File::open(path).unwrap().read(&mut beginning).unwrap();
    Format::guess(&beginning[..len])
}

fn read<M: EventModel>(model: &M, path: &Path, notation: Notation) -> History<M::Input, M::Output> {
    let reader = BufReader::new(File::open(path).unwrap());
    read_events(model, reader, notation, ReadLimits::default()).unwrap()
}

/// Runs a check in slices, which leave little fuel to shrink a violation.
fn run_in_slices<M: Model>(mut checker: Checker<'_, M>) -> Linearizability<M::Key, M::Output> {
    loop {
        if let Some(verdict) = checker.run(&mut Fuel::new(10_000)) {
            return verdict;
        }
    }
}

/// Returns the verdict after verifying its evidence, and the time of the check.
fn examine<M: Model>(model: &M, history: &History<M::Input, M::Output>) -> (bool, Duration)
where
    M::Key: std::fmt::Debug,
    M::Output: std::fmt::Debug,
{
    let start = Instant::now();
    let verdict = Checker::new(model, history).run(&mut Fuel::new(u64::MAX));
    let time = start.elapsed();
    match verdict.unwrap() {
        Verdict::Holds(order) => {
            assert_eq!(verify(model, history, &order), Ok(()));
            (true, time)
        }
        Verdict::Violated(mut violation) => {
            assert!(violation.shrink(model, history, &mut Fuel::new(10_000_000)));
            let mut fuel = Fuel::new(10_000_000);
            let verified = verify_violation(model, history, &violation, &mut fuel);
            assert_eq!(verified, Ok(()), "{:?}", violation.core);
            (false, time)
        }
        Verdict::Unknown(reason) => panic!("{reason}"),
    }
}
