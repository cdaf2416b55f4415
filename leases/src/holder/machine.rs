//! The holder of one lease.

use core::time::Duration;

use quorate_clocks::internal::mix;
use quorate_clocks::{Incarnation, Instant, SplitMix64};

use super::clocks::TwoClocks;
use super::{
    Ask, EndReason, HolderConfig, HolderConfigError, Progress, SafeUntil, Standing, Ticket,
    schedule,
};
use crate::FencingToken;

/// The number of attempts that wait for an answer. Answers to earlier attempts are ignored.
const ATTEMPTS: usize = 8;

/// The holder of one lease: says when to acquire and renew it, until when to act, and when to stop.
///
/// A loop that renews a lease seems to need ten lines, but is easy to get wrong. The deadline must
/// count from sending the request, not from the answer (a bug of etcd's client and of Curator). A
/// late answer must not count as that of a newer request. The machine may have slept. A renewal may
/// succeed after the deadline, when the work was told to stop. The lease must not be released
/// before the work has stopped (Kubernetes' client, PR #139991). This is that loop as a state
/// machine without I/O: it sends nothing, never sleeps, and reads no clock.
///
/// # The loop
///
/// 1. Call [`acquire`](Self::acquire) once, and [`release`](Self::release) at the end.
/// 2. Call [`poll_transmit`](Self::poll_transmit) until it returns `None`. Send each request to the
///    lock service **after** the call has returned, and pass the answer with its ticket to
///    [`handle_granted`](Self::handle_granted), [`handle_renewed`](Self::handle_renewed),
///    [`handle_released`](Self::handle_released) or [`handle_refused`](Self::handle_refused).
///    Answers may be late, repeated, reordered or lost.
/// 3. Call [`poll_event`](Self::poll_event) until it returns `None`, and start or stop the work.
///    Publish [`standing`](Self::standing) to the threads that work, with a
///    [`LeaseFlag`](crate::LeaseFlag).
/// 4. Wait for an answer or until [`poll_timeout`](Self::poll_timeout), call
///    [`handle_timeout`](Self::handle_timeout), and go to 2.
///
/// # What it guarantees
///
/// - **It may act only while nobody else can get the lease.** This needs two things: the clocks
///   keep the [`drift`](HolderConfig::drift), and the lock service is a
///   [`LeaseTable`](crate::LeaseTable) or has the same rules. A grant lasts at least its time to
///   live after each renewal arrived, a renewal never shortens it, and an expired grant never comes
///   back.
/// - **A stretch that has ended does not come back.** If a grant is renewed too late, a new stretch
///   begins.
/// - **A jump of the clock ends the stretch**, and only a new request can start the next. The old
///   grant is not released: after a restore from a snapshot, another machine may hold it.
/// - **The lease is released after the work has stopped.** If nobody reports that, the lease
///   expires.
/// - **Requests are at least [`min_pause`](HolderConfig::min_pause) apart**, except releases.
///
/// It cannot help if the process is paused between a check and a write. Only a
/// [`Fence`](crate::Fence) does.
///
/// Use it for exclusive leases. For a shared lease it may leave an unused grant behind, which
/// expires.
///
/// ```
/// use core::time::Duration;
/// use quorate_leases::{Incarnation, Instant, random_seed};
/// use quorate_leases::{Ask, HolderConfig, HolderEvent, LeaseHolder, LeaseTable, Limits};
///
/// let mut table = LeaseTable::new(Limits::default()); // elsewhere
/// let config = HolderConfig::new(Duration::from_secs(10));
/// let mut holder = LeaseHolder::new(config, Incarnation(random_seed()), random_seed())?;
/// let mut now = Instant::from_millis(500);
/// holder.acquire(now);
///
/// let mut began = None;
/// while now < Instant::from_millis(60_000) {
///     while let Some(request) = holder.poll_transmit(now) {
///         now = now + Duration::from_millis(3); // the round trip
///         match request.ask {
///             Ask::Acquire { request: id, ttl } => {
///                 match table.acquire_once(now, "disk", "ann", ttl, id.as_u128()) {
///                     Ok(grant) => {
///                         holder.handle_granted(request.ticket, grant.token, grant.remaining, now)
///                     }
///                     Err(error) => holder.handle_refused(request.ticket, (&error).into(), now),
///                 };
///             }
///             Ask::Renew { token, ttl } => {
///                 match table.renew(now, "disk", token, ttl) {
///                     Ok(grant) => holder.handle_renewed(request.ticket, grant.remaining, now),
///                     Err(error) => holder.handle_refused(request.ticket, (&error).into(), now),
///                 };
///             }
///             Ask::Release { token } => {
///                 let _ = table.release(now, "disk", token); // fails if the lease has ended
///                 holder.handle_released(request.ticket, now);
///             }
///         }
///     }
///     while let Some(event) = holder.poll_event() {
///         match event {
///             HolderEvent::Acquired(standing) => began = Some(standing),
///             other => panic!("{other:?}"), // every renewal is in time
///         }
///     }
///     // Work, and wait.
///     now = holder.poll_timeout().unwrap_or(now).max(now);
///     holder.handle_timeout(now);
/// }
/// let standing = holder.standing(now).expect("the lease is held");
/// assert_eq!(Some(standing.stretch), began.map(|began| began.stretch));
/// # Ok::<(), quorate_leases::HolderConfigError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct LeaseHolder {
    pub(super) config: HolderConfig,
    pub(super) random: SplitMix64,
    pub(super) incarnation: Incarnation,
    /// The latest instant of any call.
    pub(super) now: Instant,
    /// The instant of the last call. It is earlier than `now` if the clock has gone back a little.
    pub(super) last_read: Instant,
    /// The latest reading of two clocks.
    pub(super) clocks: Option<TwoClocks>,
    pub(super) wanted: bool,
    /// The number of the current request to acquire. All its attempts have the same.
    pub(super) request: u64,
    pub(super) last_ticket: u64,
    pub(super) attempts: [Option<Attempt>; ATTEMPTS],
    pub(super) last_sent: Option<Instant>,
    pub(super) next_at: Instant,
    pub(super) failures: u32,
    /// The newest token of any answer.
    pub(super) newest: FencingToken,
    /// The current grant. It may have lapsed, but the lock service has not ended it.
    pub(super) token: Option<FencingToken>,
    pub(super) held: Option<Held>,
    /// The number of the latest stretch.
    pub(super) stretches: u64,
    /// The stretch whose start was polled as an event.
    pub(super) reported: Option<Reported>,
    /// The token of the last stretch whose end was polled. Tells `Resumed` from `Acquired`.
    pub(super) before: Option<FencingToken>,
    /// The latest stretch of which work may still run.
    pub(super) working: Option<u64>,
    pub(super) release: Option<Release>,
    progress: Option<Progress>,
    progress_at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Attempt {
    pub(super) ticket: Ticket,
    pub(super) ask: Ask,
    pub(super) sent_at: Instant,
    /// By how much the clock has gone back since then.
    pub(super) back: Duration,
    /// The last reading of the two clocks before `sent_at`.
    pub(super) clocks: Option<TwoClocks>,
}

/// The current stretch: a period in which the holder may act without a gap.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Held {
    pub(super) standing: Standing,
    /// The deadline by the clock of `now` alone.
    pub(super) by_one_clock: SafeUntil,
    /// The reading of two clocks before the last successful request was sent.
    pub(super) clocks: Option<TwoClocks>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Reported {
    pub(super) stretch: u64,
    pub(super) token: FencingToken,
    pub(super) ended: Option<EndReason>,
}

/// A grant to release.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Release {
    pub(super) token: FencingToken,
    pub(super) next_at: Instant,
    pub(super) failures: u32,
    /// The grant has expired by then.
    pub(super) until: Instant,
}

/// # Acquiring and releasing
impl LeaseHolder {
    /// A holder that does nothing until [`acquire`](Self::acquire).
    ///
    /// In a real process, draw `incarnation` and `seed` with `random_seed` at each start. A holder
    /// saves nothing, so only these two numbers distinguish it from its predecessor.
    ///
    /// - The lock service recognizes retries by the `incarnation`. If an owner repeats it, the new
    ///   holder can get the grant and the token of the old one. A fence then accepts writes of
    ///   both. A count of the starts, kept on disk, is safe too.
    /// - The `seed` randomises the waiting times. Repeating only the seed is safe.
    /// - [`Ticket`]s depend on both. If both repeat, the holder can also accept a late answer to
    ///   its predecessor, and act on a lease that has expired.
    ///
    /// # Errors
    ///
    /// [`HolderConfigError`] if the configuration leaves no time to act, or contradicts itself.
    pub fn new(
        config: HolderConfig,
        incarnation: Incarnation,
        seed: u64,
    ) -> Result<Self, HolderConfigError> {
        config.check()?;
        Ok(Self {
            config,
            random: SplitMix64::new(seed),
            incarnation,
            now: Instant::ORIGIN,
            last_read: Instant::ORIGIN,
            clocks: None,
            wanted: false,
            request: 0,
            last_ticket: ticket_offset(incarnation.0) + ticket_offset(mix(!seed)),
            attempts: [None; ATTEMPTS],
            last_sent: None,
            next_at: Instant::ORIGIN,
            failures: 0,
            newest: FencingToken::NONE,
            token: None,
            held: None,
            stretches: 0,
            reported: None,
            before: None,
            working: None,
            release: None,
            progress: None,
            progress_at: Instant::ORIGIN,
        })
    }

    /// Acquires the lease, and keeps it until [`release`](Self::release). Calling it again does
    /// nothing.
    pub fn acquire(&mut self, now: Instant) {
        self.advance(now);
        if !self.wanted {
            self.wanted = true;
            self.begin_request();
        }
    }

    /// Gives the lease up. The stretch ends immediately. The lease is released when
    /// [`handle_stopped`](Self::handle_stopped) reports that the work has stopped.
    pub fn release(&mut self, now: Instant) {
        self.advance(now);
        self.give_up(EndReason::Released);
    }

    /// Reports that no work of this stretch, or of an earlier one, is running.
    pub fn handle_stopped(&mut self, stretch: u64, now: Instant) {
        self.advance(now);
        if self.working.is_some_and(|working| working <= stretch) {
            self.working = None;
        }
    }
}

/// # Progress, time and state
impl LeaseHolder {
    /// Reports progress of the work, for [`progress_within`](HolderConfig::progress_within). It
    /// counts only if it is larger than all before.
    pub fn handle_progress(&mut self, mark: Progress, now: Instant) {
        self.advance(now);
        if self.progress < Some(mark) {
            self.progress = Some(mark);
            self.progress_at = self.now;
        }
    }

    /// Reports two clocks of this machine, read one right after the other, to detect a suspension.
    ///
    /// `now` is the clock of all other calls. `other` must treat suspended time differently: on
    /// Linux `CLOCK_BOOTTIME` counts it, and `CLOCK_MONOTONIC` does not. If they disagree by more
    /// than their drift and [`clock_tolerance`](HolderConfig::clock_tolerance), the stretch ends. A
    /// shorter suspension shortens it by the time that `now` has missed.
    ///
    /// Call this before each request is sent and before each answer is handled.
    pub fn handle_clocks(&mut self, now: Instant, other: Instant) {
        self.advance(now);
        let clocks = TwoClocks { now, other };
        let drift = self.config.drift;
        let tolerance = self.config.clock_tolerance;
        let held = self.held.and_then(|held| held.clocks);
        let sent = self.attempts.iter().flatten().filter_map(|it| it.clocks);
        let mut readings = sent.chain(held);
        if readings.any(|since| clocks.disagree(since, drift, tolerance)) {
            self.start_over(EndReason::ClocksDisagree);
        }
        self.clocks = Some(clocks);
        if let Some(held) = self.held {
            let safe = self.by_both_clocks(held.by_one_clock, held.clocks);
            self.held = Some(Held {
                standing: Standing {
                    safe,
                    ..held.standing
                },
                ..held
            });
            self.lapse();
        }
    }

    /// Reports that the machine was restored from a snapshot, cloned or moved. All its clocks may
    /// have jumped together, and there may be a second copy of this holder. Hypervisors report this
    /// by a number that changes (`VMGENID`, or the disruption marker of VMClock).
    ///
    /// `incarnation` must be new, as in [`new`](Self::new). You can use the number of the
    /// hypervisor.
    pub fn handle_disruption(&mut self, incarnation: Incarnation, now: Instant) {
        // The clock may have jumped in either direction.
        self.now = now;
        self.last_read = now;
        // A clone of this machine continues with the old tickets. The skip is at most 2^16, so
        // tickets still fit in 32 bits after tens of thousands of disruptions.
        let skip = 1 + (mix(incarnation.0) >> 48);
        self.last_ticket = self.last_ticket.wrapping_add(skip);
        self.incarnation = incarnation;
        self.start_over(EndReason::Disrupted);
    }

    /// Reports that time has passed. It may be called early, late or repeatedly.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
    }

    /// The current stretch, if the holder may act at `now`. Publish it with a
    /// [`LeaseFlag`](crate::LeaseFlag).
    ///
    /// Poll all [events](Self::poll_event) first. If the start of the stretch was not polled,
    /// [`release`](Self::release) assumes that no work is running, and does not wait for
    /// [`handle_stopped`](Self::handle_stopped).
    pub fn standing(&self, now: Instant) -> Option<Standing> {
        let standing = self.held?.standing;
        standing.safe.is_safe(now).then_some(standing)
    }

    /// Whether [`acquire`](Self::acquire) was called, and the lease was not given up since.
    pub const fn is_wanted(&self) -> bool {
        self.wanted
    }

    #[allow(missing_docs)]
    pub const fn config(&self) -> &HolderConfig {
        &self.config
    }

    /// Updates the time. Every call does this first, so a stretch whose deadline has passed ends
    /// before a late answer could extend it. A timer that has not fired proves nothing.
    pub(super) fn advance(&mut self, now: Instant) {
        let back = self.last_read.since(now);
        self.last_read = now;
        // Compare with the latest reading, not the last one, so that small steps back add up.
        if now.saturating_add(self.config.clock_tolerance) < self.now {
            self.now = now;
            self.start_over(EndReason::ClockWentBack);
        } else {
            self.shorten(back);
        }
        self.now = self.now.max(now);
        self.lapse();
        if self.stalls_at().is_some_and(|at| self.now >= at) {
            self.give_up(EndReason::Stalled);
        }
        if self.release.is_some_and(|it| self.now >= it.until) {
            self.release = None;
        }
    }

    /// Makes all deadlines earlier by the time that the clock went back. The clock counts this time
    /// twice, but the lock service counts it once.
    fn shorten(&mut self, back: Duration) {
        for attempt in self.attempts.iter_mut().flatten() {
            attempt.back = attempt.back.saturating_add(back);
        }
        if let Some(held) = &mut self.held {
            held.by_one_clock = held.by_one_clock.guarded(back);
            held.standing.safe = held.standing.safe.guarded(back);
        }
    }

    /// Ends the stretch at its deadline. Keeps the token, because a renewal may still succeed.
    fn lapse(&mut self) {
        if let Some(held) = self.held
            && !held.standing.safe.is_safe(self.now)
        {
            self.end(EndReason::Lapsed);
        }
    }

    /// The deadline by both clocks. `safe` is that by the first one, and `sent` the reading before
    /// the request was sent.
    pub(super) fn by_both_clocks(&self, safe: SafeUntil, sent: Option<TwoClocks>) -> SafeUntil {
        match (sent, self.clocks) {
            (Some(sent), Some(clocks)) => safe.guarded(clocks.missed(sent)),
            _ => safe,
        }
    }

    /// Ends the current stretch, if there is one.
    pub(super) fn end(&mut self, why: EndReason) {
        let Some(held) = self.held.take() else { return };
        if let Some(reported) = &mut self.reported
            && reported.stretch == held.standing.stretch
        {
            reported.ended = Some(why);
        }
    }

    pub(super) fn begin_stretch(
        &mut self,
        token: FencingToken,
        safe: SafeUntil,
        by_one_clock: SafeUntil,
        clocks: Option<TwoClocks>,
    ) {
        debug_assert!(self.held.is_none() && safe.is_safe(self.now));
        self.stretches = self.stretches.saturating_add(1);
        let standing = Standing {
            stretch: self.stretches,
            token,
            safe,
        };
        self.held = Some(Held {
            standing,
            by_one_clock,
            clocks,
        });
        self.progress_at = self.now;
    }

    /// Starts a new request to acquire the lease.
    pub(super) fn begin_request(&mut self) {
        debug_assert!(self.held.is_none());
        self.request = self.request.wrapping_add(1);
        self.token = None;
        self.failures = 0;
        self.next_at = self.now;
    }

    /// Releases a grant when no work is running.
    pub(super) fn release_grant(&mut self, token: FencingToken) {
        self.release = Some(Release {
            token,
            next_at: self.now,
            failures: 0,
            until: self.now + self.config.drift.at_most(self.config.ttl),
        });
    }

    pub(super) fn wait(&mut self, failures: u32, left: Option<Duration>) -> Duration {
        schedule::wait(&self.config, failures, left, &mut self.random)
    }

    fn give_up(&mut self, why: EndReason) {
        self.wanted = false;
        self.end(why);
        if let Some(token) = self.token.take() {
            self.release_grant(token);
        }
    }

    /// After a jump of the clock nothing is known about the lease. Forgets it, and acquires it
    /// again.
    fn start_over(&mut self, why: EndReason) {
        self.end(why);
        // Send no release: a clone of this machine may be using the grant. Ignore pending answers,
        // because their `sent_at` is from before the jump.
        self.release = None;
        self.attempts = [None; ATTEMPTS];
        self.clocks = None;
        self.last_sent = None;
        self.begin_request();
        // If the clock keeps jumping, requests still need a pause.
        self.next_at = self.now + self.config.min_pause;
    }

    pub(super) fn stalls_at(&self) -> Option<Instant> {
        let within = self.config.progress_within?;
        self.held.map(|_| self.progress_at + within)
    }
}

/// Keeps the tickets of two holders apart, so that neither accepts an answer to the other. The
/// result has 29 bits, because programs may send a ticket in 32 bits.
const fn ticket_offset(number: u64) -> u64 {
    mix(number) >> 35
}
