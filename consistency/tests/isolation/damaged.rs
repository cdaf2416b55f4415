//! Damages one answer of a valid history, and compares the verdicts with brute force.

use std::collections::BTreeSet;

use quorate_clocks::SplitMix64;
use quorate_consistency::isolation::{Isolation, Options, Order, Promise, diagnose};
use quorate_consistency::{Action, Operation, Outcome, Seen, Transactions, Verdict};
use quorate_test_kit::{scaled, seeds};

use super::generate::text;
use super::oracle::{Oracle, Read};
use super::verify::verify_anomaly;
use super::watched::{Data, IDLE, watch};

/// The initial value of registers. All written values are powers of two.
const INITIAL: u64 = 0;
/// A value that nobody writes.
const UNWRITTEN: u64 = 1 << 40;

/// What the two keys of a history hold.
const WORKLOADS: [[Data; 2]; 7] = [
    [Data::Lists; 2],
    [Data::Registers; 2],
    [Data::Sets; 2],
    [Data::Counters; 2],
    [Data::Lists, Data::Registers],
    [Data::Registers, Data::Sets],
    [Data::Counters, Data::Registers],
];

#[derive(Clone, Copy, Debug)]
enum Damage {
    Drop,
    Duplicate,
    Swap,
    /// Adds a value that nobody wrote, or the initial value.
    Invent,
    /// Adds a value that any transaction wrote to the key.
    Insert,
    Null,
}

const DAMAGES: [Damage; 6] = [
    Damage::Drop,
    Damage::Duplicate,
    Damage::Swap,
    Damage::Invent,
    Damage::Insert,
    Damage::Null,
];

/// A read, and the writes to its key that it comes after.
struct Answer {
    transaction: usize,
    action: usize,
    key: usize,
    values: Vec<u64>,
}

/// A strictly serializable history of a few transactions.
struct Valid {
    random: SplitMix64,
    data: [Data; 2],
    options: Options,
    history: Transactions,
    answers: Vec<Answer>,
    /// The values that each key was given, also by transactions that did not commit.
    written: [Vec<u64>; 2],
}

impl Valid {
    fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let data = WORKLOADS[seed as usize % WORKLOADS.len()];
        let options = Options {
            sets: data.contains(&Data::Sets) || data.contains(&Data::Counters),
            initial: random.one_in(2).then(|| text(INITIAL)),
            ..Options::default()
        };
        let count = 2 + random.index(3);
        let mut valid = Self {
            random,
            data,
            options,
            history: Transactions::new(),
            answers: Vec::new(),
            written: Default::default(),
        };
        let mut store = Default::default();
        for _ in 0..count {
            valid.run_transaction(&mut store);
        }
        valid
    }

    fn run_transaction(&mut self, store: &mut [Vec<u64>; 2]) {
        let transaction = self.history.len();
        let mut state = store.clone();
        let mut input = Vec::new();
        let mut seen = Vec::new();
        let mut answers = Vec::new();
        for action in 0..=self.random.index(5) {
            // The second key is rare, so that often nobody writes it.
            let key = usize::from(self.random.one_in(3));
            // Early transactions mostly write, and late ones mostly read.
            if self.random.index(5) <= transaction {
                input.push(Action::Read { key: text(key) });
                seen.push(self.answer(key, &state[key]));
                answers.push(Answer {
                    transaction,
                    action,
                    key,
                    values: state[key].clone(),
                });
                continue;
            }
            let value = 1 << self.written[key].len();
            self.written[key].push(value);
            state[key].push(value);
            input.push(self.write(key, value));
            seen.push(Seen::Done);
        }
        let (output, has_committed) = match self.random.index(10) {
            0 => (Outcome::Failed, false),
            1 => (Outcome::Unknown, false),
            2 => (Outcome::Unknown, true),
            _ => {
                self.answers.extend(answers);
                (Outcome::Ok(seen), true)
            }
        };
        if has_committed {
            *store = state;
        }
        let commit = 20 + 10 * transaction as u64;
        let call = commit - self.random.below(12);
        let process = match self.history.operations.last() {
            Some(last) if last.ret < call && self.random.one_in(2) => last.process,
            _ => transaction as u64,
        };
        self.history.push(Operation {
            process,
            input,
            output,
            call,
            ret: commit + self.random.below(12),
        });
    }

    fn write(&self, key: usize, value: u64) -> Action {
        let is_register = self.data[key] == Data::Registers;
        let key = text(key);
        let value = text(value);
        if is_register {
            Action::Write { key, value }
        } else {
            Action::Append { key, value }
        }
    }

    fn answer(&self, key: usize, values: &[u64]) -> Seen {
        match self.data[key] {
            Data::Lists => Seen::List(values.iter().map(text).collect()),
            Data::Sets => Seen::List(values.iter().rev().map(text).collect()),
            Data::Registers => {
                let initial = || self.options.initial.clone();
                Seen::Value(values.last().map(text).or_else(initial))
            }
            Data::Counters => {
                let sum = values.iter().sum::<u64>();
                Seen::Value((sum > 0).then(|| text(sum)))
            }
        }
    }

    /// Returns the history with one damaged answer; `None` if the damage changes nothing.
    fn damaged(&mut self, damage: Damage) -> Option<Transactions> {
        let random = &mut self.random;
        let answer = (self.answers).get(random.index(self.answers.len().max(1)))?;
        let mut values = answer.values.clone();
        let element = random.index(values.len().max(1));
        let other = random.index(values.len().max(1));
        // A register shows only its last value.
        let place = match self.data[answer.key] {
            Data::Registers => values.len(),
            _ => random.index(values.len() + 1),
        };
        let written = &self.written[answer.key];
        match damage {
            Damage::Drop | Damage::Swap if values.is_empty() => return None,
            Damage::Drop => _ = values.remove(element),
            Damage::Swap => values.swap(element, other),
            Damage::Duplicate => values.insert(place, *values.get(element)?),
            Damage::Invent => values.insert(place, [INITIAL, UNWRITTEN][random.index(2)]),
            Damage::Insert => {
                values.insert(place, *written.get(random.index(written.len().max(1)))?);
            }
            Damage::Null => {}
        }
        let mut history = self.history.clone();
        if let Outcome::Ok(seen) = &mut history.operations[answer.transaction].output {
            seen[answer.action] = match damage {
                Damage::Null => Seen::Value(None),
                _ => self.answer(answer.key, &values),
            };
        }
        (history != self.history).then_some(history)
    }
}

/// Calls `compare` with valid histories and damaged ones. It gets a description for failures.
fn for_each_history(count: u32, mut compare: impl FnMut(&Transactions, &Options, &str)) {
    for seed in seeds(0..scaled(count).into()) {
        let mut valid = Valid::new(seed);
        let oracle = Oracle::new(&valid.history, &valid.options);
        assert!(oracle.keeps(Promise::STRICT_SERIALIZABLE), "seed {seed}");
        let damaged = DAMAGES.map(|damage| Some((Some(damage), valid.damaged(damage)?)));
        let all = [Some((None, valid.history))].into_iter().chain(damaged);
        for (damage, history) in all.flatten().filter(|(_, one)| one.has_answers()) {
            let options = &valid.options;
            let about = format!("seed {seed}, {damage:?}, {options:?}, {history:?}");
            compare(&history, options, &about);
        }
    }
}

#[test]
fn a_damaged_answer_breaks_what_brute_force_says() {
    let mut kinds = BTreeSet::new();
    for_each_history(1_500, |history, options, about| {
        let kept = Oracle::new(history, options).kept();
        let mut diagnosis = diagnose(history, options).unwrap();
        for tally in diagnosis.count_anomalies(history, options, || true) {
            let verified = verify_anomaly(history, options, tally.promise, &tally.example);
            assert_eq!(verified, Ok(()), "{tally:?}: {about}");
        }
        for promise in Promise::all() {
            let verdict = diagnosis.verdict(promise);
            let is_kept = kept.contains(&promise);
            assert_eq!(verdict.holds(), is_kept, "{promise}, {verdict:?}: {about}");
            if !is_kept {
                let anomaly = verdict.violation().expect(about);
                let verified = verify_anomaly(history, options, promise, anomaly);
                assert_eq!(verified, Ok(()), "{promise}, {anomaly:?}: {about}");
                kinds.insert(anomaly.kind.to_string());
            }
        }
    });
    assert!(kinds.len() > 8, "too few kinds of anomalies: {kinds:?}");
}

#[test]
fn a_monitor_finds_a_damaged_answer() {
    let mut random = SplitMix64::new(1);
    for_each_history(1_500, |history, options, about| {
        let oracle = Oracle::new(history, options);
        for isolation in [Isolation::Serializable, Isolation::ALL[random.index(9)]] {
            let promise = Promise::new(isolation, Order::RealTime);
            let idle = [0, IDLE][random.index(2)];
            let monitor = watch(history, options, isolation, idle);
            let verdict = monitor.verdict();
            let about = format!("{promise}, {idle} idle, {verdict:?}: {about}");
            if let Verdict::Violated(anomaly) = verdict {
                let verified = verify_anomaly(monitor.history(), options, promise, anomaly);
                assert_eq!(verified, Ok(()), "{about}");
            }
            let is_right = match (verdict.holds(), oracle.keeps(promise)) {
                (true, false) => may_miss(&oracle, isolation),
                (false, true) => may_refuse(&oracle, isolation),
                _ => true,
            };
            assert!(is_right, "{about}");
        }
    });
}

/// Whether a documented limit lets the monitor miss an anomaly.
fn may_miss(oracle: &Oracle<'_>, isolation: Isolation) -> bool {
    let is_weakest = isolation == Isolation::ReadUncommitted;
    let may_be_old = |read: &Read<'_>| {
        let is_register = oracle.data(read.key) == Data::Registers;
        let is_replaced = is_register && oracle.writers(read.key).count() > 1;
        let mut writers = oracle.writers(read.key);
        is_replaced || is_weakest && writers.any(|writer| writer.output == Outcome::Failed)
    };
    let may_be_list = |read: &Read<'_>| {
        let has_value = |read: &Read<'_>| matches!(read.seen, Seen::Value(Some(_)));
        let mut writers = oracle.writers(read.key);
        oracle.options.initial.is_some()
            && oracle.data(read.key) == Data::Registers
            && !oracle.reads_of(read.key).any(has_value)
            && !writers.any(|writer| matches!(writer.output, Outcome::Ok(_)))
    };
    let allows_old = !isolation.implies(Isolation::ReadAtomic);
    allows_old && oracle.reads.iter().any(may_be_old)
        || oracle.reads.iter().any(may_be_list)
        || is_weakest && !oracle.lists_agree()
}

/// Whether the monitor may refuse a history that keeps the isolation as a whole. Read uncommitted
/// allows a read of a future write, and takes the order of a list from its longest read. So a
/// beginning of the history can break it.
fn may_refuse(oracle: &Oracle<'_>, isolation: Isolation) -> bool {
    isolation == Isolation::ReadUncommitted && (oracle.reads_future() || !oracle.lists_agree())
}
