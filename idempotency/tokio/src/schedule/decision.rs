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
use super::takeover::{Grace, Note, Takeover};
use crate::AttemptToken;
use crate::keys::Overdue;

/// Without another limit, a slot gets this many attempts even if later slots are due meanwhile.
const MIN_TRIES: u32 = 5;
const MAX_BACKOFF: Duration = Duration::from_secs(3_600);

/// The shortest gap that ends a [`Watch`]. A step on a slow store can take so long.
const MIN_GAP: Duration = Duration::from_secs(2);

/// How often a suspected outage restarts one [`Grace`]. Without a limit, short-lived processes
/// whose connections are always slow would never take over.
const MAX_SUSPICIONS: u8 = 3;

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
    /// The time of the first read.
    pub(super) now: Instant,
    /// Whether the store allows a [`Takeover`], and has a clock. The clocks of two processes cannot
    /// be compared.
    pub(super) shares_wait: bool,
    /// How long the later reads took.
    pub(super) age: Duration,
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
    Running(AttemptToken),
    /// An attempt has neither reported nor renewed its lease. It crashed, or the store was away.
    Overdue(Overdue),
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
    /// The strongest sign of an outage since the last decision.
    outage: Option<Outage>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
enum Outage {
    /// The store was slow, the watch had a gap, or the first calls of the process failed.
    Suspected,
    /// The store has answered this process, and has then failed.
    Seen,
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
    /// Change the cell of the [`Takeover`].
    Note(Note),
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
    /// Ends the watch after a long gap.
    pub(super) fn note_time(&mut self, own: Instant, lease: Duration) {
        if self.watch.take_if(|it| it.has_ended(own, lease)).is_some() {
            self.outage.get_or_insert(Outage::Suspected);
        }
    }

    pub(super) fn has_watched_for(&self, lease: Duration) -> bool {
        self.watch.is_some_and(|it| it.length >= lease)
    }

    /// Calls to the store are retried, so the end of an outage shows only as a delay.
    pub(super) fn note_delay(&mut self, delay: Duration) {
        if delay > MIN_GAP {
            self.outage.get_or_insert(Outage::Suspected);
        }
    }

    pub(super) const fn note_success(&mut self, slot: Instant, is_reported: bool) {
        self.succeeded = Some(slot);
        self.must_report = !is_reported;
    }

    /// Returns the time until the next step. A report must arrive within a lease after an outage.
    pub(super) fn note_error(&mut self, lease: Duration) -> Duration {
        let outage = self
            .watch
            .take()
            .map_or(Outage::Suspected, |_| Outage::Seen);
        self.outage = self.outage.max(Some(outage));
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
        self.note_time(own, lease);
        let length = (self.watch).map(|it| it.length.saturating_add(own.since(it.end)));
        let length = length.unwrap_or_default().min(lease);
        self.watch = Some(Watch { length, end: own });
        length
    }
}

impl Rules {
    /// Whether the decision depends on the [`Takeover`]. An idle job does not load it.
    pub(super) fn needs_takeover(&self, sight: Sight, key: Option<KeyState>) -> bool {
        let is_held = matches!(key, Some(KeyState::Running(_) | KeyState::Overdue(_)));
        sight.shares_wait && (is_held || self.is_later_due(sight))
    }

    /// `key` is `None` unless the sight [needs it](Sight::needs_key), and `takeover` is empty
    /// unless it [is needed](Self::needs_takeover). `own` is the time on this process's monotonic
    /// clock.
    pub(super) fn decide(
        &self,
        memory: &mut Memory,
        sight: Sight,
        key: Option<KeyState>,
        takeover: &Takeover,
        own: Instant,
    ) -> Step {
        let watched = memory.watch(own, self.lease);
        if memory.must_report {
            return Step::Report;
        }
        let outage = memory.outage.take();
        let progress = sight.progress;
        // The holder gets a whole lease with a working store, to renew or to report.
        if let Some(KeyState::Overdue(attempt)) = key
            && progress.is_open
            && watched < self.lease
            && let Some(step) = self.wait_for_holder(sight, attempt, takeover, outage, watched)
        {
            return step;
        }
        let awaited = takeover.grace.map(|grace| grace.attempt.token);
        let rests = takeover.grace.and_then(|grace| grace.rests_after) == Some(progress.slot)
            && watched < self.lease
            && sight.now.since(progress.tried_at) < self.lease;
        let key = match key {
            None if rests => return Step::Wait(self.poll(sight.now)),
            None => return self.open_if_due(sight, takeover),
            Some(KeyState::Done) => return Step::Finish,
            Some(KeyState::Running(token)) if awaited == Some(token) => {
                return Step::Note(Note::Returned);
            }
            Some(KeyState::Running(_)) => return Step::Wait(self.poll(sight.now)),
            Some(_) if memory.succeeded == Some(progress.slot) => return Step::Finish,
            Some(key) => key,
        };
        match self.obstacle(memory, sight, key, takeover) {
            Some(reason) if progress.is_open => Step::GiveUp(reason),
            Some(_) => self.open_if_due(sight, takeover),
            None => self.attempt_after_backoff(sight),
        }
    }

    /// The step of a process that has not itself watched the store for a lease. Returns `None` if
    /// the attempt was overdue a lease before this process began to watch, has not renewed, and
    /// nobody has noted an outage since.
    ///
    /// A process that joins a wait completes its own watch, which shows whether it is long-lived.
    fn wait_for_holder(
        &self,
        sight: Sight,
        attempt: Overdue,
        takeover: &Takeover,
        outage: Option<Outage>,
        watched: Duration,
    ) -> Option<Step> {
        let poll = self.poll(sight.now);
        if !sight.shares_wait {
            return Some(Step::Wait(poll));
        }
        // The time begins after the last read of one sight, and ends before the first of another.
        let since = sight.now.saturating_add(sight.age);
        let fresh = Grace {
            attempt,
            tried_at: sight.progress.tried_at,
            since,
            suspicions: 0,
            rests_after: self
                .cannot_catch_up(sight, takeover)
                .then_some(sight.progress.slot),
        };
        let known = takeover.grace.filter(|known| known.covers(&fresh));
        let had_ended = |it: Grace| sight.now.since(it.since).saturating_sub(watched) >= self.lease;
        let grace = match (known, outage) {
            (None, _) => fresh,
            (Some(known), Some(Outage::Seen)) => Grace { since, ..known },
            (Some(known), Some(Outage::Suspected)) if known.suspicions < MAX_SUSPICIONS => Grace {
                since,
                suspicions: known.suspicions + 1,
                ..known
            },
            (Some(known), _) if had_ended(known) => return None,
            (Some(known), _) => known,
        };
        let postpones = self.slot_to_postpone(sight, takeover);
        let postpones = postpones.filter(|_| grace.rests_after.is_none());
        if known == Some(grace) && postpones.is_none() {
            // If it woke later, a new process could come first and run the postponed slots.
            return Some(Step::Wait(poll.min(self.lease.saturating_sub(watched))));
        }
        Some(Step::Note(Note::Overdue { grace, postpones }))
    }

    /// Whether the attempt has crashed right after another run, and postponing more would lose
    /// slots: the queue grows, or the slot has no retry.
    ///
    /// That happens to processes that are killed after the time for one run. Each would finish a
    /// slot and die in the next, so the job would lose every second slot for ever.
    fn cannot_catch_up(&self, sight: Sight, takeover: &Takeover) -> bool {
        let progress = sight.progress;
        let due = self.schedule.slot_at(progress.tried_at).start;
        let is_recent = |success| progress.tried_at.since(success) < self.lease;
        let is_growing = takeover.postponed.range(progress.slot..).count() > 2;
        sight.last_success.is_some_and(is_recent) && is_growing
            || sight.last_success >= Some(due) && self.is_at_limit(progress)
    }

    fn is_at_limit(&self, progress: Progress) -> bool {
        (self.schedule.max_attempts).is_some_and(|limit| progress.tries >= limit)
    }

    /// The slot that is due, unless it was opened, skipped or postponed.
    fn slot_to_postpone(&self, sight: Sight, takeover: &Takeover) -> Option<Instant> {
        let due = self.schedule.slot_at(sight.now).start;
        (due > self.earliest(sight) && takeover.postponed.last() < Some(&due)).then_some(due)
    }

    /// Why a slot that is not done gets no further attempt.
    fn obstacle(
        &self,
        memory: &Memory,
        sight: Sight,
        key: KeyState,
        takeover: &Takeover,
    ) -> Option<Reason> {
        let progress = sight.progress;
        if self.is_too_late(progress.slot, sight.now) {
            return Some(Reason::MaxDelay);
        }
        // The store has gone back.
        if memory.succeeded > Some(progress.slot) {
            return Some(Reason::LaterSlot);
        }
        let is_later_due = self.is_later_due(sight);
        if key == KeyState::WithoutEffect && !is_later_due {
            return None;
        }
        if !progress.is_open || self.is_at_limit(progress) {
            return Some(Reason::MaxAttempts);
        }
        let yields = progress.tries >= MIN_TRIES || self.may_be_done(sight, takeover);
        (is_later_due && yields).then_some(Reason::LaterSlot)
    }

    /// Whether the key can have recorded a success, and have expired since.
    fn may_be_done(&self, sight: Sight, takeover: &Takeover) -> bool {
        let Sight { now, progress, .. } = sight;
        let age = now.since(progress.tried_at);
        // A success that 0.1.3 has stored lasts only for `keep`. But that success would have come
        // after the attempt was seen overdue.
        let was_just_overdue = takeover.grace_of(progress).is_some_and(|grace| {
            let slot = self.schedule.slot_at(grace.since);
            now.since(grace.since) < self.with_margin(slot.end.since(slot.start))
        });
        if was_just_overdue {
            age >= self.keep_success(sight)
        } else {
            age >= self.keep(sight)
        }
    }

    fn is_later_due(&self, sight: Sight) -> bool {
        self.schedule.slot_at(sight.now).start > sight.own_slot
    }

    fn is_too_late(&self, slot: Instant, now: Instant) -> bool {
        (self.schedule.max_delay).is_some_and(|limit| now.since(slot) > limit)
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

    /// Moves on from a closed slot to a postponed one. Otherwise opens the one that is due, unless
    /// that one is done or skipped.
    fn open_if_due(&self, sight: Sight, takeover: &Takeover) -> Step {
        let due = self.schedule.slot_at(sight.now);
        let earliest = self.earliest(sight);
        if due.start <= sight.own_slot {
            return Step::Wait(due.end.since(sight.now));
        }
        let never_had_a_chance = due.start <= sight.since && self.is_too_late(due.start, sight.now);
        if due.start <= earliest || never_had_a_chance {
            return Step::Skip(due.end.since(sight.now));
        }
        let slot = self.first_postponed(sight, takeover).unwrap_or(due.start);
        // The slot that is due joins the queue only if this is at least the second run in its time.
        // A job with time for a single run would otherwise stay behind for ever.
        if slot < due.start
            && sight.last_success >= Some(due.start)
            && let Some(due) = self.slot_to_postpone(sight, takeover)
        {
            return Step::Note(Note::Postponed(due));
        }
        let opened = Progress {
            slot,
            tried_at: sight.now,
            tries: 0,
            is_open: true,
        };
        let lost = if earliest == Instant::ORIGIN {
            Duration::ZERO
        } else {
            slot.since(self.schedule.slot_at(earliest).end)
        };
        Step::Open { opened, lost }
    }

    fn first_postponed(&self, sight: Sight, takeover: &Takeover) -> Option<Instant> {
        // The store has lost the progress, so these slots may be done.
        if sight.progress.tried_at < takeover.grace?.tried_at {
            return None;
        }
        takeover.postponed.iter().copied().find(|&start| {
            start > self.earliest(sight)
                && start <= sight.now
                && !self.is_too_late(start, sight.now)
                && self.schedule.slot_at(start).start == start
        })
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
        self.with_margin(end.since(sight.progress.slot))
    }

    /// A success is kept for one slot more, because a takeover can need the processes of two slots.
    pub(super) fn keep_success(&self, sight: Sight) -> Duration {
        let next = self
            .schedule
            .slot_at(self.schedule.slot_at(sight.own_slot).end);
        self.with_margin(next.end.since(sight.progress.slot))
    }

    fn with_margin(&self, time: Duration) -> Duration {
        time.saturating_add(self.abandoned.max(MAX_BACKOFF))
    }
}
