//! Session guarantees over version vectors.

mod token;

pub use token::{VectorToken, VectorTokenError};

use alloc::vec::Vec;

use quorate_clocks::{Dot, DotRange, VersionVector};

use super::{Guarantees, NeedsStore, Op, WriteOrder};

/// Decides which replica may serve a session, in a store where every replica accepts writes.
///
/// The session keeps two version vectors: the writes that it has read, and those that it has made
/// (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", 1994). A replica may
/// serve it if the replica's own vector includes those that the guarantees require:
///
/// | Guarantee | Checked before | The replica must have |
/// |---|---|---|
/// | read your writes | a read | the session's writes |
/// | monotonic reads | a read | the writes that the session has read |
/// | monotonic writes | a write | the session's writes |
/// | writes follow reads | a write | the writes that the session has read |
///
/// As with a [`Session`](super::Session), a client can keep it, or a server can create one from the
/// token of each request.
///
/// ```
/// use quorate_session::session::{Guarantees, Op, VectorSession, WriteOrder};
/// use quorate_session::{Actor, Incarnation, NodeId, VersionVector};
///
/// let new = || VectorSession::new(Guarantees::CAUSAL, WriteOrder::Everywhere);
/// let me = Actor::new(NodeId(1), Incarnation(1));
/// let mut here = VersionVector::new();
/// let mut there = VersionVector::new();
///
/// // One replica accepts a write. It saves the write with its vector, and then answers.
/// let mut session = new()?;
/// assert!(session.admit(Op::Write, &here).is_serve());
/// session.observe_write(here.increment(me)?);
/// let header = session.token().to_string();
///
/// // Another replica can serve the next read only after it has applied that write.
/// let mut session = new()?.with_token(header.parse()?);
/// assert!(!session.admit(Op::Read, &there).is_serve());
/// there.merge(&here);
/// assert!(session.admit(Op::Read, &there).is_serve());
/// session.observe_read(&there);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # What the store must do
///
/// Each replica numbers its writes, **including deletes**, with one counter for all keys. Its
/// vector includes exactly the writes that it has applied, so it applies each actor's writes
/// without gaps. The context of a `DottedSet` is not such a vector: it covers one key, and counts
/// no deletes. A replica saves its vector with its data before it answers or sends either. If it
/// loses that state, it copies a peer's before it serves, and continues as a new
/// [incarnation](quorate_clocks::Actor#restarts). A store that drops tombstones has
/// [stricter rules](quorate_clocks::DottedSet#forgetting-a-deleted-key).
///
/// That suffices for [`Guarantees::READS`]. The other two guarantees need two more rules. Call the
/// writes that a replica had applied when it accepted a write the *predecessors* of that write.
///
/// 1. **No replica shows a write without its predecessors.** Merge all changes of a peer in one
///    atomic step, or deliver writes with a `CausalBroadcast`. Read repair of single keys breaks
///    this rule.
/// 2. **A write never loses a conflict against a predecessor.** Use a `DottedSet`, or Lamport or
///    hybrid stamps. Wall clocks break this rule.
///
/// Declare these rules with [`WriteOrder::Everywhere`]. If each shard has its own vectors, use
/// [`WriteOrder::WithinShard`], and one session for each shard.
///
/// With a `DottedSet`, choose [`Guarantees::CAUSAL`]. Without writes follow reads, a client's
/// context can remove values on a replica whose vector lacks the writes that replaced them.
///
/// The example `leaderless_store` of `quorate-consistency` is such a store.
///
/// # Limits
///
/// If the only replica that has a required write is down, no replica can serve the session. Limit
/// the wait. Only the application can decide to continue without that write, in a new session.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct VectorSession {
    token: VectorToken,
    guarantees: Guarantees,
}

/// A session with [`Guarantees::READS`].
impl Default for VectorSession {
    fn default() -> Self {
        Self {
            token: VectorToken::new(),
            guarantees: Guarantees::READS,
        }
    }
}

/// # Starting a session
impl VectorSession {
    /// A session that has seen nothing.
    ///
    /// # Errors
    ///
    /// Fails if `guarantees` [need the store](Self#what-the-store-must-do), and `order` is
    /// [`WriteOrder::Unordered`].
    pub fn new(guarantees: Guarantees, order: WriteOrder) -> Result<Self, NeedsStore> {
        order.check(guarantees)?;
        let token = VectorToken::new();
        Ok(Self { token, guarantees })
    }

    /// Replaces everything that the session has seen by the content of `token`.
    #[must_use]
    pub fn with_token(self, token: VectorToken) -> Self {
        Self { token, ..self }
    }
}

/// # Serving a request
impl VectorSession {
    /// Whether a replica that has `applied` these writes may run an operation of this session.
    pub fn admit(&self, op: Op, applied: &VersionVector) -> VectorAdmit {
        if self.required(op).all(|it| applied.includes(it)) {
            return VectorAdmit::Serve;
        }
        let lacks = |(actor, last)| DotRange::new(actor, applied.get(actor).checked_add(1)?, last);
        let missing = self.requirement(op).iter().filter_map(lacks).collect();
        VectorAdmit::Wait { missing }
    }

    /// Records a read on a replica that had `applied` these writes, even if it found no value.
    ///
    /// Take the vector together with the data, or after it. If a read combines the answers of
    /// several replicas, record the vector of each.
    pub fn observe_read(&mut self, applied: &VersionVector) {
        self.token.read.merge(applied);
    }

    /// Records an acknowledged write or delete, by its event in the replica's vector.
    pub fn observe_write(&mut self, write: Dot) {
        self.token.written.observe(write);
    }

    /// What the session has seen. Send it with each request, and save it to survive a restart.
    pub const fn token(&self) -> &VectorToken {
        &self.token
    }
}

/// # Combining and inspecting
impl VectorSession {
    /// Adds everything that another session has seen, or another connection of this one. The order
    /// of merges does not matter.
    pub fn merge(&mut self, other: &VectorToken) {
        self.token.read.merge(&other.read);
        self.token.written.merge(&other.written);
    }

    /// The writes that a replica must have applied before it runs `op` for this session.
    pub fn requirement(&self, op: Op) -> VersionVector {
        let mut required = VersionVector::new();
        self.required(op).for_each(|it| required.merge(it));
        required
    }

    /// The vectors of the token that the guarantees require for `op`.
    fn required(&self, op: Op) -> impl Iterator<Item = &VersionVector> {
        let (after_reads, after_writes) = op.guarantees();
        let VectorToken { read, written } = &self.token;
        let read = self.guarantees.contains(after_reads).then_some(read);
        let written = self.guarantees.contains(after_writes).then_some(written);
        read.into_iter().chain(written)
    }

    /// What the session has seen.
    pub fn into_token(self) -> VectorToken {
        self.token
    }

    /// The guarantees of the session.
    pub const fn guarantees(&self) -> Guarantees {
        self.guarantees
    }
}

/// Whether a replica may run an operation of a session. Returned by [`VectorSession::admit`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[must_use = "running an operation that was not admitted can break the session's guarantees"]
#[non_exhaustive]
pub enum VectorAdmit {
    /// The replica has everything that the session requires.
    Serve,
    /// The replica is behind. Retry after it has caught up, or ask another replica.
    Wait {
        /// The required writes that the replica lacks, ascending by actor.
        missing: Vec<DotRange>,
    },
}

impl VectorAdmit {
    /// Whether the replica may run the operation.
    pub const fn is_serve(&self) -> bool {
        matches!(self, Self::Serve)
    }
}
