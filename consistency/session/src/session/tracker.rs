//! What a session has seen, and what it requires.

use super::{
    Admit, Guarantees, Lineage, MergeError, NeedsStore, Op, Placed, Position, Requirement, Token,
    WriteOrder,
};

/// Tracks what a session has read and written, and decides which replica may serve it.
///
/// Both ends use it. A client that chooses its replicas keeps one for the whole session. A server
/// creates one from the [`Token`] of each request, asks whether it may serve the request, records
/// the result, and sends the new token back. Both must use the same guarantees.
///
/// ```
/// use quorate_session::session::{Admit, Guarantees, Op, Session, Token, WriteOrder};
///
/// let new = || Session::new(Guarantees::CAUSAL, WriteOrder::WithinShard);
///
/// // A read of shard 0 arrives, with its token. This server has applied the log up to 19.
/// let mut session = new()?.with_token("2.AgAEAAIi".parse()?);
/// assert_eq!(session.admit(Op::Read, 0, 19), Admit::Serve);
/// session.observe_read(0, 19);
/// let answer = session.token().to_string();
///
/// // The leader has only applied index 18. If it appended the session's next write there, the write would come
/// // before something that the session has read.
/// let mut session = new()?.with_token(answer.parse()?);
/// assert_eq!(session.admit(Op::Write, 0, 18), Admit::Wait { until_index: 19 });
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Session {
    token: Token,
    guarantees: Guarantees,
    service: u64,
}

/// A session with [`Guarantees::READS`], which every store allows.
impl Default for Session {
    fn default() -> Self {
        Self {
            token: Token::new(),
            guarantees: Guarantees::READS,
            service: 0,
        }
    }
}

/// # Starting a session
impl Session {
    /// A session that has seen nothing.
    ///
    /// # Errors
    ///
    /// Fails if `guarantees` need the store, and `order` is [`WriteOrder::Unordered`].
    pub fn new(guarantees: Guarantees, order: WriteOrder) -> Result<Self, NeedsStore> {
        order.check(guarantees)?;
        Ok(Self {
            guarantees,
            ..Self::default()
        })
    }

    /// Replaces everything that the session has seen by the content of `token`.
    #[must_use]
    pub fn with_token(self, token: Token) -> Self {
        Self { token, ..self }
    }

    /// Selects the service to whose shards all other methods refer. The default is 0. The token
    /// keeps the entries of the other services.
    ///
    /// ```
    /// use quorate_session::session::{Admit, Op, Session};
    ///
    /// const ORDERS: u64 = 1;
    /// const INVOICES: u64 = 2;
    /// let mut session = Session::default().with_service(ORDERS);
    /// session.observe_write(0, 30);
    /// let mut session = session.with_service(INVOICES);
    /// session.observe_read(0, 5);
    /// assert_eq!(session.admit(Op::Read, 0, 10), Admit::Serve);
    /// let session = session.with_service(ORDERS);
    /// assert_eq!(session.admit(Op::Read, 0, 10), Admit::Wait { until_index: 30 });
    /// ```
    #[must_use]
    pub fn with_service(self, service: u64) -> Self {
        Self { service, ..self }
    }
}

/// # Serving a request
impl Session {
    /// Whether a replica that has applied the log of `shard` up to `have` may run an operation of
    /// this session.
    ///
    /// For a write, `have` is the end of the log to which the write will be appended.
    ///
    /// This method knows nothing of earlier epochs, so it reports [`Admit::EpochChanged`] after
    /// each failover. If the epochs of your store change, call [`admit_by`](Self::admit_by). If it
    /// splits or merges shards, you must.
    pub fn admit(&self, op: Op, shard: u64, have: impl Into<Position>) -> Admit {
        let have: Position = have.into();
        self.admit_by(op, &Lineage::new(shard, have.epoch), have.index)
    }

    /// Records a read of `shard` on a replica that had applied the log up to `at`.
    pub fn observe_read(&mut self, shard: u64, at: impl Into<Position>) {
        self.token.observe_read(self.service, shard, at.into());
    }

    /// Records a write to `shard` that was acknowledged at `at`.
    pub fn observe_write(&mut self, shard: u64, at: impl Into<Position>) {
        self.token.observe_write(self.service, shard, at.into());
    }

    /// What the session has seen. Send it with each request.
    pub const fn token(&self) -> &Token {
        &self.token
    }

    /// What the session has seen.
    pub fn into_token(self) -> Token {
        self.token
    }
}

/// # Combining and inspecting
impl Session {
    /// What a replica must have applied of `shard` before it runs `op` for this session.
    pub fn requirement(&self, op: Op, shard: u64) -> Requirement<'_> {
        self.token
            .requirement(self.service, shard, op, self.guarantees)
    }

    /// What must come before a write of this session, over all shards and services.
    ///
    /// A store that orders writes [everywhere](WriteOrder::Everywhere) stores this token with the
    /// write, and returns it to everyone who reads the write. For them it counts as something that
    /// they have read.
    ///
    /// ```
    /// use quorate_session::session::{Admit, Guarantees, Op, Session, WriteOrder};
    ///
    /// // Alice reads a question in shard 0, and answers it in shard 1.
    /// let mut alice = Session::new(Guarantees::CAUSAL, WriteOrder::Everywhere)?;
    /// alice.observe_read(0, 20);
    /// let stored_with_answer = alice.prerequisites();
    /// alice.observe_write(1, 8);
    ///
    /// // Bob reads the answer. A replica without the question cannot serve him any more.
    /// let mut bob = Session::new(Guarantees::CAUSAL, WriteOrder::Everywhere)?;
    /// bob.observe_read(1, 8);
    /// bob.merge(&stored_with_answer)?;
    /// assert_eq!(bob.admit(Op::Read, 0, 19), Admit::Wait { until_index: 20 });
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn prerequisites(&self) -> Token {
        self.token.prerequisites(self.guarantees)
    }

    /// Adds everything that another session has seen, or another connection of this one.
    ///
    /// # Errors
    ///
    /// Fails if the token would have more than [`Token::MAX_ENTRIES`] entries. The session is then
    /// unchanged.
    pub fn merge(&mut self, other: &Token) -> Result<(), MergeError> {
        self.token.merge(other)
    }

    /// The guarantees of the session.
    pub const fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    /// The selected [service](Self::with_service).
    pub const fn service(&self) -> u64 {
        self.service
    }
}

/// # Following failovers, splits and merges
impl Session {
    /// Like [`observe_read`](Self::observe_read), on a replica that knows the [`Lineage`] of its
    /// log.
    ///
    /// The session also records that the shard's ancestors have ended. Replicas of an ancestor that
    /// do not know this cannot serve the session any more, because they miss newer writes. Each
    /// ancestor takes one entry in the token, until you [drop](Token::drop_stable) it.
    ///
    /// ```
    /// use quorate_session::session::{Admit, Lineage, Op, Session};
    ///
    /// let parent = Lineage::new(0, 0);
    /// let child = Lineage::heir(1, 1, &[(&parent, 40)])?;
    /// let mut session = Session::default();
    /// session.observe_read_by(&child, 3);
    /// // The key has moved to the child, so the parent must not serve it.
    /// assert_eq!(session.admit_by(Op::Read, &parent, 40), Admit::Redirect);
    /// # Ok::<(), quorate_session::session::LineageError>(())
    /// ```
    pub fn observe_read_by(&mut self, lineage: &Lineage, index: u64) {
        self.observe_by(lineage, index, Self::observe_read);
    }

    /// Like [`observe_write`](Self::observe_write), on a replica that knows the [`Lineage`] of its
    /// log. See [`observe_read_by`](Self::observe_read_by).
    pub fn observe_write_by(&mut self, lineage: &Lineage, index: u64) {
        self.observe_by(lineage, index, Self::observe_write);
    }

    fn observe_by(&mut self, lineage: &Lineage, index: u64, observe: fn(&mut Self, u64, Position)) {
        observe(self, lineage.shard(), Position::new(lineage.epoch(), index));
        for (ancestor, end) in lineage.ancestors() {
            observe(self, ancestor, Position::new(end, 0));
        }
    }

    /// Converts entries of the shard's earlier epochs to its current epoch, so that the token needs
    /// only one entry for them. What was seen of its ancestors is added to that entry. Entries that
    /// were lost or are unknown stay, and so do the ancestors' own entries.
    ///
    /// Replicas that are still in an earlier epoch can then no longer serve the session, even if
    /// they have everything that it saw.
    ///
    /// ```
    /// use quorate_session::session::{Indexes, Lineage, Op, Position, Session};
    ///
    /// let mut session = Session::default();
    /// session.observe_write(0, 14);
    /// let mut shard = Lineage::new(0, 0);
    /// shard.failover(1, 15, Indexes::Continue)?;
    /// session.follow(&shard);
    /// assert!(session.requirement(Op::Read, 0).positions().eq([Position::new(1, 14)]));
    /// # Ok::<(), quorate_session::session::LineageError>(())
    /// ```
    pub fn follow(&mut self, lineage: &Lineage) {
        let to = lineage.shard();
        let ancestors = lineage.ancestors().map(|(ancestor, _)| ancestor);
        for from in core::iter::once(to).chain(ancestors) {
            self.token.carry(self.service, from, to, |seen| {
                match lineage.place(from, seen) {
                    Placed::At { index } => Some(Position::new(lineage.epoch(), index)),
                    Placed::Lost { .. } | Placed::Apart | Placed::Unknown => None,
                }
            });
        }
    }

    /// Continues without what the session saw in one epoch of a shard, after it was
    /// [lost](super::Admit::EpochChanged) or may have been lost.
    ///
    /// Only the application knows what that means: it may have to place an order again. Call
    /// [`follow`](Self::follow) first, to keep what was not lost.
    pub fn forget(&mut self, shard: u64, epoch: u64) {
        self.token.forget(self.service, shard, epoch);
    }
}
