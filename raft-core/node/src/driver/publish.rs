//! Publishing the role, the status, and the proof for local reads.

use std::fmt;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Message, Role};
use quorate_transport::Transport;

use super::Driver;
use crate::staleness::Proof;
use crate::{Counters, NodeStatus, Replicated};

/// Maximum age of a published status. Changes of the role are published immediately.
pub(super) const PUBLISH_EVERY: Duration = Duration::from_millis(50);

/// The input that changed the role, for the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause {
    Timeout,
    /// A host handles both for its groups.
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

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    /// Publishes a change of the role, the term or the leader immediately.
    pub(super) fn publish_role(&mut self, cause: Cause) {
        let state = (self.raft.role(), self.raft.term(), self.raft.leader());
        if state == self.published_role {
            return;
        }
        let (role, term, leader) = state;
        let (was, _, _) = std::mem::replace(&mut self.published_role, state);
        tracing::info!(
            id = self.raft.config().id.0,
            ?role,
            ?was,
            term = term.0,
            leader = leader.map(|leader| leader.0),
            %cause,
            "the role, the term or the leader changed"
        );
        self.digests.forget_versions();
        self.settle_transfer();
        if was == Role::Leader && role != Role::Leader {
            self.settle_if_removed();
        }
        self.publish();
    }

    pub(super) fn status_now(&self) -> NodeStatus {
        let raft = self.raft.counters();
        NodeStatus {
            raft: self.raft.status(),
            applied: self.applied,
            snapshot: self.snapshots.durable,
            open_proposals: self.open.len() + self.asked.len(),
            open_reads: self.reads.len(),
            counters: Counters {
                elections_started: raft.candidacies,
                elections_won: raft.elected,
                resends: raft.resends,
                ..self.counters
            },
            times: self.times.clone(),
            diverged: self.diverged(),
            state_versions: self.digests.versions(),
            stopped: false,
            disk: self.raft.disk_record().map(|own| (own.disk, own.state)),
        }
    }

    pub(super) fn publish_soon(&mut self) {
        let soon = self.published_at + PUBLISH_EVERY;
        self.publish_at.get_or_insert(soon);
    }

    pub(super) fn publish_when_due(&mut self) {
        if self.publish_at.is_some_and(|at| at <= self.now) {
            self.publish();
        }
    }

    pub(super) fn publish(&mut self) {
        self.published_at = self.now;
        self.publish_at = None;
        self.forget_strangers();
        let status = self.status_now();
        self.status.send_if_modified(|published| {
            let changed = *published != status;
            *published = status;
            changed
        });
    }

    /// The next deadline besides those of the core.
    pub(super) fn due(&self) -> Option<Instant> {
        let leaving = self.leaving_or_transfer_due();
        let transfers = self.transfers.due(self.now);
        [self.publish_at, leaving, transfers]
            .into_iter()
            .flatten()
            .min()
    }

    pub(super) fn proof_now(&self) -> Option<Proof> {
        let (at, commit) = self.raft.current_as_of()?;
        Some(Proof { at, commit })
    }
}
