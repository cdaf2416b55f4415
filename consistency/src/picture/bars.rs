//! What is drawn of an operation, independent of the model's types.

use alloc::string::String;
use alloc::vec::Vec;

use super::text::{COLUMN, columns, label};
use super::{Labels, Picture};
use crate::{Model, Operation, Outcome};

/// A bar is not stretched for more of its label than this.
pub(super) const MAX_COLUMNS: u64 = 48;

/// How an operation relates to the verdict.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Role {
    /// Not part of the core, or the core is not drawn.
    Around,
    /// The violation remains whether or not the operation took effect.
    Perhaps,
    /// Its answer contradicts those of other operations.
    Kept,
    /// No order explains its answer.
    Blocked,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum End {
    Answered,
    Failed,
    /// The outcome is unknown.
    Open,
}

#[derive(Clone, Debug)]
pub(super) struct Bar {
    /// The number that the page shows.
    pub(super) number: usize,
    pub(super) process: u64,
    pub(super) call: u64,
    /// At least `call`. Equal to it if the outcome is unknown.
    pub(super) ret: u64,
    pub(super) end: End,
    pub(super) role: Role,
    /// The position in the order of the verdict, from 0.
    pub(super) place: Option<usize>,
    pub(super) input: String,
    pub(super) output: String,
    /// One answer that a blocked operation could have returned.
    pub(super) allowed: Option<String>,
}

impl Bar {
    pub(super) fn new<M: Model>(
        picture: &Picture<'_, M>,
        labels: &impl Labels<M>,
        at: usize,
        operation: &Operation<M::Input, M::Output>,
    ) -> Self {
        let (end, output) = match &operation.output {
            Outcome::Ok(output) => (End::Answered, label(|to| labels.output(output, to))),
            Outcome::Failed => (End::Failed, "failed".into()),
            Outcome::Unknown => (End::Open, "no answer".into()),
        };
        Self {
            number: picture.number(at),
            process: operation.process,
            call: operation.call,
            ret: match end {
                End::Open => operation.call,
                _ => operation.ret.max(operation.call),
            },
            end,
            role: Role::Around,
            place: None,
            input: label(|to| labels.input(&operation.input, to)),
            output,
            allowed: None,
        }
    }

    pub(super) fn label(&self) -> String {
        alloc::format!("{} → {}", self.input, self.output)
    }

    /// The space before the label, in tenths of a pixel. A blocked operation has its cross there.
    pub(super) fn indent(&self) -> u64 {
        if self.role == Role::Blocked { 200 } else { 60 }
    }

    /// The width that the label needs, in tenths of a pixel. Only a blocked operation gets more
    /// than `limit` columns.
    pub(super) fn width(&self, limit: u64) -> u64 {
        let is_blocked = self.role == Role::Blocked;
        let limit = if is_blocked { MAX_COLUMNS } else { limit };
        let columns: u64 = self.label().chars().map(columns).sum();
        self.indent() + (columns.min(limit) + 1) * COLUMN
    }

    /// Whether the operation can take effect after its return, because its answer does not matter.
    pub(super) const fn may_be_late(&self) -> bool {
        matches!(self.end, End::Open) || matches!(self.role, Role::Perhaps)
    }
}

/// The bars of one object, ordered by call.
#[derive(Clone, Debug, Default)]
pub(super) struct Bars {
    pub(super) bars: Vec<Bar>,
    /// The call times of the operations that are not drawn, ascending.
    pub(super) left_out: Vec<u64>,
    /// Whether these are only the operations of a violation, which must be in view at once.
    pub(super) is_proof: bool,
}
