//! Which guarantees a session has, and who must provide them.

use core::fmt;
use core::ops::BitOr;

use crate::Guarantee;
use thiserror::Error;

/// The next operation of a session.
///
/// ```
/// use quorate_session::session::{Op, Session};
///
/// let mut session = Session::default();
/// session.observe_write(0, 17);
/// assert!(!session.requirement(Op::Read, 0).is_nothing());
/// // By default, a session has no guarantees about the order of its writes.
/// assert!(session.requirement(Op::Write, 0).is_nothing());
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum Op {
    Read,
    /// An operation that reads and writes in one step must meet the requirements of both.
    Write,
}

impl Op {
    /// The guarantee that concerns earlier reads of the session, and the one that concerns earlier
    /// writes.
    pub(super) const fn guarantees(self) -> (Guarantees, Guarantees) {
        match self {
            Self::Read => (Guarantees::MONOTONIC_READS, Guarantees::READ_YOUR_WRITES),
            Self::Write => (
                Guarantees::WRITES_FOLLOW_READS,
                Guarantees::MONOTONIC_WRITES,
            ),
        }
    }
}

/// A set of session guarantees (Terry et al., "Session Guarantees for Weakly Consistent Replicated
/// Data", 1994, §3).
///
/// ```
/// use quorate_session::Guarantee;
/// use quorate_session::session::Guarantees;
///
/// let wanted = Guarantees::READ_YOUR_WRITES | Guarantees::MONOTONIC_WRITES;
/// assert!(Guarantees::PRAM.contains(wanted) && !Guarantees::READS.contains(wanted));
/// // A client can provide the first one by choosing its replicas. The second one needs the store.
/// assert_eq!(wanted.by_client_alone(), Guarantee::ReadYourWrites.into());
/// assert_eq!(wanted.by_store(), Guarantee::MonotonicWrites.into());
/// assert_eq!(wanted.to_string(), "read your writes, monotonic writes");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub struct Guarantees(u8);

const ALL: [Guarantee; 4] = [
    Guarantee::ReadYourWrites,
    Guarantee::MonotonicReads,
    Guarantee::MonotonicWrites,
    Guarantee::WritesFollowReads,
];

impl Guarantees {
    /// No guarantee.
    pub const NONE: Self = Self(0);
    /// A read shows all earlier writes of the session.
    pub const READ_YOUR_WRITES: Self = Self::of(&[Guarantee::ReadYourWrites]);
    /// A read shows everything that earlier reads of the session showed.
    pub const MONOTONIC_READS: Self = Self::of(&[Guarantee::MonotonicReads]);
    /// Everybody sees the session's writes in the order in which it made them.
    pub const MONOTONIC_WRITES: Self = Self::of(&[Guarantee::MonotonicWrites]);
    /// Everybody who sees a write of the session also sees what the session had read before that
    /// write.
    pub const WRITES_FOLLOW_READS: Self = Self::of(&[Guarantee::WritesFollowReads]);
    /// Read your writes and monotonic reads. A client can provide these without help from the
    /// store.
    pub const READS: Self = Self::of(&[Guarantee::ReadYourWrites, Guarantee::MonotonicReads]);
    /// All guarantees except writes follow reads: everybody sees each session's operations in their
    /// order. Known as pipelined RAM (Lipton and Sandberg, 1988) or FIFO consistency.
    pub const PRAM: Self = Self::READS.with(Self::MONOTONIC_WRITES);
    /// All four guarantees. Together they are causal consistency (Brzeziński, Sobaniec and
    /// Wawrzyniak, "From session causality to causal consistency", 2004).
    pub const CAUSAL: Self = Self::PRAM.with(Self::WRITES_FOLLOW_READS);

    /// A set of these guarantees.
    pub const fn of(guarantees: &[Guarantee]) -> Self {
        let mut set = Self::NONE;
        let mut left = guarantees;
        while let [first, rest @ ..] = left {
            set.0 |= 1 << *first as u8;
            left = rest;
        }
        set
    }

    /// The union of both sets.
    #[must_use]
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// This set without the guarantees of `other`.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether this set has all guarantees of `other`.
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The guarantees that a client can provide alone, by refusing answers from replicas that are
    /// behind.
    #[must_use]
    pub const fn by_client_alone(self) -> Self {
        Self(self.0 & Self::READS.0)
    }

    /// The guarantees that need the store. They concern the order in which others see the session's
    /// writes, and a client cannot control in which order replicas apply writes.
    #[must_use]
    pub const fn by_store(self) -> Self {
        self.without(Self::READS)
    }

    /// The guarantees in this set.
    pub fn iter(self) -> impl Iterator<Item = Guarantee> {
        let all = ALL.into_iter();
        all.filter(move |&guarantee| self.contains(guarantee.into()))
    }
}

impl From<Guarantee> for Guarantees {
    fn from(guarantee: Guarantee) -> Self {
        Self::of(&[guarantee])
    }
}

impl BitOr for Guarantees {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        self.with(other)
    }
}

impl fmt::Display for Guarantees {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("none");
        }
        for (at, guarantee) in self.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            write!(f, "{comma}{guarantee}")?;
        }
        Ok(())
    }
}

/// How the store orders writes. [Monotonic writes](Guarantees::MONOTONIC_WRITES) and
/// [writes follow reads](Guarantees::WRITES_FOLLOW_READS) need the store's help.
///
/// ```
/// use quorate_session::session::{Guarantees, NeedsStore, Session, WriteOrder};
///
/// // If replicas exchange writes in any order, others may see two writes of a session in reverse.
/// assert_eq!(
///     Session::new(Guarantees::CAUSAL, WriteOrder::Unordered),
///     Err(NeedsStore { guarantees: Guarantees::CAUSAL.by_store() })
/// );
/// assert!(Session::new(Guarantees::CAUSAL, WriteOrder::WithinShard).is_ok());
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum WriteOrder {
    /// The order is unknown. A session can have at most [`Guarantees::READS`].
    #[default]
    Unordered,
    /// Each shard has one log, and all replicas apply it in order. Before the store appends a
    /// write, it checks the session's [`requirement`](super::Session::requirement) against that
    /// log.
    ///
    /// Monotonic writes and writes follow reads then hold **within each shard**. Writes to
    /// different shards can become visible in any order.
    WithinShard,
    /// Like `WithinShard`, and also across shards: the store keeps the
    /// [prerequisites](super::Session::prerequisites) of each write. Either no replica applies the
    /// write before its prerequisites, or everyone who reads the write also gets the prerequisites
    /// and [merges](super::Session::merge) them into the session.
    ///
    /// A store with a single log meets this without further work. A store without a leader has
    /// [its own rules](super::VectorSession#what-the-store-must-do).
    Everywhere,
}

impl WriteOrder {
    pub(super) fn check(self, wanted: Guarantees) -> Result<(), NeedsStore> {
        let guarantees = wanted.by_store();
        if self == Self::Unordered && !guarantees.is_empty() {
            return Err(NeedsStore { guarantees });
        }
        Ok(())
    }
}

/// A session cannot have these guarantees, because they depend on the store and its [`WriteOrder`]
/// is unknown.
///
/// ```
/// use quorate_session::session::{Guarantees, Session, WriteOrder};
///
/// let error = Session::new(Guarantees::PRAM, WriteOrder::Unordered).unwrap_err();
/// assert_eq!(
///     error.to_string(),
///     "a client cannot provide monotonic writes alone. Pass the WriteOrder of the store, or use \
///      Guarantees::READS"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[error(
    "a client cannot provide {guarantees} alone. Pass the WriteOrder of the store, or use \
     Guarantees::READS"
)]
pub struct NeedsStore {
    /// The guarantees that need the store.
    pub guarantees: Guarantees,
}
