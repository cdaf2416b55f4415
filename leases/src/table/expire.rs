//! What happens as time passes: leases and sessions expire, delays end, requests stop waiting.

use alloc::vec::Vec;

use quorate_clocks::Instant;

use super::end::End;
use super::{Expired, LeaseTable};

/// The most ended leases that one call of [`LeaseTable::expire`] forgets, so that its work is
/// bounded. The others are forgotten later, or when the table needs their room.
const MAX_FORGOTTEN: usize = 64;

/// What [`LeaseTable::expire_step`] did.
pub(super) enum Step {
    Expired(Expired),
    Other,
    Nothing,
}

/// # Expiry
impl LeaseTable {
    /// Ends all leases that have expired by `now`, and returns them: the earliest first, those of
    /// one instant by token. Each lease is returned once.
    ///
    /// A lease ends when its time has passed, even if nobody calls this. Call it, for example at
    /// [`next_expiry`](Self::next_expiry), to learn of ended leases, to serve the queues and to
    /// free memory.
    ///
    /// Leases whose place in the table was needed earlier are not returned. They were ended by the
    /// next request for the same name, or by any request when the table was full. There is an
    /// [event](Self::poll_event) for them too.
    ///
    /// This is a command like the others: all replicas apply it at the same place of the log, with
    /// the same instant.
    pub fn expire(&mut self, now: Instant) -> Vec<Expired> {
        self.expire_some(now, usize::MAX)
    }

    /// Like [`expire`](Self::expire), but takes at most `max` steps. Ending a lease, a delay, a
    /// wait or an empty session is one step each. Call it again until there is nothing left to do.
    /// Leases that expire at the same nanosecond are all sorted in one step, unless
    /// [`sort_ended`](Self::sort_ended) has sorted them.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{LeaseTable, Limits};
    ///
    /// let mut table = LeaseTable::new(Limits::default());
    /// for name in ["disk", "tape", "drum"] {
    ///     table.acquire(Instant::ORIGIN, name, "ann", Duration::from_secs(10))?;
    /// }
    /// let now = Instant::from_millis(10_000);
    /// assert_eq!(table.expire_some(now, 2).len(), 2);
    /// // The third lease has expired, too, although no call has returned it yet.
    /// assert!(table.get(now, "drum").is_none());
    /// assert_eq!(table.expire_some(now, 2)[0].name, "drum");
    /// # Ok::<(), quorate_leases::AcquireError>(())
    /// ```
    pub fn expire_some(&mut self, now: Instant, max: usize) -> Vec<Expired> {
        let mut ended = Vec::new();
        for _ in 0..max {
            match self.expire_step(now) {
                Step::Expired(expired) => ended.push(expired),
                Step::Other => {}
                Step::Nothing => break,
            }
        }
        ended
    }

    /// Sorts up to `steps` expired leases, each in constant time, so that
    /// [`expire_some`](Self::expire_some) need not. Returns `false` if all are sorted.
    ///
    /// It changes no answer and is not a command: a replica may call it whenever it is idle. Use it
    /// if very many leases expire at the same nanosecond, or would have without a renewal.
    /// Otherwise the next `expire_some` has to look at all of them.
    pub fn sort_ended(&mut self, steps: usize) -> bool {
        let now = self.now;
        (0..steps).all(|_| self.records.sort(now))
    }

    /// When to call [`expire`](Self::expire) next. `None` if nothing can expire.
    ///
    /// Nothing ends before this instant; the first lease may end somewhat later. The instant is in
    /// the past if something has ended since the last `expire`. Every command that succeeds may
    /// change it.
    ///
    /// It may differ between replicas, so the replicated state must not depend on it.
    pub fn next_expiry(&self) -> Option<Instant> {
        let alarm = self.alarms.first_key_value().map(|((at, _), _)| *at);
        let ends = [
            self.records.ends.next(),
            self.records.session_ends.next(),
            alarm,
        ];
        ends.into_iter().flatten().min()
    }

    /// Handles the earliest lease, session or alarm that was due by `now`.
    ///
    /// Safety does not depend on this call: every command compares deadlines with the time itself.
    /// But each step can grant a queued request a token, so all replicas must take the steps in the
    /// same order. That order depends only on replicated state: by instant, then leases and
    /// sessions by rank, then alarms.
    pub(super) fn expire_step(&mut self, now: Instant) -> Step {
        let now = self.advance(now);
        // A renewal does not move its timer, so the timing wheel's order can differ between
        // replicas. Sort by the real deadlines first.
        self.records.sort_first(now);
        let lease = self.records.ends.first();
        let session = self.records.first_ended_session();
        let alarm = self.alarms.first_key_value();
        let alarm = alarm.map(|(&(at, number), &main)| (at, number, main));
        let alarm = alarm.filter(|(at, ..)| *at <= now);
        let is_before_alarm = |at: Instant| alarm.is_none_or(|(alarm, ..)| at <= alarm);
        if let Some(due) = session
            && lease.is_none_or(|lease| (due.deadline, due.rank) < (lease.deadline, lease.rank))
            && is_before_alarm(due.deadline)
        {
            return self.expire_session_step(due, now);
        }
        if let Some(due) = lease
            && is_before_alarm(due.deadline)
        {
            return self.expire_lease(due.at, End::Expired(due.deadline), now);
        }
        if let Some((_, number, main)) = alarm {
            self.alarms.pop_first();
            self.handle_alarm(main, number, now);
            return Step::Other;
        }
        // Nothing is due. Ended grants were kept to answer retries; free the oldest.
        for _ in 0..MAX_FORGOTTEN {
            self.records.forget_due(now);
        }
        Step::Nothing
    }

    pub(super) fn expire_lease(&mut self, at: u32, end: End, now: Instant) -> Step {
        let main = self.records.main(at);
        // End the grant before serving the queue: the end may start a lock delay that blocks the
        // next request. That request's lease runs from `now`, not from the old deadline.
        let ended = self.end(at, end, now);
        self.serve_queue(main, now);
        self.records.tidy(main);
        ended.map_or(Step::Other, Step::Expired)
    }
}
