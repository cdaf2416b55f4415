//! Who counts in a quorum.
//!
//! Raft assumes that an id always stands for the same disk, in one cluster. Operators break that: a
//! volume is lost, a replaced directory is started again, an address leads to another cluster. So
//! each disk has a random [`DiskId`] in its [`DiskRecord`], and each cluster has a
//! [`ClusterId`](crate::ClusterId). Nodes name both in *greetings*.
//!
//! A member's *seat* is its [`Contact::disk`](crate::Contact::disk) in the newest membership of the
//! log, committed or not. A seat without a disk is *open*. It adds to the size of the quorum.
//!
//! | | rule | code |
//! |---|---|---|
//! | 1 | **Only the seated disk counts**, for elections, commits, reads and leases. A node asks that about itself, too. One exception: the only seated voter counts open seats if it is in every quorum, as one of two voters is | `counts` and `lone_seat` in `seats.rs` |
//! | 2 | Only an entry binds an open seat, and its leader has committed in its term. A bound seat stays until the member is removed. Adding an id makes an open seat | `may_bind`, `next_seat` and `awaits_binding` in `seats.rs` |
//! | 3 | A message has a 32-bit tag, a hash of both disks. It is dropped unless the tag fits the sender's last greeting. A greeting from another disk discards the answers so far | `accepts` and `forget_answers` in `filter.rs` |
//! | 4 | A disk adopts one cluster, once and durably, before it handles Raft's messages. It takes them only from that cluster | `adopt` and `stranger` in `cluster.rs`, `hears` in `filter.rs` |
//! | 5 | A vote is repeated only to the same disk, and not after a restart | `has_voted_for_disk_of` in `seats.rs` |
//!
//! So Raft runs on pairs of an id and a disk, and a new disk is a new member to it. Only an
//! operator's [`recover`](Raft::recover), and clusters without an id (`legacy.rs`), go beyond these
//! rules. Those are clusters with [data from before records](Identity::before_records), and a sole
//! initial member with a given state until its first commit.
//!
//! Everything else is advice. It decides how soon the right disk is seated, and whether a wrong one
//! is told to stop. Wrong advice can stop a member, but loses no entry:
//!
//! - A leader invites the empty disk that greets it for an open seat, and then binds the seat.
//! - A node on another disk or of another cluster is reported as a [`Conflict`].
//! - Only a leader of its own cluster ends an admitted member, after a quorum has confirmed the
//!   leader. An empty initial member also ends if a member without a leader knows another disk for
//!   its id.
//! - A member that a recovery has given up does not vote while it reaches a survivor.
//!
//! # Bootstrap
//!
//! The *charter* is the first membership, with seats and a new cluster id. It precedes any vote,
//! and the first leader appends it. [`Founding`] says how many initial members are enough.
//!
//! 1. An empty initial member that hears enough empty ones durably *backs* the disk of the lowest
//!    id.
//! 2. It changes that only to follow that disk's own choice, or if that disk is lost.
//! 3. An initial member that backs no other one, and has enough backers, writes the charter with
//!    their disks. The other seats are open.
//! 4. An initial member that hears a member of a cluster does not bootstrap.
//!
//! # Older copies
//!
//! An older copy of a disk has its id, but has forgotten votes and entries. So peers remember each
//! other's starts (`copies.rs`). A disk that hears of a start that it lacks saves that verdict, and
//! reports [`Conflict::OlderCopy`]. It then neither votes nor stands, and its acknowledgements do
//! not count. That ends when a leader with a quorum of other members has sent it all committed
//! entries. Without such a quorum, as with two voters, the cluster needs a
//! [recovery](Raft::recover).
//!
//! # Limits
//!
//! - Two empty initial members beside a silent third cannot tell the first day from two lost disks.
//!   With [`Founding::Auto`] they bootstrap a second cluster (split brain), which never mixes with
//!   the first. Its leader [pauses](crate::Status::paused_by) while the third answers.
//! - A sole initial member on an empty disk or a restored state cannot tell that its cluster has
//!   grown. It bootstraps a second cluster, and pauses while a member of the first one answers.
//! - An initial member that has never run cannot vote until a leader has seen it once. If 1 and 2
//!   bootstrap a cluster, and 1 is lost before 3 is seated, the cluster needs a recovery.
//! - An older copy can lose committed entries until it meets a peer that has seen a later start.
//!   There is no such peer for a snapshot that was taken since the last start. A copy from before
//!   0.1.3 has no counts, and is not recognised. A copy that lists no other member can lead at
//!   once. Leave the [`DiskRecord`] out of backups: without it, a copy is a new disk.

mod cluster;
mod conflict;
mod contacts;
mod copies;
#[cfg(test)]
mod exhaustive;
mod filter;
mod founding;
mod identity;
mod introduce;
mod legacy;
mod loss;
mod meet;
mod newcomers;
mod peers;
mod promise;
mod record;
mod recovery;
mod saving;
mod seats;
mod starts;
mod summary;
mod survivors;
mod ungreeted;
mod verdict;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};

pub use self::conflict::Conflict;
pub use self::founding::Founding;
pub use self::identity::Identity;
use self::peers::{Peer, Peers};
pub use self::record::{DiskRecord, DiskState};
use self::recovery::Attempt;
pub use self::recovery::Recovery;
pub(crate) use self::summary::Summarized;
use self::verdict::PendingVerdict;
use crate::progress::Progress;
use crate::uncompared::Uncompared;
use crate::{DiskId, Event, Index, Position, Raft, Rejection, Role, Term};

/// What a member knows of its own disk and of the others.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct AdmissionState {
    record: DiskRecord,
    address: String,
    client_address: String,
    /// Counts the changes of `record`.
    newest: u64,
    /// The last change that is durable.
    durable: u64,
    /// Since when the driver has confirmed no record, while `durable` is below `newest`.
    waits_since: Uncompared<Instant>,
    /// The last change that greetings must wait for.
    promised: u64,
    /// The change that adopted the cluster, if that happened since the start.
    adoption: u64,
    /// Nodes to greet once `promised` is durable.
    owed: BTreeSet<NodeId>,
    peers: Peers,
    /// The term of the last vote since the start, and the disk that got it.
    vote: Option<(Term, Option<DiskId>)>,
    /// Since when this initial member has enough backers.
    backed_since: Option<Instant>,
    started: Instant,
    /// Whether the record had counts of starts before this start.
    has_restarted: bool,
    /// This start has shown that the cluster has had drivers without a record: it was declared, or
    /// a message had no tag.
    expects_ungreeted: bool,
    rejected: Option<Rejection>,
    /// The event for `rejected` waits until `promised` is durable.
    owes_rejection: bool,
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
    /// See [`Raft::state_ahead`]. Zero stands for `None`.
    state_ahead: crate::Position,
}

crate::saved::saved!(struct AdmissionState {
    record, address, client_address, newest, durable, promised, adoption, owed, peers, vote,
    backed_since, started, rejected, has_news, stands, spared_until, verdicts, superseded, recovery,
    state_ahead, has_restarted, waits_since, owes_rejection, expects_ungreeted
});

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
        let me = self.config.id;
        self.log.last().index >= self.admitted_since() || self.seats().seat(me) == self.disk_of(me)
    }

    /// Whether this disk has not adopted a cluster yet.
    fn is_new(&self) -> bool {
        (self.disk_record()).is_some_and(|record| record.state == DiskState::New)
    }

    fn peer(&self, id: NodeId) -> Option<&Peer> {
        self.admission.as_ref()?.peers.get(id)
    }

    /// Forgets the loss in the disk's record once the durable log reaches it.
    #[cold]
    pub(crate) fn notice_healing(&mut self) {
        let durable = self.log.position_at(self.gate.durable_index());
        if self.is_healing() && self.restoring.is_none() && durable >= Some(self.lost) {
            self.forget_loss();
            // Otherwise the commit of the newest membership does that.
            if self.membership_index() <= self.commit {
                self.remember_seats();
            }
        }
    }

    pub(crate) fn is_healing(&self) -> bool {
        self.disk_record()
            .is_some_and(|record| record.lost.is_some())
    }

    pub(crate) fn forget_loss(&mut self) {
        self.lost = Position::ZERO;
        if self
            .admission
            .as_mut()
            .and_then(|own| own.record.lost.take())
            .is_some()
        {
            self.remember();
        }
    }

    pub(crate) fn is_recovering(&self) -> bool {
        (self.admission.as_ref()).is_some_and(|own| own.recovery.is_some())
    }

    pub(crate) fn rejection(&self) -> Option<&Rejection> {
        self.admission.as_ref()?.rejected.as_ref()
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
            !own.has_news
                && !self.is_paused
                && own.verdicts.is_empty()
                && !self.peers.iter().any(is_new_learner)
        } else {
            self.leader.is_some_and(|leader| self.reaches(leader))
        };
        // A settled summary implies all of this.
        let has_no_task = || {
            own.is_admitted()
                && own.recovery.is_none()
                && !self.is_older_copy()
                && self.unaware_of_start().next().is_none()
                && !self.has_ungreeted_member()
        };
        has_settled
            && own.durable == own.newest
            && (self.admission.is_surely_settled() || has_no_task())
    }

    /// Whether this member may have to ask another node something, although it knows a leader.
    pub(crate) fn has_questions(&self) -> bool {
        let wants_id = || self.role == Role::Leader && self.lacks_id();
        self.admission.is_some() && (!self.admission.is_surely_settled() || wants_id())
    }

    fn admit(&mut self, since: Index) {
        self.note(|record| (record.state, record.backs) = (DiskState::Admitted { since }, None));
        if let Some(own) = self.admission.as_mut() {
            own.peers.renew_questions();
        }
        self.tell_all();
    }

    /// Lets this member take part on a disk that the others do not know, because an operator has
    /// given them up.
    pub(crate) fn admit_by_force(&mut self, since: Index) {
        self.forget_copy();
        if !self.is_admitted() || self.admitted_since() > since {
            self.admit(since);
        }
    }

    pub(crate) fn stand_when_admitted(&mut self) {
        if let Some(own) = self.admission.as_mut() {
            own.stands = true;
            self.continue_founding();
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
            // The driver stops at the event, so the record must be durable first.
            own.owes_rejection = true;
            self.note(|record| record.state = DiskState::Removed);
        } else {
            self.push_event(Event::Rejected(cause));
        }
    }
}

impl AdmissionState {
    fn is_admitted(&self) -> bool {
        matches!(self.record.state, DiskState::Admitted { .. })
            && self.durable >= self.adoption
            && self.rejected.is_none()
            && self.superseded.is_none()
    }
}

/// What is known of the disks, by id.
type Disks = BTreeMap<NodeId, DiskId>;
