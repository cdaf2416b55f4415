//! Checks the key-value model against small stores with revisions, one for each behaviour that its
//! documentation allows.
//!
//! Histories that the model itself creates cannot show that the model is wrong. Here the stores
//! create them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::{
    Branches, Budget, Expected, History, KeyValue, KeyValueInput as In, KeyValueOutput as Out,
    Nondeterministic, Operation, Outcome, Record, Verdict, check, check_sessions_per_key,
    key_value_accesses,
};
use quorate_test_kit::{is_thorough, scaled, seeds};

use super::nondeterministic::has_order;

/// The choices that a store has.
#[derive(Clone, Copy, Debug)]
struct Store {
    /// Deleting a key without a value counts as a write.
    counts_idle_deletes: bool,
    /// A key without a value shows the revision of its delete, and otherwise 0.
    keeps_deletes: bool,
}

const STORES: [Store; 4] = [
    Store::new(false, false),
    Store::new(false, true),
    Store::new(true, false),
    Store::new(true, true),
];

#[derive(Clone, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
struct Entry {
    value: Option<Bytes>,
    revision: u64,
}

impl Store {
    const fn new(counts_idle_deletes: bool, keeps_deletes: bool) -> Self {
        Self {
            counts_idle_deletes,
            keeps_deletes,
        }
    }

    /// Returns the revision that a get returns.
    fn shown(self, entry: &Entry) -> u64 {
        match entry.value {
            None if !self.keeps_deletes => 0,
            _ => entry.revision,
        }
    }

    /// Returns the entry after a write with this revision, and the revision that the store returns.
    fn write(self, entry: &Entry, value: Option<Bytes>, revision: u64) -> (Entry, Option<u64>) {
        if value.is_none() && entry.value.is_none() && !self.counts_idle_deletes {
            return (entry.clone(), Some(self.shown(entry)));
        }
        (Entry { value, revision }, Some(revision))
    }

    /// Returns the next entry and the answer, or `None` if the operation is impossible. A write
    /// gets the revision `next`.
    fn ask(self, entry: &Entry, input: &In, next: u64) -> Option<(Entry, Out)> {
        let found = Some(self.shown(entry));
        let sum = |by| {
            let number = entry.value.as_ref().map_or(Some(0), |value| {
                std::str::from_utf8(value).ok()?.parse::<i64>().ok()
            });
            Some(number? + by)
        };
        Some(match input {
            In::Get { .. } => {
                let value = entry.value.clone();
                let revision = found;
                (entry.clone(), Out::Got { value, revision })
            }
            In::Count { .. } => {
                let value = Some(sum(0)?);
                let revision = found;
                (entry.clone(), Out::Counted { value, revision })
            }
            In::Put { value, .. } => {
                let (entry, revision) = self.write(entry, Some(value.clone()), next);
                (entry, Out::Written { revision })
            }
            In::Delete { .. } => {
                let (entry, revision) = self.write(entry, None, next);
                (entry, Out::Written { revision })
            }
            In::Increment { by, .. } => {
                let value = Some(sum(*by)?);
                let text = Bytes::from(sum(*by)?.to_string());
                let (entry, revision) = self.write(entry, Some(text), next);
                (entry, Out::Counted { value, revision })
            }
            In::CompareAndSet {
                expected, value, ..
            } => {
                let swapped = match expected {
                    Expected::Absent => entry.value.is_none(),
                    Expected::Present => entry.value.is_some(),
                    Expected::Value(value) => entry.value.as_ref() == Some(value),
                    Expected::Revision(revision) => {
                        entry.value.is_some() && entry.revision == *revision
                    }
                };
                let (entry, revision) = if swapped {
                    self.write(entry, value.clone(), next)
                } else {
                    (entry.clone(), found)
                };
                (entry, Out::Swapped { swapped, revision })
            }
        })
    }
}

fn revision_of(output: &mut Out) -> &mut Option<u64> {
    match output {
        Out::Got { revision, .. }
        | Out::Written { revision }
        | Out::Swapped { revision, .. }
        | Out::Counted { revision, .. } => revision,
    }
}

fn one_of<T: Clone>(random: &mut SplitMix64, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize].clone()
}

fn question(random: &mut SplitMix64, key: Bytes, revision: u64) -> In {
    let values = ["1", "2", "x"].map(Bytes::from);
    let value = one_of(random, &values);
    let expected = [
        Expected::Absent,
        Expected::Present,
        Expected::Value(one_of(random, &values)),
        Expected::Revision(revision),
        Expected::Revision(revision + 1),
    ];
    match random.below(9) {
        0 | 1 => In::Get { key },
        2 | 3 => In::Put { key, value },
        4 | 5 => In::Delete { key },
        6 => In::Increment { key, by: 1 },
        7 => In::Count { key },
        _ => In::CompareAndSet {
            key,
            expected: one_of(random, &expected),
            value: one_of(random, &[Some(value), None]),
        },
    }
}

/// Records three clients of a store. Each operation takes effect at one moment between its call and
/// its return, so the history is linearizable. Some answers are lost, of operations that take
/// effect much later or never, and some answers are incomplete.
fn recorded(random: &mut SplitMix64, store: Store, keys: u64, operations: u64) -> History<In, Out> {
    let mut free = [0; 3];
    let mut calls: Vec<_> = (0..operations)
        .map(|_| {
            let client = random.below(3);
            let call = free[client as usize] + random.below(20);
            let is_answered = random.below(4) > 0;
            let effect = call + random.below(if is_answered { 20 } else { 100 });
            let ret = if is_answered { effect } else { call } + random.below(20);
            free[client as usize] = ret + 1;
            (effect, client, call, ret, is_answered)
        })
        .collect();
    calls.sort_unstable();

    let mut entries: BTreeMap<Bytes, Entry> = BTreeMap::new();
    let mut newest = 0;
    let mut history = History::new();
    for (_, client, call, ret, is_answered) in calls {
        let key = Bytes::from(random.below(keys).to_string());
        let entry = entries.entry(key.clone()).or_default();
        let input = question(random, key, entry.revision);
        // The revisions of a key have gaps, as in stores in which all keys share them.
        newest += 1 + random.below(2);
        let asked = store.ask(entry, &input, newest);
        history.push(match asked {
            None => Operation::failed(client, input, call, ret),
            Some((after, mut output)) if is_answered => {
                *entry = after;
                if random.below(2) == 0 {
                    *revision_of(&mut output) = None;
                }
                Operation::ok(client, input, output, call, ret)
            }
            Some((after, _)) => {
                if random.below(3) > 0 {
                    *entry = after;
                }
                Operation::unknown(client, input, call)
            }
        });
    }
    history
}

#[test]
fn what_a_store_did_is_no_violation() {
    for store in STORES {
        for seed in seeds(0..scaled(3_000).into()) {
            let random = &mut SplitMix64::new(seed);
            let keys = 1 + random.below(2);
            let operations = 2 + random.below(12);
            let history = recorded(random, store, keys, operations);
            let verdict = check(&KeyValue, &history, Budget::default());
            assert!(verdict.holds(), "{store:?}, seed {seed}: {history:#?}");

            let of_session = |operation: &Operation<In, Out>| Record {
                session: Some(operation.process),
                ..Record::from(operation.clone())
            };
            let records: Vec<_> = history.operations.iter().map(of_session).collect();
            let sessions = check_sessions_per_key(&key_value_accesses(&records));
            assert_eq!(sessions, Ok(()), "{store:?}, seed {seed}: {history:#?}");
        }
    }
}

/// Any of the stores, with any revisions up to `highest`, which is higher than all in the history.
struct AnyStore {
    highest: u64,
}

impl Nondeterministic for AnyStore {
    type Key = ();
    type State = Entry;
    type Input = In;
    type Output = Out;

    fn key(&self, _: &In) {}

    fn initial(&self) -> Vec<Entry> {
        vec![Entry::default()]
    }

    fn step(&self, entry: &Entry, input: &In, told: Option<&Out>, next: &mut Branches<Entry>) {
        let lowest = (entry.revision + 1).min(self.highest);
        for store in STORES {
            for revision in lowest..=self.highest {
                let Some((after, mut answer)) = store.ask(entry, input, revision) else {
                    continue;
                };
                let is_told = told.is_none_or(|told| {
                    let mut told = told.clone();
                    if revision_of(&mut told).is_none() {
                        *revision_of(&mut answer) = None;
                    }
                    told == answer
                });
                if is_told {
                    next.add(after);
                }
            }
        }
    }
}

/// Changes at most one answer of a history, and compares the verdict with a search that tries every
/// revision.
#[test]
fn what_is_known_of_a_revision_is_all_that_it_may_be() {
    let mut verdicts = [0; 2];
    for seed in seeds(0..scaled(4_000).into()) {
        let random = &mut SplitMix64::new(seed);
        let store = one_of(random, &STORES);
        let operations = 2 + random.below(4);
        let mut history = recorded(random, store, 1, operations);
        let changed = random.below(operations) as usize;
        if let Outcome::Ok(output) = &mut history.operations[changed].output {
            match output {
                Out::Swapped { swapped, .. } if random.below(2) == 0 => *swapped = !*swapped,
                _ => *revision_of(output) = Some(random.below(2 * operations)),
            }
        }
        let highest = 2 * operations + 2;
        let holds = has_order(&AnyStore { highest }, &history);
        let verdict = check(&KeyValue, &history, Budget::default());
        assert_eq!(verdict.holds(), holds, "seed {seed}: {history:#?}");
        verdicts[usize::from(holds)] += 1;
    }
    if is_thorough() {
        assert!(verdicts.iter().all(|&times| times > 500), "{verdicts:?}");
    }
}

/// Creates a sequential history. `None` is a lost answer.
#[track_caller]
fn judged(asked: impl IntoIterator<Item = (In, Option<Out>)>) -> bool {
    let operation = |(call, (input, output)): (u64, (_, Option<_>))| match output {
        Some(output) => Operation::ok(1, input, output, 10 * call, 10 * call + 5),
        None => Operation::unknown(1, input, 10 * call),
    };
    let history: History<_, _> = (0..).zip(asked).map(operation).collect();
    match check(&KeyValue, &history, Budget::default()) {
        Verdict::Holds(_) => true,
        Verdict::Violated(_) => false,
        Verdict::Unknown(reason) => panic!("{reason}"),
    }
}

fn put(revision: Option<u64>) -> (In, Option<Out>) {
    let key = "k".into();
    let value = "v".into();
    (In::Put { key, value }, Some(Out::Written { revision }))
}

fn got(value: Option<&'static str>, revision: u64) -> (In, Option<Out>) {
    let value = value.map(Bytes::from);
    let revision = Some(revision);
    (
        In::Get { key: "k".into() },
        Some(Out::Got { value, revision }),
    )
}

/// A failed compare-and-set on a revision.
fn refused(expected: u64, revision: Option<u64>) -> (In, Option<Out>) {
    let input = In::CompareAndSet {
        key: "k".into(),
        expected: Expected::Revision(expected),
        value: Some("new".into()),
    };
    let swapped = false;
    (input, Some(Out::Swapped { swapped, revision }))
}

#[test]
fn a_delete_of_nothing_may_have_raised_the_revision() {
    let untold = Some(Out::Written { revision: None });
    for answer in [None, untold] {
        let delete = || (In::Delete { key: "k".into() }, answer.clone());
        assert!(judged([delete(), got(None, 5)]));
        assert!(judged([delete(), got(None, 5), put(Some(6))]));
        assert!(!judged([delete(), got(None, 5), put(Some(5))]));
        assert!(!judged([delete(), got(None, 5), got(None, 6)]));
    }
    assert!(!judged([got(None, 5)]), "there was no delete");
}

#[test]
fn a_revision_that_was_expected_in_vain_is_not_found_later() {
    assert!(judged([put(None), got(Some("v"), 5)]));
    assert!(!judged([put(None), refused(5, None), got(Some("v"), 5)]));
    assert!(judged([put(None), refused(5, None), got(Some("v"), 6)]));
    assert!(judged([put(None), refused(5, None), put(Some(5))]));
    assert!(!judged([put(None), refused(5, Some(5))]));
    assert!(judged([put(None), refused(5, Some(6))]));
    // The put was the first write, so the next one cannot have the second revision.
    assert!(!judged([put(None), refused(1, None), put(Some(2))]));

    // The model remembers the 16 lowest revisions.
    let many = |found| {
        let refusals = (10..30).rev().map(|revision| refused(revision, None));
        judged(
            [put(None)]
                .into_iter()
                .chain(refusals)
                .chain([got(Some("v"), found)]),
        )
    };
    assert!(!many(10));
    assert!(!many(25));
    assert!(many(26));
}
