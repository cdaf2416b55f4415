//! What one user has written and read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use quorate_session::session::{Op, Position, Session, Token};
use tokio::sync::{Mutex, MutexGuard, watch};

use crate::epoch::{DOUBT, Epoch, UNRECORDED};
use crate::events;
use crate::loan::Loan;
use crate::server::Link;
use crate::status::{Loss, Status};
use crate::token::{self, Received, SHARD, require};
use crate::{Guarantees, PgReplicas, Reader, SessionError, Writer};

const BOTH: &[Op] = &[Op::Read, Op::Write];

/// The session of one user. Clones share it. An extractor of axum.
#[derive(Clone, Debug)]
pub struct PgSession {
    replicas: PgReplicas,
    state: Arc<Mutex<State>>,
    wrote_nothing: Arc<AtomicBool>,
    has_failed: Arc<AtomicBool>,
}

#[derive(Debug)]
struct State {
    /// The positions whose loss is reported, however this request ends.
    session: Session,
    /// This request's calls of `writer` and `wrote` whose position is unknown. They cause a report
    /// in a later epoch, unless the request fails. They are kept apart from `session`, where they
    /// would overwrite a recorded position.
    unrecorded: Session,
    /// The epoch of an unknown position that needs no report. Reads go to the primary until it has
    /// told its position.
    unknown: Option<Epoch>,
    received: Received,
    /// The connections whose last position the session lacks.
    loans: Vec<(Op, watch::Receiver<Option<Position>>)>,
    /// Whether the session has written, or `carry_over` has replaced its positions. Otherwise only
    /// its read position can have changed.
    has_moved: bool,
    writer: WriterUse,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum WriterUse {
    None,
    /// Each call of `writer` has failed.
    Refused,
    Lent,
}

/// A session at the end of its request.
pub(crate) struct Finished {
    pub(crate) token: String,
    /// Whether the positions differ from those that the request sent.
    pub(crate) is_new: bool,
    /// False if the request has at most raised the read position.
    pub(crate) has_moved: bool,
}

impl PgReplicas {
    /// Continues the session of a [token](PgSession::token). An empty text begins a new session.
    /// An invalid token is reported as [`SessionError::PossiblyLost`].
    pub fn session(&self, token: &str) -> PgSession {
        self.resume(&[token])
    }

    /// A session that has seen everything in these tokens.
    pub(crate) fn resume(&self, tokens: &[impl AsRef<str>]) -> PgSession {
        let received = Received::parse(self.guarantees, self.reports_possible_losses, tokens);
        let state = State {
            session: received.session.clone(),
            unrecorded: emptied(&received.session),
            unknown: received.unknown,
            received,
            loans: Vec::new(),
            has_moved: false,
            writer: WriterUse::None,
        };
        PgSession {
            replicas: self.clone(),
            state: Arc::new(Mutex::new(state)),
            wrote_nothing: Arc::default(),
            has_failed: Arc::default(),
        }
    }
}

impl State {
    /// Ignores `unknown`, which must not renew the lifetime of older positions.
    fn has_changed(&self) -> bool {
        self.session.token() != self.received.session.token() || !self.unrecorded.token().is_empty()
    }

    /// All positions in one session, as the token has them.
    fn combined(&self) -> Session {
        let mut session = self.session.clone();
        for write in positions(&self.unrecorded, BOTH) {
            require(&mut session, write);
        }
        if let Some(epoch) = self.unknown {
            token::mark(&mut session, epoch);
        }
        session
    }

    /// Every position that the primary must have, or else replace with its own.
    fn seen(&self) -> Vec<Position> {
        let mut seen = self.reportable(BOTH);
        seen.extend(self.unknown.map(|epoch| epoch.at(UNRECORDED)));
        seen
    }

    /// The positions whose loss these operations report.
    fn reportable(&self, ops: &[Op]) -> Vec<Position> {
        [&self.session, &self.unrecorded]
            .map(|session| positions(session, ops))
            .concat()
    }
}

impl PgSession {
    /// Connects to a standby that has everything this session needs, or else to the primary.
    pub async fn reader(&self) -> Result<Reader, SessionError> {
        self.lend(Op::Read).await.map(Reader)
    }

    /// Connects to the primary. Reports a loss only with [`Guarantees::MONOTONIC_WRITES`] or
    /// [`Guarantees::WRITES_FOLLOW_READS`]. Otherwise the next [`reader`](Self::reader) does.
    pub async fn writer(&self) -> Result<Writer, SessionError> {
        self.lend(Op::Write).await.map(Writer)
    }

    /// Records what the user has committed without a [`Writer`], for example on your own pool.
    /// Unlike a `Writer`, this misses a failover that happened between the commit and this call.
    ///
    /// The layer records such writes too. But if the primary stops before it tells its position,
    /// only this call makes the user hear of a possible loss.
    pub async fn wrote(&self) {
        let mut state = self.state().await;
        let epoch = self.last_epoch();
        if !self.reach_primary(&mut state).await {
            require(&mut state.unrecorded, epoch.at(UNRECORDED));
        }
        state.has_moved = true;
    }

    /// Says that this request only reads, although its method can write, as a search or a GraphQL
    /// query by `POST` does. The layer then treats it like a `GET`, and its user stays on the
    /// standbys. A [`Writer`] and [`wrote`](Self::wrote) still count.
    pub fn wrote_nothing(&self) {
        self.wrote_nothing.store(true, Relaxed);
    }

    /// Says that the user is told that this request has failed. The layer calls this for a status
    /// of 400 or more. Call it yourself without the layer, or if an error has the status 200, as in
    /// gRPC and GraphQL.
    ///
    /// If the position of a [`Writer`] or of [`wrote`](Self::wrote) is unknown, the next read then
    /// goes to the primary without [`PossiblyLost`](SessionError::PossiblyLost). That holds for all
    /// writes of this value and its clones, so continue with a new session from the token. The
    /// loss of a recorded position is still reported.
    pub fn failed(&self) {
        self.has_failed.store(true, Relaxed);
    }

    /// The token for the user's next request. Send it also after an error.
    ///
    /// Drop each [`Writer`] first. Otherwise the token sends the next read to the primary.
    pub async fn token(&self) -> String {
        self.text(&*self.state().await)
    }

    fn text(&self, state: &State) -> String {
        let changed_at = if state.has_changed() {
            self.replicas.now()
        } else {
            state.received.changed_at
        };
        token::text(state.combined().token(), changed_at)
    }

    /// Ends a request. `can_write` says whether its method permits writes.
    ///
    /// A request that may have written takes the primary's position now, even after a `Writer`.
    /// That covers later writes on the program's own pool. It also covers the writes of the user's
    /// other requests that were answered meanwhile, whose token this one will replace. The same
    /// holds for a read that has moved its session into a new epoch.
    pub(crate) async fn finish(&self, can_write: bool) -> Finished {
        let can_write = can_write && !self.wrote_nothing.load(Relaxed);
        let mut state = self.state().await;
        if can_write || state.has_moved {
            let epoch = self.last_epoch();
            // While the primary is down, a refused write must not keep the user from the standbys.
            let may_have_written = can_write && state.writer != WriterUse::Refused;
            // Without the position, a new token may be older than the one that it replaces.
            if !self.reach_primary(&mut state).await && (may_have_written || state.has_moved) {
                // The method alone proves no write, so it is no reason to report a loss.
                state.unknown = Some(epoch);
            }
        }
        Finished {
            token: self.text(&state),
            is_new: state.has_changed() || state.unknown != state.received.unknown,
            has_moved: can_write || state.has_moved,
        }
    }

    /// Requires the primary's current position. Returns false if the primary does not tell it.
    async fn reach_primary(&self, state: &mut State) -> bool {
        // No earlier status has `DOUBT`, so this gets a new one.
        let ask = self.replicas.connect_primary(Op::Write, &[DOUBT]);
        let epoch = self.replicas.epoch();
        let asked = tokio::time::timeout(self.replicas.timeout, ask).await;
        let primary = match asked.map(|asked| asked.map(|(_, primary)| primary)) {
            Ok(asked) => asked.ok(),
            // The pool may only be busy. In another epoch, the probe could be on another server.
            Err(_) => (self.replicas.probe_primary().await).filter(|it| Some(it.epoch) == epoch),
        };
        let Some(primary) = primary else {
            return false;
        };
        self.carry_over(state, &primary, &[]).await;
        require(&mut state.session, primary.end());
        true
    }

    /// The epoch for a write whose position is unknown.
    fn last_epoch(&self) -> Epoch {
        self.replicas.epoch().unwrap_or(Epoch(DOUBT.epoch))
    }

    async fn lend(&self, op: Op) -> Result<Loan, SessionError> {
        let mut state = self.state().await;
        if op == Op::Write {
            state.writer = state.writer.max(WriterUse::Refused);
        }
        let needed = positions(&state.combined(), &[op]);
        let (link, epoch) = match op {
            Op::Write => self.lend_primary(&mut state, op).await?,
            Op::Read => match self.replicas.standby(&needed).await {
                Ok(found) => found,
                Err(miss) => {
                    let found = self.lend_primary(&mut state, op).await?;
                    events::read("primary", miss.label());
                    found
                }
            },
        };
        if op == Op::Write {
            state.has_moved = true;
            state.writer = WriterUse::Lent;
        }
        let (reached, receiver) = watch::channel(Some(epoch.at(UNRECORDED)));
        let ignoring_reads = Guarantees::READ_YOUR_WRITES | Guarantees::MONOTONIC_WRITES;
        if op == Op::Write || !ignoring_reads.contains(self.replicas.guarantees) {
            state.loans.push((op, receiver));
        }
        Ok(Loan {
            link: Some(link),
            op,
            epoch,
            timeout: self.replicas.timeout,
            reached,
        })
    }

    async fn lend_primary(&self, state: &mut State, op: Op) -> Result<(Link, Epoch), SessionError> {
        let (link, primary) = self.replicas.connect_primary(op, &state.seen()).await?;
        if let Some(loss) = self.carry_over(state, &primary, &[op]).await {
            events::loss_reported(loss);
            return Err(loss.into());
        }
        Ok((link, primary.epoch))
    }

    /// Moves the session into the primary's epoch. Returns the loss of a position that `ops` need.
    /// Any other loss stays in the token, for a later call.
    ///
    /// If the session has an unknown position, `primary` must be a new status. Its end then covers
    /// that position, as far as the primary has it.
    async fn carry_over(&self, state: &mut State, primary: &Status, ops: &[Op]) -> Option<Loss> {
        if state.seen().iter().all(|&seen| seen <= primary.end()) {
            return None;
        }
        let needed = state.reportable(ops);
        // The state changes only at the end, because the caller can drop this future.
        let (mut session, mut reported) = self.place_session(state, primary, &needed).await;
        let mut unrecorded = emptied(&session);
        for write in positions(&state.unrecorded, BOTH) {
            match self.replicas.place(primary, write).await {
                Ok(index) => require(&mut session, primary.epoch.at(index)),
                Err(loss) if needed.contains(&write) => reported = reported.or(Some(loss)),
                Err(_) => require(&mut unrecorded, DOUBT),
            }
        }
        if reported.is_some() {
            // One report covers all losses. Later reads show all that has survived.
            session.forget(SHARD, DOUBT.epoch);
            unrecorded = emptied(&session);
        }
        if reported.is_some() || state.unknown.is_some() {
            require(&mut session, primary.end());
        }
        state.session = session;
        state.unrecorded = unrecorded;
        state.unknown = None;
        state.has_moved = true;
        reported
    }

    /// Returns `state.session` in the primary's epoch. Stops at the first loss of a `needed`
    /// position, and returns that loss too.
    async fn place_session(
        &self,
        state: &State,
        primary: &Status,
        needed: &[Position],
    ) -> (Session, Option<Loss>) {
        let seen = positions(&state.session, BOTH);
        if seen.iter().all(|&seen| seen <= primary.end()) {
            return (state.session.clone(), None);
        }
        let mut session = emptied(&state.session);
        for seen in seen {
            match self.replicas.place(primary, seen).await {
                Ok(index) => require(&mut session, primary.epoch.at(index)),
                // `DOUBT` can stand for a proven loss that waits for its report.
                Err(Loss::Possible) if !self.replicas.reports_possible_losses && seen != DOUBT => {
                    require(&mut session, primary.end());
                }
                Err(Loss::Possible) if self.has_expired(state, seen, primary) => {
                    events::doubt_expired();
                    require(&mut session, primary.end());
                }
                Err(loss) if needed.contains(&seen) => return (session, Some(loss)),
                Err(_) => require(&mut session, DOUBT),
            }
        }
        (session, None)
    }

    /// Whether a position comes from a token that has outlived its lifetime. A loss that waits for
    /// its report never expires.
    fn has_expired(&self, state: &State, seen: Position, primary: &Status) -> bool {
        // A token without a time is at least as old as the epoch that has replaced its own.
        let replaced_at = || {
            self.replicas
                .shared
                .lineage
                .lock()
                .first_seen(primary.epoch)
        };
        let changed_at = state.received.changed_at.or_else(replaced_at);
        let (Some(changed_at), Some(now)) = (changed_at, self.replicas.now()) else {
            return false;
        };
        let age = Duration::from_secs(now.saturating_sub(changed_at));
        seen != DOUBT && !state.has_changed() && age >= self.replicas.token_lifetime
    }

    /// Locks the state, and adds the positions of the connections that were lent.
    async fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().await;
        for at in (0..state.loans.len()).rev() {
            let (op, loan) = &mut state.loans[at];
            let has_ended = loan.has_changed().is_err();
            let reached = loan.wait_for(Option::is_some).await.map(|reached| *reached);
            let reached = reached.ok().flatten().unwrap_or(DOUBT);
            let is_recorded = reached.index != UNRECORDED;
            match op {
                Op::Read if is_recorded => state.session.observe_read(SHARD, reached),
                Op::Read => state.unknown = Some(Epoch(reached.epoch)),
                // A writer can read too.
                Op::Write if is_recorded => require(&mut state.session, reached),
                Op::Write => require(&mut state.unrecorded, reached),
            }
            if has_ended || is_recorded {
                state.loans.swap_remove(at);
            }
        }
        if (self.has_failed.load(Relaxed) || !self.replicas.reports_possible_losses)
            && let Some(write) = positions(&state.unrecorded, BOTH).pop()
        {
            // Nobody is told of a loss, but the user must still see an effect that has happened.
            state.unknown = Some(Epoch(write.epoch));
            state.unrecorded = emptied(&state.unrecorded);
        }
        state
    }
}

/// A session with the same guarantees that has seen nothing.
fn emptied(session: &Session) -> Session {
    session.clone().with_token(Token::new())
}

/// The positions that a server must have before these operations.
fn positions(session: &Session, ops: &[Op]) -> Vec<Position> {
    let of = |&op| session.requirement(op, SHARD).positions();
    ops.iter().flat_map(of).collect()
}
