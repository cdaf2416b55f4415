//! How a cluster gets its id and its seats.
//!
//! Empty initial members agree on one *charter*: their members with a random id and with their
//! disks.
//!
//! 1. An initial member that hears enough empty initial members *backs* the disk of the lowest id,
//!    durably.
//! 2. From then on, it only follows whom that initial member backs.
//! 3. An initial member that backs no other, and has enough backers with itself, writes the
//!    charter. It seats all empty initial members that it hears.
//! 4. No node bootstraps while it hears a node that has a cluster.

use alloc::collections::{BTreeMap, BTreeSet};

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_core::Founding;

use super::Admission;
use crate::{Members, Standing, Tag};

impl Admission {
    /// An initial member names whom it backs only if that `is_durable`.
    pub(super) fn tag(&self, is_durable: bool) -> Tag {
        let disk = self.record.disk;
        let (founder, backed) = self.record.backs.unwrap_or((self.id, disk));
        let founds = self.members.epoch() == 1 && self.founding != Founding::Never;
        let standing = match self.members.cluster() {
            Some(cluster) => Standing::Member(cluster),
            None if !self.record.is_new => Standing::Unnamed,
            None if founds && is_durable && !self.is_lost() => Standing::Backs(founder, backed),
            None => Standing::Empty,
        };
        Tag { disk, standing }
    }

    /// Takes a step with the peers that were heard `recently`. Returns the charter, if this node
    /// writes it. `has_waited` says that the silent initial members have had their time.
    pub(super) fn found(
        &mut self,
        recently: &BTreeSet<NodeId>,
        has_waited: bool,
    ) -> Option<Members> {
        let mut disks = BTreeMap::new();
        let mut backing = BTreeMap::new();
        let peers = recently.iter().map(|id| (*id, self.tag_of(*id)));
        let tags = peers.chain([(self.id, Some(self.tag(true)))]);
        for (id, tag) in tags.filter(|(id, _)| self.members.all().contains(id)) {
            disks.insert(id, tag?.disk);
            match tag?.standing {
                Standing::Backs(founder, disk) => backing.extend([(id, (founder, disk))]),
                Standing::Empty => {}
                Standing::Member(_) | Standing::Unnamed => return None,
            }
        }
        let is_enough = |has: &dyn Fn(NodeId) -> bool| {
            let may_lack = has_waited && self.founding == Founding::Auto;
            self.members.all().iter().all(|id| has(*id))
                || may_lack && self.members.voters().is_quorum(has)
        };
        let own = *backing.get(&self.id)?;
        let (&lowest, _) = backing.first_key_value()?;
        let backed = match self.record.backs {
            Some((founder, _)) => *backing.get(&founder)?,
            None if is_enough(&|id| backing.get(&id) == Some(&own)) => {
                return Some(self.members.binding(self.new_cluster(), disks));
            }
            None if is_enough(&|id| backing.contains_key(&id)) => (lowest, disks[&lowest]),
            None => own,
        };
        if backed != own {
            self.record.backs = Some(backed);
            self.changes += 1;
        }
        None
    }

    /// The epoch that this node should propose: it takes its open seat, or it seats all voters of
    /// a cluster without seats, once all are admitted and have tags.
    pub(super) fn binding(&self) -> Option<Members> {
        let mut disks = BTreeMap::from([(self.id, self.record.disk)]);
        if self.members.has_seats() {
            let cluster = self.members.cluster().filter(|_| self.has_open_seat())?;
            return Some(self.members.binding(cluster, disks));
        }
        let mut cluster = self.new_cluster();
        for &peer in self.members.all().iter().filter(|peer| **peer != self.id) {
            let tag = self.tag_of(peer).filter(|_| self.listens_to(peer))?;
            match tag.standing {
                Standing::Member(theirs) => cluster = theirs,
                Standing::Unnamed => {}
                Standing::Empty | Standing::Backs(..) => return None,
            }
            disks.insert(peer, tag.disk);
        }
        (self.joined.is_some() && !self.is_waiting()).then(|| self.members.binding(cluster, disks))
    }

    fn new_cluster(&self) -> u64 {
        SplitMix64::new(self.record.disk ^ self.record.life().0).next_u64()
    }
}
