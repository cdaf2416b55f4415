//! Verifies an anomaly. Looks only at the actions that the anomaly names, and shares nothing with
//! the search.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consistency::isolation::{
    Anomaly, Because, Edge, Isolation, Misread, Options, Order, Promise, Proof, diagnose,
};
use quorate_consistency::{Action, Operation, Outcome, Seen, Transactions};
use thiserror::Error;

/// Why an anomaly proves nothing.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub(crate) enum AnomalyError {
    /// A transaction has no such action or answer, or says something else.
    #[error("the history does not show {0}")]
    Unfounded(&'static str),
    /// The edges do not form a circle.
    #[error("the edges are no cycle: each must begin where the one before ends")]
    NoCycle,
    /// A history with this anomaly can keep the promise.
    #[error("{0} allows this anomaly")]
    Allowed(Promise),
}

/// Checks that no history with this anomaly keeps the promise.
///
/// # Errors
///
/// Fails at the first part of the anomaly that the history does not show. The writes of a set or a
/// counter commute, so a proof that relies on their order fails too.
pub(crate) fn verify_anomaly(
    history: &Transactions,
    options: &Options,
    promise: Promise,
    anomaly: &Anomaly,
) -> Result<(), AnomalyError> {
    let mut appended = BTreeSet::new();
    let mut writers = BTreeMap::new();
    for (at, operation) in history.operations.iter().enumerate() {
        for action in &operation.input {
            match action {
                Action::Append { key, .. } => {
                    appended.insert(key);
                }
                Action::Write { key, value } if !matches!(operation.output, Outcome::Failed) => {
                    writers.insert((key, value), at);
                }
                Action::Read { .. } | Action::Write { .. } => {}
            }
        }
    }
    let mut unordered = BTreeSet::new();
    for operation in &history.operations {
        if let Outcome::Ok(seen) = &operation.output {
            let actions = operation.input.iter().zip(seen);
            let sets =
                actions.filter(|(_, seen)| options.sets || matches!(seen, Seen::Value(Some(_))));
            unordered.extend(sets.filter_map(|(action, _)| appended.get(action.key())));
        }
    }
    let verifier = Verifier {
        history,
        options,
        promise,
        appended,
        unordered,
        writers,
    };
    verifier.proof(&anomaly.proof, &mut Vec::new())
}

/// Returns whether an isolation forbids a cycle with these edges. The checker has its own copy of
/// these rules, so that a mistake in a change of them is noticed.
fn forbids(isolation: Isolation, cycle: &[Edge]) -> bool {
    use Isolation::{
        Causal, MonotonicView, ParallelSnapshot, Pram, Prefix, ReadAtomic, ReadCommitted,
        ReadUncommitted, Serializable, Snapshot,
    };
    let count =
        |is_one: fn(Because) -> bool| cycle.iter().filter(|edge| is_one(edge.because)).count();
    let is_missed = |because| matches!(because, Because::Missed(..));
    let missed = count(is_missed);
    let read = count(|because| matches!(because, Because::Read(_)));
    let overwritten = count(|because| matches!(because, Because::Overwritten(..)));
    // Each edge with the one before it.
    let pairs =
        || (0..cycle.len()).map(|at| (cycle[(at + cycle.len() - 1) % cycle.len()], cycle[at]));
    // The cycles that each isolation forbids. The last line adds those of the weaker isolations.
    let has_pattern = |isolation| match isolation {
        // Adya's G0: writes alone contradict each other.
        ReadUncommitted => missed + read == 0,
        // Adya's G1c: information flows in a circle.
        ReadCommitted => missed == 0,
        // The transaction first read from the other one, and then missed something of it. One read
        // of a set can do both.
        MonotonicView => {
            let is_later = |(before, edge): (Edge, Edge)| match (before.because, edge.because) {
                (Because::Read(first), Because::Missed(then, _)) => first <= then,
                _ => false,
            };
            cycle.len() == 2 && missed == 1 && pairs().any(is_later)
        }
        // A transaction missed a write of one that it read from, or that came directly before it.
        ReadAtomic => cycle.len() == 2 && missed == 1 && overwritten == 0,
        // In these three, a transaction missed a write on a path that leads to it. They differ in
        // the edges that the path may have.
        Pram => missed == 1 && overwritten == 0 && read <= 1,
        Causal => missed == 1 && overwritten == 0,
        ParallelSnapshot => missed == 1,
        // Each transaction that missed a write is reached by an edge that ends at its start: see
        // the table in `src/isolation/graph.rs`.
        Prefix => pairs().all(|(before, edge)| {
            let is_seen =
                !is_missed(before.because) && !matches!(before.because, Because::Overwritten(..));
            !is_missed(edge.because) || is_seen
        }),
        // Snapshot isolation allows only cycles with two missed writes in a row (Fekete et al.,
        // 2005).
        Snapshot => {
            pairs().all(|(before, edge)| !is_missed(edge.because) || !is_missed(before.because))
        }
        Serializable => true,
        other => panic!("{other:?} has no pattern here"),
    };
    Isolation::ALL
        .into_iter()
        .any(|weaker| isolation.implies(weaker) && has_pattern(weaker))
}

/// The powers of two whose sum a counter has returned.
fn powers_of_two(sum: &Bytes) -> Option<Vec<Bytes>> {
    let sum: i64 = str::from_utf8(sum).ok()?.parse().ok()?;
    let bits = (0..63).filter(|bit| sum >> bit & 1 == 1);
    let powers = bits.map(|bit| Bytes::from((1_i64 << bit).to_string()));
    (sum >= 0).then(|| powers.collect())
}

/// Assumes that the first transaction wrote the key before the second one.
struct Assumed<'a> {
    key: &'a Bytes,
    first: usize,
    second: usize,
}

struct Verifier<'a> {
    history: &'a Transactions,
    options: &'a Options,
    promise: Promise,
    /// The keys of lists, sets and counters.
    appended: BTreeSet<&'a Bytes>,
    /// The keys of sets and counters. Their writes commute, so no order of them proves anything.
    unordered: BTreeSet<&'a Bytes>,
    /// The writer of each value of a register.
    writers: BTreeMap<(&'a Bytes, &'a Bytes), usize>,
}

impl<'a> Verifier<'a> {
    fn proof(&self, proof: &'a Proof, assumed: &mut Vec<Assumed<'a>>) -> Result<(), AnomalyError> {
        match proof {
            Proof::Misread {
                operation,
                action,
                misread,
            } => self.misread(*operation, *action, *misread),
            Proof::Cycle(cycle) => {
                // A cycle is a proof if it is closed, the history or an assumption shows each edge,
                // and the isolation forbids its shape.
                let next = cycle.iter().cycle().skip(1);
                if cycle.is_empty()
                    || cycle
                        .iter()
                        .zip(next)
                        .any(|(one, next)| one.to != next.from)
                {
                    return Err(AnomalyError::NoCycle);
                }
                for edge in cycle {
                    self.edge(*edge, assumed)?;
                }
                if forbids(self.promise.isolation, cycle) {
                    Ok(())
                } else {
                    Err(AnomalyError::Allowed(self.promise))
                }
            }
            Proof::Either {
                key,
                first,
                second,
                proofs,
            } => {
                // Two committed writes of a key have one of two orders. So a proof for each order
                // covers all cases.
                let writes =
                    |at: &usize| self.took_effect(*at) && self.written(*at, key).next().is_some();
                expect(
                    writes(first) && writes(second) && first != second,
                    "both writes of a key",
                )?;
                for (proof, (first, second)) in
                    proofs.iter().zip([(*first, *second), (*second, *first)])
                {
                    assumed.push(Assumed { key, first, second });
                    self.proof(proof, assumed)?;
                    assumed.pop();
                }
                Ok(())
            }
        }
    }

    fn edge(&self, edge: Edge, assumed: &[Assumed<'_>]) -> Result<(), AnomalyError> {
        let Edge { from, to, because } = edge;
        let operation = |at: usize| self.history.operations.get(at);
        let (Some(one), Some(other)) = (operation(from), operation(to)) else {
            return Err(AnomalyError::Unfounded("these transactions"));
        };
        expect(
            self.took_effect(from) && self.took_effect(to),
            "that both transactions took effect",
        )?;
        let is_answered = matches!(one.output, Outcome::Ok(_));
        match because {
            Because::Session => {
                let is_earlier = is_answered && one.process == other.process && from < to;
                expect(
                    is_earlier && self.promise.order >= Order::Session,
                    "this order of a process",
                )
            }
            Because::RealTime => {
                let is_earlier = is_answered && one.ret < other.call;
                expect(
                    is_earlier && self.promise.order == Order::RealTime,
                    "this order in time",
                )
            }
            Because::Read(action) => {
                let (key, seen) = self.read(to, action)?;
                let others = self.without_own(to, action, key, seen);
                let sees = |value: &Bytes| match seen {
                    Seen::List(_) if !self.options.sets => others.last() == Some(value),
                    _ => others.contains(value),
                };
                expect(
                    from != to && self.written(from, key).any(|(_, value)| sees(value)),
                    "this read",
                )
            }
            Because::Missed(read, write) => {
                let (key, seen) = self.read(from, read)?;
                let value = self.write(to, write, key)?;
                let others = self.without_own(from, read, key, seen);
                let is_register = !self.appended.contains(key);
                // Another value of a register shows a missed write only if that value is older. It
                // could also have replaced the write.
                let is_first = |old: &Bytes| {
                    let may_commit =
                        |at: &usize| self.history.operations[*at].output != Outcome::Failed;
                    let writers = (0..self.history.len()).filter(may_commit);
                    // A transaction cannot have read its own later write.
                    let wrote = |at: &usize| {
                        self.written(*at, key)
                            .any(|(action, value)| value == old && (*at != from || action < read))
                    };
                    writers
                        .filter(wrote)
                        .all(|writer| self.implied(assumed, key, writer, to))
                };
                let misses = match others.last() {
                    Some(old) if is_register => old != value && is_first(old),
                    _ => !others.contains(value),
                };
                expect(from != to && misses, "this missed write")
            }
            Because::Overwritten(first, later) => {
                let key = one.input.get(first).map(Action::key);
                let key = key.ok_or(AnomalyError::Unfounded("this write"))?;
                let old = self.write(from, first, key)?;
                let new = self.write(to, later, key)?;
                let is_earlier = self.implied(assumed, key, from, to) || self.shows(key, old, new);
                let has_order = from != to && !self.unordered.contains(key);
                expect(has_order && is_earlier, "this order of two writes")
            }
        }
    }

    /// Whether a read of a list returned the first value, and the second one later or not at all.
    fn shows(&self, key: &Bytes, first: &Bytes, later: &Bytes) -> bool {
        self.history.operations.iter().any(|operation| {
            let Outcome::Ok(seen) = &operation.output else {
                return false;
            };
            operation
                .input
                .iter()
                .zip(seen)
                .any(|(action, seen)| match seen {
                    Seen::List(list) if action.key() == key => {
                        let place = |value| list.iter().position(|other| other == value);
                        let first = place(first);
                        first.is_some() && place(later).is_none_or(|later| first < Some(later))
                    }
                    _ => false,
                })
        })
    }

    fn misread(
        &self,
        operation: usize,
        action: usize,
        misread: Misread,
    ) -> Result<(), AnomalyError> {
        let (key, seen) = self.read(operation, action)?;
        let values = self.values(key, seen);
        let written =
            |at: usize, value: &Bytes| self.written(at, key).find(|(_, other)| *other == value);
        let own = |is_earlier: bool| {
            let own = self.written(operation, key);
            own.filter(move |(at, _)| (*at < action) == is_earlier)
                .map(|(_, value)| value)
        };
        let fails = |at: usize| matches!(self.history.operations[at].output, Outcome::Failed);
        let (is_shown, breaks) = match misread {
            Misread::Intermediate { .. } | Misread::Disordered { .. }
                if self.unordered.contains(key) =>
            {
                (false, Isolation::ReadCommitted)
            }
            Misread::Unwritten if values.is_empty() => {
                let is_shown = match seen {
                    // This is no sum of powers of two.
                    Seen::Value(Some(sum)) => powers_of_two(sum).is_none(),
                    Seen::Untold | Seen::Done => false,
                    _ => self.options.initial.is_some() && self.is_register(key),
                };
                (is_shown, Isolation::ReadUncommitted)
            }
            Misread::Unwritten => {
                let is_written = |value: &Bytes| {
                    matches!(seen, Seen::Value(_)) && self.is_initial(key, value)
                        || (0..self.history.len()).any(|at| written(at, value).is_some())
                };
                (!values.iter().all(is_written), Isolation::ReadUncommitted)
            }
            Misread::Duplicate => {
                let mut sorted = values.clone();
                sorted.sort_unstable();
                let is_twice = sorted.windows(2).any(|pair| pair[0] == pair[1]);
                (is_twice, Isolation::ReadUncommitted)
            }
            Misread::MissesOwn => {
                let own: Vec<_> = own(true).cloned().collect();
                let is_seen = match seen {
                    Seen::List(_) if !self.options.sets => values.ends_with(&own),
                    Seen::Value(Some(value)) if !self.appended.contains(key) => {
                        own.last() == Some(value)
                    }
                    _ => own.iter().all(|value| values.contains(value)),
                };
                (!is_seen, Isolation::ReadUncommitted)
            }
            Misread::SeesOwnLater => {
                let sees = own(false).any(|value| values.contains(value));
                (sees, Isolation::ReadUncommitted)
            }
            Misread::Aborted { writer } => {
                let is_shown = writer < self.history.len()
                    && fails(writer)
                    && values.iter().any(|value| {
                        written(writer, value).is_some() && !self.is_initial(key, value)
                    });
                (is_shown, Isolation::ReadCommitted)
            }
            Misread::Intermediate { writer } => {
                let others = self.without_own(operation, action, key, seen);
                let last = others.last().and_then(|value| written(writer, value));
                let is_shown = last
                    .is_some_and(|(at, _)| self.written(writer, key).any(|(later, _)| later > at));
                (writer != operation && is_shown, Isolation::ReadCommitted)
            }
            Misread::Disordered { operation, action }
                if self.write(operation, action, key).is_ok() =>
            {
                let place = |value| values.iter().position(|other| other == value);
                let earlier = place(self.write(operation, action, key)?);
                let next = self.written(operation, key).find(|(at, _)| *at > action);
                let next = next.and_then(|(_, value)| place(value));
                let is_shown = self.appended.contains(key)
                    && !fails(operation)
                    && next.is_some_and(|next| earlier.is_none_or(|earlier| earlier > next));
                (is_shown, Isolation::ReadCommitted)
            }
            Misread::Disordered { operation, action } => {
                let (same, other) = self.read(operation, action)?;
                let other = self.values(key, other);
                let is_shown =
                    same == key && !other.starts_with(&values) && !values.starts_with(&other);
                (is_shown, Isolation::ReadCommitted)
            }
        };
        expect(is_shown, "this answer")?;
        if self.promise.isolation.implies(breaks) {
            Ok(())
        } else {
            Err(AnomalyError::Allowed(self.promise))
        }
    }

    /// Whether a key is a register: an action shows it, or the history has nothing but registers.
    fn is_register(&self, key: &Bytes) -> bool {
        let mut is_shown = false;
        let mut has_lists = self.options.sets || !self.appended.is_empty();
        for (at, operation) in self.history.operations.iter().enumerate() {
            is_shown |= self.written(at, key).next().is_some();
            if let Outcome::Ok(seen) = &operation.output {
                for (action, seen) in operation.input.iter().zip(seen) {
                    is_shown |= action.key() == key && matches!(seen, Seen::Value(Some(_)));
                    has_lists |= matches!(seen, Seen::List(_));
                }
            }
        }
        !self.appended.contains(key) && (is_shown || !has_lists)
    }

    /// Whether a register has this value at first.
    fn is_initial(&self, key: &Bytes, value: &Bytes) -> bool {
        !self.appended.contains(key) && self.options.initial.as_ref() == Some(value)
    }

    /// Returns the values of an answer. The sum of a counter contains different powers of two.
    fn values(&self, key: &Bytes, seen: &Seen) -> Vec<Bytes> {
        match seen {
            Seen::List(list) => list.clone(),
            Seen::Value(Some(sum)) if self.appended.contains(key) => {
                powers_of_two(sum).unwrap_or_default()
            }
            Seen::Value(Some(value)) => vec![value.clone()],
            Seen::Untold | Seen::Done | Seen::Value(None) => Vec::new(),
        }
    }

    /// Whether `first` wrote a key before `second`, by a chain of assumptions and of transactions
    /// that read the value that they replaced.
    fn implied(&self, assumed: &[Assumed<'_>], key: &Bytes, first: usize, second: usize) -> bool {
        let mut reached = vec![second];
        let mut next = 0;
        while let Some(&one) = reached.get(next) {
            next += 1;
            let before = assumed
                .iter()
                .filter(|order| order.key == key && order.second == one);
            let before = before
                .map(|order| order.first)
                .chain(self.replaced(one, key));
            for one in before {
                if !reached.contains(&one) {
                    reached.push(one);
                }
            }
        }
        first != second && reached.contains(&first)
    }

    /// Returns the writers of the values that `transaction` read from a register before it wrote
    /// it.
    fn replaced(&self, transaction: usize, key: &Bytes) -> Vec<usize> {
        let operation = &self.history.operations[transaction];
        let write = self.written(transaction, key).next();
        let (Outcome::Ok(seen), Some((first, _))) = (&operation.output, write) else {
            return Vec::new();
        };
        if self.promise.isolation == Isolation::ReadUncommitted {
            return Vec::new();
        }
        let reads = (0..first).filter(|at| operation.input[*at].key() == key);
        let writers = reads.filter_map(|read| match &seen[read] {
            Seen::Value(Some(value)) => self.writers.get(&(key, value)).copied(),
            _ => None,
        });
        writers.collect()
    }

    /// Returns the key and the answer of an answered read.
    fn read(&self, operation: usize, action: usize) -> Result<(&'a Bytes, &'a Seen), AnomalyError> {
        let found = self
            .history
            .operations
            .get(operation)
            .and_then(|operation| {
                let Outcome::Ok(seen) = &operation.output else {
                    return None;
                };
                match operation.input.get(action)? {
                    Action::Read { key } => Some((key, seen.get(action)?)),
                    _ => None,
                }
            });
        found.ok_or(AnomalyError::Unfounded("this read"))
    }

    /// Returns the value that an action wrote to a key.
    fn write(
        &self,
        operation: usize,
        action: usize,
        key: &Bytes,
    ) -> Result<&'a Bytes, AnomalyError> {
        let written = self.written(operation, key).find(|(at, _)| *at == action);
        written
            .map(|(_, value)| value)
            .ok_or(AnomalyError::Unfounded("this write"))
    }

    /// Returns what a transaction wrote to a key, with the actions.
    fn written<'b>(
        &self,
        operation: usize,
        key: &'b Bytes,
    ) -> impl Iterator<Item = (usize, &'a Bytes)> + use<'a, 'b> {
        let input = self
            .history
            .operations
            .get(operation)
            .map_or(&[][..], |one| &one.input);
        input
            .iter()
            .enumerate()
            .filter_map(move |(at, action)| match action {
                Action::Write { key: same, value } | Action::Append { key: same, value }
                    if same == key =>
                {
                    Some((at, value))
                }
                _ => None,
            })
    }

    /// Returns what a read saw of other transactions.
    fn without_own(&self, operation: usize, action: usize, key: &Bytes, seen: &Seen) -> Vec<Bytes> {
        let own: Vec<_> = self
            .written(operation, key)
            .filter(|(at, _)| *at < action)
            .collect();
        let mut values = self.values(key, seen);
        values.retain(|value| own.iter().all(|(_, own)| *own != value));
        values
    }

    /// Whether a transaction was answered, or an answered one saw its writes.
    fn took_effect(&self, at: usize) -> bool {
        let operation = &self.history.operations[at];
        match operation.output {
            Outcome::Ok(_) => true,
            Outcome::Failed => false,
            // The readers may have seen writes that were rolled back.
            Outcome::Unknown if self.promise.isolation == Isolation::ReadUncommitted => false,
            Outcome::Unknown => self.history.operations.iter().any(|other| {
                let Outcome::Ok(seen) = &other.output else {
                    return false;
                };
                other.input.iter().zip(seen).any(|(action, seen)| {
                    let values = self.values(action.key(), seen);
                    self.written(at, action.key())
                        .any(|(_, value)| values.contains(value))
                })
            }),
        }
    }
}

fn expect(is_shown: bool, what: &'static str) -> Result<(), AnomalyError> {
    if is_shown {
        Ok(())
    } else {
        Err(AnomalyError::Unfounded(what))
    }
}

#[test]
fn a_lost_update_is_verified() {
    // Two transactions read the same balance, and each wrote a new one.
    let change = |process, value: &'static str| {
        let key = || "balance".into();
        let actions = vec![
            Action::Read { key: key() },
            Action::Write {
                key: key(),
                value: value.into(),
            },
        ];
        Operation::ok(process, actions, vec![Seen::Value(None), Seen::Done], 0, 10)
    };
    let history = Transactions::from(vec![change(1, "50"), change(2, "70")]);
    let options = Options::default();
    let diagnosis = diagnose(&history, &options).unwrap();
    let anomaly = *diagnosis
        .verdict(Promise::SERIALIZABLE)
        .violation()
        .unwrap();
    assert_eq!(anomaly.kind.to_string(), "lost update");
    let verified = verify_anomaly(&history, &options, Promise::SERIALIZABLE, anomaly);
    assert_eq!(verified, Ok(()));
}
