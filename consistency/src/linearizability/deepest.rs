//! The order that placed the most operations.

use alloc::vec::Vec;

/// A copy of the stack with the most answered operations. It shares its beginning with the current
/// stack, so that updating it costs no more than the search itself.
pub(super) struct Deepest<T> {
    pub(super) operations: Vec<T>,
    answered: usize,
    /// The number of operations from the bottom that equal the current stack.
    shared: usize,
}

impl<T> Deepest<T> {
    pub(super) const fn new() -> Self {
        Self {
            operations: Vec::new(),
            answered: 0,
            shared: 0,
        }
    }

    /// Copies the stack if it has more answered operations than the copy.
    pub(super) fn note(&mut self, stack: impl ExactSizeIterator<Item = T>, answered: usize) {
        if answered <= self.answered {
            return;
        }
        self.answered = answered;
        self.operations.truncate(self.shared);
        let len = stack.len();
        self.operations.extend(stack.skip(self.shared));
        self.shared = len;
    }

    pub(super) const fn answered(&self) -> usize {
        self.answered
    }

    pub(super) fn popped(&mut self, len: usize) {
        self.shared = self.shared.min(len);
    }
}
