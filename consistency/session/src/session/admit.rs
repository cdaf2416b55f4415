//! Decides whether a replica may serve a session.

use super::{Lineage, Op, Placed, Position, Session};

/// Whether a replica may run an operation of a session. Returned by [`Session::admit`].
///
/// ```
/// use quorate_session::session::{Admit, Op, Position, Session};
///
/// let mut session = Session::default();
/// session.observe_write(0, 500);
/// let admit = |position| session.admit(Op::Read, 0, position);
/// assert_eq!(admit(Position::new(0, 620)), Admit::Serve);
/// assert_eq!(admit(Position::new(0, 480)), Admit::Wait { until_index: 500 });
///
/// // A replica that was restored from a backup is in epoch 1. Nobody knows whether the backup has the write.
/// let seen = Position::new(0, 500);
/// assert_eq!(admit(Position::new(1, 700)), Admit::EpochChanged { shard: 0, seen, kept: None });
///
/// // After a read in epoch 1, replicas that are still in epoch 0 cannot serve the session.
/// session.observe_read(0, Position::new(1, 1));
/// assert_eq!(session.admit(Op::Read, 0, 999), Admit::Redirect);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[must_use = "running an operation that was not admitted can break the session's guarantees"]
pub enum Admit {
    /// The replica has everything that the session requires.
    Serve,
    /// The replica is behind. Try again after it has applied this index, or ask another replica.
    Wait {
        /// The lowest sufficient index, in the replica's own epoch.
        until_index: u64,
    },
    /// Waiting does not help: the replica is in an earlier epoch than the session, or the token no
    /// longer knows what the session saw. Send the request to a replica that is certain to be
    /// current, for a linearizable read.
    Redirect,
    /// The log that the session saw has ended, and its last part was lost or may have been lost.
    ///
    /// Only the application can decide to continue without that part. It then calls
    /// [`Session::forget`].
    EpochChanged {
        /// The shard in which the session saw it: the requested one, or one of its ancestors.
        shard: u64,
        /// What the session saw.
        seen: Position,
        /// The last index of that epoch that was kept. It is lower than `seen`. `None` if it is
        /// unknown.
        kept: Option<u64>,
    },
}

impl Admit {
    /// Whether the replica may run the operation.
    pub const fn is_serve(self) -> bool {
        matches!(self, Self::Serve)
    }

    /// Combines the answers for two positions that are both required.
    ///
    /// `Redirect` wins, because a replica in an earlier epoch may not know of a loss that a current
    /// one would report.
    fn and(self, other: Self) -> Self {
        let severity = |admit| match admit {
            Self::Serve => (0, 0),
            Self::Wait { until_index } => (1, until_index),
            Self::EpochChanged { kept: None, .. } => (2, 0),
            Self::EpochChanged { kept: Some(_), .. } => (3, 0),
            Self::Redirect => (4, 0),
        };
        if severity(other) > severity(self) {
            other
        } else {
            self
        }
    }
}

/// # Serving a request after a failover, split or merge
impl Session {
    /// Like [`admit`](Self::admit), for a replica that knows the [`Lineage`] of its log and has
    /// applied it up to `index`.
    ///
    /// ```
    /// use quorate_session::session::{Admit, Indexes, Lineage, Op, Position, Session};
    ///
    /// let mut session = Session::default();
    /// session.observe_write(0, 14);
    /// // A replica that had applied index 15 became the leader.
    /// let mut shard = Lineage::new(0, 0);
    /// shard.failover(1, 15, Indexes::Continue)?;
    /// assert_eq!(session.admit_by(Op::Read, &shard, 12), Admit::Wait { until_index: 14 });
    /// assert_eq!(session.admit_by(Op::Read, &shard, 14), Admit::Serve);
    ///
    /// // Writes after index 15 were lost.
    /// session.observe_write(0, 17);
    /// let lost = Admit::EpochChanged { shard: 0, seen: Position::new(0, 17), kept: Some(15) };
    /// assert_eq!(session.admit_by(Op::Read, &shard, 30), lost);
    /// session.forget(0, 0);
    /// assert_eq!(session.admit_by(Op::Read, &shard, 30), Admit::Serve);
    /// # Ok::<(), quorate_session::session::LineageError>(())
    /// ```
    pub fn admit_by(&self, op: Op, lineage: &Lineage, index: u64) -> Admit {
        let mut admit = self.admit_shard(op, lineage, lineage.shard(), index);
        for (ancestor, _) in lineage.ancestors() {
            admit = admit.and(self.admit_shard(op, lineage, ancestor, index));
        }
        admit
    }

    /// Checks only what the session saw of `shard`: the lineage's own shard, or an ancestor.
    fn admit_shard(&self, op: Op, lineage: &Lineage, shard: u64, index: u64) -> Admit {
        let required = self.requirement(op, shard);
        if required.is_anything() {
            return Admit::Redirect;
        }
        let mut admit = Admit::Serve;
        for seen in required.positions() {
            admit = admit.and(match lineage.place(shard, seen) {
                Placed::Apart => Admit::Serve,
                Placed::At { index: at } if at <= index => Admit::Serve,
                Placed::At { index: at } => Admit::Wait { until_index: at },
                Placed::Lost { kept } => Admit::EpochChanged {
                    shard,
                    seen,
                    kept: Some(kept),
                },
                // The replica has not heard of the session's epoch.
                Placed::Unknown if shard == lineage.shard() && seen.epoch > lineage.epoch() => {
                    Admit::Redirect
                }
                Placed::Unknown => Admit::EpochChanged {
                    shard,
                    seen,
                    kept: None,
                },
            });
        }
        admit
    }
}
