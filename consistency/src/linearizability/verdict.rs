//! The evidence of a verdict.

mod excerpt;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::sorted;
use crate::{History, Model, Outcome, Verdict};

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

/// Operations that have no valid order. They are on one object, unless
/// [equal times](crate::Operation#equal-times) connect [several](Self::keys).
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Violation<K, O> {
    /// The object of the first blocked operation.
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

/// The operations that contradict each other, whatever the other operations of the object did.
///
/// A linearizable history stays linearizable if you
///
/// - ignore the **answer** of an operation, so that its outcome is unknown;
/// - remove operations that **change nothing**, that were called after all kept operations
///   returned, or that use [values](crate::Model::footprint) that no other operation uses.
///
/// So if what is left has no valid order, the whole history has none.
/// [`verify_violation`](crate::verify_violation) checks both independently.
///
/// If values repeat, even a minimal core can keep many old operations that have no part in the
/// fault. To find the fault, begin at [`Violation::blocked`].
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

impl<K, O> Violation<K, O> {
    /// The objects of the core. If there are several, each of them alone is linearizable. `history`
    /// must be the history that was checked.
    pub fn keys<M>(&self, model: &M, history: &History<M::Input, O>) -> BTreeSet<K>
    where
        M: Model<Key = K, Output = O>,
        K: Clone + Ord,
    {
        let core = self.core.kept.iter().chain(&self.core.perhaps);
        let keys = core.filter_map(|&at| Some(model.key(&history.operations.get(at)?.input)));
        keys.chain([self.key.clone()]).collect()
    }

    /// The operations that [`explain`](Self::explain) shows, ordered by call.
    #[doc(hidden)]
    pub fn shown<I>(&self, history: &History<I, O>) -> Vec<usize> {
        let shown = self.excerpt_of_core(history).operations();
        sorted::by_time(&shown, |at| history.operations[at].call)
    }

    /// The heading of the operations that are shown.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        "no order of the operations explains the marked answer".into()
    }

    /// Describes the violation as text: the operation that cannot be placed, and the operations of
    /// the core that come just before it or overlap it. `history` must be the history that was
    /// checked.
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
        let excerpt = violation.excerpt_of_core(self.history);
        for &(gap, at) in &excerpt.rows {
            if gap.changes > 0 {
                writeln!(f, "  ... {} more of the core", gap.changes)?;
            }
            self.line(f, at)?;
            if excerpt.blocked == Some(at) {
                write!(f, ", does not fit")?;
                let blocked = violation.blocked.iter().find(|it| it.operation == at);
                if let Some(allowed) = blocked.and_then(|it| it.allowed.as_ref()) {
                    write!(f, "; could have answered {allowed:?}")?;
                }
            } else if excerpt.has_core && !violation.core.kept.contains(&at) {
                write!(f, ", only for context")?;
            }
            writeln!(f)?;
        }
        if excerpt.last_gap.changes > 0 {
            writeln!(f, "  ... {} more of the core", excerpt.last_gap.changes)?;
        }
        let all = self.history.len();
        let left_out = all - excerpt.rows.len();
        writeln!(f, "left out: {left_out} of {all} operations")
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
