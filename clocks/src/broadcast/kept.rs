//! The delivered messages of one sender that others may still request.

use alloc::collections::VecDeque;

use super::stability::Laggard;
use super::{BroadcastLimits, BroadcastMessage};
use crate::DotRange;

/// The latest delivered messages of one sender, oldest first.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Kept<P> {
    messages: VecDeque<BroadcastMessage<P>>,
    bytes: usize,
    pub(super) laggard: Laggard,
}

impl<P> Kept<P> {
    pub(super) fn new() -> Self {
        Self {
            messages: VecDeque::new(),
            bytes: 0,
            laggard: Laggard::default(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn messages(&self) -> impl Iterator<Item = &BroadcastMessage<P>> {
        self.messages.iter()
    }

    /// Whether a message with this counter can be added without a gap.
    pub(super) fn is_next(&self, counter: u64) -> bool {
        let last = self.messages.back();
        last.is_none_or(|last| last.dot().counter.checked_add(1) == Some(counter))
    }

    /// The stored messages of a range.
    pub(super) fn range(&self, range: DotRange) -> impl Iterator<Item = &BroadcastMessage<P>> {
        // A member that was restored with only some of its messages has gaps.
        let skip = (self.messages).partition_point(|it| it.dot().counter < range.first());
        self.messages
            .range(skip..)
            .take_while(move |message| message.dot().counter <= range.last())
    }
}

impl<P: AsRef<[u8]>> Kept<P> {
    pub(super) fn has_room(&self, size: usize, limits: &BroadcastLimits) -> bool {
        self.messages.len() < limits.kept_messages.max(1)
            && self.bytes.saturating_add(size) <= limits.kept_bytes
    }

    /// Stores the next message. Drops the oldest ones if there is no room.
    pub(super) fn push(&mut self, message: BroadcastMessage<P>, limits: &BroadcastLimits) {
        let size = message.size();
        while !self.has_room(size, limits) && self.pop().is_some() {}
        if self.has_room(size, limits) {
            self.bytes = self.bytes.saturating_add(size);
            self.messages.push_back(message);
        }
    }

    /// Drops the messages up to a counter, and returns how many.
    pub(super) fn forget(&mut self, stable: u64) -> usize {
        let before = self.messages.len();
        while self
            .messages
            .front()
            .is_some_and(|first| first.dot().counter <= stable)
        {
            self.pop();
        }
        before - self.messages.len()
    }

    fn pop(&mut self) -> Option<BroadcastMessage<P>> {
        let message = self.messages.pop_front()?;
        self.bytes = self.bytes.saturating_sub(message.size());
        Some(message)
    }
}
