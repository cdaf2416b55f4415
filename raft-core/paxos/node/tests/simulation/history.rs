//! What the clients have seen, and the checks of it.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_consistency::{
    Budget, Expected as Condition, KeyValue, KeyValueInput as Input, KeyValueOutput as Output,
    Operation, Verdict, check,
};
use quorate_paxos_node::{Bytes, Cell, Expected, Version};

/// Every write has a value of its own. All times are true times.
#[derive(Default)]
pub(super) struct History {
    operations: Vec<Operation<Input, Output>>,
    expiries: Vec<Expiry>,
    /// For each key, what a client has seen last.
    seen: BTreeMap<Bytes, Option<Version>>,
    /// Values that no read may find if it begins after this time.
    settled: BTreeMap<Bytes, Instant>,
    values: u64,
}

/// The permission to delete a value.
struct Expiry {
    write: Write,
    first_attempt: Instant,
    keep: Duration,
}

/// A change of a key.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) key: Bytes,
    pub(super) expected: Expected,
    /// `None` deletes the key.
    pub(super) value: Option<Bytes>,
}

/// A write that has begun. Its outcome is unknown until the history is told.
pub(super) struct Call(usize);

impl History {
    pub(super) fn new_value(&mut self, padding: usize) -> Bytes {
        self.values += 1;
        format!("value {}{}", self.values, " ".repeat(padding)).into()
    }

    /// The condition that the key is as a client has seen it last.
    pub(super) fn as_seen(&self, key: &Bytes) -> Expected {
        let version = self.seen.get(key).copied().flatten();
        version.map_or(Expected::Missing, Expected::Version)
    }

    pub(super) fn call(&mut self, write: &Write, now: Instant) -> Call {
        let Write {
            key,
            expected,
            value,
        } = write.clone();
        let compare = |expected| Input::CompareAndSet {
            key: key.clone(),
            expected,
            value: value.clone(),
        };
        let input = match (expected, value.clone()) {
            (Expected::Missing, _) => compare(Condition::Absent),
            (Expected::Version(version), _) => compare(Condition::Revision(version.0)),
            (Expected::Any, Some(value)) => Input::Put { key, value },
            (Expected::Any, None) => Input::Delete { key },
        };
        let number = self.operations.len();
        self.operations
            .push(Operation::unknown(number as u64, input, now.as_nanos()));
        Call(number)
    }

    pub(super) fn applied(
        &mut self,
        Call(number): Call,
        write: &Write,
        version: Version,
        now: Instant,
    ) {
        let revision = Some(version.0);
        let output = if write.expected == Expected::Any {
            Output::Written { revision }
        } else {
            Output::Swapped {
                swapped: true,
                revision,
            }
        };
        let Operation {
            process,
            input,
            call,
            ..
        } = self.operations[number].clone();
        self.operations[number] = Operation::ok(process, input, output, call, now.as_nanos());
        self.seen
            .insert(write.key.clone(), write.value.as_ref().map(|_| version));
    }

    pub(super) fn not_done(&mut self, Call(number): Call, now: Instant) {
        let Operation {
            process,
            input,
            call,
            ..
        } = self.operations[number].clone();
        self.operations[number] = Operation::failed(process, input, call, now.as_nanos());
    }

    pub(super) fn found(&mut self, key: &Bytes, cell: Option<&Cell>, began: Instant, now: Instant) {
        let settled = cell.and_then(|cell| self.settled.get(&cell.value));
        assert!(
            settled.is_none_or(|at| began <= *at),
            "a write has happened after `Read::Settled`: {cell:?}"
        );
        let output = Output::Got {
            value: cell.map(|cell| cell.value.clone()),
            revision: cell.map(|cell| cell.version.0),
        };
        let process = self.operations.len() as u64;
        let input = Input::Get { key: key.clone() };
        self.operations.push(Operation::ok(
            process,
            input,
            output,
            began.as_nanos(),
            now.as_nanos(),
        ));
        self.seen.insert(key.clone(), cell.map(|cell| cell.version));
    }

    /// A settled read has not found this value.
    pub(super) fn settled_without(&mut self, value: Bytes, now: Instant) {
        self.settled.insert(value, now);
    }

    /// The nodes may delete the value of this attempt once.
    pub(super) fn may_expire(&mut self, write: &Write, first_attempt: Instant, keep: Duration) {
        let write = write.clone();
        self.expiries.push(Expiry {
            write,
            first_attempt,
            keep,
        });
    }

    pub(super) fn expires(&self, value: &Bytes) -> bool {
        self.expiries
            .iter()
            .any(|expiry| expiry.write.value.as_ref() == Some(value))
    }

    /// Returns whether the checker has decided. A cell must stay for `share` of its `keep`, because
    /// clocks can be fast.
    pub(super) fn check(&self, share: f64) -> Result<bool, String> {
        self.check_with(share).map_err(|why| {
            let is_early = self.check_with(0.0).is_ok();
            let kind = if is_early { "keep" } else { "linearizability" };
            format!("{kind}: {why}")
        })
    }

    /// Checks each expiry as a deletion with an unknown outcome. The deletion begins when the value
    /// expires.
    fn check_with(&self, share: f64) -> Result<bool, String> {
        let mut operations = self.operations.clone();
        for Expiry {
            write,
            first_attempt,
            keep,
        } in &self.expiries
        {
            let input = Input::CompareAndSet {
                key: write.key.clone(),
                expected: Condition::Value(write.value.clone().unwrap_or_default()),
                value: None,
            };
            let from = *first_attempt + keep.mul_f64(share);
            operations.push(Operation::unknown(
                operations.len() as u64,
                input,
                from.as_nanos(),
            ));
        }
        let history = operations.into();
        match check(&KeyValue, &history, Budget::steps(3_000_000)) {
            Verdict::Holds(_) => Ok(true),
            Verdict::Violated(violation) => Err(violation.explain(&history).to_string()),
            Verdict::Unknown(_) => Ok(false),
        }
    }
}
