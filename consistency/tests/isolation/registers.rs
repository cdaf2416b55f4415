//! Long histories of registers, in which nobody saw the order of the writes.
// Two tests print the time of each check, and do not depend on it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fs::File;
use std::io::BufReader;
use std::time::Instant;

use quorate_clocks::SplitMix64;
use quorate_consistency::formats::read_plume_file;
use quorate_consistency::isolation::{
    Diagnosis, Isolation, Options, Order, Promise, diagnose, diagnose_while,
};
use quorate_consistency::{
    Action, Budget, Inconclusive, Operation, Outcome, ReadLimits, Seen, Transactions, Verdict,
};
use quorate_test_kit::{bound, is_thorough, seeds};

use super::generate::{Workload, text};
use super::notation::transactions;
use super::verify::verify_anomaly;
use crate::common::published::folder_and_manifest;

const BUSY: Workload = Workload {
    transactions: 3_000,
    clients: 50,
    keys: 5,
    actions: 4,
    unanswered: 20,
    has_snapshots: false,
    seed: 1,
};

/// Decides one promise with at most 500 steps for each transaction, and verifies its anomaly.
fn holds(history: &Transactions, promise: Promise) -> bool {
    let options = Options {
        budget: Budget::steps(500 * history.len() as u64),
        ..Options::default()
    };
    let diagnosis = diagnose_while(history, &options, promise, |effort| effort.is_expected);
    verified(history, &diagnosis.unwrap(), promise)
}

fn verified(history: &Transactions, diagnosis: &Diagnosis, promise: Promise) -> bool {
    match diagnosis.verdict(promise) {
        Verdict::Holds(()) => true,
        Verdict::Violated(anomaly) => {
            let verified = verify_anomaly(history, &Options::default(), promise, anomaly);
            assert_eq!(verified, Ok(()), "{promise}: {anomaly:?}");
            false
        }
        Verdict::Unknown(reason) => panic!("{promise}: {reason}"),
    }
}

/// Adds transactions in the middle of a history. They use its keys 0 and 1, and `rx-` reads what
/// that key has then.
fn with_planted(history: &Transactions, planted: &str) -> Transactions {
    let middle = history.len() / 2;
    let current = |key| {
        let answered = history.operations[..middle]
            .iter()
            .filter(|one| matches!(one.output, Outcome::Ok(_)));
        answered
            .flat_map(|one| &one.input)
            .rev()
            .find_map(|action| match action {
                Action::Write { key: same, value } if *same == key => Some(value.clone()),
                _ => None,
            })
    };
    let mut history = history.clone();
    let call = history.operations[middle].call;
    for mut new in transactions(planted).operations {
        let Outcome::Ok(seen) = &mut new.output else {
            panic!("planted transactions commit");
        };
        for (action, seen) in new.input.iter_mut().zip(seen) {
            let (Action::Read { key } | Action::Write { key, .. } | Action::Append { key, .. }) =
                action;
            *key = text(usize::from(*key == "y"));
            if matches!(seen, Seen::Value(None)) || *seen == Seen::List(Vec::new()) {
                *seen = Seen::Value(current(key.clone()));
            }
        }
        let process = u64::MAX - new.process;
        history.push(Operation {
            process,
            call,
            ret: call + 100,
            ..new
        });
    }
    history
}

fn decide_every_store(transactions: usize) {
    let timed = |name: &str, history: &Transactions, promise| {
        let start = Instant::now();
        let holds = holds(history, promise);
        println!("{name}, {promise}: {holds} after {:?}", start.elapsed());
        holds
    };
    for (keys, has_snapshots) in [(5, false), (1_000, false), (5, true), (1_000, true)] {
        let name = format!("{keys} keys, snapshots: {has_snapshots}");
        let history = Workload {
            transactions,
            keys,
            has_snapshots,
            ..BUSY
        }
        .record();
        assert!(timed(&name, &history, Promise::SNAPSHOT_ISOLATION));
        // Among many keys, another order of the writes can explain each write skew.
        let is_serializable = timed(&name, &history, Promise::SERIALIZABLE);
        assert!(is_serializable != has_snapshots || (has_snapshots && keys == 1_000));
        for (planted, weakest) in [
            ("A: rx- wx1 / B: rx- wx2", Promise::SNAPSHOT_ISOLATION),
            (
                "A: wx1 wy1 / B: wx2 wy2 / C: rx1 ry2",
                Promise::SNAPSHOT_ISOLATION,
            ),
            (
                "A: rx- wx1 / B: ry- wy1 / C: rx1 ry- / D: ry1 rx-",
                Promise::SNAPSHOT_ISOLATION,
            ),
            ("A: rx- ry- wx1 / B: rx- ry- wy1", Promise::SERIALIZABLE),
        ] {
            let name = format!("{name}, {planted}");
            let history = with_planted(&history, planted);
            assert!(!timed(&name, &history, weakest));
        }
    }
}

#[test]
fn busy_stores_are_decided_and_one_planted_anomaly_is_found() {
    decide_every_store(bound(1_000, BUSY.transactions));
}

#[test]
#[ignore = "needs an optimised build"]
fn a_hundred_thousand_transactions_are_decided() {
    decide_every_store(100_000);
}

#[test]
fn one_anomaly_leaves_the_weaker_promises_decided() {
    let history = with_planted(&BUSY.record(), "A: rx- wx1 / B: rx- wx2");
    assert!(holds(&history, Promise::CAUSAL));
    let history = with_planted(&BUSY.record(), "A: wx1 wy1 / B: wx2 wy2 / C: rx1 ry2");
    assert!(holds(
        &history,
        Promise::new(Isolation::MonotonicView, Order::Any)
    ));
    assert!(!holds(
        &history,
        Promise::new(Isolation::ReadAtomic, Order::Any)
    ));
}

#[test]
fn sessions_that_are_listed_one_after_the_other_need_no_times() {
    for (keys, has_snapshots) in [(10, false), (2_000, false), (100, true)] {
        let workload = Workload {
            keys,
            has_snapshots,
            clients: 20,
            actions: 8,
            unanswered: u64::MAX,
            ..BUSY
        };
        let mut history = workload.record();
        history
            .operations
            .sort_by_key(|operation| operation.process);
        for operation in &mut history.operations {
            (operation.call, operation.ret) = (0, u64::MAX);
        }
        assert!(holds(
            &history,
            Promise::new(Isolation::Snapshot, Order::Session)
        ));
        assert_eq!(holds(&history, Promise::SEQUENTIAL), !has_snapshots);
    }
}

/// These are too long to try every order. But each anomaly is verified, and the search checks each
/// order against the whole graph.
#[test]
fn every_promise_is_decided_when_some_reads_return_other_values() {
    let mut kept = 0;
    let mut broken = 0;
    for seed in seeds(0..bound(15, 150)) {
        let mut random = SplitMix64::new(seed);
        let workload = Workload {
            transactions: 40,
            clients: 2 + random.index(8),
            keys: 2 + random.index(6),
            has_snapshots: random.one_in(2),
            seed,
            ..BUSY
        };
        let mut history = workload.record();
        // A read of a key before any write of it gets the answer of an earlier such read.
        let mut earlier = Vec::new();
        for operation in &mut history.operations {
            let (Outcome::Ok(seen), Action::Read { key }) =
                (&mut operation.output, &operation.input[0])
            else {
                continue;
            };
            let mut same = earlier.iter().rev().filter(|(other, _)| other == key);
            if let Some((_, old)) = same.nth(random.index(2)).filter(|_| random.one_in(3)) {
                seen[0] = Seen::clone(old);
            }
            earlier.push((key.clone(), seen[0].clone()));
        }
        let diagnosis = diagnose(&history, &Options::default()).unwrap();
        for promise in Promise::all() {
            let holds = verified(&history, &diagnosis, promise);
            if promise.isolation.implies(Isolation::Causal) && seed % 8 == 0 {
                let first = diagnose_while(&history, &Options::default(), promise, |_| true);
                assert_eq!(verified(&history, &first.unwrap(), promise), holds);
            }
            *(if holds { &mut kept } else { &mut broken }) += 1;
        }
    }
    if is_thorough() {
        assert!(
            kept > 1_000 && broken > 1_000,
            "{kept} kept, {broken} broken"
        );
    }
}

#[test]
fn the_expected_promise_comes_first_and_the_caller_can_stop_the_others() {
    let history = Workload {
        transactions: 10_000,
        clients: 200,
        ..BUSY
    }
    .record();
    let mut asked = Vec::new();
    let diagnosis = diagnose_while(
        &history,
        &Options::default(),
        Promise::READ_COMMITTED,
        |effort| {
            asked.push(effort.is_expected);
            effort.is_expected
        },
    );
    let diagnosis = diagnosis.unwrap();
    assert!(diagnosis.verdict(Promise::READ_COMMITTED).holds());
    assert_eq!(
        diagnosis.verdict(Promise::SERIALIZABLE),
        Verdict::Unknown(Inconclusive::Stopped)
    );
    assert!(
        asked.is_sorted_by_key(|is_expected| !is_expected) && asked.len() <= 31,
        "{asked:?}"
    );
}

#[test]
fn what_the_search_learns_stays_within_its_memory() {
    let budget = Budget {
        memory_bytes: 1_000,
        ..Budget::default()
    };
    let options = Options {
        budget,
        ..Options::default()
    };
    let diagnosis = diagnose_while(&BUSY.record(), &options, Promise::SERIALIZABLE, |effort| {
        effort.is_expected
    });
    let limit = Inconclusive::Memory { limit: 1_000 };
    assert_eq!(
        diagnosis.unwrap().verdict(Promise::SERIALIZABLE),
        Verdict::Unknown(limit)
    );
}

#[test]
#[ignore = "needs the histories of others: set QUORATE_HISTORIES"]
fn published_benchmark_of_cobra_is_sequential() {
    let (folder, _) = folder_and_manifest();
    let file = File::open(folder.join("cobra/chengRW-10000.txt")).unwrap();
    let history = read_plume_file(BufReader::new(file), ReadLimits::default())
        .unwrap()
        .transactions;
    let start = Instant::now();
    assert!(holds(&history, Promise::SEQUENTIAL));
    println!("{} transactions: {:?}", history.len(), start.elapsed());
}

#[test]
fn a_small_budget_still_decides_what_one_look_shows() {
    let history = transactions("A: wx1 wy1 > B: rx1 ry1 wx2 / C: rx1 ry1 wy2");
    let options = Options {
        budget: Budget::steps(1),
        ..Options::default()
    };
    let diagnosis = diagnose(&history, &options).unwrap();
    assert!(verified(&history, &diagnosis, Promise::SNAPSHOT_ISOLATION));
    assert!(!verified(&history, &diagnosis, Promise::SERIALIZABLE));
}

#[test]
fn a_failed_write_of_a_value_does_not_hide_its_other_source() {
    let retried = transactions("A: wx1! ; wx1 > B: rx1 wx2 / C: rx1 wx3");
    assert!(!holds(&retried, Promise::SNAPSHOT_ISOLATION));

    let options = Options {
        initial: Some(text(0)),
        ..Options::default()
    };
    let diagnosis = diagnose(&transactions("A: wx0! > B: rx0"), &options).unwrap();
    assert_eq!(diagnosis.kept(), [Promise::STRICT_SERIALIZABLE]);
}

#[test]
fn a_cycle_through_a_long_session_has_two_steps() {
    let history = transactions(&format!("A: wx1 ; {}rx-", "ry- ; ".repeat(20_000)));
    let diagnosis = diagnose_while(
        &history,
        &Options::default(),
        Promise::SEQUENTIAL,
        |effort| effort.is_expected,
    )
    .unwrap();
    let verdict = diagnosis.verdict(Promise::SEQUENTIAL);
    assert_eq!(verdict.violation().unwrap().transactions().len(), 2);
}

#[test]
fn a_read_of_the_initial_value_breaks_a_promise_only_with_each_source() {
    let options = Options {
        initial: Some(text(0)),
        ..Options::default()
    };
    for (notation, expected) in [
        ("A: rx0 wx5 ; rx5 wx0 ; rx0", Some(true)),
        ("A: rx0 wx0", Some(true)),
        ("A: wx0 > B: rx0 wx1", Some(true)),
        ("A: rx0 wx5 / B: rx5 wx0", Some(true)),
        ("A: wx0 > B: rx0 wx1 / C: rx0 wx2", Some(true)),
        ("A: wx0 > B: rx0 wx1 / C: rx0 wx2 / D: rx0 wx3", Some(false)),
        ("B: rx0 wx1 / C: rx0 wx2 / D: rx0 wx3 > A: wx0", Some(false)),
        (
            "A: wx0 > B: rx0 ; rx0 ; rx0 ; rx0 ; rx0 ; rx0 wx1 / C: rx0 wx2",
            None,
        ),
        ("A: wx0 > B: rx0 ry0 wy1 / C: rx0 ry0 wy2", Some(false)),
        ("A: rx0 wx1 > B: rx0 wx2 > C: wx0 wx3", Some(false)),
        ("A: rx0 wx0 wy1 / B: ry0 wx1", Some(false)),
    ] {
        let history = transactions(notation);
        let mut diagnosis = diagnose(&history, &options).unwrap();
        diagnosis.count_anomalies(&history, &options, || true);
        let found = match diagnosis.verdict(Promise::SERIALIZABLE) {
            Verdict::Unknown(Inconclusive::InitialWritten) => None,
            verdict => Some(verdict.holds()),
        };
        assert_eq!(found, expected, "{notation}");
        for (promise, anomaly) in diagnosis.broken() {
            assert_eq!(
                verify_anomaly(&history, &options, promise, anomaly),
                Ok(()),
                "{notation}"
            );
        }
    }
}

#[test]
fn a_register_with_an_initial_value_cannot_be_empty() {
    let options = Options {
        initial: Some(text(0)),
        ..Options::default()
    };
    let promise = Promise::READ_UNCOMMITTED;
    for notation in ["A: rx0 wy1 ; rx- ry1", "A: rx- wx1", "A: wy1 ; rx-"] {
        let history = transactions(notation);
        let diagnosis = diagnose(&history, &options).unwrap();
        let anomaly = *diagnosis.verdict(promise).violation().expect(notation);
        assert_eq!(verify_anomaly(&history, &options, promise, anomaly), Ok(()));
        assert!(verify_anomaly(&history, &Options::default(), promise, anomaly).is_err());
        let explanation = anomaly.explain(&history);
        let reason = "T1 found no value in x, but every register has an initial value.\n";
        assert!(explanation.ends_with(reason), "{explanation}");
    }
    // Elle writes an empty list as nil.
    let lists = transactions("A: rx- ry- ax1 wz1");
    let diagnosis = diagnose(&lists, &options).unwrap();
    assert_eq!(diagnosis.kept(), [Promise::STRICT_SERIALIZABLE]);
}

#[test]
fn the_sources_of_initial_values_are_tried_within_limits() {
    let options = Options {
        initial: Some(text(0)),
        ..Options::default()
    };
    let run = |history: &Transactions, allowed: usize| {
        let mut early = Vec::new();
        let diagnosis = diagnose_while(history, &options, Promise::SERIALIZABLE, |effort| {
            early.push(effort.keeps_expected);
            early.len() <= allowed
        });
        match diagnosis.unwrap().verdict(Promise::SERIALIZABLE) {
            Verdict::Unknown(_) => (None, early),
            verdict => (Some(verdict.holds()), early),
        }
    };
    let lost = "A: wx0 > B: rx0 ; rx0 ; rx0 ; rx0 wx1 / C: rx0 wx2 / D: rx0 wx3";
    assert_eq!(run(&transactions(lost), 64), (Some(false), vec![None; 64]));
    assert_eq!(run(&transactions(lost), 9), (None, vec![None; 10]));
    // The second of four cases keeps every promise.
    let fine = transactions("A: rx0 wx5 / B: rx5 wx0 / C: rx0");
    assert_eq!(run(&fine, 64), (Some(true), vec![None; 2]));

    let padded = |notation, actions| {
        let mut history = transactions(notation);
        let write = |key| Action::Write {
            key: format!("k{key}").into(),
            value: text(1),
        };
        let writes = (0..actions).map(write).collect();
        history.push(Operation::ok(99, writes, vec![Seen::Done; actions], 0, 1));
        history
    };
    assert_eq!(run(&padded(lost, 8_000), usize::MAX).0, None);
    let (verdict, early) = run(&padded("A: wx0 > B: wx5 > C: rx0", 50_000), usize::MAX);
    assert_eq!(verdict, Some(true));
    assert_eq!(early.last(), Some(&verdict));
}
