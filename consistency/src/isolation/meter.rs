//! Counts the steps of the searches, and asks the caller whether they may go on.

use super::Promise;
use crate::Inconclusive;

/// The steps between two questions to the caller. They take a few milliseconds.
const SLICE: u64 = 200_000;

/// What [`diagnose_while`](super::diagnose_while) is working on.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Effort {
    /// The promise that is examined.
    pub promise: Promise,
    /// Whether this work is needed to decide the expected promise.
    pub is_expected: bool,
    /// Whether the history keeps the expected promise; `None` until the work on that promise has
    /// decided it.
    pub keeps_expected: Option<bool>,
    /// About how many transactions are in order. This can go down, and stays 0 for some promises.
    pub placed: usize,
    /// The number of transactions in the history.
    pub transactions: usize,
}

impl Effort {
    pub(super) const fn new(promise: Promise, is_expected: bool, transactions: usize) -> Self {
        Self {
            promise,
            is_expected,
            keeps_expected: None,
            placed: 0,
            transactions,
        }
    }
}

/// A search has used up its steps, or the caller has stopped it.
#[derive(Clone, Copy, Debug)]
pub(super) struct GaveUp(pub(super) Inconclusive);

pub(super) struct Meter<'a> {
    pub(super) effort: Effort,
    /// The steps that the current search may still take.
    pub(super) left: u64,
    /// The error for a search that has used up its steps.
    pub(super) out_of_steps: GaveUp,
    until_question: u64,
    go_on: &'a mut dyn FnMut(Effort) -> bool,
}

impl<'a> Meter<'a> {
    pub(super) fn new(
        transactions: usize,
        out_of_steps: Inconclusive,
        go_on: &'a mut dyn FnMut(Effort) -> bool,
    ) -> Self {
        Self {
            effort: Effort::new(Promise::READ_COMMITTED, false, transactions),
            left: 0,
            out_of_steps: GaveUp(out_of_steps),
            until_question: SLICE,
            go_on,
        }
    }

    pub(super) fn spend(&mut self, steps: u64) -> Result<(), GaveUp> {
        let is_allowed = steps <= self.left;
        self.left = self.left.saturating_sub(steps);
        if !is_allowed {
            return Err(self.out_of_steps);
        }
        self.pass(steps)
    }

    /// Counts work that the budget does not limit. After the caller has said no, each call asks
    /// again.
    pub(super) fn pass(&mut self, steps: u64) -> Result<(), GaveUp> {
        self.until_question = self.until_question.saturating_sub(steps);
        if self.until_question == 0 {
            if !(self.go_on)(self.effort) {
                return Err(GaveUp(Inconclusive::Stopped));
            }
            self.until_question = SLICE;
        }
        Ok(())
    }
}
