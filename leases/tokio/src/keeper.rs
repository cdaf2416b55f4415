//! Keeps one lease, from the request to the release.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::CellError;
use quorate_cells::driver::OwnClock;
use quorate_clocks::Instant;
use quorate_leases::{
    Ask, FlagPublisher, HolderEvent, HolderRequest, LeaseFlag, LeaseHolder, Refusal,
};
use tokio::sync::{oneshot, watch};
use tokio::time::error::Elapsed;
use tracing::warn;

use crate::cell::{Denied, Executed, TableCell};
use crate::clock::sleep_until;
use crate::events::Reported;
use crate::lease::{Term, Until};
use crate::lines::Place;
use crate::rivals::WantedCell;
use crate::table::Failure;
use crate::{LeaseError, Leases};

/// The result of the request for a lease. `None` if somebody else holds it.
pub(crate) type Outcome = Result<Option<Term>, LeaseError>;

/// What a request does while somebody else holds the lease.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Wait {
    Never,
    /// Waits, and asks a process that keeps taking the lease for a pause.
    ForTurn,
    /// Waits, and is content while another process leads.
    AsStandby,
}

/// Does the I/O of one [`LeaseHolder`], which decides how long the lease is held.
pub(crate) struct Keeper {
    name: Arc<str>,
    holder: LeaseHolder,
    cell: TableCell,
    clock: OwnClock,
    wait: Wait,
    wanted: WantedCell,
    // Declared before `until`, so the next request has its turn when a release returns.
    place: Place,
    is_answered: bool,
    /// When the first call for this request began, also if another request made it.
    silent_since: Option<Instant>,
    /// Set during the last attempt of a request that has waited behind others through an outage.
    /// It is a copy of their latest error, and lacks the error of the client library.
    outage: Option<CellError>,
    /// The holder in this process that the request found, and when to warn if it is still there.
    /// The request may then be nested in that holder's work.
    suspect: Option<(u64, Instant)>,
    /// Taken when the request is decided.
    outcome: Option<oneshot::Sender<Outcome>>,
    /// Closed when nobody wants or uses the lease any more.
    guard: watch::Sender<()>,
    reported: Option<Reported>,
    flag: LeaseFlag,
    // Declared before `until`, so it is dropped first. Tasks that wake when `until` closes must
    // find the flag cleared.
    publisher: FlagPublisher,
    until: watch::Sender<Until>,
}

impl Keeper {
    pub(crate) fn new(
        leases: &Leases,
        name: Arc<str>,
        holder: LeaseHolder,
        wait: Wait,
        outcome: oneshot::Sender<Outcome>,
        guard: watch::Sender<()>,
    ) -> Self {
        let Leases { driver, lines, .. } = leases;
        let (publisher, flag) = LeaseFlag::new();
        let waits = wait != Wait::Never;
        Self {
            cell: TableCell::new(leases, Arc::clone(&name)),
            place: lines.join(Arc::clone(&name), waits, leases.group(), guard.clone()),
            wanted: WantedCell::new(leases, Arc::clone(&name)),
            name,
            holder,
            clock: driver.own_clock().clone(),
            wait,
            is_answered: false,
            silent_since: None,
            outage: None,
            suspect: None,
            outcome: Some(outcome),
            guard,
            reported: None,
            flag,
            publisher,
            until: watch::Sender::new(Until::NEVER),
        }
    }

    /// Ends when the lease was refused, or was released or has expired.
    pub(crate) async fn run(mut self) {
        if let Err(error) = self.keep().await {
            match self.outcome.take() {
                // The receiver is gone if nobody wants the lease any more.
                Some(outcome) => drop(outcome.send(Err(error))),
                None => warn!(lease = %self.name, %error, "the lease cannot be kept"),
            }
        }
    }

    /// The loop of [`LeaseHolder`]: sends what is due, or sleeps, and then publishes the result.
    ///
    /// Safety does not depend on this task running in time. The flag holds a deadline that workers
    /// compare with their own reading of the clock, so a hanging store call cannot prolong a term.
    async fn keep(&mut self) -> Result<(), LeaseError> {
        tokio::select! {
            () = self.place.await_releases() => {}
            () = self.guard.closed() => {}
        }
        let arrived = self.clock.now();
        let ttl = self.holder.config().ttl;
        self.suspect = self.place.holder().map(|number| (number, arrived + ttl));
        let mut now = self.await_turn().await?;
        self.silent_since.get_or_insert(now);
        self.holder.acquire(now);
        loop {
            // Only a closed guard shows that the work has stopped, which the holder requires before
            // it sends a release.
            if self.guard.is_closed() {
                self.holder.release(now);
                self.holder.handle_stopped(u64::MAX, now);
                // The term must end before the release is sent: a successor may start before the
                // answer arrives.
                self.report(now);
            }
            let unasked = self.holder.clone();
            // One request at a time: if a renewal overtook the release, successors would wait for a
            // whole lease.
            // `now` was read before the request is sent, so the deadline that counts from it is
            // safe.
            if let Some(request) = self.holder.poll_transmit(now) {
                let answer = self.ask(request.ask).await;
                now = self.clock.now();
                if !self.handle(request, answer, now)? {
                    if self.wait == Wait::Never {
                        self.outcome.take().map(|outcome| outcome.send(Ok(None)));
                        return Ok(());
                    }
                    // The line says when to ask again. The holder would insist on its own pause,
                    // so it forgets this attempt, which has granted nothing.
                    self.holder = unasked;
                    now = self.await_turn().await?;
                }
            } else {
                let Some(next) = self.holder.poll_timeout() else {
                    return Ok(());
                };
                tokio::select! {
                    () = sleep_until(&self.clock, next) => {}
                    () = self.guard.closed(), if !self.guard.is_closed() => {}
                }
                now = self.clock.now();
                self.holder.handle_timeout(now);
            }
            self.report(now);
        }
    }

    /// Waits until a request that waits for the lease should ask the store, and returns the time.
    ///
    /// If the calls of the requests ahead fail for as long as a lease lasts, this request makes one
    /// last attempt. Only its own call can give it an error of the client library.
    async fn await_turn(&mut self) -> Result<Instant, LeaseError> {
        let began = self.clock.now();
        let ttl = self.holder.config().ttl;
        let mut outage = None;
        while self.wait != Wait::Never {
            let warn_at = self.suspect.map(|(_, at)| at);
            let last_attempt_at = outage.as_ref().and(self.silent_since).map(|at| at + ttl);
            let clock = &self.clock;
            let reached = async |time: Option<Instant>| {
                sleep_until(clock, time?).await;
                Some(())
            };
            tokio::select! {
                biased;
                () = self.guard.closed() => break,
                Some(()) = reached(warn_at) => self.warn_if_nested(),
                turn = self.place.await_turn() => match turn {
                    Ok(()) => break,
                    Err(source) if source.is_permanent() => {
                        return Err(Failure::Store(source).into_error(&self.name, Duration::ZERO));
                    }
                    Err(source) => {
                        let called_at = self.clock.now().saturating_sub(self.call_timeout());
                        self.silent_since.get_or_insert_with(|| called_at.max(began));
                        outage = Some(source);
                    }
                },
                Some(()) = reached(last_attempt_at) => {
                    self.outage = outage.take().filter(|_| !self.has_answer());
                    if self.outage.is_some() {
                        self.place.ask_out_of_turn();
                        break;
                    }
                }
            }
        }
        Ok(self.clock.now())
    }

    /// Whether the store has answered since this request arrived.
    fn has_answer(&self) -> bool {
        self.is_answered || self.place.is_answered()
    }

    /// One slow call must not use up the time that is left for others.
    fn call_timeout(&self) -> Duration {
        self.holder.config().safe_time() / 5 * 2
    }

    fn warn_if_nested(&mut self) {
        if self.suspect.take().map(|(number, _)| number) == self.place.holder() {
            warn!(
                lease = %self.name,
                "still waiting for a lease that this process holds. If the holder itself asks for \
                 it again, it waits for ever: leases are not reentrant"
            );
        }
    }

    /// Sends a request to the store. If the caller does not wait for the lease and the other holder
    /// may be dead, watches the cell to find out.
    async fn ask(&mut self, ask: Ask) -> Result<Executed, Denied> {
        let within = self.call_timeout();
        let released = match ask {
            Ask::Acquire { .. } => self.place.take_released(),
            Ask::Release { token } if self.wait != Wait::Never => {
                self.wanted.read_if_due(token);
                None
            }
            _ => None,
        };
        // The last attempts of many requests begin together, so retries would flood the store.
        let retries = self.outage.is_none();
        match self.cell.ask(ask, released, within, retries).await {
            Err(Denied::Doubtful(doubt)) if self.wait == Wait::Never => {
                let is_abandoned = tokio::select! {
                    is_abandoned = self.cell.is_abandoned(doubt, within) => is_abandoned,
                    () = self.guard.closed() => false,
                };
                // After `Unavailable`, the holder repeats its request, and counts its lease from
                // then.
                Err(if is_abandoned {
                    Denied::Refused(Refusal::Unavailable)
                } else {
                    Denied::Doubtful(doubt)
                })
            }
            answer => answer,
        }
    }

    /// Returns `false` if the lease is held by somebody else.
    fn handle(
        &mut self,
        HolderRequest { ticket, ask, .. }: HolderRequest,
        answer: Result<Executed, Denied>,
        now: Instant,
    ) -> Result<bool, LeaseError> {
        let answer = match (answer, self.outage.take()) {
            (Err(Denied::Failed(Failure::Store(own))), Some(outage)) => {
                let waited = now.since(self.silent_since.unwrap_or(now));
                return Err(Failure::Store(clearer(own, outage)).into_error(&self.name, waited));
            }
            (answer, _) => answer,
        };
        self.is_answered |= !matches!(answer, Err(Denied::Failed(_)));
        let acquires = matches!(ask, Ask::Acquire { .. });
        if acquires && let Err(denied) = &answer {
            self.tell_line(denied);
        }
        let refusal = match answer {
            Ok(Executed { token, remaining }) => {
                match ask {
                    Ask::Acquire { .. } => {
                        self.place.handle_granted(token);
                        self.holder.handle_granted(ticket, token, remaining, now)
                    }
                    Ask::Renew { .. } => self.holder.handle_renewed(ticket, remaining, now),
                    Ask::Release { .. } => {
                        self.place.handle_released(self.cell.take_written());
                        self.holder.handle_released(ticket, now)
                    }
                };
                return Ok(true);
            }
            Err(Denied::Refused(Refusal::Held { .. })) if acquires => return Ok(false),
            Err(Denied::Doubtful(_)) => return Ok(false),
            Err(Denied::Refused(refusal)) => refusal,
            // A holder outlasts even a permanent error, because somebody may fix it in time.
            Err(Denied::Failed(Failure::Store(source))) if !(acquires && source.is_permanent()) => {
                warn!(
                    lease = %self.name,
                    error = %source,
                    "the store did not answer; trying again"
                );
                self.check_patience(source, now)?;
                Refusal::Unavailable
            }
            Err(Denied::Failed(failure)) => {
                return Err(failure.into_error(&self.name, Duration::ZERO));
            }
        };
        self.holder.handle_refused(ticket, refusal, now);
        Ok(true)
    }

    /// Tells the other requests of this process why an `Acquire` was not granted.
    fn tell_line(&self, denied: &Denied) {
        match denied {
            Denied::Refused(Refusal::Held { .. }) | Denied::Doubtful(_) => {
                let wanted = self.place.handle_held(self.cell.found());
                if let Some(wanted) = wanted.filter(|_| self.wait == Wait::ForTurn) {
                    self.wanted.write(wanted);
                }
            }
            Denied::Failed(Failure::Store(error)) => self.place.handle_failed(Some(error)),
            Denied::Refused(_) | Denied::Failed(_) => self.place.handle_failed(None),
        }
    }

    /// Fails if the store has never answered, for as long as a lease lasts. Later it may be down
    /// for any time.
    fn check_patience(&mut self, source: CellError, now: Instant) -> Result<(), LeaseError> {
        let waited = now.since(*self.silent_since.get_or_insert(now));
        if self.has_answer() || waited < self.holder.config().ttl {
            return Ok(());
        }
        Err(LeaseError::Store {
            name: self.name.to_string(),
            waited,
            source,
        })
    }

    /// Publishes the holder's state: first the flag, then the wake-ups, and last the new [`Term`].
    /// So whoever is woken or gets the term finds the flag up to date. `now` is that of the last
    /// call of the holder.
    fn report(&mut self, now: Instant) {
        let mut ended = None;
        while let Some(event) = self.holder.poll_event() {
            if let HolderEvent::Ended { why, .. } = event {
                ended = Some(why);
                // A term that has ended does not come back, even if the grant can still be renewed.
                self.holder.release(now);
            }
        }
        let standing = self.holder.standing(now);
        // This fails only for a revoked flag, and this crate never revokes it.
        let _ = self.publisher.publish(standing);
        // After the flag, so that a slow subscriber cannot prolong the term.
        if let Some(why) = ended
            && let Some(reported) = self.reported.take()
        {
            debug_assert!(self.flag.pass(now).is_none());
            reported.end(why);
        }
        if standing.is_some() || ended.is_some() {
            let deadline = standing.map_or(now, |standing| standing.safe.deadline());
            self.until.send_replace(Until { deadline, ended });
        }
        if let Some(pass) = self.flag.pass(now)
            && let Some(outcome) = self.outcome.take()
        {
            self.reported = Some(self.cell.report_term());
            let term = Term {
                name: Arc::clone(&self.name),
                pass,
                grant: self.cell.grant(),
                ttl: self.holder.config().ttl,
                flag: self.flag.clone(),
                clock: self.clock.clone(),
                until: self.until.subscribe(),
            };
            let _ = outcome.send(Ok(Some(term)));
        }
    }
}

/// Returns the request's `own` error, unless that is a timeout and `outage` names another cause. A
/// last attempt can time out while it waits for a connection behind those of other requests.
fn clearer(own: CellError, outage: CellError) -> CellError {
    let is_timeout = matches!(&own, CellError::Unknown(cause) if cause.is::<Elapsed>());
    if is_timeout && own.to_string() != outage.to_string() {
        outage
    } else {
        own
    }
}
