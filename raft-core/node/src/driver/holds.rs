//! Decides whether calls may [wait for each other](crate::group_commit), and ends their wait.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_core::ProposeTicket;

use super::Driver;
use crate::Replicated;
use crate::command::Kind;

/// A busy processor delays most answers, so one short round trip counts for this long.
const NEAR_FOR: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Holds {
    /// On a long link, a call that waited for the batch before it would take up to twice as long.
    near_until: Option<Instant>,
    /// A proposal on its way to the leader, and when it has left.
    pub(super) timed: Option<(ProposeTicket, Instant)>,
    /// When the hold of each [`Kind`] must end.
    until: [Option<Instant>; 2],
}

impl Holds {
    pub(super) const fn is_near(&self) -> bool {
        self.near_until.is_some()
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.until.into_iter().flatten().min()
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Notes an answer from a quorum or from the leader that has needed no disk.
    pub(super) fn note_round_trip(&mut self, asked_at: Instant) {
        if self.now.since(asked_at) < self.common.limits.near {
            self.member.holds.near_until = Some(self.now + NEAR_FOR);
            self.member.inbox.0.published.is_near.store(true, Relaxed);
        }
    }

    /// Begins a turn. `begun` are the holds that the inbox has just begun.
    pub(super) fn time_holds(&mut self, begun: [bool; 2]) {
        let holds = &mut self.member.holds;
        if holds
            .near_until
            .take_if(|until| *until <= self.now)
            .is_some()
        {
            self.member.inbox.0.published.is_near.store(false, Relaxed);
        }
        for kind in Kind::ALL {
            let until = &mut holds.until[kind as usize];
            if begun[kind as usize] {
                *until = Some(self.now + self.common.limits.max_hold);
            } else if until.take_if(|until| *until <= self.now).is_some() {
                self.member.inbox.0.release(kind);
            }
        }
    }
}
