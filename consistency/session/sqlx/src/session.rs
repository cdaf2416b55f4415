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
struct State {
    session: Session,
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
    pub(crate) token: Token,
    /// False if the request has at most raised the read position.
    pub(crate) has_moved: bool,
}

impl PgReplicas {
    /// Continues the session of a [token](PgSession::token). An empty text begins a new session.
    /// An invalid token is reported as [`SessionError::PossiblyLost`].
    pub fn session(&self, token: &str) -> PgSession {
        self.resume(self.parse(&[token]))
    }

    /// A session that has seen everything in these tokens.
    pub(crate) fn parse(&self, tokens: &[impl AsRef<str>]) -> Session {
        let session = Session::new(self.guarantees, WriteOrder::Everywhere);
        let mut session = session.expect("one log supports all guarantees");
        for text in tokens.iter().map(AsRef::as_ref) {
            let token = (text.len() <= MAX_TOKEN_BYTES).then(|| text.parse::<Token>());
            let token = token.and_then(Result::ok).filter(|it| !it.is_coarsened());
            let is_merged = token.is_some_and(|token| session.merge(&token).is_ok());
            if !is_merged && !text.is_empty() {
                require(&mut session, DOUBT);
            }
        }
        session
    }

    pub(crate) fn resume(&self, session: Session) -> PgSession {
        let state = State {
            session,
            loans: Vec::new(),
            has_moved: false,
            writer: WriterUse::None,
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
        let mut state = self.state().await;
        let unrecorded = self.unrecorded();
        if !self.reach_primary(&mut state).await {
            require(&mut state.session, unrecorded);
        }
        state.has_moved = true;
    }

    /// The token for the user's next request. Send it also after an error.
    ///
    /// Drop each [`Writer`] first. Otherwise the token sends the next read to the primary.
    pub async fn token(&self) -> String {
        self.state().await.session.token().to_string()
    }

    /// Ends a request. `can_write` says whether its method permits writes.
    ///
    /// A request that may have written takes the primary's position now, even after a `Writer`.
    /// That covers later writes on the program's own pool. It also covers the writes of the user's
    /// other requests that were answered meanwhile, whose token this one will replace.
    pub(crate) async fn finish(&self, can_write: bool) -> Finished {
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
            token: state.session.token().clone(),
            has_moved: can_write || state.has_moved,
        }
    }

    /// Requires the primary's current position. Returns false if the primary does not tell it.
    async fn reach_primary(&self, state: &mut State) -> bool {
        // No earlier status has `DOUBT`, so this gets a new one.
        let ask = self.replicas.primary(Op::Write, &[DOUBT]);
        let Ok(Ok((_, primary))) = tokio::time::timeout(self.replicas.timeout, ask).await else {
            return false;
        };
        self.carry_over(state, &primary, &[]);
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
        let (link, epoch) = if op == Op::Read
            && let Some(found) = self.replicas.standby(&needed).await
        {
            found
        } else {
            let seen = positions(&state.session, &[Op::Read, Op::Write]);
            let (link, primary) = self.replicas.primary(op, &seen).await?;
            if let Some(loss) = self.carry_over(&mut state, &primary, &needed) {
                return Err(loss);
            }
            (link, primary.epoch)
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

    /// Moves the session into the primary's epoch. Returns the loss of a `needed` position. Any
    /// other loss stays in the token, for a later call.
    fn carry_over(
        &self,
        state: &mut State,
        primary: &Status,
        needed: &[Position],
    ) -> Option<SessionError> {
        let session = &mut state.session;
        let seen = positions(session, &[Op::Read, Op::Write]);
        if seen.iter().all(|&seen| seen <= primary.end()) {
            return None;
        }
        state.has_moved = true;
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

/// Makes each guarantee of the session depend on `position`.
fn require(session: &mut Session, position: Position) {
    session.observe_read(SHARD, position);
    session.observe_write(SHARD, position);
}
