//! Checks transactions while they happen.

mod memory;
mod uses;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use memory::Memory;
use uses::{Transaction, is_empty, writes};

use super::checker::{Wanted, examine};
use super::index::powers_of_two;
use super::packed::Packed;
use super::{Anomaly, Isolation, Misread, Options, Order, Promise, Proof, Unusable};
use crate::{Action, Inconclusive, Operation, OperationId, Outcome, Seen, Transactions, Verdict};

/// A check runs when one in this many of the remembered transactions is new.
const CHECKED_PART: usize = 64;

/// Checks transactions while clients run them, for as long as you like.
///
/// The monitor finds the same anomalies as [`diagnose`](super::diagnose), but remembers only what a
/// later transaction can still contradict: the values of the keys, and the transactions that
/// overlap with a running one.
///
/// ```
/// use quorate_consistency::isolation::{Isolation, Monitor, Options};
/// use quorate_consistency::{Action, Outcome, Seen};
///
/// let mut monitor = Monitor::new(Isolation::Serializable, Options::default());
/// // Two clients read the same balance. Each writes a new one.
/// let clients = [1, 2].map(|process| monitor.begin(process));
/// for (transaction, balance) in clients.into_iter().zip(["50", "70"]) {
///     let actions = vec![
///         Action::Read { key: "balance".into() },
///         Action::Write { key: "balance".into(), value: balance.into() },
///     ];
///     monitor.end(transaction, actions, Outcome::Ok(vec![Seen::Value(None), Seen::Done]))?;
/// }
/// let verdict = monitor.verdict();
/// let anomaly = verdict.violation().expect("a lost update");
/// assert_eq!(anomaly.kind.to_string(), "lost update");
/// println!("{}", anomaly.explain(monitor.history()));
/// # Ok::<(), quorate_consistency::isolation::Unusable>(())
/// ```
///
/// # Limits
///
/// - The isolation is judged in [real time](Order::RealTime): a transaction comes after all that
///   had ended before it began. If your database does not promise that, as with reads from replicas
///   that lag, record a history and use [`diagnose`](super::diagnose).
/// - Lists, sets and counters are remembered until you [`forget`](Self::forget) their key.
/// - Set [`Options::sets`] for counters, too. Before its first read, a counter looks like a list.
/// - A transaction without an answer is remembered until somebody reads what it wrote, as it can
///   take effect at any time.
/// - If a register returns a value that was replaced long ago, the monitor cannot know who wrote
///   it. From [read atomic](Isolation::ReadAtomic) on, this is a stale read, which is found when no
///   running transaction can have written the value. The weaker isolations allow it.
///   Read uncommitted also skips a read of any key that returns a value rolled back long ago.
/// - With [`Options::initial`], a read that finds no value is an anomaly as soon as a committed
///   transaction writes the key or reads a value from it. Until then, the key may be an empty list.
#[derive(Debug)]
pub struct Monitor {
    promise: Promise,
    options: Options,
    /// Counts the calls of [`begin`](Self::begin) and [`end`](Self::end), in place of a clock.
    now: u64,
    begun: usize,
    /// The running transactions, by their numbers.
    running: BTreeMap<usize, Running>,
    memory: Memory,
    /// The number of transactions since the last check.
    unchecked: usize,
    /// Whether the last check found values that only a running transaction can have written.
    sees_running: bool,
    violation: Option<(Anomaly, Transactions)>,
    undecided: Option<Inconclusive>,
}

#[derive(Clone, Copy, Debug)]
struct Running {
    process: u64,
    /// When the transaction began.
    call: u64,
}

/// # Starting and recording
impl Monitor {
    /// Begins with empty keys, or with those of [`Options::initial`].
    pub const fn new(isolation: Isolation, options: Options) -> Self {
        Self {
            promise: Promise::new(isolation, Order::RealTime),
            options,
            now: 0,
            begun: 0,
            running: BTreeMap::new(),
            memory: Memory::new(isolation),
            unchecked: 0,
            sees_running: false,
            violation: None,
            undecided: None,
        }
    }

    /// Notes that a client begins a transaction. Call this before you send the first request.
    pub fn begin(&mut self, process: u64) -> OperationId {
        self.now += 1;
        self.begun += 1;
        self.running.insert(
            self.begun - 1,
            Running {
                process,
                call: self.now,
            },
        );
        OperationId(self.begun - 1)
    }

    /// Adds a transaction that has ended, with one answer for each action. Call this after the last
    /// answer has arrived.
    ///
    /// While some transactions run much longer than others, the monitor remembers many, and checks
    /// new ones in groups.
    ///
    /// # Errors
    ///
    /// Fails if the reads do not show what they saw. Then begin again with a new monitor. Errors
    /// number the transactions as they began, from 0.
    pub fn end(
        &mut self,
        transaction: OperationId,
        actions: Vec<Action>,
        outcome: Outcome<Vec<Seen>>,
    ) -> Result<(), Unusable> {
        let OperationId(number) = transaction;
        let Some(Running { process, call }) = self.running.remove(&number) else {
            return Err(Unusable::NotRunning { operation: number });
        };
        if self.violation.is_some() {
            return Ok(());
        }
        self.now += 1;
        let fits = self.memory.add(
            number,
            Operation {
                process,
                input: actions,
                output: outcome,
                call,
                ret: self.now,
            },
            &self.options,
        );
        if !fits || self.sees_running || self.unchecked > 0 {
            self.unchecked += 1;
        }
        let is_due = self.unchecked * CHECKED_PART >= self.memory.recent();
        if self.unchecked > 0 && (is_due || self.running.is_empty()) {
            self.check()?;
        }
        if self.unchecked == 0 && self.violation.is_none() {
            self.memory.settle(self.running_since(), &self.options);
        }
        Ok(())
    }

    /// Notes that no later transaction uses this key. Those that run now still may.
    pub fn forget(&mut self, key: Bytes) {
        self.now += 1;
        self.memory.forget(key, self.now);
    }
}

/// # Reading the result
impl Monitor {
    /// Returns whether all transactions kept the promise, or the first anomaly. The monitor ignores
    /// what comes after an anomaly.
    pub fn verdict(&self) -> Verdict<(), &Anomaly> {
        match (&self.violation, self.undecided) {
            (Some((anomaly, _)), _) => Verdict::Violated(anomaly),
            (None, Some(reason)) => Verdict::Unknown(reason),
            (None, None) => Verdict::Holds(()),
        }
    }

    /// Returns the transactions that the anomaly names, among others of that time. Empty if there
    /// is no anomaly.
    pub fn history(&self) -> &Transactions {
        const NONE: &Transactions = &Transactions::new();
        self.violation.as_ref().map_or(NONE, |(_, history)| history)
    }

    /// Returns the number of transactions that the monitor remembers at least in part.
    pub fn remembered(&self) -> usize {
        self.memory.len()
    }

    /// Returns when the oldest running transaction began.
    fn running_since(&self) -> u64 {
        let begins = self.running.values().map(|running| running.call);
        begins.min().unwrap_or(self.now + 1)
    }

    fn check(&mut self) -> Result<(), Unusable> {
        let (numbers, mut told) = self.memory.history();
        if let Some(initial) = &self.options.initial {
            self.resolve_empty_reads(&mut told, initial);
        }
        let examine = |history: &_| {
            examine(
                history,
                &Packed::default(),
                &self.options,
                Wanted::Only(self.promise),
                &mut |_| true,
            )
            .map_err(|error| error.renumbered(&numbers))
        };
        let is_unwritten = |anomaly: &Anomaly| {
            let misread = Misread::Unwritten;
            matches!(anomaly.proof, Proof::Misread { misread: found, .. } if found == misread)
        };
        let mut diagnosis = examine(&told)?;
        self.sees_running = false;
        if diagnosis
            .broken()
            .iter()
            .any(|(_, anomaly)| is_unwritten(anomaly))
        {
            self.sees_running = self.add_unknown_writers(&mut told);
            diagnosis = examine(&told)?;
        }
        self.unchecked = 0;
        match diagnosis.verdict(self.promise) {
            // Later transactions may commit.
            Verdict::Holds(()) | Verdict::Unknown(Inconclusive::NoAnswers) => {}
            Verdict::Unknown(reason) => self.undecided = Some(reason),
            Verdict::Violated(anomaly) => {
                let anomaly = anomaly.clone();
                // With the answers as they were.
                let (_, mut history) = self.memory.history();
                history.extend(told.operations.drain(history.len()..));
                self.violation = Some((anomaly, history));
            }
        }
        Ok(())
    }

    /// Prepares the reads that found no value. They are impossible for registers with an initial
    /// value, but the remembered transactions may not show which keys are registers.
    fn resolve_empty_reads(&self, history: &mut Transactions, initial: &Bytes) {
        let actions = history.operations.iter().flat_map(|one| &one.input);
        let appends = actions.filter(|action| matches!(action, Action::Append { .. }));
        let appended: BTreeSet<_> = appends.map(|action| action.key().clone()).collect();
        let mut registers = BTreeSet::new();
        for operation in &mut history.operations {
            let Outcome::Ok(seen) = &mut operation.output else {
                continue;
            };
            for (action, seen) in operation.input.iter().zip(seen) {
                let key = action.key();
                if !is_empty(seen) || appended.contains(key) {
                    continue;
                }
                if self.memory.is_register(key) {
                    registers.insert(key.clone());
                } else if *seen == Seen::Value(None) {
                    // A later transaction may append to the key.
                    *seen = Seen::Untold;
                }
            }
        }
        // A failed write shows that its key is a register, and has no other effect.
        for key in registers {
            let value = initial.clone();
            let write = alloc::vec![Action::Write { key, value }];
            history.push(Transaction::failed(u64::MAX, write, self.now, self.now));
        }
    }

    /// Adds writers of the values that nobody has written so far, as far as running transactions
    /// may have written them. Other such values of registers may be old. Returns whether a running
    /// transaction was seen.
    fn add_unknown_writers(&self, history: &mut Transactions) -> bool {
        let since = self.running_since();
        let mut written = BTreeSet::new();
        let mut appended = BTreeSet::new();
        for action in history.operations.iter().flat_map(|one| &one.input) {
            if let Action::Append { key, value } | Action::Write { key, value } = action {
                written.insert((key.clone(), value.clone()));
            }
            if let Action::Append { key, .. } = action {
                appended.insert(key.clone());
            }
        }
        let mut writers = Vec::new();
        for operation in &mut history.operations {
            let Outcome::Ok(seen) = &mut operation.output else {
                continue;
            };
            for (at, (action, seen)) in operation.input.iter().zip(seen).enumerate() {
                let key = action.key();
                let follows_own = || operation.input[..at].iter().any(|own| writes(own, key));
                let (values, is_register) = match seen {
                    Seen::List(list) => (list.clone(), false),
                    Seen::Value(Some(sum)) if appended.contains(key) => {
                        (powers_of_two(sum).unwrap_or_default(), false)
                    }
                    Seen::Value(Some(value)) if self.options.initial.as_ref() != Some(value) => {
                        (alloc::vec![value.clone()], true)
                    }
                    _ => continue,
                };
                for value in values {
                    if written.contains(&(key.clone(), value.clone())) {
                        continue;
                    }
                    if operation.ret >= since {
                        written.insert((key.clone(), value.clone()));
                        let key = key.clone();
                        writers.push(if is_register {
                            Action::Write { key, value }
                        } else {
                            Action::Append { key, value }
                        });
                    } else if is_register && follows_own() {
                        // The read had to return the write of its own transaction.
                        break;
                    } else if self.memory.has_forgotten(key) {
                        let is_stale = self.promise.isolation.implies(Isolation::ReadAtomic);
                        *seen = if is_stale {
                            Seen::Value(self.options.initial.clone())
                        } else {
                            Seen::Untold
                        };
                        break;
                    }
                }
            }
        }
        let sees_running = !writers.is_empty();
        let unknown =
            |(at, action)| Transaction::unknown(u64::MAX - at, alloc::vec![action], since);
        history.extend((0..).zip(writers).map(unknown));
        sees_running
    }
}
