//! Compares the answers for random histories with the definitions, which try every order of the
//! transactions.
//!
//! The definitions are those of Biswas and Enea (On the Complexity of Checking Transactional
//! Consistency, 2019), extended with sessions, real time, PRAM and parallel snapshot isolation.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::isolation::{Isolation, Options, Order, Promise, diagnose};
use quorate_consistency::{Action, Operation, Outcome, Seen, Transactions, Verdict};
use quorate_test_kit::{is_thorough, scaled};

use super::verify::verify_anomaly;

/// What a transaction read from others: the key, the writer (`None` for the initial state), and the
/// action.
type Reads = Vec<(u8, Option<usize>, usize)>;

/// A history in which every transaction sees its own writes, and no intermediate state of others.
pub(crate) struct Case {
    pub(crate) history: Transactions,
    pub(crate) reads: Vec<Reads>,
    pub(crate) writes: Vec<BTreeSet<u8>>,
    /// For each key, the order of the writers that a list showed.
    pub(crate) shown: BTreeMap<u8, Vec<usize>>,
}

impl Case {
    pub(crate) fn before(&self, order: Order, one: usize, other: usize) -> bool {
        let a = &self.history.operations[one];
        let b = &self.history.operations[other];
        let is_answered = matches!(a.output, Outcome::Ok(_));
        let in_session = a.process == b.process && one < other;
        is_answered
            && match order {
                Order::Any => false,
                Order::Session => in_session,
                Order::RealTime => in_session || a.ret < b.call,
            }
    }

    /// Whether the transactions may have taken effect in this order.
    fn allows(&self, promise: Promise, commits: &[usize]) -> bool {
        let n = self.history.len();
        let place = |one: usize| commits.iter().position(|other| *other == one).unwrap();
        let precedes = |one: usize, other: usize| place(one) < place(other);
        let reads_from = |one: usize, other: usize| {
            self.reads[other]
                .iter()
                .any(|(_, writer, _)| *writer == Some(one))
        };
        let ordered = |one: usize, other: usize| self.before(promise.order, one, other);
        let sees = |one: usize, other: usize| ordered(one, other) || reads_from(one, other);
        let conflicts =
            |one: usize, other: usize| !self.writes[one].is_disjoint(&self.writes[other]);
        let pairs = || {
            commits
                .iter()
                .flat_map(|a| commits.iter().map(move |b| (*a, *b)))
        };
        let is_above = |isolation: Isolation| promise.isolation.implies(isolation);
        // Whatever comes first in an edge comes first in the order.
        let edges_hold = pairs().all(|(a, b)| {
            let edge = ordered(a, b) || is_above(Isolation::ReadCommitted) && reads_from(a, b);
            !edge || precedes(a, b)
        });
        // Lists show the order of their writers.
        let lists_hold = self.shown.iter().all(|(key, shown)| {
            let wrote = commits
                .iter()
                .filter(|one| self.writes[**one].contains(key));
            let mut shown: Vec<_> = shown.iter().filter(|one| commits.contains(one)).collect();
            shown.dedup();
            wrote.take(shown.len()).eq(shown)
        });
        if !edges_hold || !lists_hold || promise.isolation == Isolation::ReadUncommitted {
            return edges_hold && lists_hold;
        }
        // Only committed transactions may be read.
        let writers = self.reads.iter().flatten().filter_map(|read| read.1);
        let mut writers = writers.chain(self.shown.values().flatten().copied());
        if writers.any(|writer| !commits.contains(&writer)) {
            return false;
        }
        let closure = |edge: &dyn Fn(usize, usize) -> bool| {
            let mut reaches = vec![vec![false; n]; n];
            for (a, b) in pairs() {
                reaches[a][b] = edge(a, b);
            }
            for (middle, (a, b)) in commits
                .iter()
                .flat_map(|middle| pairs().map(move |pair| (*middle, pair)))
            {
                reaches[a][b] |= reaches[a][middle] && reaches[middle][b];
            }
            reaches
        };
        let when = |isolation: Isolation, edge: &dyn Fn(usize, usize) -> bool| {
            if is_above(isolation) {
                closure(edge)
            } else {
                Vec::new()
            }
        };
        let causal = when(Isolation::Causal, &sees);
        let written = when(Isolation::ParallelSnapshot, &|a, b| {
            sees(a, b) || precedes(a, b) && conflicts(a, b)
        });
        // Whether `reader` must see `other` in this action.
        let must_see =
            |isolation: Isolation, other: usize, reader: usize, action: usize| match isolation {
                Isolation::ReadUncommitted | Isolation::ReadCommitted => false,
                Isolation::MonotonicView => {
                    let earlier = self.reads[reader].iter().filter(|(_, _, at)| *at <= action);
                    earlier
                        .into_iter()
                        .any(|(_, writer, _)| *writer == Some(other))
                }
                Isolation::ReadAtomic => sees(other, reader),
                Isolation::Pram => {
                    let same_or = |a: usize, b: usize| a == b || ordered(a, b);
                    ordered(other, reader)
                        || pairs().any(|(a, b)| {
                            same_or(other, a) && reads_from(a, b) && same_or(b, reader)
                        })
                }
                Isolation::Causal => causal[other][reader],
                Isolation::Prefix => commits
                    .iter()
                    .any(|one| (other == *one || precedes(other, *one)) && sees(*one, reader)),
                Isolation::ParallelSnapshot => written[other][reader],
                Isolation::Snapshot => commits.iter().any(|one| {
                    let before = precedes(*one, reader) && conflicts(*one, reader);
                    (other == *one || precedes(other, *one)) && (sees(*one, reader) || before)
                }),
                Isolation::Serializable => precedes(other, reader),
                unknown => panic!("{unknown:?} has no definition here"),
            };
        Isolation::ALL
            .into_iter()
            .filter(|weaker| is_above(*weaker))
            .all(|weaker| {
                commits.iter().all(|&reader| {
                    self.reads[reader].iter().all(|&(key, from, action)| {
                        let mut others = commits.iter().filter(|other| {
                            **other != reader
                                && Some(**other) != from
                                && self.writes[**other].contains(&key)
                        });
                        others.all(|&other| {
                            let is_later = from.is_none_or(|from| precedes(from, other));
                            !is_later || !must_see(weaker, other, reader, action)
                        })
                    })
                })
            })
    }

    pub(crate) fn keeps(&self, promise: Promise) -> bool {
        self.has_order(|commits| self.allows(promise, commits))
    }

    /// Tries every order, with both outcomes of each transaction without an answer.
    pub(crate) fn has_order(&self, mut holds: impl FnMut(&[usize]) -> bool) -> bool {
        let mut outcomes = vec![Vec::new()];
        for (one, operation) in self.history.operations.iter().enumerate() {
            let committed = outcomes.iter().map(|others| [others, &[one][..]].concat());
            let committed = committed.collect();
            match operation.output {
                Outcome::Ok(_) => outcomes = committed,
                Outcome::Unknown => outcomes.extend(committed),
                Outcome::Failed => {}
            }
        }
        outcomes.into_iter().any(|mut commits| {
            let len = commits.len();
            any_order(&mut commits, len, &mut holds)
        })
    }
}

/// Tries every order of the first elements (Heap, 1963).
fn any_order(all: &mut [usize], first: usize, holds: &mut impl FnMut(&[usize]) -> bool) -> bool {
    if first <= 1 {
        return holds(all);
    }
    for at in 0..first {
        if any_order(all, first - 1, holds) {
            return true;
        }
        all.swap(if first.is_multiple_of(2) { at } else { 0 }, first - 1);
    }
    false
}

/// Makes a history. Each key has an order of writers, and each read shows a beginning of it. Most
/// orders follow the order of the transactions, and most reads follow a snapshot.
fn random(random: &mut SplitMix64, has_lists: bool) -> Case {
    // One of the kinds of anomalies that the test demands is rare. These numbers reach it, and
    // those of `SplitMix64::index` do not.
    let mut below = |end: usize| (random.next_u64() % end as u64) as usize;
    let count = 2 + below(4);
    let keys = 1 + below(3) as u8;
    let mut clock = [0_u64; 3];
    let mut plans = Vec::new();
    for _ in 0..count {
        let process = below(3);
        let call = clock[process] + below(4) as u64;
        let ret = call + below(6) as u64;
        clock[process] = ret + below(2) as u64;
        let actions: Vec<_> = (0..1 + below(4))
            .map(|_| (below(2) == 0, below(keys.into()) as u8))
            .collect();
        let outcome = below(12);
        plans.push((process as u64, call, ret, actions, outcome));
    }
    let mut writes = vec![BTreeSet::new(); count];
    for (one, plan) in plans.iter().enumerate() {
        writes[one].extend(
            plan.3
                .iter()
                .filter(|(writes, _)| *writes)
                .map(|(_, key)| *key),
        );
    }
    // A failed transaction has an outcome of 0, and an unknown one an outcome of 1.
    let mut order: BTreeMap<u8, Vec<usize>> = BTreeMap::new();
    for key in 0..keys {
        let mut writers: Vec<_> = (0..count)
            .filter(|one| plans[*one].4 != 0 && writes[*one].contains(&key))
            .collect();
        let is_mixed = below(6) == 0;
        for at in (1..writers.len()).rev().filter(|_| is_mixed) {
            writers.swap(at, below(at + 1));
        }
        order.insert(key, writers);
    }
    let bytes = |text: String| Bytes::from(text.into_bytes());
    let value = |one: usize| bytes(one.to_string());
    let mut case = Case {
        history: Transactions::new(),
        reads: vec![Vec::new(); count],
        writes,
        shown: BTreeMap::new(),
    };
    for (one, (process, call, ret, plan, outcome)) in plans.into_iter().enumerate() {
        let snapshot = one.saturating_sub(below(3));
        let mut input = Vec::new();
        let mut seen = Vec::new();
        let mut own = BTreeSet::new();
        for (writes, key) in plan {
            let name = bytes(format!("k{key}"));
            if writes && own.insert(key) {
                seen.push(Seen::Done);
                input.push(if has_lists {
                    Action::Append {
                        key: name,
                        value: value(one),
                    }
                } else {
                    Action::Write {
                        key: name,
                        value: value(one),
                    }
                });
                continue;
            }
            let writers = &order[&key];
            let place = writers.iter().position(|other| *other == one);
            let most = match place {
                Some(place) if has_lists => place,
                _ => writers.len(),
            };
            let len = match place {
                Some(place) if own.contains(&key) => place + 1,
                _ if below(4) == 0 => below(most + 1),
                _ => writers[..most]
                    .iter()
                    .filter(|writer| **writer < snapshot)
                    .count(),
            };
            let read = &writers[..len];
            let sees_own = place.is_some() && own.contains(&key);
            let others = &read[..len - usize::from(sees_own)];
            let from = others.last().copied();
            if from == Some(one) {
                // A register would show what this transaction wrote only later.
                continue;
            }
            input.push(Action::Read { key: name });
            seen.push(if has_lists {
                Seen::List(read.iter().map(|one| value(*one)).collect())
            } else {
                Seen::Value(read.last().map(|one| value(*one)))
            });
            if outcome > 1 {
                if has_lists || !own.contains(&key) {
                    case.reads[one].push((key, from, input.len() - 1));
                }
                let shown = case.shown.entry(key).or_default();
                if has_lists && read.len() > shown.len() {
                    *shown = read.to_vec();
                }
            }
        }
        let output = match outcome {
            0 => Outcome::Failed,
            1 => Outcome::Unknown,
            _ => Outcome::Ok(seen),
        };
        case.history.push(Operation {
            process,
            input,
            output,
            call,
            ret,
        });
    }
    case
}

#[test]
fn every_counted_anomaly_is_one() {
    let mut numbers = SplitMix64::new(2);
    let options = Options::default();
    let mut kinds = BTreeSet::new();
    for number in 0..1_500 {
        let history = random(&mut numbers, number % 2 == 0).history;
        let before = diagnose(&history, &options).unwrap();
        let mut after = before.clone();
        for tally in after.count_anomalies(&history, &options, || true) {
            let verified = verify_anomaly(&history, &options, tally.promise, &tally.example);
            assert_eq!(verified, Ok(()), "{tally:?}: {history:#?}");
            assert!(!tally.example.explain(&history).contains("T0"));
            kinds.insert(tally.example.kind.to_string());
        }
        assert_eq!(before.kept(), after.kept(), "{history:#?}");
        for (promise, anomaly) in after.broken() {
            let verified = verify_anomaly(&history, &options, promise, anomaly);
            assert_eq!(verified, Ok(()), "{promise}: {history:#?}");
        }
    }
    assert!(kinds.len() > 6, "too few kinds of anomalies: {kinds:?}");
}

#[test]
fn random_histories_keep_what_the_definitions_say() {
    let mut numbers = SplitMix64::new(1);
    let options = Options::default();
    let mut seen = BTreeMap::new();
    for number in 0..scaled(1_500) {
        let case = random(&mut numbers, number % 2 == 0);
        let diagnosis = diagnose(&case.history, &options).unwrap();
        if !case.history.has_answers() {
            assert_eq!(diagnosis.undecided().len(), Promise::all().count());
            continue;
        }
        for promise in Promise::all() {
            let expected = case.keeps(promise);
            let verdict = diagnosis.verdict(promise);
            let told = || {
                format!(
                    "history {number}, {promise}, {verdict:?}: {:#?}",
                    case.history
                )
            };
            assert_eq!(verdict.holds(), expected, "{}", told());
            match verdict {
                Verdict::Violated(anomaly) => {
                    let verified = verify_anomaly(&case.history, &options, promise, anomaly);
                    assert_eq!(verified, Ok(()), "{}", told());
                    *seen.entry(anomaly.kind.to_string()).or_insert(0) += 1;
                }
                Verdict::Holds(()) => {}
                Verdict::Unknown(_) => panic!("{}", told()),
            }
        }
    }
    println!("{seen:?}");
    if is_thorough() {
        assert!(seen.len() > 10, "too few kinds of anomalies: {seen:?}");
    }
}
