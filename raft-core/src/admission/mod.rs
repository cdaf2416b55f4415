//! Who may take part: the members recognise each other's clusters and disks before they exchange
//! anything else.
//!
//! Two mistakes of operators would otherwise go unnoticed. Founders that are started with different
//! lists elect two leaders. A member whose disk was lost comes back under its old id, has forgotten
//! its vote and the entries that it acknowledged, and helps to elect a leader that lacks them. The
//! rules:
//!
//! 1. Each disk has a random [`DiskId`]. Members send an [`Introduction`](crate::Introduction)
//!    before any other message, and send nothing else to a node whose founders differ, or that they
//!    know on another disk.
//! 2. A member remembers durably the first disk that it hears of for each id, before it says so.
//!    One that is added again must introduce itself again.
//! 3. A founder on a new disk neither votes nor acknowledges entries until as many founders know
//!    its disk as an election needs, or with
//!    [`Config::strict_founding`](crate::Config::strict_founding) a majority of the others. One
//!    that knows another disk is enough to stop it. Founders that came back on a new disk do not
//!    count: they know none from before. Once a founder has left the cluster, the others can also
//!    commit a membership with that disk, and rule 4 applies. That needs a quorum without this
//!    founder, and every member must have introduced itself once.
//! 4. A later member on a new disk does the same until a leader says that the membership has this
//!    disk. It does not stand for election before its log has reached that membership: an older one
//!    may contain this id alone. Its vote in the leader's term is for that leader. One of only two
//!    voters may say it without a leader, as neither can lead alone.
//! 5. A membership records the disk of each member. It gives a known id another disk only in two
//!    steps: the member is removed, and that is committed; then it is added again. A candidate
//!    whose log still names the old disk does not count the vote of the new one, which may lack
//!    entries that the old one had.
//!
//! Without rule 2 or 3, a founder can vote on its first disk, lose it, and vote again in the same
//! term.
//!
//! # Clusters
//!
//! Two clusters can have the same founders, and an address can lead to a node of the other one. So
//! a cluster has a [`ClusterId`]:
//!
//! 6. A leader appends a membership with a new id, and with all disks and addresses, once all
//!    members are admitted and can read it. A later leader keeps the id that its log contains.
//! 7. A member adopts the id when it is committed. A new member gets it with its admission. One
//!    that was admitted before an id was committed, by an entry that was lost, takes it from the
//!    leader that admitted it, or from a disk that its membership records.
//! 8. Nodes with different ids are strangers: they report a [`Conflict`], and save nothing about
//!    each other. A member may have missed the newest id, so it is no stranger if the membership
//!    with that id records its disk. A new disk is no stranger either. Nodes that cannot read the
//!    id are refused.
//! 9. After a broken connection, a member sends a node nothing but greetings, until the node has
//!    answered one. So entries and votes never reach a stranger that has taken over the address.
//!    This relies on [`Raft::handle_unreachable`].
//! 10. Only a leader of its own cluster ends an admitted member, and only after a quorum has
//!     confirmed the leader since the member asked. Without an id, a member believes only that it
//!     was removed, and only a committed voter on the disk that it knows.
//! 11. A [recovery](Raft::recover) draws a new id. A lost member that returns with the id before
//!     that one does not vote while it reaches a member of the successor.
//!
//! Two clusters that both lack an id can still mix, and one without an id may not tell a member
//! that it was removed. A member that has missed the id stays a stranger if all those disks are
//! gone: it needs an empty disk. A copy of a whole disk looks like the original. Rule 9 does not
//! hold for the groups of a [`MultiRaft`](crate::MultiRaft), which share their connections and
//! heartbeats.

mod cluster;
mod contacts;
mod introduce;
mod meet;
mod peers;
mod record;
mod recovery;
mod summary;
mod survivors;
mod verdict;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};

use self::introduce::Purpose;
use self::peers::{Peer, Peers};
pub use self::record::{DiskRecord, DiskState};
use self::recovery::Attempt;
pub use self::recovery::Recovery;
pub(crate) use self::summary::Summarized;
use self::verdict::PendingVerdict;
use crate::progress::Progress;
use crate::{ClusterId, DiskId, Event, Index, Membership, Raft, Rejection, Role};

/// What a member tells the others about itself: its disk and its addresses.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::{Config, DiskId, DiskRecord, Identity, Raft, Recovered};
///
/// // Make the record at the first start on an empty disk, and save it with the log.
/// let record = DiskRecord::new(DiskId(0x7f3a_9c01_5d2e));
/// let mut identity = Identity::new(record);
/// identity.address = "n1.example:7000".into();
///
/// let now = Instant::ORIGIN;
/// let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
/// let mut raft = Raft::new(config, Recovered::default(), 0, now)?;
/// raft.identify(identity, now);
/// // The first message asks the other founders whether they know this disk.
/// assert!(raft.poll_transmit().is_none(), "after the record is durable");
/// # Ok::<(), quorate_raft_core::StartError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Identity {
    /// The record of this member's disk.
    pub record: DiskRecord,
    /// The address for the other members. Empty if they need not be told.
    pub address: String,
    /// The address for clients. Raft only passes it on.
    pub client_address: String,
}

impl Identity {
    /// An identity without addresses.
    pub const fn new(record: DiskRecord) -> Self {
        Self {
            record,
            address: String::new(),
            client_address: String::new(),
        }
    }
}

/// What a member with an [`Identity`] knows of itself and of the others.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct AdmissionState {
    record: DiskRecord,
    address: String,
    client_address: String,
    /// Counts the changes of `record`.
    newest: u64,
    /// The last change that is durable.
    durable: u64,
    /// Nodes to answer once `record` is durable.
    owed: BTreeSet<NodeId>,
    peers: Peers,
    /// The founders that know this disk.
    confirmed: BTreeSet<NodeId>,
    started: Instant,
    rejected: Option<Rejection>,
    /// A disk, an address or the membership has changed. The leader may have to record that.
    has_news: bool,
    /// Whether to stand for election as soon as this member is admitted.
    stands: bool,
    /// This member has seen its removal committed, but keeps running until this time. Meanwhile it
    /// can be added again.
    spared_until: Instant,
    /// The nodes that wait for a verdict of this leader.
    verdicts: Vec<PendingVerdict>,
    /// The node that has recovered the cluster without this member, and until when this member does
    /// not vote.
    superseded: Option<(NodeId, Instant)>,
    recovery: Option<Box<Attempt>>,
}

crate::saved::saved!(struct AdmissionState {
    record, address, client_address, newest, durable, owed, peers, confirmed, started, rejected, has_news, stands, spared_until, verdicts, superseded, recovery
});

/// How long a new founder waits for a founder that can be reached and does not answer, in election
/// timeouts. For one that cannot be reached it waits a single one, so that connections have time to
/// open.
const PATIENCE: u32 = 10;

impl Raft {
    /// The entry with which this disk was admitted, or zero. Earlier memberships can name an
    /// earlier member with this id, which may have had another role.
    pub(crate) fn admitted_since(&self) -> Index {
        match self.admission.as_ref().map(|own| own.record.state) {
            Some(DiskState::Admitted { since }) => since,
            Some(DiskState::New | DiskState::Removed) | None => Index::ZERO,
        }
    }

    pub(crate) fn has_reached_admission(&self) -> bool {
        self.log.last().index >= self.admitted_since()
    }

    /// Lets the members recognise this member's disk and cluster. Call it directly after
    /// [`new`](Self::new).
    ///
    /// Save each record of [`Event::Remember`] and confirm it with
    /// [`remembered`](Self::remembered). If [`Event::Rejected`] comes, stop this member.
    ///
    /// Without this call, nobody notices that two clusters have the same members, or that a member
    /// has lost its disk.
    pub fn identify(&mut self, identity: Identity, now: Instant) {
        self.advance(now);
        let Identity {
            mut record,
            address,
            client_address,
        } = identity;
        if !self.config.founders.members().is_empty() {
            record.founders = self.config.founders.clone();
        }
        self.admission = Summarized::new(AdmissionState {
            record,
            address,
            client_address,
            newest: 1,
            durable: 0,
            owed: BTreeSet::new(),
            peers: Peers::new(self.now, self.random.next_u64()),
            confirmed: BTreeSet::new(),
            started: self.now,
            rejected: None,
            has_news: false,
            stands: false,
            spared_until: Instant::ORIGIN,
            verdicts: Vec::new(),
            superseded: None,
            recovery: None,
        });
        self.remember();
        self.adopt_committed();
        self.found_if_known();
    }

    /// Confirms that the record with this number, or a later one, is durable.
    pub fn remembered(&mut self, number: u64, now: Instant) {
        self.advance(now);
        self.close_proposals();
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.durable = own.durable.max(number.min(own.newest));
        if own.durable == own.newest {
            let purpose = |to| {
                let asks = own.peers.get(to).is_some_and(Peer::is_due);
                (to, if asks { Purpose::Ask } else { Purpose::Tell })
            };
            let owed = core::mem::take(&mut own.owed).into_iter().map(purpose);
            for (to, purpose) in owed.collect::<Vec<_>>() {
                self.introduce(to, purpose);
            }
        }
        self.report_role();
    }

    /// Whether this member votes and acknowledges entries. Always true without an [`Identity`].
    pub fn is_admitted(&self) -> bool {
        self.admission.as_ref().is_none_or(|own| own.is_admitted())
    }

    /// The record of this member's disk, with what it has learned since the start.
    pub fn disk_record(&self) -> Option<&DiskRecord> {
        self.admission.as_ref().map(|own| &own.record)
    }

    /// The founders that do not know this disk yet. If this disk is lost before they do, and most
    /// of them are down, the rest could found a second cluster.
    pub fn unaware_founders(&self) -> Vec<NodeId> {
        let Some(own) = self.admission.as_ref() else {
            return Vec::new();
        };
        // Once the membership has changed, it records the disks.
        let is_founding = self.membership_index() == Index::ZERO;
        let founders = self.config.founders.members().iter().copied();
        let is_unaware = |id: &NodeId| *id != self.config.id && !own.confirmed.contains(id);
        founders
            .filter(|id| is_founding && is_unaware(id))
            .collect()
    }

    pub(crate) fn rejection(&self) -> Option<&Rejection> {
        self.admission.as_ref()?.rejected.as_ref()
    }

    pub(crate) fn conflicts(&self) -> Vec<Conflict> {
        let own = self.admission.as_ref();
        own.map_or_else(Vec::new, |own| own.peers.conflicts())
    }

    /// Whether this member has nothing to save, answer or record. A node that is down does not
    /// count, because it introduces itself when it returns. A new learner does count: it may know
    /// no address yet.
    pub(crate) fn is_admission_idle(&self) -> bool {
        let Some(own) = self.admission.as_ref() else {
            return true;
        };
        let has_settled = if self.role == Role::Leader {
            let is_new_learner = |peer: &Progress| {
                peer.matched == Index::ZERO && !self.membership().is_voter(peer.id)
            };
            !own.has_news && own.verdicts.is_empty() && !self.peers.iter().any(is_new_learner)
        } else {
            self.leader.is_some_and(|leader| own.peers.reaches(leader))
        };
        has_settled && own.is_admitted() && own.durable == own.newest && own.recovery.is_none()
    }

    /// Whether this member may have to ask another node something, although it knows a leader.
    pub(crate) fn has_questions(&self) -> bool {
        let wants_id = || self.role == Role::Leader && self.lacks_id();
        self.admission.is_some() && (!self.admission.is_surely_settled() || wants_id())
    }

    /// Whether this member may stand for election, as far as its disk decides that.
    pub(crate) fn may_stand_on_this_disk(&self) -> bool {
        let Some(own) = self.admission.as_ref() else {
            return true;
        };
        own.is_admitted() && self.has_reached_admission()
    }

    /// Asks the driver to save the record.
    fn remember(&mut self) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        let event = Event::Remember {
            record: Box::new(own.record.clone()),
            number: own.newest,
        };
        self.replace_event(|event| matches!(event, Event::Remember { .. }), event);
    }

    /// Changes the record, and asks the driver to save it.
    fn note(&mut self, change: impl FnOnce(&mut DiskRecord)) {
        if let Some(own) = self.admission.as_mut() {
            change(&mut own.record);
            own.newest += 1;
            self.remember();
        }
    }

    fn admit(&mut self, since: Index) {
        self.note(|record| record.state = DiskState::Admitted { since });
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        let is_alone = self.config.founders.members() == [self.config.id];
        if core::mem::take(&mut own.stands) || is_alone {
            self.election_at = self.now;
        }
        own.peers.renew_questions();
        // The peers still believe that this member is not admitted.
        let peers: Vec<NodeId> = own.peers.iter().map(|peer| peer.id).collect();
        for id in peers {
            self.introduce(id, Purpose::Tell);
        }
    }

    /// Lets this member take part on a disk that the others do not know, because an operator has
    /// given them up.
    pub(crate) fn admit_by_force(&mut self, since: Index) {
        if !self.is_admitted() || self.admitted_since() > since {
            self.admit(since);
        }
    }

    pub(crate) fn stand_when_admitted(&mut self) {
        if let Some(own) = self.admission.as_mut() {
            own.stands = true;
            self.found_if_known();
        }
    }

    /// Stops this member for good.
    fn reject(&mut self, cause: Rejection) {
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        if own.rejected.is_some() {
            return;
        }
        own.rejected = Some(cause.clone());
        // A new disk has no votes to protect. It may start again once its id is added again.
        if matches!(cause, Rejection::Removed { .. }) && own.record.state != DiskState::New {
            self.note(|record| record.state = DiskState::Removed);
        }
        self.push_event(Event::Rejected(cause));
    }

    /// Admits a founder on a new disk once enough other founders know the disk (rule 3).
    ///
    /// Also waits for the others that can be reached, because they may have been started with
    /// another list.
    fn found_if_known(&mut self) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        let founders = &self.config.founders;
        if own.record.state != DiskState::New
            || own.rejected.is_some()
            || founders.members().is_empty()
        {
            return;
        }
        let me = self.config.id;
        let voters = founders.members().iter().copied();
        let others: Vec<NodeId> = voters
            .filter(|id| founders.is_voter(*id) && *id != me)
            .collect();
        let confirmed = others
            .iter()
            .filter(|id| own.confirmed.contains(id))
            .count();
        let is_enough = if self.config.strict_founding {
            confirmed > others.len() / 2 || others.is_empty()
        } else {
            founders.is_quorum(|id| id == me || own.confirmed.contains(&id))
        };
        let waited = self.now.since(own.started);
        // A founder without others may have had members before, and lost its disk. Within this time
        // they connect to its address, and reject it.
        let alone_for = self.config.election_timeout * 5 / 2;
        if others.is_empty() && !own.address.is_empty() && !own.stands && waited < alone_for {
            return;
        }
        let may_answer = |id: &&NodeId| {
            let timeouts = if own.peers.is_reachable(**id) {
                PATIENCE
            } else {
                1
            };
            !own.confirmed.contains(id) && waited < self.config.election_timeout * timeouts
        };
        if is_enough && !others.iter().any(|id| may_answer(&id)) {
            self.admit(Index::ZERO);
        }
    }
}

impl AdmissionState {
    const fn is_admitted(&self) -> bool {
        matches!(self.record.state, DiskState::Admitted { .. })
            && self.rejected.is_none()
            && self.superseded.is_none()
    }

    /// Whether no leader had to admit this disk.
    fn is_on_first_disk(&self) -> bool {
        let since = Index::ZERO;
        self.record.state == DiskState::New || self.record.state == DiskState::Admitted { since }
    }
}

/// Why a member ignores another node.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::{Conflict, DiskId};
///
/// let conflict = Conflict::OtherDisk {
///     peer: NodeId(2),
///     known: DiskId(0x91c0_3f2a << 96),
///     found: DiskId(0x7f3a_9c01 << 96),
/// };
/// assert_eq!(
///     conflict.to_string(),
///     "n2 runs on disk 7f3a9c01, but took part on disk 91c03f2a: its votes are lost, so it does not count. Remove it from the \
///      cluster, then add it again, or a new member"
/// );
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Conflict {
    #[error(
        "there are two clusters: {peer} was started with the founders {theirs}, and this member with {ours}. They ignore each \
         other. Decide which one stays, and let the members of the other join it with empty disks"
    )]
    OtherFounders {
        peer: NodeId,
        ours: Membership,
        theirs: Membership,
    },
    #[error(
        "{peer} runs on disk {found}, but took part on disk {known}: its votes are lost, so it does not count. Remove it from the \
         cluster, then add it again, or a new member"
    )]
    OtherDisk {
        peer: NodeId,
        known: DiskId,
        found: DiskId,
    },
    /// An id is `None` if that cluster has none yet.
    #[error(
        "a node with the id {peer} belongs to {}, and this member to {}. They ignore each other. Check the address and the data \
         directory of both",
        named(*theirs),
        named(*ours)
    )]
    OtherCluster {
        peer: NodeId,
        ours: Option<ClusterId>,
        theirs: Option<ClusterId>,
    },
    #[error(
        "{peer} has recovered the cluster without this member, as cluster {by}. This member does not vote while it reaches {peer}. If the \
         recovery was a mistake, stop the members of {by}. Otherwise stop this one"
    )]
    Superseded { peer: NodeId, by: ClusterId },
    #[error(
        "{peer} runs a version that cannot read the id of this cluster, so it does not count. Upgrade it"
    )]
    OldVersion { peer: NodeId },
}

fn named(cluster: Option<ClusterId>) -> String {
    cluster.map_or_else(
        || "a cluster without an id".into(),
        |id| format!("the cluster {id}"),
    )
}

crate::saved::saved!(enum Conflict {
    0 => OtherFounders { peer, ours, theirs },
    1 => OtherDisk { peer, known, found },
    2 => OtherCluster { peer, ours, theirs },
    3 => Superseded { peer, by },
    4 => OldVersion { peer },
});

impl Conflict {
    /// The other node.
    pub const fn peer(&self) -> NodeId {
        match self {
            Self::OtherFounders { peer, .. }
            | Self::OtherDisk { peer, .. }
            | Self::OtherCluster { peer, .. }
            | Self::Superseded { peer, .. }
            | Self::OldVersion { peer } => *peer,
        }
    }
}

/// What is known of the disks, by id.
type Disks = BTreeMap<NodeId, DiskId>;
