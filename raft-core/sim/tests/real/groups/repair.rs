//! After the faults: the repairs that the guide of `Groups` names, and the checks of progress.

use quorate_raft::{GroupId, NodeId, Status};
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::{COPIES, HOSTS, KEYS, Operator};

/// A repair takes at most this many looks, with `PAUSE_MS` between them.
const LOOKS: u32 = 60;
const PAUSE_MS: u64 = 500;

impl Operator<'_, '_> {
    pub(super) fn repair(&mut self) -> Result<(), Failure> {
        // "If the shared log fails, open the host again."
        for id in HOSTS {
            if self
                .hands
                .process(id)
                .is_some_and(|process| process.has_failed_io() || process.was_full())
            {
                self.hands.lab.cut_power(id);
            }
        }
        // To delete the empty copy of an abandoned move, a host needs a current address.
        for host in HOSTS.map(|id| self.host(id)).into_iter().flatten() {
            let mut copies = host.ids().into_iter().filter_map(|group| host.get(group));
            let is_outdated =
                lock(&self.store.addresses)[&host.id()] != self.store.site.addresses.table(HOSTS);
            if is_outdated && copies.any(|copy| !copy.status().raft.is_admitted) {
                self.hands.lab.cut_power(host.id());
            }
        }
        self.until_whole(&|operator| {
            if operator.child.is_some() || operator.ranges.is_empty() {
                operator.split()?;
            }
            for group in operator.ranges.clone() {
                operator.repair_group(group)?;
            }
            HOSTS
                .into_iter()
                .try_for_each(|id| operator.delete_unused(id))
        })
    }

    /// The limit: a group has no leader if the lost volume had a voter that is in every quorum, as
    /// one of two is. Only a recovery helps then, so the run ends. Returns any other failure.
    pub(super) fn expect_lost_majority(&self, failure: Failure) -> Result<(), Failure> {
        let is_named = |group: &&GroupId| failure.what == format!("no leader: {group}");
        let Some(&group) = self.ranges.iter().find(is_named) else {
            return Err(failure);
        };
        let unlucky = self.unlucky;
        let needs_lost_copy = |raft: Status| {
            raft.membership.is_voter(unlucky)
                && !raft.membership.is_quorum(|id| id != unlucky)
                && !self.has_seated_copy(group, unlucky, &raft)
        };
        let others = HOSTS.into_iter().filter(|id| *id != unlucky);
        let copies = others.filter_map(|id| Some(self.host(id)?.get(group)?.status().raft));
        let newest = copies.max_by_key(|raft| raft.last);
        if self.store.site.volumes(unlucky) == 1 || !newest.is_some_and(needs_lost_copy) {
            return Err(failure);
        }
        self.hands.count("a group loses its majority");
        Ok(())
    }

    /// The hosts of a group get new addresses. Then it moves to the host that has kept running.
    pub(super) fn move_after_relocations(&mut self) -> Result<(), Failure> {
        let group = self.hands.pick(&self.ranges);
        let (hosts, free): (Vec<_>, Vec<_>) = HOSTS.into_iter().partition(|id| {
            self.host(*id)
                .is_some_and(|host| host.ids().contains(&group))
        });
        let (from, Some(&to)) = (self.hands.pick(&hosts), free.first()) else {
            return Ok(());
        };
        for id in hosts {
            self.hands.relocate(&[id]);
            self.hands.pass_up_to(1_000)?;
        }
        for _ in 0..LOOKS / 4 {
            self.hands.lab.pass(PAUSE_MS)?;
            if let Some(member) = self.member(group) {
                let id = member.id();
                let address = self.store.site.addresses.of(to);
                let change = async move { member.change(Some((to, &address)), Some(from)).await };
                if matches!(self.hands.call(id, change)?, Some(Ok(()))) {
                    return Ok(());
                }
            }
        }
        Err(self
            .hands
            .lab
            .failure(format!("no move: {group} from {from} to {to}")))
    }

    /// Without any help, each key is written again, and no deleted copy returns.
    pub(super) fn settle(&mut self) -> Result<(), Failure> {
        self.until_whole(&|_| Ok(()))
    }

    pub(super) fn await_writes(&mut self) -> Result<(), Failure> {
        self.hands.lab.pass(PAUSE_MS)?;
        lock(&self.store.written).clear();
        for _ in 0..LOOKS {
            self.hands.lab.pass(PAUSE_MS)?;
            if lock(&self.store.written).len() == KEYS {
                return Ok(());
            }
        }
        Err(self
            .hands
            .lab
            .failure("no progress meanwhile: a key cannot be written".to_owned()))
    }

    /// Removes a lost copy, or completes a move, or adds a missing copy.
    fn repair_group(&mut self, group: GroupId) -> Result<(), Failure> {
        let Some(member) = self.member(group) else {
            return Ok(());
        };
        let raft = member.status().raft;
        let members = &raft.membership;
        let unlucky = self.unlucky;
        let is_lost = self.store.site.volumes(unlucky) > 1
            && members.contains(unlucky)
            && !self.has_seated_copy(group, unlucky, &raft);
        let (add, remove) = if is_lost {
            self.hands.count("a lost copy is replaced");
            (None, Some(unlucky))
        } else if let Some(&learner) = members.learners().first() {
            self.hands.pick(&[
                (Some(learner), None),
                (Some(learner), None),
                (None, Some(learner)),
            ])
        } else if members.members().len() < COPIES {
            (Some(self.hands.pick(&HOSTS)), None)
        } else {
            return Ok(());
        };
        let address = add.map(|id| self.store.site.addresses.of(id));
        self.hands
            .outside
            .note(|| format!("{group}: adds {add:?}, removes {remove:?}"));
        let id = member.id();
        let change = async move { member.change(add.zip(address.as_deref()), remove).await };
        self.hands.call(id, change).map(drop)
    }

    fn has_seated_copy(&self, group: GroupId, id: NodeId, raft: &Status) -> bool {
        let seat = raft.membership.contact(id).and_then(|told| told.disk);
        let disk = self
            .host(id)
            .and_then(|host| host.get(group)?.status().disk);
        disk.is_some_and(|(disk, _)| Some(disk) == seat)
    }

    fn until_whole(
        &mut self,
        step: &dyn Fn(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut flaw = String::new();
        lock(&self.store.written).clear();
        for _ in 0..LOOKS {
            self.hands.lab.pass(PAUSE_MS)?;
            step(self)?;
            match self.check_copies() {
                Ok(()) if lock(&self.store.written).len() == KEYS => return Ok(()),
                Ok(()) => flaw = "no progress: a key cannot be written".to_owned(),
                Err(what) => {
                    lock(&self.store.written).clear();
                    flaw = what;
                }
            }
        }
        for host in HOSTS.into_iter().filter_map(|id| self.host(id)) {
            for group in host.ids() {
                let status = host.get(group).map(|member| member.status());
                self.hands.outside.note(|| {
                    format!(
                        "{group}: {:?}",
                        status.map(|status| (status.disk, status.raft))
                    )
                });
            }
        }
        Err(self.hands.lab.failure(flaw))
    }

    /// Each group has enough voters, and exactly these hosts have a copy, which follows a leader.
    fn check_copies(&mut self) -> Result<(), String> {
        let mut expected = Vec::new();
        for group in self.ranges.clone() {
            let member = self
                .member(group)
                .ok_or_else(|| format!("no leader: {group}"))?;
            let raft = member.status().raft;
            let members = &raft.membership;
            if members.members().len() < COPIES
                || !members.learners().is_empty()
                || members.is_joint()
            {
                return Err(format!("incomplete: {group} has {members}"));
            }
            for &id in members.members() {
                let copy = self.host(id).and_then(|host| host.get(group));
                let follows = copy
                    .map(|copy| copy.status().raft)
                    .is_some_and(|own| own.leader.is_some() && own.membership == *members);
                if !follows || !self.has_seated_copy(group, id, &raft) {
                    return Err(format!("cut off: {group} on {id}"));
                }
                expected.push((id, group));
            }
        }
        if self.child.is_some() {
            return Err("no split: the child is not complete".to_owned());
        }
        for id in HOSTS {
            let groups = self
                .host(id)
                .ok_or_else(|| format!("no start: {id}"))?
                .ids();
            if let Some(group) = groups
                .iter()
                .find(|group| !expected.contains(&(id, **group)))
            {
                return Err(format!("left behind: {group} on {id}"));
            }
        }
        Ok(())
    }
}
