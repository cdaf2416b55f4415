//! Publishing the role and the status.

use std::fmt;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, Position, Raft, Role, Status, Term};

use super::Driver;
use super::uncommitted::Uncommitted;
use crate::{Counters, NodeStatus, Replicated, Times};

/// Maximum age of the status that subscribers have. They get changes of the role immediately.
const PUBLISH_EVERY: Duration = Duration::from_millis(50);

/// The part of the status whose changes are published immediately.
#[derive(Clone, Copy, Eq, PartialEq)]
struct RoleState {
    role: Role,
    term: Term,
    leader: Option<NodeId>,
}

impl RoleState {
    #[inline]
    const fn of(raft: &Raft) -> Self {
        Self {
            role: raft.role(),
            term: raft.term(),
            leader: raft.leader(),
        }
    }
}

/// All that [`Raft::log_outline`] depends on. The last entry determines the earlier ones.
#[inline]
fn basis_of_outline(status: &Status) -> Option<(Index, Position)> {
    let committed = status.commit.max(status.start.index);
    status.leader.is_none().then_some((committed, status.last))
}

pub(super) struct Publisher {
    /// The last published role, term and leader.
    role: RoleState,
    uncommitted: Uncommitted,
    /// When subscribers last got a status.
    sent_at: Instant,
    subscribers: Subscribers,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Subscribers {
    None,
    UpToDate,
    /// The status may have changed, but [`PUBLISH_EVERY`] has not passed yet.
    Behind,
}

impl Publisher {
    pub(super) fn new(raft: &Raft, now: Instant) -> Self {
        Self {
            role: RoleState::of(raft),
            uncommitted: Uncommitted::default(),
            sent_at: now,
            subscribers: Subscribers::None,
        }
    }

    pub(super) fn due(&self) -> Option<Instant> {
        (self.subscribers == Subscribers::Behind).then(|| self.sent_at + PUBLISH_EVERY)
    }
}

/// The input that changed the role, for the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause {
    Timeout,
    /// A host gives both to the core of a group between its turns, so the driver cannot tell them
    /// apart.
    TimeoutOrHeartbeat,
    Written,
    Request,
    Message {
        kind: &'static str,
        from: NodeId,
    },
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout => f.write_str("a timeout"),
            Self::TimeoutOrHeartbeat => f.write_str("a timeout or a heartbeat"),
            Self::Request => f.write_str("a request of the application"),
            Self::Written => f.write_str("a write became durable"),
            Self::Message { kind, from } => write!(f, "{kind} from {from}"),
        }
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Publishes a change of the role, the term or the leader immediately.
    #[inline]
    pub(super) fn publish_role(&mut self, cause: Cause) {
        let state = RoleState::of(self.raft);
        if state != self.member.publisher.role {
            self.publish_new_role(state, cause);
        }
    }

    #[cold]
    fn publish_new_role(&mut self, state: RoleState, cause: Cause) {
        let RoleState { role, term, leader } = state;
        let was = std::mem::replace(&mut self.member.publisher.role, state).role;
        tracing::info!(
            id = self.member.id.0,
            ?role,
            ?was,
            term = term.0,
            leader = leader.map(|leader| leader.0),
            %cause,
            "the role, the term or the leader changed"
        );
        self.settle_handover();
        if was == Role::Leader && role != Role::Leader {
            self.settle_if_removed();
        }
        self.tell_health(|health, facts| health.handle_new_role(was, facts));
        if role == Role::Leader {
            let timeout = self.raft.config().election_timeout;
            (self.member.lag).begin_term(self.raft.commit(), timeout, self.now);
            self.review_voters();
        }
        self.publish();
    }

    pub(super) fn record(&self, record: impl FnOnce(&mut Times)) {
        self.member.inbox.0.published.record(record);
    }

    /// Records how long the entries took that this leader has committed in this turn.
    pub(super) fn time_commits(&mut self) {
        let published = &self.member.inbox.0.published;
        let record = |took, entries| published.record(|times| times.commit.record(took, entries));
        let uncommitted = &mut self.member.publisher.uncommitted;
        uncommitted.update(self.raft, self.now, record);
    }

    /// Writes the driver's part of the status. Returns whether somebody subscribes.
    pub(super) fn update_status(&self) -> bool {
        let member = &self.member;
        let raft = &self.raft;
        let of_core = raft.counters();
        member.inbox.0.published.update(|status| {
            let outlined = basis_of_outline(&status.raft);
            raft.update_status(&mut status.raft);
            if basis_of_outline(&status.raft) != outlined {
                status.log_outline = raft.log_outline();
            }
            member.health.describe(status, self.facts());
            status.observed.overdue = member.lag.overdue();
            status.observed.free_bytes = self.common.space.free_bytes();
            status.observed.troubles = self.common.links.troubles().cloned();
            status.has_repaired = member.snapshots.has_repaired;
            status.state_ahead = raft.state_ahead();
            status.snapshot = member.snapshots.durable;
            status.open_proposals = member.proposals.len();
            status.open_reads = member.reads.unconfirmed.len();
            status.counters = Counters {
                entries_applied: status.counters.entries_applied,
                elections_started: of_core.candidacies,
                elections_won: of_core.elected,
                resends: of_core.resends,
                ..member.counters
            };
            status.disk = raft.disk_record().map(|own| (own.disk, own.state));
        })
    }

    pub(super) fn status_now(&self) -> NodeStatus {
        self.update_status();
        self.member.inbox.0.published.newest()
    }

    /// Ends a turn.
    pub(super) fn publish_when_due(&mut self) {
        let is_due = self.now >= self.member.publisher.sent_at + PUBLISH_EVERY;
        if is_due {
            self.publish();
        } else if self.member.publisher.subscribers != Subscribers::None || self.update_status() {
            // While the channel exists, handles see only its status, so the update can wait.
            self.member.publisher.subscribers = Subscribers::Behind;
        }
    }

    pub(super) fn publish(&mut self) {
        self.member.publisher.subscribers = if self.update_status() {
            self.member.inbox.0.published.send();
            self.member.publisher.sent_at = self.now;
            Subscribers::UpToDate
        } else {
            Subscribers::None
        };
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::{Config, Recovered};

    use super::*;

    #[test]
    fn the_outline_is_renewed_when_the_log_changes_without_a_leader() {
        let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
        let raft = Raft::new(config, Recovered::default(), None, 1, Instant::ORIGIN);
        let before = raft.unwrap().status();
        let mut longer = before.clone();
        longer.last.index = Index(7);
        let mut committed = longer.clone();
        committed.commit = Index(5);
        let [before, longer, committed] =
            [before, longer, committed].map(|it| basis_of_outline(&it));
        assert_ne!(before, longer);
        assert_ne!(longer, committed);
    }
}
