//! Why nothing moves, for operators and alerts.

mod words;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::{Instant, NodeId};

use crate::progress::{Mode, Progress};
use crate::{Index, Raft, Rejection, Role};

/// Why a member makes no progress: why there is no leader, what the next commit waits for, and why
/// a follower is behind.
///
/// Print it when something takes too long.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::{Config, Raft, Recovered};
///
/// let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
/// let mut raft = Raft::start(config, Recovered::default(), None, Instant::ORIGIN)?;
/// let due = raft.poll_timeout().unwrap();
/// raft.handle_timeout(due);
/// assert_eq!(
///     raft.explain(due).to_string(),
///     "n1 runs on a new disk, and does not vote yet; it waits for the initial members n2 n3\n\
///      all entries are committed, up to 0"
/// );
/// # Ok::<(), quorate_raft_core::StartError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
#[non_exhaustive]
pub struct Explanation {
    /// The member that explains.
    pub id: NodeId,
    pub leadership: Leadership,
    pub commit: Commitment,
    /// The state of every other member, by id. Empty unless this member leads.
    pub peers: Vec<(NodeId, PeerState)>,
}

/// Who leads, or why this member knows no leader.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Leadership {
    /// This member leads.
    Here {
        /// The successor, during a leadership transfer.
        hands_over_to: Option<NodeId>,
        /// The leader steps down after this time if no quorum answers.
        for_another: Duration,
    },
    /// Another member leads.
    There {
        leader: NodeId,
        /// Time since the last message from the leader.
        heard_ago: Option<Duration>,
    },
    /// No leader is known, and this member waits before it stands for election.
    Waiting {
        /// The remaining time.
        for_another: Duration,
        /// This member does not vote either, because an earlier leader may still hold a lease.
        is_bound: bool,
    },
    /// No leader is known, and this member cannot lead: it is a learner, a witness or not a member.
    CanNotLead,
    /// The disk of this member has lost acknowledged entries, so it does not stand for election.
    /// See [`LogRegression`](crate::LogRegression).
    LacksEntries {
        /// The last entry that it is known to have acknowledged.
        held: Index,
        /// This member ignores all messages.
        is_halted: bool,
    },
    /// This member runs on a new disk, and neither votes nor acknowledges entries before the others
    /// know it.
    NotAdmitted {
        /// The initial members that do not know the disk yet. Empty for a member that joins: it
        /// waits for the leader.
        unaware: Vec<NodeId>,
    },
    /// The other members do not let this one take part.
    Rejected(Rejection),
    /// No leader is known, and this member stands for election.
    Standing {
        term: u64,
        /// This member's own vote is not durable yet, so it does not count.
        waits_for_disk: bool,
        refused: Vec<NodeId>,
        /// Voters that have not answered.
        silent: Vec<NodeId>,
    },
    /// Another node has recovered the cluster without this member, which does not vote while they
    /// are in contact.
    Superseded { by: NodeId },
    /// See [`Status::paused_by`](crate::Status::paused_by).
    Paused { by: NodeId },
    /// No leader is known, and this member runs on an [older copy](crate::admission#older-copies)
    /// of its disk.
    OlderCopy,
}

/// What the next commit waits for. `commit` is the last committed entry, `last` the last entry of
/// the log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Commitment {
    /// Every entry is committed.
    Complete { last: Index },
    /// This follower does not know whether later entries are committed.
    WaitsForLeader { commit: Index, last: Index },
    /// A quorum holds the next entry, but no voter of a second [zone](crate::Config::zones) does.
    WaitsForZone { commit: Index, last: Index },
    /// No quorum holds the next entry.
    WaitsForQuorum {
        commit: Index,
        last: Index,
        /// The next entry is not durable on this member.
        own_disk: bool,
        /// Voters that are not known to hold the next entry.
        missing: Vec<NodeId>,
    },
    /// This member's disk takes longer than
    /// [`Config::stall_timeout`](crate::Config::stall_timeout).
    DiskStalls,
    /// This member's state machine does not finish its work. Only a driver knows that.
    StateMachineStalls,
    /// The driver has not answered an event for at least an election timeout.
    #[non_exhaustive]
    WaitsForDriver {
        event: UnansweredEvent,
        since: Duration,
        /// What the next commit waits for besides.
        commit: Box<Self>,
    },
}

/// A request that a member waits for its driver to answer. For
/// [`SnapshotWanted`](crate::Event::SnapshotWanted), see [`PeerState::NeedsSnapshot`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum UnansweredEvent {
    /// The write of a [`Save::Record`](crate::Save::Record).
    Record,
    /// [`Event::Load`](crate::Event::Load).
    Load,
}

/// The state of a follower, as its leader sees it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum PeerState {
    UpToDate,
    /// It has not answered for this time, which is at least an election timeout.
    Silent {
        since: Duration,
    },
    /// The leader searches for the last entry on which both logs agree.
    Probing {
        /// The leader asks whether the follower has the entry before this one.
        next: Index,
    },
    Streaming {
        /// Number of entries that the follower is not known to hold.
        behind: u64,
        /// Number of unanswered appends.
        in_flight: usize,
        /// The follower must answer before it is sent more.
        is_full: bool,
    },
    /// The log no longer has the entries that the follower needs, and the driver has not provided a
    /// snapshot yet.
    NeedsSnapshot,
    TakesSnapshot {
        /// Bytes that have arrived.
        arrived: u64,
        /// The size of the snapshot, in bytes.
        total: u64,
    },
    /// The snapshot is larger than [`max_snapshot_bytes`](crate::Config::max_snapshot_bytes), so
    /// the follower refuses it.
    RefusesSnapshot {
        /// The size of the snapshot.
        bytes: usize,
        /// The limit on the leader. It should be the same on every member.
        limit_bytes: usize,
    },
}

/// # Finding out why nothing moves
impl Raft {
    /// Why this member makes no progress. It costs more than [`status`](Self::status).
    pub fn explain(&self, now: Instant) -> Explanation {
        let now = self.now.max(now);
        Explanation {
            id: self.config.id,
            leadership: self.explain_leadership(now),
            commit: self.explain_driver(now),
            peers: self
                .peers
                .iter()
                .map(|peer| (peer.id, self.explain_peer(peer, now)))
                .collect(),
        }
    }

    fn explain_leadership(&self, now: Instant) -> Leadership {
        let lacks = Leadership::LacksEntries {
            held: self.lost.index,
            is_halted: self.is_halted(),
        };
        if let Some(cause) = self.rejection() {
            return Leadership::Rejected(cause.clone());
        }
        if let Some(by) = self.superseded_by() {
            return Leadership::Superseded { by };
        }
        if let Some(by) = self.paused_by() {
            return Leadership::Paused { by };
        }
        match (self.role, self.leader) {
            _ if self.is_halted() => lacks,
            _ if !self.is_admitted() => Leadership::NotAdmitted {
                unaware: self.unaware_founders(),
            },
            (Role::Leader, _) => Leadership::Here {
                hands_over_to: self.transferring(),
                for_another: self.quorum_check_at.since(now),
            },
            (_, Some(leader)) => Leadership::There {
                leader,
                heard_ago: self.leader_heard.map(|heard| now.since(heard)),
            },
            _ if self.is_older_copy() => Leadership::OlderCopy,
            _ if self.log.last() < self.lost => lacks,
            _ if !self.is_promotable() => Leadership::CanNotLead,
            (Role::Follower, None) => Leadership::Waiting {
                for_another: self.election_at.since(now),
                is_bound: now < self.no_vote_until,
            },
            (Role::PreCandidate | Role::Candidate, None) => {
                let voters = self.other_voters();
                let answered = |wanted: Option<bool>| {
                    let voters = voters.iter().copied();
                    voters
                        .filter(|id| self.votes.get(id).copied() == wanted)
                        .collect()
                };
                let term = match self.role {
                    Role::PreCandidate => self.hard_state.term.next(),
                    _ => self.hard_state.term,
                };
                Leadership::Standing {
                    term: term.0,
                    waits_for_disk: !self.gate.is_durable(self.hard_state_gate),
                    refused: answered(Some(false)),
                    silent: answered(None),
                }
            }
        }
    }

    fn explain_driver(&self, now: Instant) -> Commitment {
        if self.has_stalled_disk() {
            return Commitment::DiskStalls;
        }
        let mut commit = self.explain_commit();
        for (event, asked_at) in [
            (UnansweredEvent::Load, self.loads_since()),
            (UnansweredEvent::Record, self.saves_record_since()),
        ] {
            let since = asked_at.map_or(Duration::ZERO, |at| now.since(at));
            if since >= self.config.election_timeout {
                commit = Commitment::WaitsForDriver {
                    event,
                    since,
                    commit: Box::new(commit),
                };
            }
        }
        commit
    }

    fn explain_commit(&self) -> Commitment {
        let commit = self.commit;
        let last = self.log.last().index;
        if commit == last {
            return Commitment::Complete { last };
        }
        if self.role != Role::Leader {
            return Commitment::WaitsForLeader { commit, last };
        }
        // Entries of earlier terms are committed together with the first one of this term (§5.4.2).
        let wanted = commit.next().max(self.term_start);
        let held = self.reached_by_quorum(self.gate.durable_index(), |peer| peer.matched);
        if held.is_some_and(|held| held >= wanted) {
            return Commitment::WaitsForZone { commit, last };
        }
        let lacks = |peer: &&Progress| peer.matched < wanted && self.membership().is_voter(peer.id);
        Commitment::WaitsForQuorum {
            commit,
            last,
            own_disk: self.gate.durable_index() < wanted,
            missing: self
                .peers
                .iter()
                .filter(lacks)
                .map(|peer| peer.id)
                .collect(),
        }
    }

    fn explain_peer(&self, peer: &Progress, now: Instant) -> PeerState {
        let last = self.log.last().index;
        let since = now.since(peer.answered);
        match &peer.mode {
            _ if since >= self.config.election_timeout => PeerState::Silent { since },
            Mode::Probe { .. } => PeerState::Probing { next: peer.next },
            Mode::Replicate { .. } if peer.matched == last => PeerState::UpToDate,
            Mode::Replicate { in_flight } => PeerState::Streaming {
                behind: last.0.saturating_sub(peer.matched.0),
                in_flight: in_flight.len(),
                is_full: self.config.is_window_full(in_flight),
            },
            Mode::AwaitSnapshot { .. } => PeerState::NeedsSnapshot,
            Mode::SendSnapshot { snapshot, .. }
                if snapshot.data.len() > self.config.max_snapshot_bytes =>
            {
                PeerState::RefusesSnapshot {
                    bytes: snapshot.data.len(),
                    limit_bytes: self.config.max_snapshot_bytes,
                }
            }
            Mode::SendSnapshot {
                snapshot, offset, ..
            } => PeerState::TakesSnapshot {
                arrived: *offset,
                total: snapshot.data.len() as u64,
            },
        }
    }
}
