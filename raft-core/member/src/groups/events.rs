//! The queue behind [`Groups::next_event`](crate::Groups::next_event): the groups that have started
//! or ended since their last event.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Mutex;

use quorate_raft_node::GroupId;
use tokio::sync::Notify;

use crate::lock;

/// Beyond this many events, groups that have come and gone are forgotten. So a program need not
/// read the events.
const MAX_WAITING: usize = 1_024;

#[derive(Default)]
pub(super) struct Events {
    state: Mutex<State>,
    pushed: Notify,
}

#[derive(Default)]
struct State {
    /// The oldest first.
    queue: VecDeque<GroupId>,
    /// The groups in `queue`.
    waiting: BTreeSet<GroupId>,
    /// The groups that have a copy here.
    present: BTreeSet<GroupId>,
    /// The groups that had a copy at their last event.
    told: BTreeSet<GroupId>,
}

impl Events {
    pub(super) fn changed(&self, id: GroupId) {
        let mut state = lock(&self.state);
        state.present.insert(id);
        self.push(&mut state, id);
    }

    pub(super) fn deleted(&self, id: GroupId) {
        let mut state = lock(&self.state);
        state.present.remove(&id);
        if state.told.contains(&id) || state.queue.len() <= MAX_WAITING {
            self.push(&mut state, id);
        } else if state.waiting.remove(&id) {
            state.queue.retain(|waiting| *waiting != id);
        }
    }

    fn push(&self, state: &mut State, id: GroupId) {
        debug_assert_eq!(state.queue.len(), state.waiting.len());
        if state.waiting.insert(id) {
            state.queue.push_back(id);
            self.pushed.notify_waiters();
        }
    }

    pub(super) async fn next(&self) -> GroupId {
        loop {
            // Register before checking the queue, so that no push is missed.
            let pushed = self.pushed.notified();
            if let Some(id) = self.pop() {
                return id;
            }
            pushed.await;
        }
    }

    fn pop(&self) -> Option<GroupId> {
        let mut state = lock(&self.state);
        let id = state.queue.pop_front()?;
        debug_assert!(state.waiting.contains(&id));
        state.waiting.remove(&id);
        if state.present.contains(&id) {
            state.told.insert(id);
        } else {
            state.told.remove(&id);
        }
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_that_came_and_went_unseen_are_forgotten() {
        let events = Events::default();
        let [seen, stays] = [0, 1].map(GroupId);
        events.changed(seen);
        assert_eq!(events.pop(), Some(seen));
        for id in (2..5_000).map(GroupId) {
            events.changed(id);
            events.deleted(id);
        }
        events.deleted(seen);
        events.changed(stays);
        events.changed(stays);
        let popped = Vec::from_iter(std::iter::from_fn(|| events.pop()));
        assert_eq!(popped[MAX_WAITING..], [seen, stays]);
    }
}
