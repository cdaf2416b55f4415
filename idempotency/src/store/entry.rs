//! What a store keeps for each key.

use quorate_clocks::{Instant, TimerId};

use super::age::Ages;
use super::record::{Record, State, Time};
use super::scopes::{Listed, Responses};
use crate::Key;

/// The part of a key's state that goes into a snapshot.
#[derive(Clone, Eq, Hash, PartialEq)]
pub(super) struct Entry {
    pub(super) key: Key,
    pub(super) record: Record,
}

/// The derived state with which the store finds and expires an entry.
#[derive(Clone)]
pub(super) struct Bookkeeping {
    pub(super) hash: u32,
    pub(super) scope: u32,
    /// The neighbours in the list of [`listed`], or [`NONE`](super::scopes::NONE).
    pub(super) before: u32,
    pub(super) after: u32,
    pub(super) timer: TimerId,
    /// Whether room is reserved for a response. It is given back some time after the lease has
    /// expired, but before any request is refused for lack of room.
    pub(super) reserves_room: bool,
}

/// An entry's share of the limits.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    pub(super) running: u64,
    pub(super) responses: Responses,
}

impl Usage {
    pub(super) fn of(record: &Record, reserves_room: bool) -> Self {
        Self {
            running: u64::from(matches!(record.state, State::Running { .. })),
            responses: Responses {
                reserved: u64::from(reserves_room),
                kept: record.response_bytes(),
            },
        }
    }
}

/// The list of its scope that a record is in.
pub(super) const fn listed(record: &Record) -> Option<Listed> {
    match record.state {
        State::Completed {
            response: Some(_), ..
        } => Some(Listed::Replayable),
        State::Completed { response: None, .. } => Some(Listed::Applied),
        State::Running { .. } | State::Stopped { .. } => None,
    }
}

/// When the timer of a record is due: when its lease expires, and then when the record may expire.
pub(super) fn next_due(record: &Record, reserves_room: bool, ages: &Ages, time: Time) -> Instant {
    match record.state {
        State::Running { until, .. } if reserves_room => until,
        _ => may_expire_at(record, ages, time),
    }
}

/// When a record may expire.
pub(super) fn may_expire_at(record: &Record, ages: &Ages, time: Time) -> Instant {
    let too_old = record.born_at.map(|born| too_old_at(born, ages, time));
    too_old.map_or(record.expires_at, |at| at.max(record.expires_at))
}

/// When a key that was created at `born` gets too old to run.
pub(super) fn too_old_at(born: Instant, ages: &Ages, time: Time) -> Instant {
    if born < time.floor {
        // The key was too old before, perhaps by an earlier policy with a shorter `key_age`.
        return time.now;
    }
    let after = born.as_nanos().checked_add(1);
    after.map_or(Instant::MAX, |after| {
        ages.reaches(Instant::from_nanos(after))
    })
}
