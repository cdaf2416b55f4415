//! What the simulator knows, and the checks of verdicts and plans against it. The operator decides
//! nothing by this.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft::{Index, Membership, NodeId, NodeStatus, RecoveryPlan, Role};
use quorate_raft_node::health::Condition;
use quorate_raft_node::{DiskState, Position};

use crate::history::Origin;
use crate::printed::Printed;
use crate::site::{Commit, Machine, State};
use crate::{Applied, Host, NAME, Recovered, Setup, Verdict, Witness};

/// A node that can ask the leader of a successor for this time must have learnt of it.
const LEARNS_WITHIN: Duration = Duration::from_secs(6);
/// A voter must not count if it lacks an entry of this age. The product allows six election
/// timeouts, which are 2.4 s.
pub(crate) const OVERDUE_AFTER: Duration = Duration::from_secs(4);

/// Whether a log ends before `entry`, or has another one in its place. No log may have committed a
/// later entry. A node that knows a leader shows no outline, so it counts as lacking the entry.
fn lacks(status: &NodeStatus, entry: Position) -> bool {
    let end = status.log_outline.iter().find(|it| it.index >= entry.index);
    end.is_none_or(|it| it.term != entry.term)
}

/// Whether a node could lead a recovered cluster. It must not be a witness. Its log must name it,
/// and must reach the entry at which its disk was admitted.
///
/// The planner of a recovery has the same rule. This copy keeps the check independent of it.
fn can_lead(NodeStatus { raft, disk, .. }: &NodeStatus) -> bool {
    let members = &raft.membership;
    let is_named = members.contains(raft.id) || members.removed().contains(&raft.id);
    let lags = matches!(disk, Some((_, DiskState::Admitted { since })) if raft.last.index < *since);
    is_named && !lags && !members.is_witness(raft.id)
}

/// A running member with an address that `status` must find to be wrong. Only real TCP shows that a
/// Raft address leads nowhere. And if few voters answer at their addresses for clients, the command
/// may be behind a proxy.
fn misaddressed(members: &Membership, running: &[&Setup]) -> Option<NodeId> {
    let hosts = |it: &Setup| {
        let contact = members.contact(it.id);
        let hosts = contact.map(|it| [Host::of(&it.address), Host::of(&it.client_address)]);
        hosts.unwrap_or_default()
    };
    let is_right = |it: &Setup, port: usize| hosts(it)[port].is_none_or(|host| host == it.host);
    let most_answer =
        members.is_quorum(|id| running.iter().any(|it| it.id == id && is_right(it, 1)));
    let is_found = |own: &Setup| {
        let is_shared = |port: usize| {
            let mut others = running.iter().filter(|it| is_right(it, port));
            !is_right(own, port) && others.any(|it| hosts(it)[port] == hosts(own)[port])
        };
        is_shared(0) || is_shared(1) || !is_right(own, 1) && members.is_voter(own.id) && most_answer
    };
    running.iter().find(|it| is_found(it)).map(|it| it.id)
}

impl State {
    /// Notes what the node on a machine shows.
    pub(crate) fn observe(&mut self, number: NodeId, now: Instant) -> Witness {
        let status = self.machine(number).status();
        // A machine can be lost between its bootstrap and its id, and return much later.
        if let Some(NodeStatus { raft, .. }) = &status
            && raft.membership.cluster().is_none()
            && raft.membership.members() == [raft.id]
            && raft.last.index > Index::ZERO
        {
            let beside = self.intact_machine();
            let volume = &mut self.machine(number).volume;
            volume.bootstrapped_beside.get_or_insert(beside);
        }
        if let Some(NodeStatus { raft, .. }) = &status
            && let Some(id) = raft.membership.cluster()
            && !self.history.knows(id)
        {
            let has_id = |it: &Machine| {
                it.status()
                    .is_some_and(|it| it.raft.membership.cluster() == Some(id))
            };
            let members = self.machines.iter().filter(|(_, it)| has_id(it));
            let members = Vec::from_iter(members.map(|(number, _)| *number));
            let beside = self.machine(number).volume.bootstrapped_beside;
            let beside = beside.unwrap_or_else(|| self.intact_machine());
            self.history.notice(id, raft, &members, beside);
        }
        if let Some(NodeStatus { raft, .. }) = &status
            && let (Some(id), Some(_)) = (raft.membership.cluster(), raft.leader)
        {
            self.history.note_leader(id, raft.term, raft.commit, now);
        }
        // The next start discards a restored log that has not bootstrapped its cluster.
        let is_prepared = status.as_ref().is_some_and(|it| {
            let cluster = it.raft.membership.cluster();
            matches!(it.disk, Some((_, DiskState::New)))
                && cluster.is_some_and(|id| self.history.is_unused_restore(id))
        });
        let machine = self.machine(number);
        let mut marked_since = None;
        if let (Some(status), Some(process)) = (status, &mut machine.process) {
            marked_since = status.mark().map(|_| process.marked_since.unwrap_or(now));
            process.marked_since = marked_since;
            let volume = &mut machine.volume;
            if let Some(id) = status.raft.membership.cluster() {
                volume.must_know_successor &= volume.cluster.replace(id) == Some(id);
            }
            if !is_prepared {
                let committed = status.raft.commit.min(status.raft.durable);
                volume.committed = volume.committed.max(committed);
            }
        }
        Witness {
            machine: number,
            cluster: machine.volume.cluster,
            marked_since,
        }
    }

    pub(crate) fn observe_all(&mut self, now: Instant, is_calm: bool) -> Result<(), String> {
        let statuses = self
            .machines
            .iter()
            .filter_map(|(number, it)| Some((*number, it.status()?)));
        let statuses = Vec::from_iter(statuses);
        for (number, _) in &statuses {
            self.note_membership(*number);
        }
        for (number, own) in &statuses {
            self.observe(*number, now);
            self.check_mark(*number, own)?;
            self.check_conditions(*number, own)?;
            let asks = |(other, theirs): &(NodeId, NodeStatus)| {
                supersedes(theirs, own) && self.can_ask(*number, *other)
            };
            let reaches = is_calm && statuses.iter().any(asks);
            let machine = self.machine(*number);
            let is_well = machine.is_well();
            if let Some(process) = &mut machine.process {
                let since = &mut process.reaches_successor_since;
                *since = (reaches && is_well).then(|| since.unwrap_or(now));
                machine.volume.must_know_successor |=
                    since.is_some_and(|at| now.since(at) > LEARNS_WITHIN);
                let commits = &mut process.commits;
                if is_calm && own.raft.role == Role::Leader {
                    commits.push_back(Commit {
                        at: now,
                        term: own.raft.term,
                        index: own.raft.commit,
                    });
                }
                while (commits.get(1)).is_some_and(|it| now.since(it.at) >= OVERDUE_AFTER) {
                    commits.pop_front();
                }
            }
        }
        self.check_copies(now, is_calm)
    }

    /// Notes the last published membership of a machine, in which wrong states may be a quorum.
    ///
    /// A membership can begin and end between two looks. Each change of the membership and each
    /// compared entry needs messages, so the transport calls this for each message.
    pub(crate) fn note_membership(&mut self, number: NodeId) {
        // Copying a status takes time, and most runs corrupt nothing.
        if self.states.has_flaws
            && let Some(status) = self.machines.get(&number).and_then(Machine::status)
        {
            self.states.note_membership(&status.raft);
        }
    }

    pub(crate) fn note_init(&mut self, origin: Origin, at: NodeId) {
        // An earlier bootstrap on this volume does not excuse this call.
        self.machine(at).volume.bootstrapped_beside = None;
        self.history.announce(origin, Some(at));
    }

    pub(crate) fn note_recovery(&mut self, plan: &RecoveryPlan, origin: Origin) {
        self.injected.has_recovered = true;
        // If the node knows no cluster, only its machine shows which cluster the call creates.
        // A node that has set aside a damaged log knows none, although its volume has had one.
        let chosen = self.chosen_by(plan);
        let known = |it: &Machine| match it.status() {
            Some(status) => status.raft.membership.cluster(),
            None => it.volume.cluster,
        };
        let at = chosen.filter(|(_, it)| known(it).is_none());
        let at = at.map(|(number, _)| number);
        self.history.announce(origin, at);
    }

    fn chosen_by(&self, plan: &RecoveryPlan) -> Option<(NodeId, &Machine)> {
        self.at(Host::of(plan.address.as_deref()?)?)
    }

    /// Such a node would answer as soon as it finds enough of its old peers.
    pub(crate) fn check_superseded(&self) -> Result<(), String> {
        match self
            .machines
            .iter()
            .find(|(_, it)| it.volume.must_know_successor && it.status().is_some())
        {
            Some((machine, _)) => Err(format!(
                "split brain: m{} runs, but has reached its successor",
                machine.0
            )),
            None => Ok(()),
        }
    }

    fn can_ask(&self, from: NodeId, to: NodeId) -> bool {
        let other = &self.machines[&to];
        let leads_there = |seed: &String| {
            *seed == other.setup.host.to_string() || seed == NAME && other.is_listed
        };
        self.are_linked(from, to)
            && self.may_connect(from, to)
            && self.machines[&from].setup.seeds.iter().any(leads_there)
    }

    /// Whether the operator's machines form one working cluster with several voters.
    pub(crate) fn is_whole(&self) -> bool {
        let fleet = Vec::from_iter(self.machines.values().filter(|it| !it.is_lost));
        let works = |machine: &&Machine| {
            machine.is_well()
                && machine.status().is_some_and(|NodeStatus { raft, .. }| {
                    raft.leader.is_some()
                        && raft.cluster.is_some()
                        && raft.lost.is_none()
                        && raft.membership.members().len() == fleet.len()
                        && raft.membership.voters().members().len() > 1
                })
        };
        self.island.is_empty() && self.cuts.is_empty() && fleet.iter().all(works)
    }

    /// A machine of the operator whose volume has commands that clients have seen.
    pub(crate) fn intact_machine(&self) -> Option<NodeId> {
        let has_data = |it: &Machine| {
            let seen = self.history.seen(it.volume.cluster);
            !it.is_lost
                && seen
                    .iter()
                    .any(|applied| applied.at.entry <= it.volume.committed)
        };
        self.machines
            .iter()
            .find(|(_, it)| has_data(it))
            .map(|(number, _)| *number)
    }

    /// The commands that a backup through this machine must have. A host without a copy of the
    /// group leads the caller to another host, whose cluster may be a recovered one.
    pub(crate) fn promised_through(&self, number: NodeId, is_host: bool) -> Vec<Applied> {
        let shown = |machine: &Machine| machine.status()?.raft.membership.cluster();
        let asked = &self.machines[&number];
        let mut promised = self.history.seen(asked.volume.cluster);
        if is_host && shown(asked).is_none() {
            for cluster in self.machines.values().filter_map(shown) {
                let theirs = self.history.seen(Some(cluster));
                promised.retain(|it| theirs.contains(it));
            }
        }
        promised
    }

    /// By machine, what each leader had committed [`OVERDUE_AFTER`] ago.
    pub(crate) fn overdue(&self, now: Instant) -> BTreeMap<NodeId, Commit> {
        let oldest = (self.machines.iter())
            .filter_map(|(number, it)| Some((*number, *it.running()?.commits.front()?)));
        (oldest.filter(|(_, it)| now.since(it.at) >= OVERDUE_AFTER)).collect()
    }

    /// Fails if a verdict counts a voter that still lacks an entry which was `overdue` before the
    /// operator asked. Returns whether such a voter answers the leader.
    pub(crate) fn check_lag(
        &self,
        leader: NodeId,
        overdue: Commit,
        verdict: &Verdict,
    ) -> Result<bool, String> {
        let own = self.machines[&leader].status();
        let Some(NodeStatus { raft, .. }) = own.filter(|it| it.raft.term == overdue.term) else {
            return Ok(false);
        };
        let lacks_entry = |id| {
            let statuses = self.machines.values().filter_map(Machine::status);
            let mut own = statuses.filter(|it| it.raft.id == id);
            own.any(|it| it.raft.last.index < overdue.index)
        };
        let lagging = raft.peers.iter().filter(|it| {
            let is_behind = it.active && it.matched < overdue.index;
            is_behind && raft.membership.is_voter(it.id) && lacks_entry(it.id)
        });
        let lagging = Vec::from_iter(lagging.map(|it| it.id));
        let voters = raft.membership.voters().members().len();
        let tolerance = voters.saturating_sub(lagging.len() + voters / 2 + 1);
        if !lagging.is_empty() && verdict.failure_tolerance > tolerance {
            let index = overdue.index;
            return Err(format!(
                "false tolerance: {lagging:?} have long lacked {index}, but: {verdict:?}"
            ));
        }
        Ok(!lagging.is_empty())
    }

    /// Compares the verdict of the leader at `host` with the state of its members' machines.
    /// Returns the rare paths that a right verdict has taken.
    pub(crate) fn check_verdict(
        &self,
        host: Host,
        verdict: &Verdict,
    ) -> Result<Vec<&'static str>, String> {
        let Some((leader, own)) = self.at(host).and_then(|(at, it)| Some((at, it.status()?)))
        else {
            return Ok(Vec::new());
        };
        let members = &own.raft.membership;
        let running = |id: &NodeId| {
            self.machines.iter().find_map(|(number, machine)| {
                let status = machine.status()?;
                let is_seated = status.disk.map(|(disk, _)| disk) == members.contact(*id)?.disk;
                let is_reached = *number == leader
                    || self.are_linked(leader, *number)
                        && self.is_connected(leader, *number)
                        && !machine.is_firewalled
                        && !self.prefers_twin(leader, *number)
                        && !self.prefers_twin(*number, leader);
                (is_seated && is_reached).then_some((*number, machine, status))
            })
        };
        let voters = Vec::from_iter(members.members().iter().filter(|id| members.is_voter(**id)));
        let reached = Vec::from_iter(voters.iter().copied().filter_map(running));
        let working = reached
            .iter()
            .filter(|(_, it, _)| it.hangs != Some("disk") && !it.has_expired_certificate)
            .filter(|(_, it, _)| it.volume.crowding.is_none())
            .count();
        let is_cut = |one| {
            reached
                .iter()
                .any(|(other, ..)| !self.are_linked(one, *other))
        };
        let is_sound = |(number, it, status): &&(NodeId, &Machine, NodeStatus)| {
            it.hangs.is_none()
                && !it.has_expired_certificate
                && it.volume.crowding.is_none()
                && !is_cut(*number)
                && status.mark().is_none()
                && !(status.conditions(status.raft.id)).contains(Condition::Unverified)
        };
        let sound = reached.iter().filter(is_sound).count();
        // A thin link or a full disk may keep a voter from counting, or may do no harm.
        let all_work = sound == voters.len()
            && reached.iter().all(|(one, ..)| {
                let mut others = reached.iter().filter(|(other, ..)| other != one);
                others.all(|(other, ..)| self.work_together(*one, *other))
            });
        let quorum = voters.len() / 2 + 1;
        let tolerance = working.saturating_sub(quorum);
        let lacks_vote = members
            .learners()
            .iter()
            .any(|id| !members.is_read_replica(*id));
        let seated = members.members().iter().filter_map(running);
        let seated = Vec::from_iter(seated.map(|(_, machine, _)| &machine.setup));
        let misaddressed = misaddressed(members, &seated);
        if let Some(id) = misaddressed.filter(|_| !verdict.needs_attention) {
            return Err(format!(
                "wrong verdict: an address of {id} does not lead to it, but: {verdict:?}"
            ));
        }
        let is_wrong = verdict.failure_tolerance > tolerance
            || all_work && verdict.failure_tolerance < tolerance
            || (sound < voters.len() || lacks_vote) && !verdict.needs_attention;
        if is_wrong {
            return Err(format!(
                "wrong verdict: {working} work and {sound} are sound in {members}, but: {verdict:?}"
            ));
        }
        let is_crowded = reached
            .iter()
            .any(|(_, it, _)| it.volume.crowding.is_some());
        let paths = [
            misaddressed.map(|_| "a wrong address needs attention"),
            is_crowded.then_some("a crowded disk does not count"),
        ];
        Ok(paths.into_iter().flatten().collect())
    }

    /// Whether `id` is a sound voter, and all other voters have long had a mark.
    pub(crate) fn is_last_leader(&self, id: NodeId, now: Instant) -> bool {
        let running = self.machines.iter().filter(|(_, it)| it.status().is_some());
        let (own, others): (Vec<_>, Vec<_>) = running.partition(|(_, it)| it.setup.id == id);
        let [(number, own)] = own[..] else {
            return false;
        };
        let Some(status) = own.status().filter(|it| it.raft.role == Role::Leader) else {
            return false;
        };
        let is_marked = |voter: &NodeId| {
            others.iter().any(|(other, it)| {
                let since = it.running().and_then(|it| it.marked_since);
                it.setup.id == *voter
                    && self.work_together(*number, **other)
                    && since.is_some_and(|at| now.since(at) > Duration::from_secs(2))
            })
        };
        let voters = status.raft.membership.voters().members();
        status.conditions(id).is_empty()
            && voters.len() > 1
            && voters.iter().all(|voter| *voter == id || is_marked(voter))
    }

    /// Checks the choice of a plan, and returns what it promises.
    pub(crate) fn check_plan(&self, plan: &RecoveryPlan) -> Result<Origin, String> {
        let printed = Printed::of(plan);
        let chosen = self.chosen_by(plan);
        let chosen = chosen.map(|(_, machine)| machine);
        let of = chosen.and_then(|it| it.volume.cluster);
        let survivors = self.machines.values().filter(|it| {
            let is_listed =
                printed.survivors.contains(&it.setup.id) && !plan.lost.contains(&it.setup.id);
            is_listed && it.is_on && it.volume.cluster == of
        });
        if let Some(marked) = chosen
            .and_then(Machine::status)
            .filter(|it| it.mark().is_some())
        {
            let statuses = survivors.clone().filter_map(Machine::status);
            let committed = (statuses.clone())
                .filter_map(|it| {
                    let logged = it.log_outline.first().filter(|_| can_lead(&it));
                    logged.copied().max(it.state_ahead)
                })
                .max();
            let last = marked.raft.last;
            let is_as_good = |it: &NodeStatus| {
                let is_forked = it.raft.last.term > last.term
                    && committed.is_some_and(|entry| lacks(it, entry));
                it.raft.last >= last && !is_forked
            };
            let mut sound = statuses.filter(|it| it.mark().is_none());
            if let Some(other) = sound.find(is_as_good) {
                return Err(format!(
                    "wrong plan: it prefers a marked node to {}",
                    other.raft.id
                ));
            }
        }
        let kept = survivors.filter(|it| !printed.dropped.contains(&it.setup.id));
        let kept = kept
            .map(|it| it.volume.committed)
            .max()
            .unwrap_or(Index::ZERO);
        let last = chosen.and_then(Machine::status);
        let last = last.map_or(Position::ZERO, |it| it.raft.last);
        Ok(Origin::Recovery { of, kept, last })
    }

    /// The result of a recovery must tell each loss that its plan has seen, unless the recovering
    /// node knows that node neither from its log nor through its seeds.
    pub(crate) fn check_result(
        &self,
        plan: &RecoveryPlan,
        result: &Recovered,
    ) -> Result<(), String> {
        let printed = Printed::of(plan);
        let chosen = self.chosen_by(plan);
        let chosen = chosen.and_then(|(at, it)| Some((at, it.status()?)));
        // An earlier removal or recovery has told the loss of a removed node.
        let is_unnamed = |id: &NodeId| {
            chosen.as_ref().is_some_and(|(_, status)| {
                let members = &status.raft.membership;
                let is_known = members.contains(*id) || members.removed().contains(id);
                !is_known && !result.given_up.contains(id)
            })
        };
        let seeds = self.machines.iter().filter(|(other, _)| {
            let number = chosen.as_ref().map(|(number, _)| *number);
            number.is_some_and(|number| self.can_ask(number, **other))
        });
        let seeds = Vec::from_iter(seeds.map(|(_, machine)| machine));
        let is_hidden = |id: &NodeId| {
            let is_seed = seeds.iter().any(|it| it.setup.id == *id);
            !result.dropped.contains(id) && (is_seed || !is_unnamed(id))
        };
        if let Some(id) = printed.dropped.iter().find(|id| is_hidden(id)) {
            return Err(format!(
                "hidden loss: {result:?} lacks the dropped entries of {id}"
            ));
        }
        let is_left_out = |id: &&NodeId| {
            let mut running = seeds.iter().filter(|it| it.status().is_some());
            is_unnamed(id) && running.any(|it| it.setup.id == **id)
        };
        match printed.survivors.iter().find(is_left_out) {
            Some(id) => Err(format!(
                "hidden loss: {result:?} does not say that {id} is left out"
            )),
            None => Ok(()),
        }
    }
}

/// Whether `leader` leads a cluster that a recovery has made without the disk of `node`.
fn supersedes(leader: &NodeStatus, node: &NodeStatus) -> bool {
    let seat = leader
        .raft
        .membership
        .contact(node.raft.id)
        .and_then(|it| it.disk);
    leader.raft.role == Role::Leader
        && node.raft.cluster.is_some()
        && leader.raft.previous_cluster == node.raft.cluster
        && seat != node.disk.map(|(disk, _)| disk)
}
