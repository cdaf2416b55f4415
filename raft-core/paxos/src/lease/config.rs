//! The settings of a lease.

use core::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::QuorumSet;

/// The settings of one node. Use the same on every node, except for `id`.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::NodeId;
/// use quorate_paxos::lease::Config;
///
/// let mut config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
/// config.term = Duration::from_secs(10);
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// This node. It must be one of the voters.
    pub id: NodeId,
    /// The nodes that grant the lease, and may hold it.
    pub voters: QuorumSet,
    /// How long a lease lasts without a renewal. Default: 5 s.
    ///
    /// If the holder crashes, no other node can hold the lease for up to this time. Equally long, a
    /// restarted node does not vote.
    pub term: Duration,
    /// The time before an unanswered request is sent again, and before a candidate that was refused
    /// tries again. The machine adds a random part of up to the same length. Default: 200 ms. Use
    /// at least two round trips, and at most a tenth of `term`.
    pub retry: Duration,
    /// The maximum error of a node's clock rate, in parts per million. Default: 100,000, which is
    /// 10 %, because NTP clients slew a clock by up to 8 %. The holder then uses 82 % of a term.
    pub clock_drift_ppm: u32,
}

impl Config {
    /// Default settings, where a majority of `voters` grants the lease. For weights and zones, set
    /// [`voters`](Self::voters).
    pub fn new(id: NodeId, voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            id,
            // An invalid list becomes an empty one, which `PaxosLease::new` refuses.
            voters: QuorumSet::majority(voters).unwrap_or_default(),
            term: Duration::from_secs(5),
            retry: Duration::from_millis(200),
            clock_drift_ppm: 100_000,
        }
    }

    /// How long the holder may act, on its own clock, since it asked for the first promise.
    ///
    /// The others keep the lease for a term on their clocks, from a later moment. If clock rates
    /// are within 1 ± r, that takes at least `term` / (1 + r) of real time, in which the holder's
    /// clock advances by at least (1 - r) times that.
    pub(super) fn holding_time(&self) -> Duration {
        let drift = u128::from(self.clock_drift_ppm);
        let nanos = self.term.as_nanos().saturating_mul(1_000_000 - drift) / (1_000_000 + drift);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if !self.voters.contains(self.id) {
            return Err(ConfigError::NotAVoter { id: self.id });
        }
        if self.clock_drift_ppm >= 1_000_000 {
            let what = "`clock_drift_ppm` must be less than 1,000,000";
            return Err(ConfigError::Setting { what });
        }
        if self.retry.is_zero() || self.retry > self.holding_time() / 2 {
            let what =
                "`retry` must be at least 1 ns, and at most half of `term` less the clock drift";
            return Err(ConfigError::Setting { what });
        }
        Ok(())
    }
}

/// Why a node cannot start with a [`Config`].
///
/// ```
/// use quorate_clocks::{Incarnation, Instant, NodeId};
/// use quorate_paxos::lease::{Config, ConfigError, PaxosLease};
///
/// let config = Config::new(NodeId(4), [1, 2, 3].map(NodeId));
/// let error = PaxosLease::new(config, Incarnation(1), Instant::ORIGIN).unwrap_err();
/// assert_eq!(error, ConfigError::NotAVoter { id: NodeId(4) });
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ConfigError {
    #[error("{id} is not among `voters`; add it, and make sure that the list names no node twice")]
    NotAVoter { id: NodeId },
    /// A setting is out of bounds. `what` names the setting and the bound.
    #[error("{what}")]
    Setting { what: &'static str },
}
