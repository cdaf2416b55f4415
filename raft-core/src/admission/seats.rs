//! Who counts in a quorum (rules 1, 2 and 5).

use quorate_clocks::NodeId;

use super::Disks;
use super::peers::Peer;
use crate::{DiskId, Membership, Raft, Role};

impl Membership {
    /// The disk of a member. `None` if its seat is open, or if it is no member.
    pub(crate) fn seat(&self, id: NodeId) -> Option<DiskId> {
        self.contact(id)?.disk
    }

    /// The bound seats of all members except `me`.
    pub(super) fn other_seats(&self, me: NodeId) -> Disks {
        let others = self.members().iter().filter(|id| **id != me);
        others
            .filter_map(|&id| Some((id, self.seat(id)?)))
            .collect()
    }

    /// Whether `counter` may count the answer of `id` on `disk` (rule 1).
    pub(super) fn counts(&self, counter: NodeId, id: NodeId, disk: Option<DiskId>) -> bool {
        match self.seat(id) {
            Some(seat) => disk == Some(seat),
            None => self.lone_seat() == Some(counter),
        }
    }

    /// The only seated voter, if it is in every quorum and is no quorum alone. An example is one of
    /// two voters.
    ///
    /// It may count open seats, or it could never lead to bind them. That is safe because no other
    /// node can decide without it until the rights change. They change only after a binding is
    /// committed, and this voter then has that entry.
    pub(crate) fn lone_seat(&self) -> Option<NodeId> {
        self.cluster()?;
        let is_seated = |id: &&NodeId| self.is_voter(**id) && self.seat(**id).is_some();
        let mut seated = self.members().iter().filter(is_seated);
        let only = *seated.next().filter(|_| seated.next().is_none())?;
        (!self.is_quorum(|id| id != only) && !self.is_quorum(|id| id == only)).then_some(only)
    }

    /// The voters with open seats, if no leader can be elected until some are bound. A lone seat
    /// helps only on the `leader`, because another member may never get this membership.
    pub(crate) fn needed_open_seats(&self, leader: NodeId) -> impl Iterator<Item = NodeId> {
        let is_seated = |id| self.cluster().is_none() || self.seat(id).is_some();
        let all = self.members().iter().copied();
        let can_elect = (self.is_quorum(is_seated) || self.lone_seat() == Some(leader))
            && all.clone().any(|id| is_seated(id) && self.can_lead(id));
        all.filter(move |&id| !can_elect && self.is_voter(id) && !is_seated(id))
    }
}

impl Raft {
    /// The membership with the seats: the newest one in the log, committed or not.
    pub(super) fn seats(&self) -> &Membership {
        self.or_charter(self.membership())
    }

    /// The charter has the seats until the first leader has appended them.
    fn or_charter<'a>(&'a self, members: &'a Membership) -> &'a Membership {
        let charter = self.disk_record().and_then(|record| record.charter());
        charter
            .filter(|_| members.cluster().is_none())
            .unwrap_or(members)
    }

    /// The disk of this node, or the one from which it takes the messages of another node.
    pub(super) fn disk_of(&self, id: NodeId) -> Option<DiskId> {
        let own = self.admission.as_ref()?;
        if id == self.config.id {
            Some(own.record.disk)
        } else {
            Some(own.peers.said(id)?.disk)
        }
    }

    /// Whether the votes and acknowledgements of a node count: it is seated (rule 1), and is no
    /// older copy.
    pub(crate) fn counts(&self, id: NodeId) -> bool {
        self.counts_in(self.membership(), id) && !self.peer(id).is_some_and(Peer::is_copy)
    }

    /// Rule 1, for any membership of the log.
    pub(crate) fn counts_in(&self, members: &Membership, id: NodeId) -> bool {
        if !self.admission.is_some() {
            return true;
        }
        let seats = self.or_charter(members);
        let disk = self.disk_of(id);
        seats.counts(self.config.id, id, disk)
            || seats.seat(id).is_none() && self.legacy_counts(id, disk)
    }

    /// Renews the results that the hot paths read. Call it after a change of the role, the
    /// membership, the disk's record, or what a peer has said.
    pub(crate) fn recount(&mut self) {
        if self.admission.as_mut().is_some() {
            for at in 0..self.peers.len() {
                self.peers[at].counts = self.counts(self.peers[at].id);
            }
            self.is_paused = self.paused_by().is_some();
        }
        if self.now < self.lease.until {
            self.count_promises();
        }
    }

    /// Whether this node may append an entry that binds open seats (rule 2).
    ///
    /// Until a leader has committed in its term, another log can still win that binds the same seat
    /// to another disk.
    pub(super) fn may_bind(&self) -> bool {
        self.role == Role::Leader && self.commit >= self.term_start
    }

    /// The seat of a member in the next membership that this node appends (rule 2).
    pub(super) fn next_seat(&self, id: NodeId) -> Option<DiskId> {
        self.seats().seat(id).or_else(|| self.disk_to_bind(id))
    }

    /// Whether a binding must be committed before the rights may change: see
    /// [`Membership::lone_seat`].
    pub(crate) fn awaits_binding(&self) -> bool {
        let mut in_use = self.log.members().since(self.commit);
        self.admission.is_some() && in_use.any(|members| members.lone_seat().is_some())
    }

    /// Whether this leader sends only entries that its own disk has. Beside a lone seat, no other
    /// member can lead. With an entry that this one has lost, it would not vote for it either.
    #[inline]
    pub(crate) fn holds_back_entries(&self) -> bool {
        self.admission.is_some() && !self.admission.is_surely_settled() && self.awaits_binding()
    }

    /// Whether the vote of this term went to the disk on which `candidate` runs (rule 5).
    pub(crate) fn has_voted_for_disk_of(&self, candidate: NodeId) -> bool {
        let vote = Some((self.hard_state.term, self.disk_of(candidate)));
        self.admission.as_ref().is_none_or(|own| own.vote == vote)
    }

    pub(crate) fn note_voted_disk(&mut self, candidate: NodeId) {
        let vote = Some((self.hard_state.term, self.disk_of(candidate)));
        if let Some(own) = self.admission.as_mut() {
            own.vote = vote;
        }
    }
}
