//! Reads the entries that the groups apply after a start, in one sweep over the files.
//!
//! The opening of the log keeps only the newest entries in memory. A group may apply the others
//! once it knows that they are committed, and all of them do not fit in memory at once. So the
//! groups wait for each other. Each *step* then reads the oldest frames that any group wants, and
//! the groups apply them before the next step goes on from there.
//!
//! A group that comes too late gets a sweep of its own, which reads only its frames.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Config, Index};
use quorate_raft_log::{SharedLog, Sweep, Swept, Wanted};
use tokio::sync::oneshot;

use crate::disk::Slot;
use crate::driver::{Common, Input};

pub(super) struct Replay {
    sweep: Sweep,
    /// The most that one load, or one group in a step, reads.
    load_bytes: usize,
    /// A step counts as this many loads of the budget.
    step_loads: usize,
    /// The longest time for which a sweep waits for groups.
    patience: Duration,
    /// A pause of this length between two starts means that no further group follows.
    pause: Duration,
    /// The running groups that have not applied their unread entries, with the last of those.
    groups: BTreeMap<Slot, (GroupId, Index)>,
    /// Those of `groups` that want entries.
    wanted: BTreeMap<Slot, Wanted>,
    /// Those of `groups` that will probably want entries soon.
    expected: BTreeSet<Slot>,
    /// The number of the log's groups that have not started. Only the first sweep waits for them.
    unstarted: usize,
    last_start: Instant,
    /// The deadline up to which the current sweep waits for groups. `None` between two sweeps.
    waits_until: Option<Instant>,
    step: Option<Step>,
}

/// A step that the disk's thread has.
struct Step {
    slots: Vec<Slot>,
    swept: oneshot::Receiver<Vec<Swept>>,
}

impl Replay {
    pub(super) fn new(config: &Config, step_loads: usize, log: &SharedLog) -> Self {
        // A leader hands over if a load takes too long.
        let stall = Some(config.stall_timeout).filter(|timeout| !timeout.is_zero());
        Self {
            sweep: Sweep::new(log),
            load_bytes: config.max_append_bytes.max(config.max_committed_bytes),
            step_loads,
            patience: config.election_timeout.min(stall.unwrap_or(Duration::MAX)),
            pause: config.heartbeat_interval,
            groups: BTreeMap::new(),
            wanted: BTreeMap::new(),
            expected: BTreeSet::new(),
            unstarted: log.groups().len(),
            last_start: Instant::ORIGIN,
            waits_until: None,
            step: None,
        }
    }

    /// A group has started without the entries up to `unread` in memory.
    pub(super) fn add(&mut self, slot: Slot, group: GroupId, unread: Index, now: Instant) {
        self.unstarted = self.unstarted.saturating_sub(1);
        self.last_start = now;
        self.groups.insert(slot, (group, unread));
        self.expected.insert(slot);
    }

    /// From now on, the group loads its entries by itself.
    pub(super) fn remove(&mut self, slot: Slot) {
        self.groups.remove(&slot);
        self.wanted.remove(&slot);
        self.expected.remove(&slot);
    }

    /// Call it after each turn of a running group, with its committed entries that are not applied.
    /// Returns whether a step will read the load that the group wants.
    pub(super) fn takes_load(
        &mut self,
        slot: Slot,
        unapplied: RangeInclusive<Index>,
        load: impl FnOnce() -> Option<(Index, Index)>,
    ) -> bool {
        let Some(&(group, unread)) = self.groups.get(&slot) else {
            return false;
        };
        let (next, commit) = unapplied.into_inner();
        if next > unread {
            self.remove(slot);
            return false;
        }
        // A load for a follower must not wait, because the group may need it to commit.
        let Some((from, to)) = load().filter(|(from, _)| *from == next && next <= commit) else {
            self.expect_again(slot);
            return false;
        };
        let to = to.min(commit).min(unread);
        self.wanted.insert(slot, Wanted { group, from, to });
        self.expected.remove(&slot);
        true
    }

    /// Returns whether the group has wanted entries.
    fn expect_again(&mut self, slot: Slot) -> bool {
        let has_wanted = self.wanted.remove(&slot).is_some();
        if has_wanted {
            self.expected.insert(slot);
        }
        has_wanted
    }

    /// The part of the budget that other loads must leave for the steps.
    pub(super) fn reserved_loads(&self) -> usize {
        if self.waits_until.is_some() {
            self.step_loads
        } else {
            0
        }
    }

    /// When the sweep may stop waiting for a group.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let times = [Some(self.waits_until?), self.next_start_by()];
        times.into_iter().flatten().filter(|at| *at > now).min()
    }

    fn next_start_by(&self) -> Option<Instant> {
        (self.unstarted > 0).then(|| self.last_start + self.pause)
    }

    /// Call it after the turns of a round.
    pub(super) fn begin_step_when_due(
        &mut self,
        cx: &Context<'_>,
        free_loads: usize,
        common: &mut Common,
        now: Instant,
    ) {
        if self.step.is_some() {
            return;
        }
        if self.wanted.is_empty() {
            // A group without a leader delays only one sweep.
            if self.waits_until.take().is_some_and(|until| until <= now) {
                self.expected.clear();
            }
            return;
        }
        let may_wait = now < *self.waits_until.get_or_insert(now + self.patience);
        let are_all_here = self.expected.is_empty() && self.next_start_by() <= Some(now);
        if may_wait && !are_all_here || free_loads < self.step_loads {
            return;
        }
        self.unstarted = 0;
        let (slots, wanted): (_, Vec<_>) = self.wanted.iter().map(|(a, b)| (*a, *b)).unzip();
        let (reply, swept) = oneshot::channel();
        self.step = Some(Step { slots, swept });
        let sweep = self.sweep.clone();
        let load_bytes = self.load_bytes;
        let step_bytes = load_bytes.saturating_mul(self.step_loads);
        common.sweep(move || drop(reply.send(sweep.step(&wanted, load_bytes, step_bytes))));
        // The next round polls the step, so that its end wakes the task.
        cx.waker().wake_by_ref();
    }

    /// If a step has ended, gives turns to the groups that it concerns.
    pub(super) fn take_step(
        &mut self,
        cx: &mut Context<'_>,
        mut add: impl FnMut(Slot, Option<Input>),
    ) {
        let polled = self
            .step
            .as_mut()
            .map(|it| Pin::new(&mut it.swept).poll(cx));
        let Some(Poll::Ready(swept)) = polled else {
            return;
        };
        let mut swept = swept.unwrap_or_default().into_iter();
        for slot in self.step.take().into_iter().flat_map(|step| step.slots) {
            match swept.next() {
                Some(Swept::Later) => {}
                Some(Swept::Entries(entries)) => {
                    if self.expect_again(slot) {
                        add(slot, Some(Input::Swept(entries)));
                    }
                }
                // The group's own load reports the cause.
                Some(Swept::Unavailable) | None => {
                    self.remove(slot);
                    add(slot, None);
                }
            }
        }
    }
}
