//! What a store remembers of one key.

use bytes::Bytes;
use quorate_clocks::Instant;

use crate::{AttemptToken, Fingerprint};

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Record {
    pub(super) fingerprint: Fingerprint,
    /// The latest attempt.
    pub(super) token: AttemptToken,
    /// The number of attempts so far.
    pub(super) number: u32,
    /// The highest step that any attempt recorded, or 0.
    pub(super) reached: u64,
    /// The creation time that the key carries, if any.
    pub(super) born_at: Option<Instant>,
    pub(super) state: State,
    /// See [`Record::is_live`].
    pub(super) expires_at: Instant,
}

/// The state of the latest attempt. `in_doubt` says whether an earlier attempt may have taken
/// effect.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum State {
    /// The attempt runs. From `until` on, the next request takes over.
    Running { until: Instant, in_doubt: bool },
    /// The attempt failed without an effect. The next request runs.
    Stopped { in_doubt: bool },
    Completed {
        /// `None` if only the fact that the request ran is kept.
        response: Option<Bytes>,
        /// Grows with each completion and each dropped response. Records are evicted in this order.
        order: u64,
    },
}

/// The time by which records and tombstones expire. Neither field ever goes back.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Time {
    /// The latest time that was passed to any call.
    pub(super) now: Instant,
    /// A request that is unknown and was created before this does not run.
    pub(super) floor: Instant,
}

impl Record {
    /// An expired record counts as absent, whether its memory is freed or not.
    ///
    /// A key with a creation time stays known until it is too old to run as a new one.
    pub(super) fn is_live(&self, time: Time) -> bool {
        time.now < self.expires_at || self.born_at.is_some_and(|born| born >= time.floor)
    }

    /// Whether an attempt runs that nobody may take over yet. Room for its response is reserved.
    pub(super) fn is_leased(&self, time: Time) -> bool {
        matches!(self.state, State::Running { until, .. } if time.now < until)
    }

    pub(super) fn response_bytes(&self) -> u64 {
        match &self.state {
            State::Completed {
                response: Some(response),
                ..
            } => response.len() as u64,
            _ => 0,
        }
    }
}
