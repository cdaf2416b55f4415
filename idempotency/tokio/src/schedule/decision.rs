//! Decides what happens to the slot of a job. It does no I/O.
//!
//! Each slot has a key, and the job's [`Progress`] names the one slot whose work may begin. An
//! attempt claims the key, counts itself in the progress, and only then calls the work. Every write
//! of the progress expects the value that the decision has seen. So of two processes that race, one
//! decides again.

use std::time::Duration;

use quorate_clocks::Instant;

use super::Schedule;
use super::progress::Progress;

/// Without another limit, a slot gets this many attempts even if later slots are due meanwhile.
const MIN_TRIES: u32 = 5;
const MAX_BACKOFF: Duration = Duration::from_secs(3_600);

/// The shortest gap that ends a [`Watch`]. A step on a slow store can take so long.
const MIN_GAP: Duration = Duration::from_secs(2);

/// The settings of a job.
pub(super) struct Rules {
    pub(super) schedule: Schedule,
    pub(super) lease: Duration,
    /// As in [`Policy::abandoned`](crate::Policy::abandoned).
    pub(super) abandoned: Duration,
}

/// What a process has just read from the store.
#[derive(Clone, Copy)]
pub(super) struct Sight {
    pub(super) now: Instant,
    pub(super) progress: Progress,
    /// The start of the slot by this process's rules of the time zone, if that is later than the
    /// start in the progress. Otherwise that start.
    pub(super) own_slot: Instant,
    /// Since when the job has its schedule.
    pub(super) since: Instant,
    pub(super) last_success: Option<Instant>,
}

/// What the key of the slot says.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum KeyState {
    /// There is no key. That proves nothing: it can have expired, or the store can have lost it.
    Missing,
    Running,
    /// An attempt has neither reported nor renewed its lease. It crashed, or the store was away.
    Overdue,
    /// An attempt has failed, and may have taken effect.
    Failed,
    /// The work or an operator has recorded that no attempt took effect.
    WithoutEffect,
    Done,
}

/// What a process remembers between its steps.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Memory {
    /// The latest slot whose work has succeeded here, outside of a transaction of the store.
    succeeded: Option<Instant>,
    /// Whether the store has yet to answer the report of that success.
    must_report: bool,
    watch: Option<Watch>,
}

/// A time in which this process has reached the store without a long gap, by its own clock.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Watch {
    /// At most a lease.
    length: Duration,
    end: Instant,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Step {
    Wait(Duration),
    /// Wait this long for the next slot, because the current one began before the job had this
    /// schedule.
    Skip(Duration),
    /// Write this progress, which opens a later slot. The slots before it have lasted for `lost`,
    /// and get no attempt.
    Open {
        opened: Progress,
        lost: Duration,
    },
    /// Claim the key, write this progress, and call the work.
    Attempt(Progress),
    /// Report this process's success to its key again.
    Report,
    /// Record the success in the history, and close the slot.
    Finish,
    /// Close a slot that is not done.
    GiveUp(Reason),
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Reason {
    MaxAttempts,
    MaxDelay,
    LaterSlot,
}

impl Sight {
    /// Whether the decision depends on the key. A slot that was given up can still get a late
    /// report, or be resolved.
    pub(super) fn needs_key(&self) -> bool {
        let progress = self.progress;
        let has_succeeded = self.last_success >= Some(progress.tried_at);
        progress.is_open || progress != Progress::default() && !has_succeeded
    }
}

impl Watch {
    /// An attempt renews its lease after each third, so it survives a gap of half a lease.
    fn has_ended(&self, own: Instant, lease: Duration) -> bool {
        own.since(self.end) > MIN_GAP.max(lease / 2)
    }
}

impl Memory {
    /// Forgets a watch that has ended, so that a search finds equal states equal.
    #[cfg(test)]
    pub(super) fn normalise(&mut self, own: Instant, lease: Duration) {
        self.watch.take_if(|it| it.has_ended(own, lease));
    }

    pub(super) const fn note_success(&mut self, slot: Instant, is_reported: bool) {
        self.succeeded = Some(slot);
        self.must_report = !is_reported;
    }

    /// Returns the time until the next step. A report must arrive within a lease after an outage.
    pub(super) fn note_error(&mut self, lease: Duration) -> Duration {
        self.watch = None;
        let pause = Duration::from_secs(1);
        if self.must_report {
            pause.min(lease / 10)
        } else {
            pause
        }
    }

    pub(super) const fn note_report(&mut self) {
        self.must_report = false;
    }

    /// Notes an answer of the store, and returns for how long the store has been there.
    ///
    /// A process that has just started or slept knows nothing of the time before.
    fn watch(&mut self, own: Instant, lease: Duration) -> Duration {
        let unbroken = self.watch.filter(|it| !it.has_ended(own, lease));
        let length = unbroken.map(|it| it.length.saturating_add(own.since(it.end)));
        let length = length.unwrap_or_default().min(lease);
        self.watch = Some(Watch { length, end: own });
        length
    }
}

impl Rules {
    /// `key` is `None` unless the sight [needs it](Sight::needs_key). `own` is the time on this
    /// process's monotonic clock.
    pub(super) fn decide(
        &self,
        memory: &mut Memory,
        sight: Sight,
        key: Option<KeyState>,
        own: Instant,
    ) -> Step {
        let watched = memory.watch(own, self.lease);
        if memory.must_report {
            return Step::Report;
        }
        let progress = sight.progress;
        let poll = Step::Wait(self.poll(sight.now));
        let key = match key {
            None => return self.open_if_due(sight),
            Some(KeyState::Done) => return Step::Finish,
            Some(KeyState::Running) => return poll,
            // The holder gets a whole lease with a working store, to renew or to report.
            Some(KeyState::Overdue) if progress.is_open && watched < self.lease => return poll,
            Some(_) if memory.succeeded == Some(progress.slot) => return Step::Finish,
            Some(key) => key,
        };
        match self.obstacle(memory, sight, key) {
            Some(reason) if progress.is_open => Step::GiveUp(reason),
            Some(_) => self.open_if_due(sight),
            None => self.attempt_after_backoff(sight),
        }
    }

    /// Why a slot that is not done gets no further attempt.
    fn obstacle(&self, memory: &Memory, sight: Sight, key: KeyState) -> Option<Reason> {
        let Sight { now, progress, .. } = sight;
        let Schedule {
            max_attempts,
            max_delay,
            ..
        } = self.schedule;
        if max_delay.is_some_and(|limit| now.since(progress.slot) > limit) {
            return Some(Reason::MaxDelay);
        }
        // The store has gone back.
        if memory.succeeded > Some(progress.slot) {
            return Some(Reason::LaterSlot);
        }
        let is_later_due = self.schedule.slot_at(now).start > sight.own_slot;
        if key == KeyState::WithoutEffect && !is_later_due {
            return None;
        }
        if !progress.is_open || max_attempts.is_some_and(|limit| progress.tries >= limit) {
            return Some(Reason::MaxAttempts);
        }
        // A slot whose key is forgotten may be done.
        let is_forgotten = now.since(progress.tried_at) >= self.keep(sight);
        (is_later_due && (progress.tries >= MIN_TRIES || is_forgotten)).then_some(Reason::LaterSlot)
    }

    fn attempt_after_backoff(&self, Sight { now, progress, .. }: Sight) -> Step {
        let backoff = Duration::from_secs(2_u64.saturating_pow(progress.tries) / 2);
        let next_slot = self.schedule.slot_at(progress.tried_at).end;
        let next_try = next_slot.min(progress.tried_at.saturating_add(backoff.min(MAX_BACKOFF)));
        if now < next_try {
            return Step::Wait(next_try.since(now));
        }
        Step::Attempt(Progress {
            slot: progress.slot,
            tried_at: now,
            tries: progress.tries.saturating_add(1),
            is_open: true,
        })
    }

    /// Moves on from a closed slot to the one that is due, unless that one is done or skipped.
    fn open_if_due(&self, sight: Sight) -> Step {
        let due = self.schedule.slot_at(sight.now);
        let earliest = self.earliest(sight);
        if due.start <= sight.own_slot {
            return Step::Wait(due.end.since(sight.now));
        }
        if due.start <= earliest {
            return Step::Skip(due.end.since(sight.now));
        }
        let opened = Progress {
            slot: due.start,
            tried_at: sight.now,
            tries: 0,
            is_open: true,
        };
        let lost = if earliest == Instant::ORIGIN {
            Duration::ZERO
        } else {
            due.start.since(self.schedule.slot_at(earliest).end)
        };
        Step::Open { opened, lost }
    }

    /// The time until the next look at an attempt of another process.
    pub(super) fn poll(&self, now: Instant) -> Duration {
        let next_slot = self.schedule.slot_at(now).end;
        next_slot.since(now).min(self.lease / 10)
    }

    /// Only a slot that begins after this instant is opened.
    pub(super) fn earliest(&self, sight: Sight) -> Instant {
        if self.schedule.catches_up {
            sight.own_slot
        } else {
            sight.own_slot.max(sight.since)
        }
    }

    /// How long the key of the slot is kept after an attempt.
    pub(super) fn keep(&self, sight: Sight) -> Duration {
        let end = self.schedule.slot_at(sight.own_slot).end;
        (end.since(sight.progress.slot)).saturating_add(self.abandoned.max(MAX_BACKOFF))
    }
}
