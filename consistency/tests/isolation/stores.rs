//! Stores with a known isolation, for lists, registers, sets and counters.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::isolation::{Options, Promise, diagnose};
use quorate_consistency::{Action, Budget, Operation, Outcome, Seen, Transactions, Verdict};

use super::verify::verify_anomaly;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    Lists,
    Registers,
    Sets,
    Counters,
}

/// A store that keeps every version of each key, with the number of its commit.
#[derive(Default)]
struct Store {
    versions: BTreeMap<usize, Vec<(usize, i64)>>,
    commits: usize,
}

impl Store {
    fn read(&self, key: usize, snapshot: usize) -> Vec<i64> {
        let versions = self.versions.get(&key).into_iter().flatten();
        let seen = versions.take_while(|(commit, _)| *commit <= snapshot);
        seen.map(|(_, value)| *value).collect()
    }

    fn has_changed(&self, key: usize, since: usize) -> bool {
        let last = self.versions.get(&key).and_then(|versions| versions.last());
        last.is_some_and(|(commit, _)| *commit > since)
    }
}

fn text(number: impl ToString) -> Bytes {
    Bytes::from(number.to_string())
}

fn answer(kind: Kind, mut values: Vec<i64>) -> Seen {
    match kind {
        Kind::Lists => Seen::List(values.into_iter().map(text).collect()),
        Kind::Sets => {
            values.reverse();
            Seen::List(values.into_iter().map(text).collect())
        }
        Kind::Registers => Seen::Value(values.pop().map(text)),
        Kind::Counters => {
            Seen::Value((!values.is_empty()).then(|| text(values.iter().sum::<i64>())))
        }
    }
}

/// Runs transactions of 1 to 3 actions in 8 processes. With snapshots, concurrent transactions may
/// only write different keys.
fn record(kind: Kind, transactions: usize, has_snapshots: bool) -> Transactions {
    let mut random = SplitMix64::new(7);
    let mut store = Store::default();
    let mut history = Transactions::new();
    let mut open: [Option<(u64, usize)>; 8] = [None; 8];
    let mut writes: BTreeMap<usize, u32> = BTreeMap::new();
    let mut time = 0;
    while history.len() < transactions {
        time += 1;
        let process = random.index(open.len());
        let Some((call, snapshot)) = open[process].take() else {
            open[process] = Some((time, store.commits));
            continue;
        };
        let snapshot = if has_snapshots {
            snapshot
        } else {
            store.commits
        };
        let mut input = Vec::new();
        let mut seen = Vec::new();
        let mut own = Vec::new();
        for _ in 0..=random.index(3) {
            // A key is replaced after some time.
            let key = history.len() / 60 * 6 + random.index(6);
            if random.one_in(2) {
                let mut values = store.read(key, snapshot);
                values.extend(
                    own.iter()
                        .filter(|(other, _)| *other == key)
                        .map(|(_, value)| *value),
                );
                input.push(Action::Read { key: text(key) });
                seen.push(answer(kind, values));
                continue;
            }
            let count = writes.entry(key).or_default();
            let value = 1_i64 << *count;
            *count += 1;
            own.push((key, value));
            seen.push(Seen::Done);
            let key = text(key);
            let value = text(value);
            input.push(match kind {
                Kind::Registers => Action::Write { key, value },
                _ => Action::Append { key, value },
            });
        }
        let has_failed = own.iter().any(|(key, _)| store.has_changed(*key, snapshot));
        if !has_failed {
            store.commits += 1;
            for (key, value) in own {
                store
                    .versions
                    .entry(key)
                    .or_default()
                    .push((store.commits, value));
            }
        }
        // Some answers are lost.
        let output = match random.index(50) {
            0 => Outcome::Unknown,
            _ if has_failed => Outcome::Failed,
            _ => Outcome::Ok(seen),
        };
        history.push(Operation {
            process: process as u64,
            input,
            output,
            call,
            ret: time,
        });
    }
    history
}

#[test]
fn every_kind_of_data_shows_what_a_store_keeps() {
    for kind in [Kind::Lists, Kind::Registers, Kind::Sets, Kind::Counters] {
        let options = Options {
            sets: kind == Kind::Sets,
            ..Options::default()
        };
        let history = record(kind, 3_000, false);
        let diagnosis = diagnose(&history, &options).unwrap();
        let kept = diagnosis.kept();
        assert_eq!(
            kept,
            [Promise::STRICT_SERIALIZABLE],
            "{kind:?}: {:?}",
            diagnosis.broken()
        );

        let history = record(kind, 3_000, true);
        let diagnosis = diagnose(&history, &options).unwrap();
        let snapshots = "strong-snapshot-isolation".parse().unwrap();
        assert!(
            diagnosis.verdict(snapshots).holds(),
            "{kind:?}: {:?}",
            diagnosis.broken()
        );
        let Verdict::Violated(anomaly) = diagnosis.verdict(Promise::SERIALIZABLE) else {
            panic!("{kind:?} has no write skew");
        };
        let verified = verify_anomaly(&history, &options, Promise::SERIALIZABLE, anomaly);
        assert_eq!(verified, Ok(()), "{kind:?}: {}", anomaly.explain(&history));
    }
}

#[test]
fn without_times_the_order_of_the_transactions_helps() {
    let mut history = record(Kind::Registers, 1_000, false);
    for operation in &mut history.operations {
        (operation.call, operation.ret) = (0, u64::MAX);
    }
    let options = Options {
        budget: Budget::steps(1_000),
        ..Options::default()
    };
    let diagnosis = diagnose(&history, &options).unwrap();
    assert_eq!(diagnosis.kept(), [Promise::SEQUENTIAL]);

    history
        .operations
        .sort_by_key(|operation| operation.process);
    let diagnosis = diagnose(&history, &options).unwrap();
    let Verdict::Unknown(reason) = diagnosis.verdict(Promise::SEQUENTIAL) else {
        panic!("decided without a search: {:?}", diagnosis.kept());
    };
    let advice = "list the transactions in the order in which they ran";
    assert!(reason.to_string().ends_with(advice), "{reason}");
}

#[test]
fn a_history_that_does_not_show_what_was_read_is_refused() {
    let write = |process, value: &'static str| {
        let actions = vec![Action::Write {
            key: "x".into(),
            value: value.into(),
        }];
        Operation::ok(process, actions, vec![Seen::Done], 0, 1)
    };
    let append = |value: &'static str| {
        let actions = vec![Action::Append {
            key: "x".into(),
            value: value.into(),
        }];
        Operation::ok(1, actions, vec![Seen::Done], 0, 1)
    };
    let read =
        |seen: Seen| Operation::ok(9, vec![Action::Read { key: "x".into() }], vec![seen], 2, 3);
    let value = |value: &'static str| Seen::Value(Some(value.into()));
    for (operations, expected) in [
        (
            vec![write(1, "1"), write(2, "1"), read(value("1"))],
            "transactions 0 and 1 both wrote",
        ),
        (
            vec![write(1, "1"), append("2")],
            "transaction 1 uses x in another way",
        ),
        (
            vec![append("3"), read(value("3"))],
            "transaction 0 added 3 to the counter",
        ),
        (
            vec![read(Seen::Done)],
            "transaction 0 needs one answer for each action",
        ),
        (
            vec![Operation::ok(1, vec![], vec![], 5, 4)],
            "transaction 0 returned before it was called",
        ),
    ] {
        let error = diagnose(&Transactions::from(operations), &Options::default()).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    // A value that was written twice does no harm if nobody read it.
    let history = Transactions::from(vec![
        write(1, "1"),
        write(2, "1"),
        read(value("2")),
        write(3, "2"),
    ]);
    assert!(diagnose(&history, &Options::default()).is_ok());
}
