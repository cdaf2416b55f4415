//! The evidence of a verdict.

use alloc::vec::Vec;
use core::fmt;

use crate::{History, Outcome, Verdict};

/// The result of a check: an order for each object, or a violation. Operations are named by their
/// position in the history.
pub type Linearizability<K, O> = Verdict<Vec<Linearization<K>>, Violation<K, O>>;

/// A valid order of the operations on one object.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Linearization<K> {
    pub key: K,
    /// The operations in order: all answered ones, and those of unknown outcome that took effect.
    pub operations: Vec<usize>,
}

/// Operations on one object that have no valid order.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Violation<K, O> {
    pub key: K,
    /// The operations that contradict each other.
    pub core: Core,
    /// A longest valid order of the [kept](Core::kept) operations, with the operations of unknown
    /// outcome that it needs.
    pub prefix: Vec<usize>,
    /// The kept operations that could come next in time, ordered by call. The model gives another
    /// answer to each.
    pub blocked: Vec<Blocked<O>>,
}

/// The few operations that contradict each other, whatever the other operations of the object did.
///
/// A linearizable history stays linearizable if you
///
/// - ignore the **answer** of an operation, so that its outcome is unknown;
/// - remove operations that **change nothing**, that were called after all kept operations
///   returned, or that use [values](crate::Model::footprint) that no other operation uses.
///
/// So if what is left has no valid order, the whole history has none.
/// [`verify_violation`](crate::verify_violation) checks both independently.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Core {
    /// The operations whose answers contradict each other, as positions in the history.
    pub kept: Vec<usize>,
    /// Other operations that may or may not have taken effect, as positions in the history.
    pub perhaps: Vec<usize>,
    /// Whether there is no contradiction without any one of `kept`. If `false`, the check had no
    /// time to find out; see [`Violation::shrink`](crate::Violation::shrink).
    pub is_minimal: bool,
}

/// An operation that cannot come next.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Blocked<O> {
    pub operation: usize,
    /// The answer of the model after the prefix; `None` if the model cannot say.
    pub allowed: Option<O>,
}

impl<K, O> Violation<K, O> {
    /// Describes the violation as text. `history` must be the history that was checked.
    ///
    /// ```
    /// use quorate_consistency::{
    ///     Budget, History, Operation, Register, RegisterInput, RegisterOutput, check,
    /// };
    ///
    /// let history = History::from(vec![
    ///     Operation::ok(1, RegisterInput::Write(1), RegisterOutput::Written, 0, 10),
    ///     Operation::ok(2, RegisterInput::Read, RegisterOutput::Value(None), 20, 30),
    /// ]);
    /// let verdict = check(&Register::new(), &history, Budget::default());
    /// let text = verdict.violation().unwrap().explain(&history).to_string();
    /// assert!(text.contains("would have answered Value(Some(1))"), "{text}");
    /// ```
    pub const fn explain<'a, I>(&'a self, history: &'a History<I, O>) -> Explanation<'a, K, I, O> {
        Explanation {
            violation: self,
            history,
        }
    }
}

/// A text that describes a [`Violation`]; see [`Violation::explain`].
#[derive(Clone, Copy, Debug)]
pub struct Explanation<'a, K, I, O> {
    violation: &'a Violation<K, O>,
    history: &'a History<I, O>,
}

/// The number of operations that are shown of the prefix. The last ones explain most.
const SHOWN: usize = 10;

impl<K: fmt::Debug, I: fmt::Debug, O: fmt::Debug> fmt::Display for Explanation<'_, K, I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let violation = self.violation;
        let (kept, all) = (violation.core.kept.len(), self.history.len());
        writeln!(f, "object {:?} is not linearizable", violation.key)?;
        writeln!(f, "{kept} of {all} operations contradict each other")?;
        let placed = violation.prefix.len();
        write!(f, "their longest valid order has {placed} operations")?;
        let hidden = placed.saturating_sub(SHOWN);
        if hidden > 0 {
            write!(f, ", and ends with")?;
        }
        writeln!(f)?;
        for &operation in violation.prefix.iter().skip(hidden) {
            self.line(f, operation)?;
            writeln!(f)?;
        }
        writeln!(f, "none of these operations can come next")?;
        for blocked in &violation.blocked {
            self.line(f, blocked.operation)?;
            match &blocked.allowed {
                Some(allowed) => writeln!(f, ", would have answered {allowed:?}")?,
                None => writeln!(f)?,
            }
        }
        Ok(())
    }
}

impl<K, I: fmt::Debug, O: fmt::Debug> Explanation<'_, K, I, O> {
    fn line(&self, f: &mut fmt::Formatter<'_>, index: usize) -> fmt::Result {
        let Some(operation) = self.history.operations.get(index) else {
            return write!(f, "  #{index} is not in this history");
        };
        write!(
            f,
            "  #{index} process {} [{} ns, ",
            operation.process, operation.call
        )?;
        match &operation.output {
            Outcome::Ok(output) => write!(
                f,
                "{} ns] {:?} -> {output:?}",
                operation.ret, operation.input
            ),
            Outcome::Failed => write!(f, "{} ns] {:?} failed", operation.ret, operation.input),
            Outcome::Unknown => write!(f, "?] {:?} -> unknown", operation.input),
        }
    }
}
