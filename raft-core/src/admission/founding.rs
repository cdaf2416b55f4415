//! How empty initial members agree on a charter. [`admission`](super#bootstrap) has the steps.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use quorate_clocks::{Instant, NodeId};

use super::peers::{Peer, Said};
use crate::membership::{Lineage, Records};
use crate::{ClusterId, Conflict, Contact, DiskId, Index, Membership, Raft, Role, Term};

/// When an initial member on an empty disk bootstraps a new cluster. With any value, it joins a
/// running cluster that has not yet recorded a disk for it.
///
/// ```
/// use quorate_raft_core::Founding;
///
/// assert_eq!("all".parse(), Ok(Founding::All));
/// assert_eq!(Founding::default().to_string(), "all");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Founding {
    /// When a quorum of the initial members is empty, and the others are silent. So two empty
    /// initial members of three bootstrap a second cluster (split brain) while the third is down.
    /// If one of them has never run, a single lost disk is enough for that.
    Auto,
    /// When all initial members are empty. This is the default.
    #[default]
    All,
    /// Never. Use this after the first start of a sole initial member.
    Never,
}

crate::saved::saved!(enum Founding {
    0 => Auto,
    1 => All,
    2 => Never,
});

impl fmt::Display for Founding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Auto => "auto",
            Self::All => "all",
            Self::Never => "never",
        })
    }
}

impl FromStr for Founding {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match &*text.trim().to_ascii_lowercase() {
            "auto" => Ok(Self::Auto),
            "all" => Ok(Self::All),
            "never" => Ok(Self::Never),
            _ => Err(format!("{text:?} is unknown; use auto, all or never")),
        }
    }
}

/// How long a new initial member waits for an initial member that can be reached and does not
/// answer, in election timeouts. For one that cannot be reached it waits a single one, so that
/// connections have time to open.
const PATIENCE: u32 = 10;

/// # Watching a bootstrap
impl Raft {
    /// Replaces [`Config::founding`](crate::Config::founding), for a driver that first looks for a
    /// running cluster.
    #[doc(hidden)]
    pub fn set_founding(&mut self, founding: Founding, now: Instant) {
        self.advance(now);
        self.config.founding = founding;
        if let Some(own) = self.admission.as_mut() {
            own.peers.ask_soon(self.now);
        }
    }

    /// The initial members that have not taken part yet. They cannot vote until a leader has seen
    /// them once, so the cluster survives fewer failures than its size suggests.
    pub fn unaware_founders(&self) -> Vec<NodeId> {
        let Some(own) = self.admission.as_ref() else {
            return Vec::new();
        };
        let remembered = self.remembered_members();
        let is_known = |id| {
            self.known_disk(id).is_some()
                || self.is_new() && self.disk_of(id).is_some()
                || remembered.contains(&id)
        };
        let founders = own.record.founders.members().iter().copied();
        founders
            .filter(|&id| id != self.config.id && !is_known(id) && self.is_founder(id))
            .collect()
    }

    /// Whether a node has been a member since the bootstrap.
    pub(super) fn is_founder(&self, id: NodeId) -> bool {
        let members = self.membership();
        let has_joined = members.contact(id).is_some_and(|it| it.has_joined);
        let has_founded = (self.disk_record()).is_some_and(|record| record.founders.contains(id));
        has_founded && members.contains(id) && !has_joined
    }

    /// On the leader, a node whose answers show that this cluster is probably a second one: see
    /// [`Status::paused_by`](crate::Status::paused_by).
    pub(crate) fn paused_by(&self) -> Option<NodeId> {
        if self.role != Role::Leader {
            return None;
        }
        let shows_another = |peer: &&Peer| {
            peer.answers() && (self.is_founder_elsewhere(peer) || self.seats_predecessor(peer))
        };
        self.admission.peers().find(shows_another).map(|it| it.id)
    }

    /// Whether an initial member has never been seated here, and belongs to another cluster.
    fn is_founder_elsewhere(&self, peer: &Peer) -> bool {
        self.known_disk(peer.id).is_none()
            && self.is_founder(peer.id)
            && matches!(self.conflict(peer), Some(Conflict::OtherCluster { .. }))
    }

    /// Whether this member has always been alone, and a member of another cluster has seated its id
    /// on another disk.
    fn seats_predecessor(&self, peer: &Peer) -> bool {
        let is_evidence = |said: &Said| {
            said.seats_other_disk
                && said.admitted_since.is_some()
                && self.stranger(peer.id, said).is_some()
        };
        self.has_always_been_alone() && peer.said.as_ref().is_some_and(is_evidence)
    }

    /// Whether this cluster has had neither a second member nor a recovery. After either one, it
    /// may be in production, and a stray volume of an older cluster must not stop it.
    pub(crate) fn has_always_been_alone(&self) -> bool {
        let members = self.membership();
        members.members() == [self.config.id]
            && members.removed().is_empty()
            && !members.was_recovered()
    }

    /// The initial member and the disk that may write a charter with this disk. At first that is
    /// this disk itself. `None` if it takes no part in a bootstrap.
    pub(super) fn backs(&self) -> Option<(NodeId, DiskId)> {
        let record = self.disk_record()?;
        let itself = (self.config.id, record.disk);
        (self.may_found() && self.lacks_id()).then(|| record.backs.unwrap_or(itself))
    }

    fn may_found(&self) -> bool {
        let is_member = |said: &Said| said.admitted_since.is_some();
        let has_log = |peer: &Peer| peer.has_log && self.config.founders.contains(peer.id);
        self.is_new()
            && self.config.founders.contains(self.config.id)
            && self.config.founding != Founding::Never
            && !self.admission.heard().any(is_member)
            && !self.admission.peers().any(has_log)
    }

    /// Takes the next step of the bootstrap, if there is one.
    pub(super) fn continue_founding(&mut self) {
        self.discount_pause();
        if !self.is_new() || self.rejection().is_some() || self.awaits_greetings() {
            return;
        }
        if self.has_first_state() {
            if self.may_found() {
                self.found_on_restored_disk();
            }
            return;
        }
        self.admit_legacy_founder();
        match self.backs() {
            Some(backed) => match self.founder_to_back(backed) {
                Some(next) if next != backed => {
                    self.note(|record| record.backs = Some(next));
                    self.tell_all();
                }
                _ if backed.0 == self.config.id => self.write_charter(backed),
                _ => {}
            },
            None if self.may_found() => self.found_on_restored_disk(),
            None => {}
        }
    }

    /// Whether the log begins with a given state, whose only member is this one, and has never had
    /// a leader. This initial member then bootstraps alone, and the others join. So its driver must
    /// ask them before it [allows](Self::set_founding) the bootstrap.
    pub(super) fn has_first_state(&self) -> bool {
        let is_given = self.log.members().iter().any(|first| {
            first.index > Index::ZERO
                && first.membership.members() == [self.config.id]
                && *first.membership.records() == Records::default()
        });
        is_given && self.hard_state.vote.is_none() && self.log.last().term <= Term(2)
    }

    /// A paused process reads no greetings, so that time does not count as waiting for them.
    fn discount_pause(&mut self) {
        if self.is_new()
            && let Some(own) = self.admission.as_mut()
        {
            let late = self.now.since(own.peers.ask_at);
            own.started = own.started + late.saturating_sub(self.config.heartbeat_interval);
            own.peers.ask_at = own.peers.ask_at.max(self.now);
        }
    }

    /// Whether a node may still answer that has a cluster, or another list of initial members.
    pub(super) fn awaits_greetings(&self) -> bool {
        let Some(own) = self.admission.as_ref() else {
            return false;
        };
        let founders = &self.config.founders;
        let timeout = self.config.election_timeout;
        let waited = self.now.since(own.started);
        let voters = founders.voters().members();
        if voters == [self.config.id] {
            // It may have had members before, and lost its disk. Within this time they connect to
            // its address.
            return !own.address.is_empty() && !own.stands && waited < timeout * 5 / 2;
        }
        let may_answer = |id: NodeId| match own.peers.get(id) {
            Some(peer) if peer.said.is_some() || peer.cannot_greet => false,
            Some(peer) if !peer.is_unreachable => waited < timeout * PATIENCE,
            _ => waited < timeout,
        };
        !self.has_first_state()
            && (voters.into_iter()).any(|id| id != self.config.id && may_answer(id))
    }

    /// Whether this initial member and those that `agrees` names are enough for a bootstrap.
    pub(super) fn are_enough(&self, founding: Founding, agrees: impl Fn(NodeId) -> bool) -> bool {
        let me = self.config.id;
        let founders = &self.config.founders;
        let is_in = |id: NodeId| id == me || agrees(id);
        let all = || founders.members().iter().copied();
        let others = || all().filter(|id| *id != me && founders.is_voter(*id));
        let are_most = others().filter(|id| is_in(*id)).count() > others().count() / 2;
        match founding {
            Founding::Auto => {
                founders.is_quorum(is_in)
                    && all().any(|id| is_in(id) && founders.can_lead(id))
                    && (!self.config.strict_founding || are_most || others().count() == 0)
            }
            Founding::All => all().all(is_in),
            Founding::Never => false,
        }
    }

    fn backed_by(&self, id: NodeId) -> Option<(NodeId, DiskId)> {
        let backed = self.peer(id)?.said.as_ref()?.backs;
        backed.filter(|_| self.config.founders.contains(id))
    }

    /// Invariant: an initial member leaves a disk only if that disk can write no charter any more.
    /// So without a lost disk, at most one initial member gets enough backers.
    fn founder_to_back(&self, (id, disk): (NodeId, DiskId)) -> Option<(NodeId, DiskId)> {
        let me = self.config.id;
        if id == me {
            let is_empty = |id| self.backed_by(id).is_some();
            let mut founders = self.config.founders.members().iter().copied();
            let lowest = founders.find(|id| *id == me || is_empty(*id));
            let lowest = lowest.filter(|_| self.are_enough(self.config.founding, is_empty))?;
            Some((lowest, self.disk_of(lowest)?))
        } else if self.disk_of(id)? == disk {
            self.backed_by(id)
        } else {
            // Another empty disk has that id now, so begin again.
            let is_fresh = self.peer(id).is_some_and(Peer::is_fresh);
            is_fresh.then_some((me, self.disk_of(me)?))
        }
    }

    fn write_charter(&mut self, (me, disk): (NodeId, DiskId)) {
        let is_backer = |id| id == me || self.backed_by(id) == Some((me, disk));
        if !self.are_enough(self.config.founding, is_backer) {
            return;
        }
        let founders = self.config.founders.clone();
        let heard = (founders.members().iter()).filter_map(|&id| Some((id, self.disk_of(id)?)));
        let (backers, late): (Vec<_>, Vec<_>) = heard.partition(|(id, _)| is_backer(*id));
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        // An open seat makes the cluster weaker, so wait for the initial members that run.
        let waited = self.now.since(*own.backed_since.get_or_insert(self.now));
        if !late.is_empty() && waited < self.config.election_timeout {
            return;
        }
        let lineage = Some(Lineage::first(ClusterId::drawn(
            disk,
            self.random.next_u64(),
        )));
        let seats = backers
            .into_iter()
            .map(|(id, disk)| (id, Contact::on(disk)));
        let charter = founders.with_records(Records {
            contacts: seats.collect(),
            removed: Vec::new(),
            lineage,
        });
        self.adopt_own_cluster(lineage, charter, Index::ZERO);
    }

    /// Lets the only initial member and voter continue on a backup, which lacks the record of its
    /// disk. The cluster may have grown since the backup, so this bootstraps another one.
    fn found_on_restored_disk(&mut self) {
        let me = self.config.id;
        let founders = self.config.founders.clone();
        let members = self.membership().clone();
        let index = self.membership_index();
        let is_alone = (founders.voters().members() == [me] || self.has_first_state())
            && self.other_voters().is_empty();
        let Some(disk) = self.disk_of(me).filter(|_| is_alone) else {
            return;
        };
        // The entry comes first: after a crash, only a new disk gets here again.
        if members.seat(me) != Some(disk) && self.log.has_room() {
            let lineage = Lineage {
                previous: None,
                ..self.next_id(disk)
            };
            self.append_forced(self.with_forced_records(&members, Some(lineage)));
        } else if index <= self.gate.durable_index() {
            self.adopt_own_cluster(members.records().lineage, founders, index);
        }
    }

    /// Adopts the cluster that this member bootstraps. A sole voter stands as soon as that is
    /// durable: the cluster has had no leader, so no lease relies on the vote.
    fn adopt_own_cluster(&mut self, cluster: Option<Lineage>, founders: Membership, since: Index) {
        if self.adopt(cluster, founders, since)
            && self.other_voters().is_empty()
            && let Some(own) = self.admission.as_mut()
        {
            own.stands = true;
        }
    }
}
