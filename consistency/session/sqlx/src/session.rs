//! What one user has written and read.

use std::sync::Arc;

use quorate_session::session::{Op, Position, Session, Token, WriteOrder};
use tokio::sync::{Mutex, MutexGuard, watch};

use crate::epoch::{DOUBT, Epoch, UNRECORDED};
use crate::loan::Loan;
use crate::status::Status;
use crate::{Guarantees, PgReplicas, Reader, SessionError, Writer};

/// PostgreSQL has one log.
const SHARD: u64 = 0;

/// A genuine token has about 30 bytes, and 30 more for each further epoch.
const MAX_TOKEN_BYTES: usize = 512;

/// The session of one user. Clones share it. An extractor of axum.
#[derive(Clone, Debug)]
pub struct PgSession {
    replicas: PgReplicas,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
pub(crate) struct State {
    session: Session,
    /// The connections whose last position the session lacks.
    loans: Vec<(Op, watch::Receiver<Option<Position>>)>,
    pub(crate) asked_for_writer: bool,
}

impl PgReplicas {
    /// Continues the session of a [token](PgSession::token). An empty text begins a new session.
    /// An invalid token is reported as [`SessionError::PossiblyLost`].
    pub fn session(&self, token: &str) -> PgSession {
        let session = Session::new(self.guarantees, WriteOrder::Everywhere);
        let mut session = session.expect("one log supports all guarantees");
        match (token.len() <= MAX_TOKEN_BYTES).then(|| token.parse::<Token>()) {
            Some(Ok(token)) if !token.is_coarsened() => session = session.with_token(token),
            _ if token.is_empty() => {}
            _ => require(&mut session, DOUBT),
        }
        let state = State {
            session,
            loans: Vec::new(),
            asked_for_writer: false,
        };
        PgSession {
            replicas: self.clone(),
            state: Arc::new(Mutex::new(state)),
        }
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
        let session = &mut self.state().await.session;
        let mut reached = self.replicas.epoch().map_or(DOUBT, |it| it.at(UNRECORDED));
        // No earlier status has `DOUBT`, so this gets a new one.
        let ask = self.replicas.primary(Op::Write, &[DOUBT]);
        if let Ok(Ok((_, primary))) = tokio::time::timeout(self.replicas.timeout, ask).await {
            self.carry_over(session, &primary, &[]);
            reached = primary.end();
        }
        require(session, reached);
    }

    /// The token for the user's next request. Send it also after an error.
    ///
    /// Drop each [`Writer`] first. Otherwise the token sends the next read to the primary.
    pub async fn token(&self) -> String {
        self.state().await.session.token().to_string()
    }

    async fn lend(&self, op: Op) -> Result<Loan, SessionError> {
        let mut state = self.state().await;
        state.asked_for_writer |= op == Op::Write;
        let needed = positions(&state.session, &[op]);
        let (link, epoch) = if op == Op::Read
            && let Some(found) = self.replicas.standby(&needed).await
        {
            found
        } else {
            let seen = positions(&state.session, &[Op::Read, Op::Write]);
            let (link, primary) = self.replicas.primary(op, &seen).await?;
            if let Some(loss) = self.carry_over(&mut state.session, &primary, &needed) {
                return Err(loss);
            }
            (link, primary.epoch)
        };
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

    /// Moves the session into the primary's epoch. Returns the loss of a `needed` position. Any
    /// other loss stays in the token, for a later call.
    fn carry_over(
        &self,
        session: &mut Session,
        primary: &Status,
        needed: &[Position],
    ) -> Option<SessionError> {
        let seen = positions(session, &[Op::Read, Op::Write]);
        if seen.iter().all(|&seen| seen <= primary.end()) {
            return None;
        }
        *session = session.clone().with_token(Token::new());
        for seen in seen {
            let followed = self.replicas.replayed(primary, Epoch(seen.epoch)).is_some();
            match primary.place(seen, followed) {
                Ok(index) => require(session, primary.epoch.at(index)),
                Err(loss) if needed.contains(&seen) => {
                    // One report covers all losses. Later reads show all that has survived.
                    session.forget(SHARD, DOUBT.epoch);
                    require(session, primary.end());
                    return Some(loss);
                }
                Err(_) => require(session, DOUBT),
            }
        }
        None
    }

    /// Locks the state, and adds the positions of the connections that were lent.
    pub(crate) async fn state(&self) -> MutexGuard<'_, State> {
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

/// Makes each guarantee of the session depend on `position`.
fn require(session: &mut Session, position: Position) {
    session.observe_read(SHARD, position);
    session.observe_write(SHARD, position);
}
