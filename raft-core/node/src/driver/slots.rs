//! The groups of a host take turns in sending large snapshots to another host.
//!
//! A member holds its slot from before it copies its state until the transfer has ended. One that
//! waits keeps no files, and takes its newest snapshot when its turn comes.

use std::sync::Arc;
use std::task::{Wake, Waker};

use quorate_clocks::NodeId;

use super::Driver;
use crate::Replicated;
use crate::inbox::Inbox;

/// Asks for a turn of the member.
struct Turn<S: Replicated>(Arc<Inbox<S>>);

impl<S: Replicated> Wake for Turn<S> {
    fn wake(self: Arc<Self>) {
        Inbox::wake(&self.0);
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Whether this member may send to a follower now. Otherwise it waits for its turn.
    pub(super) fn take_slot(&mut self, to: NodeId) -> bool {
        let waker = Waker::from(Arc::new(Turn(Arc::clone(&self.member.inbox.0))));
        let slots = &mut self.member.transfers(self.common).slots;
        let slot = slots.get_or_insert_with(to, || {
            let slot = self.common.pools.slots.request(to);
            if !slot.is_held() {
                tracing::info!(%to, "a snapshot waits for those of other groups to the same host");
            }
            slot
        });
        slot.poll(&waker)
    }

    /// Uses the slots that have become free, and gives back those that nothing needs.
    pub(super) fn tend_slots(&mut self) {
        for to in Vec::from_iter(self.transfers().slots.keys().copied()) {
            if self.transfers().is_sending(to) {
                continue;
            }
            let is_needed = self.raft.passed_by(to).is_some() && self.raft.awaits_snapshot(to);
            if is_needed && !self.transfers().slots[&to].is_held() {
                if !self.take_slot(to) {
                    continue;
                }
                self.ask_snapshot_for(to);
            }
            let is_loading = self.member.snapshots.loading_for.contains(&to);
            let is_in_use = is_loading || self.transfers().serves(to);
            if !is_needed || !is_in_use {
                self.transfers().slots.remove(&to);
            }
            if !is_in_use {
                // The core asks again, if it still waits.
                self.raft.provide_snapshot(to, None, self.now);
            }
        }
    }
}
