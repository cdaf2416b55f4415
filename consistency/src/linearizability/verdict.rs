//! The evidence of a verdict.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::sorted;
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
    /// outcome that it needs. It ignores the answers outside the core, so it need not be valid for
    /// the whole history. Empty if no order was found in time.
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
    /// One answer that agrees with all answers that the object gave until this operation returned.
    /// Other answers may be possible too. `None` if no such answer was found.
    pub allowed: Option<O>,
}

/// The maximum number of operations that are shown of a violation.
const SHOWN: usize = 14;
/// If the prefix needs more operations beside the kept ones, no single one explains much.
const FEW: usize = 3;

impl<K, O> Violation<K, O> {
    /// The operations to show, ordered by call: the kept ones, and a few that their order needs.
    #[doc(hidden)]
    pub fn shown<I>(&self, history: &History<I, O>) -> Vec<usize> {
        let mut shown = self.prefix.clone();
        shown.retain(|at| self.core.kept.binary_search(at).is_err());
        if shown.len() > FEW {
            shown.clear();
        }
        shown.extend(&self.core.kept);
        shown.retain(|at| *at < history.len());
        // The most useful ones are at the end.
        shown.sort_by_key(|at| self.blocked.iter().any(|it| it.operation == *at));
        let shown = &shown[shown.len().saturating_sub(SHOWN)..];
        sorted::by_time(shown, |at| history.operations[at].call)
    }

    /// Says how many answers are wrong.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        match self.core.kept.len() {
            1 => "1 answer is impossible".into(),
            kept @ ..=SHOWN => format!("{kept} answers contradict each other"),
            kept => format!("{kept} answers contradict each other; {SHOWN} of them are shown"),
        }
    }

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
    /// assert!(text.contains("could have answered Value(Some(1))"), "{text}");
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

impl<K: fmt::Debug, I: fmt::Debug, O: fmt::Debug> fmt::Display for Explanation<'_, K, I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let violation = self.violation;
        writeln!(f, "object {:?} is not linearizable", violation.key)?;
        writeln!(f, "{}", violation.summary())?;
        let shown = violation.shown(self.history);
        for &at in &shown {
            self.line(f, at)?;
            let blocked = violation.blocked.iter().find(|it| it.operation == at);
            match blocked.map(|it| &it.allowed) {
                Some(Some(allowed)) => {
                    writeln!(f, ", does not fit; could have answered {allowed:?}")?
                }
                Some(None) => writeln!(f, ", does not fit")?,
                None if violation.core.kept.contains(&at) => writeln!(f)?,
                None => writeln!(f, ", only for context")?,
            }
        }
        let all = self.history.len();
        writeln!(f, "left out: {} of {all} operations", all - shown.len())
    }
}

impl<K, I: fmt::Debug, O: fmt::Debug> Explanation<'_, K, I, O> {
    fn line(&self, f: &mut fmt::Formatter<'_>, index: usize) -> fmt::Result {
        let operation = &self.history.operations[index];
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
