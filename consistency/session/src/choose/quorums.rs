//! What read and write quorums guarantee.

use core::fmt;

use thiserror::Error;

use super::{ConsistencyModel, Models};

/// The numbers of a store that keeps each value on N replicas, and waits for R of them on each read
/// and W on each write.
///
/// R + W > N guarantees that each read asks a replica that has each earlier acknowledged write. It
/// does **not** guarantee more: which models follow also depends on how the store orders versions,
/// see [`models`](Self::models).
///
/// ```
/// use quorate_session::choose::{ConsistencyModel::*, Quorums, Registers};
///
/// let majorities = Quorums::new(3, 2, 2)?;
/// assert!(majorities.reads_meet_writes());
/// assert_eq!((majorities.reads_survive(), majorities.writes_survive()), (1, 1));
///
/// // Cassandra with QUORUM: the highest timestamp wins, so a write can be lost to a fast clock.
/// assert!(!majorities.models(Registers::LastWriteWins).contains(ReadYourWrites));
/// // Versions from a quorum, and reads that write back what they found.
/// assert!(majorities.models(Registers::WriteBack).contains(Linearizable));
///
/// // With R = W = 1, how often does a read miss the newest write?
/// let one = Quorums::new(3, 1, 1)?;
/// assert!((one.chance_of_missing(1).unwrap() - 2.0 / 3.0).abs() < 1e-9);
/// # Ok::<(), quorate_session::choose::QuorumError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Quorums {
    replicas: u32,
    reads: u32,
    writes: u32,
    is_sloppy: bool,
}

/// How a quorum store orders the writes to a register.
///
/// ```
/// use quorate_session::choose::{ConsistencyModel::*, Quorums, Registers};
///
/// // Without write-back, one reader can see an unfinished write, and the next reader can miss it.
/// let quorums = Quorums::new(5, 3, 3)?;
/// let plain = quorums.models(Registers::Versioned);
/// assert!(plain.contains(ReadYourWrites) && !plain.contains(MonotonicReads));
/// # Ok::<(), quorate_session::choose::QuorumError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Registers {
    /// Each write has the timestamp of its writer's clock, and the highest wins. Writes of a slow
    /// clock are lost.
    LastWriteWins,
    /// A write first reads the versions of R replicas and uses a higher one. A read returns the
    /// newest of R answers. This is the *regular* register with several writers (Shao et al.,
    /// "Multiwriter Consistency Conditions for Shared Memory Registers", SIAM J. Comput. 40(1),
    /// 2011).
    Versioned,
    /// Like `Versioned`, and a read returns only after W replicas have the value that it found
    /// (Attiya, Bar-Noy and Dolev, J. ACM 42(1), 1995; for several writers Lynch and Shvartsman,
    /// FTCS 1997).
    WriteBack,
}

impl Quorums {
    /// A store with N = `replicas`, R = `reads` and W = `writes`.
    ///
    /// # Errors
    ///
    /// Fails if `reads` or `writes` is 0 or above `replicas`.
    pub const fn new(replicas: u32, reads: u32, writes: u32) -> Result<Self, QuorumError> {
        if reads == 0 || reads > replicas {
            return Err(QuorumError::Reads { reads, replicas });
        }
        if writes == 0 || writes > replicas {
            return Err(QuorumError::Writes { writes, replicas });
        }
        Ok(Self {
            replicas,
            reads,
            writes,
            is_sloppy: false,
        })
    }

    /// Uses sloppy quorums: other nodes accept writes for replicas that are unreachable, and hand
    /// them over later (DeCandia et al., "Dynamo", SOSP 2007, section 4.6). Writes continue in any
    /// partition, but quorums do not overlap.
    #[must_use]
    pub const fn sloppy(mut self) -> Self {
        self.is_sloppy = true;
        self
    }

    /// Whether each read asks at least one replica that has each earlier acknowledged write: R +
    /// W > N, and not sloppy.
    pub const fn reads_meet_writes(self) -> bool {
        !self.is_sloppy && self.reads as u64 + self.writes as u64 > self.replicas as u64
    }

    /// Whether any two writes share a replica, which can tell their order: 2 W > N, and not sloppy.
    pub const fn writes_meet_writes(self) -> bool {
        !self.is_sloppy && 2 * self.writes as u64 > self.replicas as u64
    }

    /// The number of replicas that can fail while reads continue.
    pub const fn reads_survive(self) -> u32 {
        self.replicas - self.reads
    }

    /// The number of replicas that can fail while writes continue. Sloppy quorums tolerate all.
    pub const fn writes_survive(self) -> u32 {
        if self.is_sloppy {
            return self.replicas;
        }
        self.replicas - self.writes
    }

    /// Whether a client that reaches this many replicas can read.
    pub const fn can_read(self, reached: u32) -> bool {
        reached >= self.reads
    }

    /// Whether a client that reaches this many replicas can write.
    pub const fn can_write(self, reached: u32) -> bool {
        self.is_sloppy || reached >= self.writes
    }

    /// The models that a single register provides, if it is only read and written, without
    /// compare-and-set.
    pub const fn models(self, registers: Registers) -> Models {
        if !self.reads_meet_writes() {
            return Models::of(&[ConsistencyModel::Eventual]);
        }
        match registers {
            Registers::LastWriteWins => Models::of(&[ConsistencyModel::Eventual]),
            // A read sees all writes that were acknowledged before it began, and so does the
            // version query of a write. But an unfinished write may be on one replica only: after
            // one read has seen it, the next read need not ask that replica.
            Registers::Versioned => Models::of(&[
                ConsistencyModel::BoundedStaleness,
                ConsistencyModel::ReadYourWrites,
                ConsistencyModel::MonotonicWrites,
            ]),
            Registers::WriteBack => Models::of(&[ConsistencyModel::Linearizable]),
        }
    }

    /// The probability that a read misses all of the `versions` newest writes, if every read and
    /// write chooses its replicas at random and nothing else spreads the writes. That makes it an
    /// upper bound. It is 0 if quorums overlap, and `None` for sloppy quorums.
    ///
    /// Bailis et al., "Probabilistically Bounded Staleness for Practical Partial Quorums" (VLDB
    /// 2012), equations 1 and 2.
    pub fn chance_of_missing(self, versions: u32) -> Option<f64> {
        if self.is_sloppy {
            return None;
        }
        if self.reads_meet_writes() {
            return Some(if versions == 0 { 1.0 } else { 0.0 });
        }
        // The probability that none of the R replicas has the write.
        let without = self.replicas - self.writes;
        let mut missing_one = 1.0;
        for asked in 0..self.reads {
            missing_one *=
                f64::from(without.saturating_sub(asked)) / f64::from(self.replicas - asked);
        }
        let mut chance = 1.0;
        let mut square = missing_one;
        let mut left = versions;
        while left > 0 {
            if left % 2 == 1 {
                chance *= square;
            }
            square *= square;
            left /= 2;
        }
        Some(chance)
    }
}

impl fmt::Display for Quorums {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sloppy = if self.is_sloppy { ", sloppy" } else { "" };
        write!(
            f,
            "N={} R={} W={}{sloppy}",
            self.replicas, self.reads, self.writes
        )
    }
}

/// Why the numbers of a quorum are impossible.
///
/// ```
/// use quorate_session::choose::Quorums;
///
/// assert_eq!(
///     Quorums::new(3, 4, 2).unwrap_err().to_string(),
///     "reads cannot wait for 4 of 3 replicas. Set R from 1 to N"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum QuorumError {
    /// R is 0 or above N.
    #[error("reads cannot wait for {reads} of {replicas} replicas. Set R from 1 to N")]
    Reads { reads: u32, replicas: u32 },
    /// W is 0 or above N.
    #[error("writes cannot wait for {writes} of {replicas} replicas. Set W from 1 to N")]
    Writes { writes: u32, replicas: u32 },
}
