//! What the callers of a key have seen, and whether it is linearizable.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::{Cell, Outcome, Version};

/// The operations that have begun, by their number in [`Bounds`](super::Bounds).
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct History {
    pub(super) operations: Vec<Option<Operation>>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Operation {
    pub(super) change: Option<Change>,
    /// The operations that had ended when this one began, one bit for each.
    after: u32,
    /// `None` if it has not ended. Then it may have happened, or may happen later.
    outcome: Option<Outcome>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Change {
    /// What the key must hold, unless it may hold anything. Only the version counts, but it may be
    /// unknown here.
    pub(super) expected: Option<Option<Cell>>,
    pub(super) value: Option<Bytes>,
}

/// The register between two operations.
#[derive(Clone, Debug, Default)]
struct Register {
    /// The version is unknown if nobody was told.
    cell: Option<(Option<Version>, Bytes)>,
    newest: Version,
}

impl History {
    pub(super) fn begin(&mut self, number: usize, change: Option<Change>) {
        let operations = self.operations.iter().enumerate();
        let ended = operations
            .filter(|(_, other)| other.as_ref().is_some_and(|other| other.outcome.is_some()));
        let operation = Operation {
            change,
            after: ended.map(|(at, _)| 1 << at).sum(),
            outcome: None,
        };
        self.operations
            .resize(self.operations.len().max(number + 1), None);
        self.operations[number] = Some(operation);
    }

    pub(super) fn end(&mut self, number: usize, outcome: Outcome) {
        if let Some(operation) = &mut self.operations[number] {
            operation.outcome = Some(outcome);
        }
    }

    pub(super) fn is_linearizable(&self) -> bool {
        self.can_continue(0, &Register::default())
    }

    /// The newest version that a caller knows of.
    pub(super) fn told(&self) -> Version {
        let outcomes = self.outcomes().map(|outcome| match outcome {
            Outcome::Applied(version) => *version,
            Outcome::Found(Some(cell)) | Outcome::Differs(Some(cell)) => cell.version,
            _ => Version::default(),
        });
        outcomes.max().unwrap_or_default()
    }

    pub(super) fn ended(&self) -> usize {
        self.outcomes().count()
    }

    fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        let operations = self.operations.iter().flatten();
        operations.filter_map(|operation| operation.outcome.as_ref())
    }

    /// Whether the operations that have not happened can happen in some order. `happened` has one
    /// bit for each.
    fn can_continue(&self, happened: u32, register: &Register) -> bool {
        let mut is_complete = true;
        for (number, operation) in self.operations.iter().enumerate() {
            let Some(operation) = operation else { continue };
            if happened >> number & 1 == 1 {
                continue;
            }
            let is_open = matches!(operation.outcome, None | Some(Outcome::Unknown));
            is_complete &= is_open;
            let is_next = operation.after & !happened & !self.unknown() == 0;
            if is_next
                && let Some(next) = self.apply(operation, register)
                && self.can_continue(happened | 1 << number, &next)
            {
                return true;
            }
        }
        is_complete
    }

    fn unknown(&self) -> u32 {
        let operations = self.operations.iter().enumerate();
        let unknown = operations.filter(|(_, operation)| {
            let outcome = operation
                .as_ref()
                .and_then(|operation| operation.outcome.as_ref());
            outcome == Some(&Outcome::Unknown)
        });
        unknown.map(|(number, _)| 1 << number).sum()
    }

    /// The register after an operation, or `None` if the outcome is wrong.
    fn apply(&self, operation: &Operation, before: &Register) -> Option<Register> {
        let fits = |expected: &Option<Option<Cell>>| match (expected, &before.cell) {
            (None, _) | (Some(None), None) => true,
            (Some(Some(expected)), Some((Some(version), _))) => expected.version == *version,
            (Some(Some(expected)), Some((None, value))) => expected.value == *value,
            _ => false,
        };
        match (&operation.outcome, &operation.change) {
            (Some(Outcome::Found(found)), None) => before.is(found).then(|| before.clone()),
            (Some(Outcome::Differs(found)), Some(Change { expected, .. })) => {
                (before.is(found) && !fits(expected)).then(|| before.clone())
            }
            (Some(Outcome::Applied(version)), Some(Change { expected, value })) => {
                (fits(expected) && *version > before.newest).then(|| Register {
                    cell: value.clone().map(|value| (Some(*version), value)),
                    newest: *version,
                })
            }
            (None | Some(Outcome::Unknown), Some(Change { expected, value })) => {
                let version = value.as_ref().and_then(|value| self.version_of(value));
                let is_newer = version.is_none_or(|version| version > before.newest);
                (fits(expected) && is_newer).then(|| Register {
                    cell: value.clone().map(|value| (version, value)),
                    newest: version.unwrap_or(before.newest),
                })
            }
            _ => None,
        }
    }

    /// The version of a value, if somebody has read it. Each value is written once.
    fn version_of(&self, written: &Bytes) -> Option<Version> {
        self.outcomes().find_map(|outcome| match outcome {
            Outcome::Found(Some(cell)) | Outcome::Differs(Some(cell)) => {
                (cell.value == *written).then_some(cell.version)
            }
            _ => None,
        })
    }
}

impl Register {
    fn is(&self, found: &Option<Cell>) -> bool {
        match (&self.cell, found) {
            (Some((version, value)), Some(found)) => {
                *value == found.value && version.is_none_or(|version| version == found.version)
            }
            (cell, found) => cell.is_none() && found.is_none(),
        }
    }
}
