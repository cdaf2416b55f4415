//! What the guides tell an operator to do. Each step depends only on statuses and errors.
//!
//! The repair still knows more than the API shows: the last status of each unmounted volume, and
//! which cluster was first.

use quorate_clocks::NodeId;
use quorate_raft_node::{MembershipChange, NodeStatus, Role, Status};
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::program::Handle;
use super::{Operator, Product, Start};

/// A repair takes at most this many looks, with `PAUSE_MS` between them.
const LOOKS: u32 = 100;
const PAUSE_MS: u64 = 400;

impl Operator<'_, '_> {
    /// The leader of the first cluster.
    pub(super) fn leader(&self, group: usize) -> Option<(Handle, Status)> {
        let record = lock(&self.setup.groups[group]);
        let running = record
            .running
            .iter()
            .filter(|(id, _)| self.hands.process(**id).is_some());
        running
            .map(|(_, handle)| (handle.clone(), handle.status().raft))
            .filter(|(_, raft)| raft.role == Role::Leader && raft.cluster == record.first)
            .max_by_key(|(_, raft)| raft.term)
    }

    /// Asks the leader for a change once. A `Member` asks for its changes itself.
    pub(super) fn change(
        &mut self,
        group: usize,
        change: &dyn Fn(MembershipChange) -> MembershipChange,
    ) -> Result<(), Failure> {
        if let Some((Handle::Node(node), raft)) = self.leader(group) {
            self.hands
                .call(raft.id, node.change_membership(change(node.change())))?;
        }
        Ok(())
    }

    /// Takes each computer that was started one step towards its vote, in all groups.
    pub(super) fn grow(&mut self) -> Result<(), Failure> {
        (0..self.setup.groups.len()).try_for_each(|group| self.grow_group(group))
    }

    fn grow_group(&mut self, group: usize) -> Result<(), Failure> {
        let site = &self.setup.site;
        for &id in self
            .setup
            .ids
            .iter()
            .filter(|id| site.mounted(**id).is_some())
        {
            let Some((_, Status { membership, .. })) = self.leader(group) else {
                break;
            };
            let address = site.addresses.of(id);
            let contact = membership.contact(id);
            // An empty node knows nobody whom it could tell its address.
            let shown = site.mounted(id).and_then(|volume| {
                Some(
                    lock(&self.setup.groups[group])
                        .shown
                        .get(&(id, volume))?
                        .raft
                        .membership
                        .contains(id),
                )
            });
            if !membership.contains(id) {
                self.change(group, &|change| change.learner(id).at(id, &address))?;
            } else if shown == Some(false) && contact.is_none_or(|told| told.address != address) {
                self.change(group, &|change| change.at(id, &address))?;
            } else if membership.is_learner(id) {
                self.change(group, &|change| change.voter(id))?;
            }
        }
        Ok(())
    }

    /// Replaces a member by one with the same id. The operator goes on if a step fails.
    pub(super) fn replace(&mut self, id: NodeId) -> Result<(), Failure> {
        self.hands.boot(id, None);
        self.hands.pass_up_to(2_000)?;
        for group in 0..self.setup.groups.len() {
            self.change(group, &|change| change.remove(id))?;
        }
        self.install(id, Start::Replaces);
        for _ in 0..3 {
            self.grow()?;
            self.hands.pass_up_to(2 * PAUSE_MS)?;
        }
        Ok(())
    }

    /// Gives each computer the volume that the first cluster names, or else an empty one.
    pub(super) fn repair(&mut self, group: usize) -> Result<(), Failure> {
        self.found(group)?;
        self.until_whole(group, &|operator, look| {
            for &id in &operator.setup.ids {
                operator.correct_volume(group, id);
                if look % (LOOKS / 4) == 0 {
                    operator.complete_join(id)?;
                }
            }
            Ok(())
        })
    }

    /// Helps a `Member` whose join does not end. An earlier volume that has taken the seat of a
    /// learner is promoted by hand. Any other is restarted, because its settings may be outdated.
    fn complete_join(&mut self, id: NodeId) -> Result<(), Failure> {
        let Some((Handle::Member(leader), raft)) = self.leader(0) else {
            return Ok(());
        };
        let follows = raft.peers.iter().any(|peer| peer.id == id && peer.active);
        if raft.membership.is_learner(id) && follows {
            let address = self.setup.site.addresses.of(id);
            self.hands.call(raft.id, async move {
                leader.change(Some((id, &address)), None).await
            })?;
        } else if !raft.membership.is_voter(id) {
            self.hands.lab.cut_power(id);
        }
        Ok(())
    }

    /// Starts all computers if no command was ever acknowledged. If volumes were exchanged during
    /// the founding, it may have to begin again.
    fn found(&mut self, group: usize) -> Result<(), Failure> {
        let ids = &self.setup.ids;
        let site = &self.setup.site;
        let has_slipped = lock(&self.setup.starts)
            .iter()
            .any(|((_, volume), start)| *volume > 0 || *start == Start::Replaces);
        for look in 0..LOOKS {
            if lock(&self.setup.groups[group]).first.is_some() {
                return Ok(());
            }
            for &id in ids {
                if site.volumes(id) == 0 || has_slipped && look == LOOKS / 5 {
                    self.install(id, self.first_start(id));
                } else if site.mounted(id).is_none() {
                    self.hands.boot(id, Some(site.volumes(id) - 1));
                }
            }
            self.hands.lab.pass(PAUSE_MS)?;
        }
        Err(self.stuck("no founding", group))
    }

    fn correct_volume(&mut self, group: usize, id: NodeId) {
        let leader = self.leader(group).map(|(_, raft)| raft);
        let leader = leader.filter(|raft| raft.membership_index <= raft.commit);
        let record = lock(&self.setup.groups[group]);
        let seat_in = |raft: &Status| raft.membership.contact(id)?.disk;
        let seat = leader.as_ref().map_or_else(
            || {
                let shown = record.shown.values().map(|status| &status.raft);
                let naming =
                    shown.filter(|raft| raft.cluster == record.first && seat_in(raft).is_some());
                naming.max_by_key(|raft| raft.last).and_then(seat_in)
            },
            seat_in,
        );
        let has_seat =
            |status: &NodeStatus| status.disk.is_some_and(|(disk, _)| Some(disk) == seat);
        let seated = record.shown.iter().find(|(_, status)| has_seat(status));
        // A cluster that has lived for a moment has shown only its id.
        let mut of_first = record
            .shown
            .iter()
            .filter(|(_, it)| it.raft.cluster == record.first);
        let is_young = of_first
            .clone()
            .all(|(_, it)| it.raft.membership.cluster().is_none());
        let seated = seated.or_else(|| of_first.find(|((of, _), _)| is_young && *of == id));
        let seated = seated.map(|((_, volume), _)| *volume);
        let mounted = self.setup.site.mounted(id);
        let is_refused = mounted.is_some_and(|volume| record.refused.contains_key(&(id, volume)));
        let shown = mounted.and_then(|volume| record.shown.get(&(id, volume)));
        let cluster = shown.and_then(|status| status.raft.cluster);
        let is_foreign = cluster.is_some() && cluster != record.first;
        // A `Member` with data never adds itself, and neither does a founder.
        let founds =
            mounted.is_some_and(|volume| lock(&self.setup.starts)[&(id, volume)] == Start::Founds);
        let is_left_out = self.setup.product == Product::Member
            && (cluster.is_some() || founds)
            && leader.is_some_and(|raft| !raft.membership.contains(id));
        drop(record);
        match seated {
            Some(_) if seated != mounted || is_refused => self.hands.boot(id, seated),
            None if mounted.is_none() || is_refused || is_foreign || is_left_out => {
                self.install(id, Start::Replaces)
            }
            _ => {}
        }
    }

    /// A whole cluster loses one volume for good, and replaces its member.
    pub(super) fn lose_volume(&mut self, group: usize, id: NodeId) -> Result<(), Failure> {
        self.hands.boot(id, None);
        self.until_whole(group, &|operator, _| {
            if operator.setup.site.mounted(id).is_none() {
                let has_left = |(_, raft): (_, Status)| {
                    !raft.membership.contains(id) && raft.membership_index <= raft.commit
                };
                if operator.setup.product == Product::Member
                    || operator.leader(group).is_some_and(has_left)
                {
                    operator.install(id, Start::Replaces);
                } else {
                    operator.change(group, &|change| change.remove(id))?;
                }
            }
            Ok(())
        })?;
        self.hands.count("a lost member is replaced");
        Ok(())
    }

    /// Repeats a step until all computers have written as voters on their seated disks.
    pub(super) fn until_whole(
        &mut self,
        group: usize,
        step: &dyn Fn(&mut Self, u32) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let ids = &self.setup.ids;
        let record = &self.setup.groups[group];
        lock(record).have_written.clear();
        for look in 1..=LOOKS {
            step(self, look)?;
            self.grow_group(group)?;
            self.hands.lab.pass(PAUSE_MS)?;
            let mut record = lock(record);
            let votes = |id: &NodeId| {
                record.running.get(id).map(Handle::status).is_some_and(
                    |NodeStatus { raft, disk, .. }| {
                        let seat = raft.membership.contact(*id).and_then(|told| told.disk);
                        raft.membership.is_voter(*id) && seat == disk.map(|(disk, _)| disk)
                    },
                )
            };
            if !ids.iter().all(votes) {
                record.have_written.clear();
            } else if record.have_written.len() == ids.len() {
                return Ok(());
            }
        }
        Err(self.stuck("no progress", group))
    }

    pub(super) fn stuck(&self, kind: &str, group: usize) -> Failure {
        let record = lock(&self.setup.groups[group]);
        let members = self.setup.ids.iter().filter_map(|id| {
            let volume = (*id, self.setup.site.mounted(*id)?);
            let status = record.shown.get(&volume)?;
            let start = lock(&self.setup.starts)[&volume];
            self.hands
                .outside
                .note(|| format!("{:?} {:?}", status.disk, status.raft));
            let Status {
                role,
                leader,
                last,
                membership,
                ..
            } = &status.raft;
            let refusal = record.refused.get(&volume).map_or("", String::as_str);
            Some(format!(
                "{volume:?} {start:?}: {role:?} of {leader:?} at {last}, {membership} {refusal}"
            ))
        });
        let product = self.setup.product;
        let members = Vec::from_iter(members).join("\n  ");
        self.hands
            .lab
            .failure(format!("{kind}: {product:?}, group {group}\n  {members}"))
    }
}
