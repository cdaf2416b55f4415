//! The faults end, and the operator follows the printed advice until the cluster is healthy.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft::NodeId;

use super::calls::Recovery;
use super::{Operator, Step};
use crate::limits::Limit;
use crate::{Action, Change, End, Exit, Product, Role, Status, clients};

const ROUNDS: u32 = 80;
pub(super) const ROUND_MS: u64 = 500;
/// The rounds without a leader before the operator asks for the plan of a recovery.
const LEADERLESS_ROUNDS: u32 = 8;
/// The rounds after which the operator checks that the seeds lead to all machines.
const SEED_ROUNDS: u32 = 25;
/// The rounds after which the operator concludes that no comparison will verify a state.
const COMPARISON_ROUNDS: u32 = 8;
const UNVERIFIED: &str = "may have different data";
/// The words by which an operator knows that an exit advises an empty volume. On a host with one
/// group, that also follows the advice to delete the copy.
const ADVISES_EMPTY_VOLUME: [&str; 10] = [
    "empty",
    "Empty",
    "Replace",
    "replace this",
    "delete it",
    "duplicate-",
    "`delete` the copy",
    "replace the members",
    "on another disk",
    "starts again without its data",
];

pub(super) type Statuses = BTreeMap<NodeId, Status>;

impl<P: Product> Operator<'_, P> {
    pub(super) fn repair(&mut self) -> Step {
        self.site.tell("repairs");
        self.end_faults()?;
        self.is_advised = true;
        let mut recoveries = 0;
        let mut leaderless = 0;
        let mut unverified = 0;
        for round in 1..=ROUNDS {
            if round % SEED_ROUNDS == 0 {
                self.update_seeds();
            }
            self.heed_lack_of_seeds();
            let statuses = self.statuses()?;
            if let Some((machine, leader)) = self.leader(&statuses) {
                leaderless = 0;
                self.cluster.clone_from(&leader.cluster);
                if self.is_healthy(leader, &statuses) && self.all_serve()? {
                    if self.provoke_finding(machine)? {
                        continue;
                    }
                    return self.end_repair();
                }
                if round % SEED_ROUNDS == 0 {
                    self.replace_dead_lists(leader, &statuses)?;
                }
                let awaits_comparison = leader.findings.iter().any(|it| it.contains(UNVERIFIED));
                unverified = if awaits_comparison { unverified + 1 } else { 0 };
                if unverified == COMPARISON_ROUNDS {
                    unverified = 0;
                    self.tend_unverified(machine, leader)?;
                }
                self.tend_members(machine, &statuses)?;
            } else {
                leaderless += 1;
                if leaderless % LEADERLESS_ROUNDS == 0 {
                    recoveries += u32::from(self.revive(&statuses)?);
                }
            }
            if recoveries > 1 {
                return Err(self
                    .lab
                    .failure("second recovery: the first one has not sufficed"));
            }
            self.pass(ROUND_MS)?;
        }
        let statuses = self.statuses()?;
        let lines = statuses
            .iter()
            .map(|(machine, it)| format!("\n  m{}: {it:?}", machine.0));
        Err(self.lab.failure(format!(
            "stuck: of {} machines{}",
            self.fleet().len(),
            String::from_iter(lines)
        )))
    }

    /// Also replaces the lost machines.
    fn end_faults(&mut self) -> Step {
        self.site.state().island.clear();
        self.site.state().cuts.clear();
        for machine in self.machines(|_| true) {
            let mut state = self.site.state();
            let own = state.machine(machine);
            own.is_firewalled = false;
            own.has_thin_link = false;
            own.has_expired_certificate = false;
            own.volume.make_room();
            drop(state);
            self.hang(machine, None);
        }
        self.correct_addresses();
        self.end_rollout()?;
        while (self.voters().len() as u64) < self.size {
            let id = self
                .lost_id()
                .filter(|_| self.enabled.contains(&Action::ReuseId));
            self.add(id, false)?;
            if id.is_some() {
                self.note(Action::ReuseId);
            }
        }
        for machine in self.fleet() {
            self.site.state().machine(machine).is_listed = true;
        }
        self.start_all();
        Ok(())
    }

    fn update_seeds(&mut self) {
        let seeds = self.seeds();
        for machine in self.machines(|it| !it.is_lost && it.is_on && it.setup.seeds != seeds) {
            self.tell_of("updates the seeds of", machine);
            self.boot(machine);
        }
    }

    /// Follows the advice of waiting nodes if no initial member answers for the leader's cluster.
    fn replace_dead_lists(&mut self, leader: &Status, statuses: &Statuses) -> Step {
        let mut answers = statuses.values();
        if answers.any(|it| it.id.0 <= self.size && it.cluster == leader.cluster) {
            return Ok(());
        }
        for machine in self.machines(|it| !it.is_lost && !it.setup.founders.is_empty()) {
            let status = self.product.clone().status(self.site.setup(machine).host);
            let status = self.wait(&self.begin(status))?;
            if status.is_err_and(|why| why.contains("replace their list")) {
                self.tell_of("replaces the list of", machine);
                self.site.outside().count("seeds replace a list");
                self.site.state().machine(machine).has_only_seeds = true;
                self.boot(machine);
            }
        }
        Ok(())
    }

    fn end_repair(&mut self) -> Step {
        self.site.tell("the cluster is healthy");
        self.open.clear();
        self.replaced.clear();
        self.is_advised = false;
        self.has_loss = false;
        for machine in self.fleet() {
            self.site.state().machine(machine).volume.unrecognised = None;
        }
        let is_in_doubt = self.site.state().history.is_in_doubt();
        for machine in self.site.state().machines.values_mut() {
            machine.volume.was_in_doubt |= is_in_doubt;
        }
        self.site.state().history.end_doubt();
        self.site.state().injected.is_repaired = true;
        for id in std::mem::take(&mut self.to_demote) {
            self.change(self.hosts(), Change::Demote(id))?;
        }
        self.inspect()
    }

    /// Prefers the cluster that the operator has last created, while a machine has its data.
    pub(super) fn leader<'a>(&self, statuses: &'a Statuses) -> Option<(NodeId, &'a Status)> {
        let mut leaders = statuses.iter().filter(|(_, it)| it.leader == Some(it.id));
        let own = leaders.clone().find(|(_, it)| it.cluster == self.cluster);
        own.or_else(|| leaders.next())
            .map(|(machine, status)| (*machine, status))
    }

    fn is_healthy(&self, leader: &Status, statuses: &Statuses) -> bool {
        let follows = |it: &Status| it.cluster == leader.cluster && it.leader == Some(leader.id);
        leader
            .verdict
            .as_ref()
            .is_some_and(|it| !it.needs_attention)
            && statuses.values().filter(|it| follows(it)).count() == self.fleet().len()
            && leader.members.len() == statuses.len()
    }

    fn all_serve(&mut self) -> Step<bool> {
        let now = self.now();
        let read = |machine| {
            self.begin(clients::read(
                self.site.clone(),
                self.product.clone(),
                machine,
            ))
        };
        for call in Vec::from_iter(self.fleet().into_iter().map(read)) {
            self.wait(&call)?;
        }
        Ok(self
            .machines(|it| !it.is_lost && it.served_at < now)
            .is_empty())
    }

    fn has_machine(&self, id: NodeId) -> bool {
        !self
            .machines(|it| !it.is_lost && it.setup.id == id)
            .is_empty()
    }

    /// The machines that keep exiting with the advice to empty them.
    fn refusing(&self) -> Vec<NodeId> {
        let is_recent = |at: Instant| self.now().since(at) < Duration::from_secs(3);
        let advises = |exit: &Exit| {
            let has_words = ADVISES_EMPTY_VOLUME.iter().any(|it| exit.text.contains(it));
            has_words && exit.end != End::Unanswered
        };
        self.machines(|it| {
            let exit = it.exit.as_ref().filter(|(at, _)| is_recent(*at));
            !it.is_lost && exit.is_some_and(|(_, exit)| advises(exit))
        })
    }

    /// The exit of a removed node advises seeds, which take the place of its list.
    fn heed_seed_advice(&self, machine: NodeId) {
        let mut state = self.site.state();
        let own = state.machine(machine);
        let mut exits = own.exit.iter();
        own.has_only_seeds |= exits.any(|(_, it)| it.text.contains("empty directory and --join"));
    }

    fn start_refused_replicas_as_voters(&mut self) {
        let refused = self.machines(|it| match &it.exit {
            Some((_, exit)) => !it.is_lost && exit.text.contains("Start it as a voter"),
            None => false,
        });
        for machine in refused {
            self.tell_of("starts as a voter", machine);
            self.site.state().machine(machine).setup.is_read_replica = false;
            self.site.state().machine(machine).exit = None;
            self.boot(machine);
        }
    }

    /// Replaces one member whose state no comparison has verified. If the cluster cannot spare it,
    /// the operator accepts its data.
    fn tend_unverified(&mut self, at: NodeId, leader: &Status) -> Step {
        for machine in self.fleet() {
            let id = self.site.setup(machine).id;
            let subject = format!("node {} {UNVERIFIED}", id.0);
            let Some(finding) = leader.findings.iter().find(|it| it.starts_with(&subject)) else {
                continue;
            };
            self.site.outside().count("no comparison verifies a state");
            if finding.ends_with("replace it") {
                self.wipe(machine);
            } else {
                self.change(vec![self.site.setup(at).host], Change::ClearDiverged(id))?;
            }
            break;
        }
        Ok(())
    }

    /// Takes one step beside a leader.
    fn tend_members(&mut self, at: NodeId, statuses: &Statuses) -> Step {
        let leader = &statuses[&at];
        let through = vec![self.site.setup(at).host];
        let advice = leader.findings.join("; ");
        self.stop_lost_machines();
        self.start_all();
        self.start_refused_replicas_as_voters();
        let is_late_copy = |id: NodeId| advice.contains(&format!("node {} was recognised", id.0));
        for machine in self.machines(|it| !it.is_lost && is_late_copy(it.setup.id)) {
            self.tell_of("checks the data, and restarts", machine);
            self.site.outside().count("a copy is recognised late");
            self.boot(machine);
        }
        let is_stranger = |it: &Status| {
            it.cluster.is_some() && it.cluster != leader.cluster && it.leader != Some(leader.id)
        };
        let is_unlisted = |it: &Status| it.explanation.contains("does not list this node");
        if statuses.values().any(is_unlisted) {
            self.site.outside().count("a node finds itself unlisted");
        }
        let strangers = statuses
            .iter()
            .filter(|(_, it)| is_stranger(it) || it.explanation.contains("empty it"))
            .map(|(machine, _)| *machine);
        if let Some(machine) = self.refusing().into_iter().chain(strangers).next() {
            self.heed_seed_advice(machine);
            self.wipe(machine);
            return Ok(());
        }
        let wants_voter = advice.contains("Add voters") || advice.contains("second voter");
        if wants_voter && self.voters().len() == 1 {
            self.site.outside().count("a sole voter asks for another");
            self.add(None, false)?;
        }
        // A member that differs may be needed for the quorum until the absent ones are removed.
        let mut seats = leader.members.clone();
        seats.sort_by_key(|seat| seat.differs && self.has_machine(seat.id));
        for seat in &seats {
            let machine = self
                .machines(|it| !it.is_lost && it.setup.id == seat.id)
                .pop();
            let Some(machine) = machine else {
                self.change(through.clone(), Change::Remove(seat.id))?;
                continue;
            };
            if seat.differs && !leader.is_marked {
                return self.replace_differing(machine, at);
            } else if seat.role == Role::ReadReplica && !self.site.setup(machine).is_read_replica {
                self.change(through.clone(), Change::Promote(seat.id))?;
            }
        }
        for machine in self.fleet() {
            let id = self.site.setup(machine).id;
            let seat = leader.members.iter().find(|it| it.id == id);
            if seat.is_none_or(|it| it.role == Role::Learner) {
                let advises_removal = |line: &str| {
                    line.starts_with(&format!("{id} ")) && line.contains("then add it again")
                };
                if P::IS_HOST && leader.explanation.lines().any(advises_removal) {
                    self.change(through.clone(), Change::Remove(id))?;
                }
                self.invite(through.clone(), machine)?;
            }
        }
        // A tie of whole states lasts until they are compared again.
        if advice.contains("A later comparison") && P::supports(Action::Verify) {
            self.change(through.clone(), Change::Verify)?;
        }
        if leader.is_marked && advice.contains("clear-diverged") {
            self.change(through, Change::ClearDiverged(leader.id))?;
        }
        Ok(())
    }

    /// If a node differs again after its replacement, the others are wrong. That needs a restore,
    /// or in a group the replacement of the leader.
    fn replace_differing(&mut self, mut machine: NodeId, leader: NodeId) -> Step {
        let through = vec![self.site.setup(leader).host];
        if self.replaced.remove(&machine) {
            self.site
                .state()
                .history
                .limits
                .insert(Limit::UnmarkedDivergence);
            if P::supports(Action::Restore) {
                if self.take_backup(leader)? {
                    self.start_over()?;
                }
                return Ok(());
            }
            for blamed in self.fleet() {
                self.change(
                    through.clone(),
                    Change::ClearDiverged(self.site.setup(blamed).id),
                )?;
            }
            machine = leader;
        }
        if self.change(through, Change::Remove(self.site.setup(machine).id))? {
            self.replaced.insert(machine);
            self.wipe(machine);
        }
        Ok(())
    }

    /// The guide demands this for lost machines that have come back.
    fn stop_lost_machines(&mut self) {
        for machine in self.machines(|it| it.is_lost && it.is_on) {
            self.tell_of("stops the lost", machine);
            // It may have joined since its return.
            let mut state = self.site.state();
            let status = state.machine(machine).status();
            self.has_loss |= status.is_some_and(|it| it.raft.membership.is_voter(it.raft.id));
            drop(state);
            self.stop(machine);
        }
    }

    /// Takes one of the ways that the plan names.
    fn unblock(&mut self, id: NodeId) -> Step {
        self.site.outside().count("a survivor blocks a plan");
        for machine in self.machines(|it| !it.is_lost && it.setup.id == id) {
            if self.random.below(2) == 0 || !self.rescue(machine)? {
                self.tell_of("stops", machine);
                self.stop(machine);
            }
        }
        Ok(())
    }

    fn start_all(&mut self) {
        for machine in self.machines(|it| !it.is_lost && !it.is_on) {
            self.boot(machine);
        }
    }

    /// Acts on a cluster without a leader. Returns whether that was a recovery.
    fn revive(&mut self, statuses: &Statuses) -> Step<bool> {
        if !self.machines(|it| it.is_lost && it.is_on).is_empty() {
            self.stop_lost_machines();
            return Ok(false);
        }
        let has_cause = self.has_loss || !self.site.state().history.has_answered();
        let needless = "needless recovery: no fault has cost the cluster any data or address";
        let with_data = statuses
            .iter()
            .filter(|(_, it)| it.cluster.is_some() || !it.members.is_empty());
        let mut unasked = Vec::from_iter(with_data.map(|(machine, _)| *machine));
        while !unasked.is_empty() {
            let machine = unasked.swap_remove(self.random.index(unasked.len()));
            match self.recover(machine)? {
                Recovery::Done if !has_cause => return Err(self.lab.failure(needless)),
                Recovery::Done => return Ok(true),
                Recovery::NotDone => return Ok(false),
                Recovery::BlockedBy(id) => return self.unblock(id).map(|()| false),
                Recovery::NothingLeft => {}
            }
        }
        let intact = self.site.state().intact_machine();
        if let Some(machine) = intact.filter(|it| statuses.contains_key(it)) {
            return Err(self.lab.failure(format!(
                "bad advice: it gives up the data of m{}",
                machine.0
            )));
        }
        if !has_cause {
            // A restart can outlast these rounds. One that never ends leaves the cluster stuck.
            let restarting = self.machines(|it| !it.is_lost && it.status().is_none());
            if restarting.is_empty() {
                return Err(self.lab.failure(needless));
            }
            return Ok(false);
        }
        self.start_over()?;
        Ok(false)
    }
}
