//! Messages between members.

use alloc::boxed::Box;
use alloc::string::String;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::bulk::BulkMessage;

use crate::membership::Lineage;
use crate::tagged::any;
use crate::{DiskId, Entries, Index, Membership, Position, Tagged, Term};

/// A message between two members. [`to_bytes`](Self::to_bytes) encodes it.
///
/// ```
/// use quorate_raft_core::{Config, Instant, Message, NodeId, Raft, Recovered};
///
/// let now = Instant::ORIGIN;
/// let config = Config::new(NodeId(1), [NodeId(1), NodeId(2)]);
/// let mut raft = Raft::start(config, Recovered::default(), None, now)?;
/// raft.handle_timeout(now);
/// // The first message names the disk, so it waits until the driver has saved the disk's record.
/// assert!(raft.poll_transmit().is_none());
/// let write = raft.poll_write().unwrap();
/// raft.handle_written(write.receipt, now);
/// let bytes = raft.poll_transmit().unwrap().message.to_bytes();
/// assert!(matches!(Message::from_bytes(bytes)?, Message::Greeting(_)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Message {
    /// Asks whether the receiver would vote, without raising its term (thesis §9.6).
    PreVote(VoteRequest),
    PreVoteReply(VoteReply),
    /// Requests a vote (Raft §5.2).
    Vote(VoteRequest),
    VoteReply(VoteReply),
    /// Sends entries to a follower (Raft §5.3).
    Append(Append),
    /// Answers [`Message::Append`], and the last [`Message::SnapshotChunk`].
    AppendReply(AppendReply),
    /// Sends the commit index when there are no entries to send. It has no answer.
    Commit(Commit),
    /// Transfers the leadership: the receiver stands for election at once (thesis §3.10).
    TimeoutNow(TimeoutNow),
    /// Asks the leader for the index of a linearizable read on another member (thesis §6.4).
    ReadRequest(ReadRequest),
    ReadReply(ReadReply),
    /// Keeps the leadership, sends the commit index, and confirms reads (Raft §5.2, thesis §6.4).
    Heartbeat(Heartbeat),
    HeartbeatReply(HeartbeatReply),
    /// Sends a piece of a snapshot (Raft §7). Boxed because it is large and rare, so that the other
    /// messages are cheap to move.
    SnapshotChunk(Box<SnapshotChunk>),
    /// Answers every [`Message::SnapshotChunk`] but the last.
    SnapshotReply(SnapshotReply),
    /// Asks the leader to append a command.
    ProposeRequest(ProposeRequest),
    ProposeReply(ProposeReply),
    /// Carries a large snapshot between two drivers, beside Raft. The core ignores it. See
    /// [`Raft::trusts`](crate::Raft::trusts).
    Transfer(Box<BulkMessage>),
    /// Tells the leader's driver the digest of a state, beside Raft. The core ignores it.
    Digest(StateDigest),
    /// Tells who the sender is, before it sends anything else. Boxed because it is large and rare.
    Greeting(Box<Greeting>),
    /// Asks a member what it has, and for its vote, for [`Raft::recover`](crate::Raft::recover).
    Survey(Survey),
    SurveyReply(Box<SurveyReply>),
    /// Any message except a greeting, as a member sends it.
    Tagged(Tagged),
    /// Asks the leader whether it takes leases on the answers to its heartbeats, or answers that.
    LeaseSetting(LeaseSetting),
    /// Between the drivers of two nodes; the core neither sends nor reads it.
    LinkReport(Box<LinkReport>),
    /// Asks a follower not to vote for a while, for [lease reads](crate::Raft::lease_read).
    PromiseRequest(PromiseRequest),
    Promise(Promise),
}

impl Message {
    /// Whether this is a [`Message::Transfer`], with or without a tag.
    #[doc(hidden)]
    #[inline]
    pub const fn is_transfer(&self) -> bool {
        matches!(self, any!(Transfer(_)))
    }

    /// Whether this message goes between two drivers, beside Raft.
    #[doc(hidden)]
    #[inline]
    pub const fn is_for_driver(&self) -> bool {
        matches!(
            self,
            any!(Transfer(_)) | any!(Digest(_)) | any!(LinkReport(_))
        )
    }
}

/// A short description of a member's state, so that the leader notices when members differ.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct StateDigest {
    /// The last entry that the state contains.
    pub index: Index,
    /// Only digests of equal versions can be compared.
    pub version: u32,
    /// Equal states have equal digests.
    pub digest: u64,
}

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct VoteRequest {
    /// The term of the election. A pre-vote does not start that term.
    pub term: Term,
    /// The candidate's last entry.
    pub last: Position,
    /// The leader transferred its leadership to the candidate. Members then vote even if they still
    /// hear that leader (thesis §4.2.3).
    pub is_transfer: bool,
}

/// The answer to a request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct VoteReply {
    /// The requested term if granted, otherwise the voter's own.
    pub term: Term,
    /// The requested term, which identifies the request.
    pub asked: Term,
    pub granted: bool,
}

/// Entries for a follower.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Append {
    /// The leader's term.
    pub term: Term,
    /// The entry before the first of `entries`. The receiver must hold it.
    pub previous: Position,
    /// The leader's commit index.
    pub commit: Index,
    /// Consecutive entries. Empty for a probe.
    pub entries: Entries,
}

/// The answer to an append, or to the last chunk of a snapshot.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct AppendReply {
    /// The follower's term.
    pub term: Term,
    pub outcome: AppendOutcome,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum AppendOutcome {
    /// The follower's log matches the leader's up to `index`, and is durable up to there.
    Matched {
        /// The last entry that matches.
        index: Index,
    },
    /// The follower's disk has lost acknowledged entries, and the follower asks to become a
    /// learner.
    Lost {
        /// The last entry that the follower is known to have acknowledged.
        held: Index,
        /// The last entry of its log.
        last: Position,
    },
    /// The follower's log does not contain the entry before the append. Also the answer to a
    /// heartbeat whose commit index is beyond the log, because the disk has lost acknowledged
    /// entries.
    Rejected {
        /// The index of the missing entry, which identifies the append.
        previous: Index,
        /// Where the leader should try next: the last entry of the follower's log that is before
        /// `previous` and whose term is at most that of the missing entry.
        hint: Position,
    },
}

/// The commit index for a follower.
///
/// If it is lost, the next heartbeat repeats it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Commit {
    /// The leader's term.
    pub term: Term,
    /// The commit index, at most the last entry that the receiver is known to hold.
    pub commit: Index,
}

/// The leader transfers its leadership to the receiver.
///
/// The receiver ignores the message if its log ends elsewhere, or if the mark is older than an
/// election timeout. So a late copy cannot depose a newer leader.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct TimeoutNow {
    /// The leader's term.
    pub term: Term,
    /// The last entry of the leader's log.
    pub last: Position,
    /// The newest [mark](HeartbeatReply::mark) of the receiver.
    pub mark: u64,
}

/// A member asks the leader for the index that its reads need.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct ReadRequest {
    /// The leader's term.
    pub term: Term,
    /// The number of the request. An answer also covers all earlier requests of this member.
    pub number: u64,
}

/// The answer to a [`ReadRequest`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct ReadReply {
    /// The term of the sender.
    pub term: Term,
    /// The number of the request.
    pub number: u64,
    /// The entry that must be applied before the read. `None` if the sender is not the leader or
    /// has too many waiting reads.
    pub index: Option<Index>,
}

/// A heartbeat of the leader.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Heartbeat {
    /// The leader's term.
    pub term: Term,
    /// The commit index, at most the last entry that the receiver is known to hold.
    pub commit: Index,
    /// The number of the heartbeat round. Its answers confirm the reads that came before the round.
    pub round: u64,
    /// A [mark](HeartbeatReply::mark) of the receiver, or zero.
    pub mark: u64,
    /// Everything that was committed when the receiver made the mark is at or before this index.
    pub mark_commit: Index,
}

/// The answer to a [`Heartbeat`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct HeartbeatReply {
    /// The follower's term.
    pub term: Term,
    /// The round of the heartbeat.
    pub round: u64,
    /// A random number that identifies the current moment on the follower's clock, or zero.
    pub mark: u64,
}

/// Whether the sender takes leases on the answers to its heartbeats. Only a leader of 0.1.4 does. A
/// follower sends this to each new leader, which answers with its own.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct LeaseSetting {
    pub(crate) term: Term,
    pub(crate) takes_leases: bool,
}

/// The leader asks a follower for a [`Promise`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct PromiseRequest {
    pub(crate) term: Term,
    /// On the leader's clock. The follower only repeats it.
    pub(crate) asked_at: Instant,
}

/// A follower withholds its vote for a stated time, even if it restarts.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Promise {
    pub(crate) to: PromiseRequest,
    /// On the follower's clock, from the arrival of the request.
    pub(crate) nanos: u64,
}

/// What a node knows about its links and its machine. It holds for all groups of the node.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct LinkReport {
    /// Whether a large message of the receiver is arriving slowly.
    #[doc(hidden)]
    pub is_receiving: bool,
    /// The bits of the driver's conditions.
    #[doc(hidden)]
    pub conditions: u32,
    /// The nodes whose reports no longer arrive.
    #[doc(hidden)]
    pub unheard: alloc::vec::Vec<quorate_clocks::NodeId>,
}

/// A piece of a snapshot.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct SnapshotChunk {
    /// The leader's term.
    pub term: Term,
    /// The last entry that the snapshot includes. It identifies the snapshot.
    pub position: Position,
    /// The members at that entry.
    pub membership: Membership,
    /// The size of the whole snapshot, in bytes.
    pub total: u64,
    /// The offset of `data` in the snapshot, in bytes.
    pub offset: u64,
    /// The bytes from `offset` on.
    pub data: Bytes,
}

/// The progress of a snapshot transfer.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct SnapshotReply {
    /// The follower's term.
    pub term: Term,
    /// The last entry that the snapshot includes. It identifies the snapshot.
    pub position: Position,
    /// The offset of the next byte that the follower needs.
    pub next: u64,
}

/// Tells another node which cluster and which disk the sender has, and what it knows about the
/// receiver.
///
/// Members exchange introductions before any other message, so two clusters or a lost disk are
/// noticed at first contact.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct Introduction {
    /// The sender's disk.
    pub disk: DiskId,
    /// The membership that admitted the sender's disk; zero for an initial member. `None` while the
    /// sender neither votes nor acknowledges entries.
    pub admitted_since: Option<Index>,
    /// Whether the sender wants an introduction in return.
    pub wants_answer: bool,
    /// The initial members of the sender's cluster. Empty if the sender does not know them yet.
    pub founders: Membership,
    pub term: Term,
    /// The sender's address for other members. Empty if it has none to tell.
    pub address: String,
    /// The sender's address for clients. Empty if it has none to tell.
    pub client_address: String,
    /// The leader, if the sender knows it, and its address. The address is empty if unknown.
    pub leader: Option<(NodeId, String)>,
    /// The disk that the sender knows under the receiver's id.
    pub your_disk: Option<DiskId>,
    pub decision: Admission,
    /// Index of the membership behind `decision` and `your_disk`.
    pub decided_at: Index,
}

/// An [`Introduction`] with the id of the sender's cluster.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Greeting {
    /// What the sender says of its own disk, and of the receiver's.
    pub introduction: Introduction,
    pub(crate) credentials: Credentials,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Credentials {
    pub(crate) cluster: Option<Lineage>,
    /// `cluster` is the first id in the sender's log, and may still be lost.
    pub(crate) is_uncommitted: bool,
    /// The receiver's disk in the sender's newest membership.
    pub(crate) recorded: Option<DiskId>,
    /// A number that the receiver repeats in `answer`.
    pub(crate) question: u64,
    pub(crate) answer: u64,
    /// A quorum has confirmed that the sender leads, after the question had arrived.
    pub(crate) is_confirmed: bool,
    pub(crate) origin: Origin,
}

/// The sender's part in the bootstrap.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Origin {
    /// Sent as 0, and ignored. The encoding of a greeting has this field.
    pub(crate) starts: u64,
    pub(crate) backs: Option<(NodeId, DiskId)>,
    pub(crate) charter: Option<Membership>,
}

impl Credentials {
    /// The cluster to which the sender belongs.
    pub(crate) fn claim(&self) -> Option<Lineage> {
        self.cluster.filter(|_| !self.is_uncommitted)
    }
}

/// The request of a member that [recovers](crate::Raft::recover) its cluster.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Survey {
    /// Random for each recovery.
    pub(crate) number: u64,
    /// The last entry that any survivor knows as committed.
    pub(crate) committed: Position,
    /// The term in which the receiver shall vote for the sender, or zero.
    pub(crate) vote_in: Term,
}

/// The answer to a [`Survey`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct SurveyReply {
    pub(crate) to: Survey,
    pub(crate) term: Term,
    pub(crate) leader: Option<NodeId>,
    pub(crate) membership: Membership,
    pub(crate) last: Position,
    pub(crate) commit: Position,
    /// Whether the log has the entry that the survey names as committed.
    pub(crate) holds_committed: bool,
    pub(crate) is_admitted: bool,
    pub(crate) is_witness: bool,
    /// Whether the log shows that this member gets commands.
    pub(crate) has_state: bool,
    /// Whether the vote that the survey asks for is durable.
    pub(crate) has_voted: bool,
    /// Whether the log lacks entries that it has had.
    pub(crate) has_lost: bool,
}

crate::saved::saved!(struct Survey {
    number, committed, vote_in
});

crate::saved::saved!(struct SurveyReply {
    to, term, leader, membership, last, commit, holds_committed, is_admitted, is_witness, has_state,
    has_voted, has_lost
});

/// What a leader tells a node about its membership.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Admission {
    /// The sender does not lead, or does not know the receiver.
    #[default]
    Undecided,
    /// The receiver is a member, with the disk that the greeting names. Without a disk, its seat is
    /// open.
    Member,
    /// The receiver was removed from the cluster.
    Removed,
}

/// A member asks the leader to append a command.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct ProposeRequest {
    /// The leader's term.
    pub term: Term,
    /// Random for each start of the member, so that numbers from before a restart do not count.
    pub session: u64,
    /// The number of the request. The leader runs each number of a session at most once.
    pub number: u64,
    /// The command.
    pub command: Bytes,
}

/// The answer to a [`ProposeRequest`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct ProposeReply {
    /// The term of the sender.
    pub term: Term,
    /// The session of the request.
    pub session: u64,
    /// The number of the request.
    pub number: u64,
    /// The position of the command in the log. `None` if the command was refused and will never
    /// run.
    pub position: Option<Position>,
}

#[cfg(all(test, target_pointer_width = "64"))]
mod tests {
    use super::*;

    /// Messages move through several queues by value, so the size of the largest variant costs time
    /// for all.
    #[test]
    fn messages_are_small() {
        assert!(size_of::<Entries>() <= 24);
        assert!(size_of::<Message>() <= 64);
    }
}
