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

/// The session of one user. Clones share it. An extractor of axum.
#[derive(Clone, Debug)]
pub struct PgSession {
    replicas: PgReplicas,
    state: Arc<Mutex<State>>,
    wrote_nothing: Arc<AtomicBool>,
}

#[derive(Debug)]
struct State {
    session: Session,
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
    /// Whether the handler has called [`PgSession::wrote_nothing`].
    pub(crate) wrote_nothing: bool,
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
        let received = Received::parse(self.guarantees, tokens);
        let state = State {
            session: received.session.clone(),
            received,
            loans: Vec::new(),
            has_moved: false,
            writer: WriterUse::None,
        };
        PgSession {
            replicas: self.clone(),
            state: Arc::new(Mutex::new(state)),
            wrote_nothing: Arc::default(),
        }
    }
}

impl State {
    fn has_changed(&self) -> bool {
        self.session.token() != self.received.session.token()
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
    pub async fn wrote(&self) {
        let mut state = self.state().await;
        let unrecorded = self.unrecorded();
        if !self.reach_primary(&mut state).await {
            require(&mut state.session, unrecorded);
        }
        state.has_moved = true;
    }

    /// Says that this request only reads, although its method can write, as a search or a GraphQL
    /// query by `POST` does. The layer then treats it like a `GET`, and its user stays on the
    /// standbys. A [`Writer`] and [`wrote`](Self::wrote) still count.
    pub fn wrote_nothing(&self) {
        self.wrote_nothing.store(true, Relaxed);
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
        token::text(state.session.token(), changed_at)
    }

    /// Ends a request. `can_write` says whether its method permits writes.
    ///
    /// A request that may have written takes the primary's position now, even after a `Writer`.
    /// That covers later writes on the program's own pool. It also covers the writes of the user's
    /// other requests that were answered meanwhile, whose token this one will replace.
    pub(crate) async fn finish(&self, can_write: bool) -> Finished {
        let wrote_nothing = self.wrote_nothing.load(Relaxed);
        let can_write = can_write && !wrote_nothing;
        let mut state = self.state().await;
        if can_write || state.has_moved {
            let unrecorded = self.unrecorded();
            // While the primary is down, a refused write must not keep the user from the standbys.
            let may_have_written = can_write && state.writer != WriterUse::Refused;
            if !self.reach_primary(&mut state).await && may_have_written {
                require(&mut state.session, unrecorded);
            }
        }
        Finished {
            token: self.text(&state),
            is_new: state.has_changed(),
            wrote_nothing,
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

    /// The position of a write whose real position is unknown.
    fn unrecorded(&self) -> Position {
        self.replicas.epoch().map_or(DOUBT, |it| it.at(UNRECORDED))
    }

    async fn lend(&self, op: Op) -> Result<Loan, SessionError> {
        let mut state = self.state().await;
        if op == Op::Write {
            state.writer = state.writer.max(WriterUse::Refused);
        }
        let needed = positions(&state.session, &[op]);
        let (link, epoch) = match op {
            Op::Write => self.lend_primary(&mut state, op, &needed).await?,
            Op::Read => match self.replicas.standby(&needed).await {
                Ok(found) => found,
                Err(miss) => {
                    let found = self.lend_primary(&mut state, op, &needed).await?;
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

    async fn lend_primary(
        &self,
        state: &mut State,
        op: Op,
        needed: &[Position],
    ) -> Result<(Link, Epoch), SessionError> {
        let seen = positions(&state.session, &[Op::Read, Op::Write]);
        let (link, primary) = self.replicas.connect_primary(op, &seen).await?;
        if let Some(loss) = self.carry_over(state, &primary, needed).await {
            events::loss_reported(loss);
            return Err(loss.into());
        }
        Ok((link, primary.epoch))
    }

    /// Moves the session into the primary's epoch. Returns the loss of a `needed` position. Any
    /// other loss stays in the token, for a later call.
    async fn carry_over(
        &self,
        state: &mut State,
        primary: &Status,
        needed: &[Position],
    ) -> Option<Loss> {
        let seen = positions(&state.session, &[Op::Read, Op::Write]);
        if seen.iter().all(|&seen| seen <= primary.end()) {
            return None;
        }
        // The state changes only at the end, because the caller can drop this future.
        let mut session = state.session.clone().with_token(Token::new());
        let mut reported = None;
        for seen in seen {
            match self.replicas.place(primary, seen).await {
                Ok(index) => require(&mut session, primary.epoch.at(index)),
                Err(Loss::Possible) if self.has_expired(state, seen, primary) => {
                    events::doubt_expired();
                    require(&mut session, primary.end());
                }
                Err(loss) if needed.contains(&seen) => {
                    // One report covers all losses. Later reads show all that has survived.
                    session.forget(SHARD, DOUBT.epoch);
                    require(&mut session, primary.end());
                    reported = Some(loss);
                    break;
                }
                Err(_) => require(&mut session, DOUBT),
            }
        }
        state.session = session;
        state.has_moved = true;
        reported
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
            match op {
                Op::Read => state.session.observe_read(SHARD, reached),
                // A writer can read too.
                Op::Write => require(&mut state.session, reached),
            }
            if has_ended || reached.index != UNRECORDED {
                state.loans.swap_remove(at);
            }
        }
        state
    }
}

/// The positions that a server must have before these operations.
fn positions(session: &Session, ops: &[Op]) -> Vec<Position> {
    let of = |&op| session.requirement(op, SHARD).positions();
    ops.iter().flat_map(of).collect()
}
