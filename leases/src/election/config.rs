//! The configuration of a candidate.

use alloc::string::String;
use core::time::Duration;

use crate::HolderConfig;

/// The configuration of a [`Candidate`](crate::Candidate).
///
/// ```
/// use core::time::Duration;
/// use quorate_leases::CandidateConfig;
///
/// let config = CandidateConfig {
///     hold_back: Duration::from_secs(2),
///     ..CandidateConfig::new("node-3:7070", Duration::from_secs(10))
/// };
/// assert_eq!(config.holder.ttl, Duration::from_secs(10));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(deny_unknown_fields)
)]
pub struct CandidateConfig {
    /// The name that others see, for example an address. It does not decide who leads: a leader is
    /// known by its term.
    pub name: String,
    /// How to keep the lease of the leader.
    pub holder: HolderConfig,
    /// How long to wait when a leader hands over to another candidate. Default: a tenth of the time
    /// to live.
    ///
    /// It should be a few round trips, so that the preferred candidate can be elected. If that one
    /// is dead, the election is delayed by this time.
    pub hold_back: Duration,
    /// Maximum length of a leader's name in bytes. Default: 255.
    pub max_name_bytes: u16,
}

impl CandidateConfig {
    /// A lease of `ttl`, with the defaults of all other fields and of [`HolderConfig::new`].
    pub fn new(name: impl Into<String>, ttl: Duration) -> Self {
        Self {
            name: name.into(),
            holder: HolderConfig::new(ttl),
            hold_back: ttl / 10,
            max_name_bytes: 255,
        }
    }
}
