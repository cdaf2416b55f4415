//! The sequence numbers of a handle's open writes.
//!
//! A session accepts only a limited span of numbers, from the first open one. Later bundles wait
//! here, and get their room in the order of their numbers.

use std::collections::VecDeque;
use std::ops::Range;
use std::task::{Context, Poll, Waker};

use super::{Mutex, lock};

#[derive(Default)]
pub(super) struct Window<const SPAN: u64>(Mutex<State>);

#[derive(Default)]
struct State {
    /// It does not restart in a new session.
    next: u64,
    /// In ascending order, each with the task that waits for room.
    open: VecDeque<(Range<u64>, Option<Waker>)>,
}

/// The numbers of one bundle. A drop lets later writes acknowledge them.
pub(super) struct Numbers<'a, const SPAN: u64> {
    window: &'a Window<SPAN>,
    pub(super) range: Range<u64>,
}

impl<const SPAN: u64> Window<SPAN> {
    pub(super) fn take(&self, count: u64) -> Numbers<'_, SPAN> {
        debug_assert!((1..=SPAN).contains(&count));
        let mut state = lock(&self.0);
        let range = state.next..state.next + count;
        state.next = range.end;
        state.open.push_back((range.clone(), None));
        Numbers {
            window: self,
            range,
        }
    }
}

impl State {
    fn first_open(&self) -> u64 {
        self.open.front().map_or(self.next, |(it, _)| it.start)
    }

    /// The number of open ranges that lie below `end`.
    fn count_below(&self, end: u64) -> usize {
        self.open.partition_point(|(it, _)| it.end <= end)
    }
}

impl<const SPAN: u64> Numbers<'_, SPAN> {
    pub(super) fn first_open(&self) -> u64 {
        lock(&self.window.0).first_open()
    }

    pub(super) fn poll_room(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.window.0);
        if self.range.end <= state.first_open() + SPAN {
            return Poll::Ready(());
        }
        let at = state.count_below(self.range.start);
        state.open[at].1 = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl<const SPAN: u64> Drop for Numbers<'_, SPAN> {
    fn drop(&mut self) {
        let mut state = lock(&self.window.0);
        let before = state.first_open();
        let at = state.count_below(self.range.start);
        let _own = state.open.remove(at);
        let [from, to] = [before, state.first_open()].map(|it| state.count_below(it + SPAN));
        let fitting = state.open.range_mut(from..to);
        let wakers = Vec::from_iter(fitting.filter_map(|(_, waker)| waker.take()));
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}
