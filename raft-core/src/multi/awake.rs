//! What a node keeps for an awake member, besides its [`Raft`].

use alloc::boxed::Box;
use core::time::Duration;

use quorate_clocks::{Instant, TimerId};

use super::{NOWHERE, Place};
use crate::Raft;

/// A member with a running [`Raft`], which can handle every input.
#[derive(Clone, Debug)]
pub(super) struct Awake {
    /// Boxed, so that lending it to a driver moves only a pointer.
    pub(super) raft: Box<Raft>,
    /// Not moved when the deadline becomes later. The timer then fires early, and is set again.
    pub(super) timer: Option<(TimerId, Instant)>,
    /// The position in `MultiRaft::led`, or `NOWHERE` if this member does not lead.
    pub(super) led_at: Place,
    pub(super) used_at: Instant,
    pub(super) sleep_request: SleepRequest,
}

/// How far the members of a group have agreed to sleep.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum SleepRequest {
    None,
    /// This leader asked its followers at `at`, in the heartbeats of `round`. Bit n of `agreed`
    /// stands for its nth peer.
    Sent {
        round: u64,
        agreed: u64,
        at: Instant,
    },
    /// This follower agrees in its reply to `round`.
    Accepted {
        round: u64,
    },
}

impl Awake {
    pub(super) fn new(raft: Box<Raft>, used_at: Instant) -> Box<Self> {
        Box::new(Self {
            raft,
            timer: None,
            led_at: NOWHERE,
            used_at,
            sleep_request: SleepRequest::None,
        })
    }

    /// Keeps the group awake for some time.
    pub(super) fn note_use(&mut self, now: Instant) {
        self.used_at = now;
        self.sleep_request = SleepRequest::None;
    }
}

/// Maximum number of [early dozes](super::early_doze) of a member in a heartbeat interval. Further
/// ones would cost more than the heartbeat of an awake member.
pub(super) const MAX_EARLY_DOZES: u8 = 12;

/// Counts the early dozes of a member in the current heartbeat interval.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EarlyDozes {
    /// The low bits of the number of the interval.
    interval: u8,
    pub(super) count: u8,
}

impl EarlyDozes {
    /// Also resets the count if a new interval has begun.
    pub(super) fn has_room(&mut self, now: Instant, heartbeat_interval: Duration) -> bool {
        let interval = (now.as_nanos() / (heartbeat_interval.as_nanos() as u64).max(1)) as u8;
        if self.interval != interval {
            *self = Self { interval, count: 0 };
        }
        self.count < MAX_EARLY_DOZES
    }
}
