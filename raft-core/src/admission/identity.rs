//! The disk and the addresses with which a member starts.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::Instant;

use super::peers::Peers;
use super::starts::Starts;
use super::{AdmissionState, DiskRecord, Summarized};
use crate::membership::Records;
use crate::uncompared::Uncompared;
use crate::{DiskId, Index, Position, Raft, Rejection, Term};

/// What a member tells the others about itself: its disk and its addresses.
///
/// [`Raft::start`] converts an `Option<DiskRecord>` to this type, so most drivers never name it.
///
/// ```
/// use quorate_raft_core::{Config, DiskRecord, Identity, Instant, NodeId, Raft, Recovered};
///
/// let saved: Option<DiskRecord> = None; // This disk is empty.
/// let mut identity = Identity::from(saved);
/// identity.address = "n1.example:7000".into();
///
/// let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
/// let mut raft = Raft::start(config, Recovered::default(), identity, Instant::ORIGIN)?;
/// raft.handle_timeout(Instant::ORIGIN);
/// assert!(raft.poll_transmit().is_none(), "greetings wait until the record is durable");
/// # Ok::<(), quorate_raft_core::StartError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Identity {
    disk: Disk,
    /// The address for the other members. Empty if they need not be told.
    pub address: String,
    /// The address for clients. Raft only passes it on.
    pub client_address: String,
    /// The cluster may have members that the log lacks, if the disk is an older copy. A sole voter
    /// then leaves them an election timeout to report it.
    #[doc(hidden)]
    pub has_unlisted_members: bool,
}

#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "it only lives during a start")]
enum Disk {
    Recorded(DiskRecord),
    New,
    BeforeRecords,
    Unchecked,
}

impl Identity {
    /// The identity of a disk that has a record, without addresses.
    pub const fn new(record: DiskRecord) -> Self {
        Self::of(Disk::Recorded(record))
    }

    /// Declares that the log was written by a driver that saved no record, such as one of 0.1.4
    /// without `identify`. The member then takes part at once, and gets a record.
    ///
    /// ```
    /// # use quorate_raft_core::{DiskRecord, Identity};
    /// # let saved: Option<DiskRecord> = None;
    /// let identity = saved.map_or_else(Identity::before_records, Identity::new);
    /// ```
    ///
    /// Restart one member after the other in this way. Begin with learners and witnesses, because
    /// they do not make themselves known. Members that still run the old driver count on any disk,
    /// and you can go back to it. Keep the record if you do. When all members have a record, the
    /// leader gives the cluster an [id](crate::Status::cluster). From then on, every lost disk is
    /// noticed, and a member without a record no longer counts.
    ///
    /// The disk still counts as new if its log has neither an entry nor a vote, or if the log shows
    /// the id of a cluster. **Remove the call after the upgrade**, because the core cannot tell a
    /// restored backup of the old data from the original.
    pub const fn before_records() -> Self {
        Self::of(Disk::BeforeRecords)
    }

    /// Runs Raft as the paper has it, where **one lost disk can lose a committed command**. Only
    /// for the tests and searches of those rules.
    #[doc(hidden)]
    pub const fn trusting_any_disk() -> Self {
        Self::of(Disk::Unchecked)
    }

    const fn of(disk: Disk) -> Self {
        Self {
            disk,
            address: String::new(),
            client_address: String::new(),
            has_unlisted_members: false,
        }
    }
}

/// `None` is a new disk.
impl From<Option<DiskRecord>> for Identity {
    fn from(record: Option<DiskRecord>) -> Self {
        Self::of(record.map_or(Disk::New, Disk::Recorded))
    }
}

/// # The disk of this member
impl Raft {
    /// Whether this member votes and acknowledges entries. A new disk does so once the cluster has
    /// [admitted](crate::admission) it.
    pub fn is_admitted(&self) -> bool {
        self.admission.as_ref().is_none_or(|own| own.is_admitted())
    }

    /// The record of this member's disk, with what it has learned since the start. It may not be
    /// durable yet: save only the records of [`poll_write`](Self::poll_write).
    pub fn disk_record(&self) -> Option<&DiskRecord> {
        self.admission.as_ref().map(|own| &own.record)
    }

    /// The last step of a start.
    pub(crate) fn identify(&mut self, identity: Identity) {
        let Identity {
            disk,
            address,
            client_address,
            ..
        } = identity;
        let expects_ungreeted = disk == Disk::BeforeRecords;
        if matches!(&disk, Disk::Recorded(record) if self.is_freshly_restored(record)) {
            self.no_vote_until = self.now;
        }
        let mut record = match disk {
            Disk::Recorded(record) => record,
            Disk::BeforeRecords if self.may_precede_records() => {
                DiskRecord::of_member(self.draw_disk())
            }
            Disk::BeforeRecords | Disk::New => DiskRecord::new(self.draw_disk()),
            Disk::Unchecked => return,
        };
        let me = self.config.id;
        let founders = &self.config.founders;
        // `==` ignores the seats, so a charter stays.
        let differ = !founders.members().is_empty() && record.founders != *founders;
        // A disk keeps the initial members of the cluster that it has adopted.
        let is_fixed = record.cluster().is_some() && !record.founders.members().is_empty();
        if differ && !is_fixed {
            record.founders = founders.with_records(Records::default());
        }
        // Until the log has a membership, the configured initial members would decide about
        // quorums.
        let is_unsafe = differ && is_fixed && self.membership_index() == Index::ZERO;
        let rejection = is_unsafe.then(|| Rejection::OtherFounders {
            peer: me,
            ours: founders.clone(),
            theirs: record.founders.clone(),
        });
        let random = self.random.next_u64() ^ self.salt(&record);
        let has_restarted = record.starts.is_some();
        if !has_restarted {
            record.starts = Some(Starts::new(record.disk, random));
        }
        self.resume_promises(&mut record, has_restarted);
        self.lost = record.lost.unwrap_or_default();
        self.admission = Summarized::new(AdmissionState {
            record,
            address,
            client_address,
            newest: 0,
            durable: 0,
            waits_since: Uncompared(self.now),
            promised: 1,
            adoption: 0,
            owed: BTreeSet::new(),
            peers: Peers::new(self.now, random),
            vote: None,
            backed_since: None,
            started: self.now,
            has_restarted,
            expects_ungreeted,
            rejected: None,
            owes_rejection: false,
            has_news: false,
            stands: false,
            spared_until: Instant::ORIGIN,
            verdicts: Vec::new(),
            superseded: None,
            recovery: None,
            state_ahead: Position::ZERO,
        });
        if let Some(rejection) = rejection {
            self.reject(rejection);
        }
        self.remember();
        self.report_own_copy();
        self.notice_healing();
        self.adopt_committed();
        self.continue_founding();
    }

    /// Whether this is the first start on a given state, as after the restore of a backup. Such a
    /// member has promised nothing: a promise waits for a record with the counts of starts.
    fn is_freshly_restored(&self, record: &DiskRecord) -> bool {
        record.starts.is_none()
            && record.cluster().is_none()
            && self.has_first_state()
            && self.hard_state.term == Term(1)
            && self.log.last() == self.log.start()
    }

    /// Whether this member has taken part, in a cluster whose members had no records.
    fn may_precede_records(&self) -> bool {
        let is_used = self.log.last() != Position::ZERO || self.hard_state.vote.is_some();
        is_used && self.membership().cluster().is_none()
    }

    fn draw_disk(&mut self) -> DiskId {
        let high = self.random.next_u64() ^ self.salt(self.config.id);
        DiskId(u128::from(high) << 64 | u128::from(self.random.next_u64()))
    }
}
