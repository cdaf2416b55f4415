//! A node that wants to lead.

use alloc::sync::Arc;
use core::time::Duration;

use quorate_clocks::{Incarnation, Instant};

use super::{CandidateConfig, DeposedReason, LeaderNameTooLong, LeaderView};
use crate::{
    FencingToken, HolderConfigError, HolderRequest, LeaseHolder, Progress, Refusal, SafeUntil,
    Standing, Ticket,
};

/// A node that wants to lead: it campaigns, leads and resigns. The leader is the holder of a lease,
/// and its term is the token of the grant.
///
/// An election needs more than a lease. A leader that restarts finds its own name in the record,
/// and must not continue as if it had never stopped (in Oban #1488 two nodes led for 19 days,
/// because renewals were matched by name). A leader that resigns must stop before it releases the
/// lease (Kubernetes' client, PR #139991). And news about old leaders must not replace the current
/// one.
///
/// # What it guarantees
///
/// - **Terms grow.** Each term has one leader, for one uninterrupted time. If the lease of a leader
///   lapses, it is deposed and has to be elected again, for a new term.
/// - **A leader is known by its term**, never by its name.
/// - **It leads only while nobody else can get the lease**, like a [`LeaseHolder`].
/// - **News of a newer term deposes it**, whatever the clock says.
/// - **It stops before it releases.** It neither releases the lease nor campaigns again until
///   [`handle_stopped`](Self::handle_stopped) reports that no work of the old term is running.
///
/// It cannot help if the process is paused between a check and a write. Send the term with every
/// write to a [`Fence`](crate::Fence).
///
/// # The loop
///
/// It is that of a [`LeaseHolder`], with [`ElectionEvent`](crate::ElectionEvent)s: call
/// [`campaign`](Self::campaign), send the requests of [`poll_transmit`](Self::poll_transmit), pass
/// the answers back with their tickets, handle [`poll_event`](Self::poll_event), and call
/// [`handle_timeout`](Self::handle_timeout) at [`poll_timeout`](Self::poll_timeout).
///
/// Any system that grants leases with growing tokens can hold the election:
///
/// | [`Ask`](crate::Ask) | [`LeaseTable`](crate::LeaseTable) | etcd | a record with compare-and-set |
/// |---|---|---|---|
/// | `Acquire` | `acquire_once` | attach a key to a lease, if its create revision is 0 | write the record, if an [`Observer`](crate::Observer) says that it has expired |
/// | its token | of the grant | the create revision of the key | a counter in the record, raised by *every* acquisition |
/// | `Renew` | `renew` | keep the lease alive | write the record, if it is still this node's |
/// | `Release` | `release` | delete the key, if that is its create revision | mark the record as free, if it is still this node's |
///
/// A counter that only grows when the *name* changes, like `leaseTransitions` of Kubernetes, is not
/// a term: a node that restarts would continue in its old one.
///
/// Pass news about leaders, from a watch or from answers, to [`handle_leader`](Self::handle_leader)
/// and [`handle_vacant`](Self::handle_vacant). A node that never leads only needs a [`LeaderView`].
///
/// ```
/// use core::time::Duration;
/// use quorate_leases::{Incarnation, Instant, random_seed};
/// use quorate_leases::{
///     Ask, Candidate, CandidateConfig, DeposedReason, ElectionEvent, LeaseTable, Limits,
/// };
///
/// let mut table = LeaseTable::new(Limits::default()); // elsewhere
/// let config = CandidateConfig::new("ann", Duration::from_secs(10));
/// let mut ann = Candidate::new(config, Incarnation(random_seed()), random_seed())?;
///
/// /// Sends all requests, and passes the answers back.
/// fn exchange(candidate: &mut Candidate, table: &mut LeaseTable, now: Instant) {
///     while let Some(request) = candidate.poll_transmit(now) {
///         let ticket = request.ticket;
///         match request.ask {
///             Ask::Acquire { request, ttl } => {
///                 match table.acquire_once(now, "leader", candidate.name(), ttl, request.as_u128()) {
///                     Ok(grant) => candidate.handle_granted(ticket, grant.token, grant.remaining, now),
///                     Err(error) => candidate.handle_refused(ticket, (&error).into(), now),
///                 };
///             }
///             Ask::Renew { token, ttl } => {
///                 match table.renew(now, "leader", token, ttl) {
///                     Ok(grant) => candidate.handle_renewed(ticket, grant.remaining, now),
///                     Err(error) => candidate.handle_refused(ticket, (&error).into(), now),
///                 };
///             }
///             Ask::Release { token } => {
///                 let _ = table.release(now, "leader", token); // fails if the lease has ended
///                 candidate.handle_released(ticket, now);
///             }
///         }
///     }
/// }
///
/// let now = Instant::from_millis(500);
/// ann.campaign(now);
/// exchange(&mut ann, &mut table, now);
/// let Some(ElectionEvent::Elected { term, safe_until }) = ann.poll_event() else { panic!() };
/// assert!(safe_until.is_safe(now));
///
/// let now = Instant::from_millis(900);
/// ann.resign(now);
/// assert!(ann.standing(now).is_none());
/// let Some(ElectionEvent::Deposed { why: DeposedReason::Resigned, .. }) = ann.poll_event() else { panic!() };
/// exchange(&mut ann, &mut table, now);
/// assert!(table.get(now, "leader").is_some()); // she may still be writing
/// ann.handle_stopped(term, now);
/// exchange(&mut ann, &mut table, now);
/// assert!(table.get(now, "leader").is_none());
/// # Ok::<(), quorate_leases::HolderConfigError>(())
/// ```
///
/// # Handing over
///
/// A leader that is to be shut down can [yield](Self::yield_to) to a preferred candidate. It
/// resigns, and the others [wait](Self::handle_hand_over) for a while before they campaign. The
/// preferred candidate is elected like any other. If it does not come, somebody else is elected.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Candidate {
    pub(super) name: Arc<str>,
    pub(super) hold_back: Duration,
    pub(super) holder: LeaseHolder,
    pub(super) view: LeaderView,
    /// The instant of the last call.
    pub(super) now: Instant,
    /// The candidate campaigns or leads.
    pub(super) running: bool,
    pub(super) led: Option<Led>,
    /// The latest term that this candidate led.
    pub(super) last_led: FencingToken,
    /// A term that has ended, but whose work may still be running.
    pub(super) stopping: Option<Stopping>,
    /// Why the candidate ends its current term. `None` unless it has decided to.
    pub(super) cause: Option<DeposedReason>,
    /// An event that was not polled yet.
    pub(super) deposed: Option<(FencingToken, DeposedReason)>,
    /// A term whose lease is being released.
    pub(super) resigning: Option<Resigning>,
    /// Set while another candidate is preferred.
    pub(super) held_back: Option<HeldBack>,
    /// The latest term whose leader handed over.
    pub(super) handed_over: FencingToken,
    /// The last request was refused because somebody else leads.
    pub(super) waits: bool,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Led {
    pub(super) term: FencingToken,
    pub(super) stretch: u64,
    pub(super) safe: SafeUntil,
    /// [`ElectionEvent::Elected`](super::ElectionEvent::Elected) was polled.
    pub(super) reported: bool,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Stopping {
    pub(super) term: FencingToken,
    pub(super) stretch: u64,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Resigning {
    pub(super) term: FencingToken,
    pub(super) preferred: Option<Arc<str>>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct HeldBack {
    pub(super) since: Instant,
    pub(super) until: Instant,
}

/// # Campaigning and resigning
impl Candidate {
    /// A candidate that does nothing until [`campaign`](Self::campaign).
    ///
    /// In a real process, draw `incarnation` and `seed` with `random_seed` at each start. With a
    /// repeated incarnation, a restarted candidate can lead in its predecessor's term: see
    /// [`LeaseHolder::new`].
    ///
    /// # Errors
    ///
    /// [`HolderConfigError`] if the configuration of the lease leaves no time to lead.
    pub fn new(
        config: CandidateConfig,
        incarnation: Incarnation,
        seed: u64,
    ) -> Result<Self, HolderConfigError> {
        Ok(Self {
            name: Arc::from(config.name),
            hold_back: config.hold_back,
            holder: LeaseHolder::new(config.holder, incarnation, seed)?,
            view: LeaderView::new(config.max_name_bytes),
            now: Instant::ORIGIN,
            running: false,
            led: None,
            last_led: FencingToken::NONE,
            stopping: None,
            cause: None,
            deposed: None,
            resigning: None,
            held_back: None,
            handed_over: FencingToken::NONE,
            waits: false,
        })
    }

    /// Campaigns until it is elected, and again after it was deposed, until
    /// [`resign`](Self::resign).
    pub fn campaign(&mut self, now: Instant) {
        self.handle_timeout(now);
        self.running = true;
        self.settle();
    }

    /// Stops campaigning or leading.
    ///
    /// A leader is [deposed](crate::ElectionEvent::Deposed) immediately. When
    /// [`handle_stopped`](Self::handle_stopped) reports that no work of its term is running, the
    /// lease is released, and then the event [`Resigned`](crate::ElectionEvent::Resigned) follows.
    pub fn resign(&mut self, now: Instant) {
        self.handle_timeout(now);
        self.running = false;
        self.leave(DeposedReason::Resigned, None);
    }

    /// Resigns in favour of another candidate, and campaigns again after
    /// [`CandidateConfig::hold_back`]. Returns `false`, and does nothing, if this candidate does
    /// not lead.
    ///
    /// When the event [`Resigned`](crate::ElectionEvent::Resigned) comes, tell the other
    /// candidates. They call [`handle_hand_over`](Self::handle_hand_over).
    pub fn yield_to(&mut self, preferred: &str, now: Instant) -> bool {
        self.handle_timeout(now);
        let leads = self.led.is_some_and(|led| led.reported) && *preferred != *self.name;
        if leads {
            self.leave(DeposedReason::Yielded, Some(Arc::from(preferred)));
        }
        leads
    }

    /// Reports that no work of this term, or of an earlier one, is running.
    pub fn handle_stopped(&mut self, term: FencingToken, now: Instant) {
        self.handle_timeout(now);
        if let Some(stopping) = self.stopping
            && stopping.term <= term
        {
            self.stopping = None;
            self.holder.handle_stopped(stopping.stretch, now);
            self.settle();
        }
    }
}

/// # News about leaders
impl Candidate {
    /// Reports who leads in which term. News may be old or repeated.
    ///
    /// # Errors
    ///
    /// [`LeaderNameTooLong`]. The term is noted, without a name.
    pub fn handle_leader(
        &mut self,
        term: FencingToken,
        name: &str,
        now: Instant,
    ) -> Result<(), LeaderNameTooLong> {
        self.handle_timeout(now);
        let heard = self.view.handle_leader(term, name);
        self.depose_if_outdated();
        heard.map(|_| ())
    }

    /// Reports that the term `after` has ended, and that nobody leads since. A candidate that waits
    /// for that campaigns immediately.
    ///
    /// `after` is the term that was seen to end, for example by
    /// [`LeaseEvent::Released`](crate::LeaseEvent::Released). Do not call this only because there
    /// is no record: a newer term may have started since.
    pub fn handle_vacant(&mut self, after: FencingToken, now: Instant) {
        self.handle_timeout(now);
        let news = self.view.handle_vacant(after);
        if let Some(led) = self.led
            && led.term <= after
        {
            self.leave(DeposedReason::Superseded { newest: after }, None);
        } else if news {
            self.campaign_now();
        }
    }

    /// Reports that the leader of the term `after` resigned in favour of the candidate `to`. That
    /// one campaigns at once, and the others after [`CandidateConfig::hold_back`]. The report may
    /// be late or repeated.
    pub fn handle_hand_over(&mut self, after: FencingToken, to: &str, now: Instant) {
        self.handle_timeout(now);
        let is_old = after < self.view.newest_term() || after <= self.handed_over;
        let leads_newer = self.led.is_some_and(|led| led.term > after);
        if is_old || leads_newer || after == FencingToken::NONE {
            return;
        }
        self.handed_over = after;
        if *to == *self.name {
            self.held_back = None;
        } else {
            self.hold_back();
        }
        self.handle_vacant(after, now);
        self.settle();
    }
}

/// # Answers
impl Candidate {
    /// Like [`LeaseHolder::handle_granted`].
    pub fn handle_granted(
        &mut self,
        ticket: Ticket,
        term: FencingToken,
        remaining: Duration,
        now: Instant,
    ) -> bool {
        self.handle_timeout(now);
        let used = self.holder.handle_granted(ticket, term, remaining, now);
        self.settle();
        used
    }

    /// Like [`LeaseHolder::handle_renewed`].
    pub fn handle_renewed(&mut self, ticket: Ticket, remaining: Duration, now: Instant) -> bool {
        self.handle_timeout(now);
        let used = self.holder.handle_renewed(ticket, remaining, now);
        self.settle();
        used
    }

    /// Like [`LeaseHolder::handle_released`].
    pub fn handle_released(&mut self, ticket: Ticket, now: Instant) -> bool {
        self.handle_timeout(now);
        let used = self.holder.handle_released(ticket, now);
        self.settle();
        used
    }

    /// Like [`LeaseHolder::handle_refused`].
    pub fn handle_refused(&mut self, ticket: Ticket, refusal: Refusal, now: Instant) -> bool {
        self.handle_timeout(now);
        let used = self.holder.handle_refused(ticket, refusal, now);
        self.waits = used && matches!(refusal, Refusal::Held { .. });
        self.settle();
        used
    }
}

/// # Progress and time
impl Candidate {
    /// Like [`LeaseHolder::handle_progress`]. A leader without progress resigns, and does nothing
    /// more until [`campaign`](Self::campaign) is called again.
    pub fn handle_progress(&mut self, mark: Progress, now: Instant) {
        self.handle_timeout(now);
        self.holder.handle_progress(mark, now);
    }

    /// Like [`LeaseHolder::handle_clocks`].
    pub fn handle_clocks(&mut self, now: Instant, other: Instant) {
        self.holder.handle_clocks(now, other);
        self.handle_timeout(now);
    }

    /// Like [`LeaseHolder::handle_disruption`].
    pub fn handle_disruption(&mut self, incarnation: Incarnation, now: Instant) {
        self.holder.handle_disruption(incarnation, now);
        self.now = now;
        self.held_back = None;
        self.settle();
    }

    /// Reports that time has passed. It may be called early, late or repeatedly.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.holder.handle_timeout(now);
        self.now = now;
        self.settle();
    }
}

/// # Requests, timeouts and state
impl Candidate {
    /// Like [`LeaseHolder::poll_transmit`].
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self, now: Instant) -> Option<HolderRequest> {
        self.handle_timeout(now);
        let request = self.holder.poll_transmit(now)?;
        if matches!(request.ask, crate::Ask::Acquire { .. }) {
            self.waits = false;
        }
        Some(request)
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) and
    /// [`poll_transmit`](Self::poll_transmit) again, if nothing else happens before. Every other
    /// call may change it.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let held_back = self.held_back.filter(|_| self.may_campaign());
        let times = [self.holder.poll_timeout(), held_back.map(|it| it.until)];
        times.into_iter().flatten().min()
    }

    /// The current term, if this candidate leads at `now` and the event
    /// [`Elected`](crate::ElectionEvent::Elected) was polled. Publish it to the threads that work,
    /// with a [`LeaseFlag`](crate::LeaseFlag).
    pub fn standing(&self, now: Instant) -> Option<Standing> {
        let led = self.led.filter(|led| led.reported)?;
        let standing = self.holder.standing(now)?;
        (standing.stretch == led.stretch).then_some(standing)
    }

    /// Whether this candidate campaigns or leads.
    pub const fn is_running(&self) -> bool {
        self.running
    }

    #[allow(missing_docs)]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The latest known leader. Use it to find the leader, not to decide whether this candidate
    /// leads: see [`standing`](Self::standing).
    pub const fn view(&self) -> &LeaderView {
        &self.view
    }
}
