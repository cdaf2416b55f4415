//! The operator relies on a settled verdict: it stops a voter if one may fail, and follows any
//! alternative of the advice. Writes must go on.

use quorate_clocks::Instant;
use quorate_raft::{ClusterId, Index, NodeId};

use super::repair::{ROUND_MS, Statuses};
use super::{Operator, Step};
use crate::limits::Limit;
use crate::truth::OVERDUE_AFTER;
use crate::{Action, Change, End, Exit, Product, Role, Status, clients};

/// The time in which a verdict must follow the truth.
const VERDICT_ROUNDS: u32 = 40;
/// A verdict has settled when it has been the same for this long, which is more than any finding
/// takes.
const SETTLED_ROUNDS: u32 = 8;
/// The time in which a write must succeed after a failure that the verdict allows.
const WRITE_ROUNDS: u32 = 16;
/// A state that differs must have a finding after this many commands, which are ten digests.
const COMMANDS_UNTIL_FINDING: u32 = 40;
/// For this many large commands, a thin link needs [`OVERDUE_AFTER`] and a few calls of `status`.
const IMPORTED_COMMANDS: u64 = 12;
/// The time in which the leader must know all that a change of the members has caused.
const AFTER_CHANGE_MS: u64 = 3_000;

impl<P: Product> Operator<'_, P> {
    pub(super) fn inspect(&mut self) -> Step {
        let has_thin_link = !self.machines(|it| it.has_thin_link).is_empty();
        self.site.state().is_sparing_links = has_thin_link;
        if has_thin_link && self.random.below(2) == 0 {
            let machine = self.pick(&self.fleet());
            self.import(machine)?;
        }
        let statuses = self.settled_statuses()?;
        match self.leader(&statuses) {
            Some((_, leader)) if self.may_misread(leader) && self.random.below(2) == 0 => {
                self.remove_sound_voters(leader)?;
            }
            Some((machine, leader)) if self.random.below(2) == 0 => {
                self.use_tolerance(machine, leader)?
            }
            // An operator may also read the findings of a follower.
            Some((machine, leader)) => {
                let mut status = leader.clone();
                let followers = statuses
                    .values()
                    .filter(|it| it.id != leader.id && it.cluster == leader.cluster);
                (status.findings).extend(followers.flat_map(|it| it.findings.clone()));
                self.follow_any_advice(machine, &status)?;
            }
            None => {
                for (machine, status) in statuses.iter().filter(|(_, it)| !it.are_findings_led) {
                    self.follow_any_advice(*machine, status)?;
                }
            }
        }
        self.site.state().is_sparing_links = false;
        Ok(())
    }

    /// Writes so much that a follower with a thin link lags.
    pub(super) fn import(&mut self, machine: NodeId) -> Step {
        self.tell_of("imports large commands through", machine);
        clients::import(&self.site, &self.product, machine, IMPORTED_COMMANDS);
        self.pass(OVERDUE_AFTER.as_millis() as u64)
    }

    fn may_misread(&self, leader: &Status) -> bool {
        let mut seats = leader.members.iter();
        self.enabled.contains(&Action::Shrink)
            && seats.any(|it| it.differs && it.role == Role::Voter)
    }

    /// The operator takes the voters that differ for the right ones, and removes the others. The
    /// leader is the last one, and must refuse to go.
    fn remove_sound_voters(&mut self, leader: &Status) -> Step {
        self.site
            .tell("mistakes the sound voters for the wrong ones");
        let mut sound = leader.members.clone();
        sound.retain(|it| it.role == Role::Voter && !it.differs);
        sound.sort_by_key(|it| it.id == leader.id);
        for seat in sound {
            let machines = self.machines(|it| !it.is_lost && it.setup.id == seat.id);
            let Some(&machine) = machines.first() else {
                break;
            };
            if !self.take_on(Action::Shrink, machine)? {
                break;
            }
            self.note(Action::Shrink);
            self.pass(AFTER_CHANGE_MS)?;
        }
        Ok(())
    }

    /// Waits until the verdict of the leader, if there is one, has agreed with the truth for a
    /// while. Returns no status if it agrees, but keeps changing.
    pub(super) fn settled_statuses(&mut self) -> Step<Statuses> {
        let mut wrong = None;
        let mut right_rounds = 0;
        let mut same_rounds = 0;
        let mut last = None;
        for _ in 0..VERDICT_ROUNDS {
            let overdue = self.site.state().overdue(self.now());
            let statuses = self.statuses()?;
            let Some((machine, leader)) = self.leader(&statuses) else {
                return Ok(statuses);
            };
            let Some(verdict) = &leader.verdict else {
                return Ok(Statuses::new());
            };
            if let Some(&overdue) = overdue.get(&machine) {
                let lags = self.site.state().check_lag(machine, overdue, verdict);
                if lags.map_err(|what| self.lab.failure(what))? {
                    self.site.outside().count("a lagging voter does not count");
                }
            }
            let host = self.site.setup(machine).host;
            let checked = self.site.state().check_verdict(host, verdict);
            right_rounds = if checked.is_ok() { right_rounds + 1 } else { 0 };
            if let Err(what) = &checked {
                wrong = Some(format!("{what}: {:?}", leader.findings));
            }
            let said = Some((machine, verdict.failure_tolerance, leader.findings.clone()));
            same_rounds = if said == last { same_rounds + 1 } else { 1 };
            last = said;
            if right_rounds.min(same_rounds) >= SETTLED_ROUNDS {
                self.site.outside().count("a verdict is checked");
                for path in checked.into_iter().flatten() {
                    self.site.outside().count(path);
                }
                return Ok(statuses);
            }
            if right_rounds >= 2 * SETTLED_ROUNDS {
                break;
            }
            self.pass(ROUND_MS)?;
        }
        match wrong.filter(|_| right_rounds < SETTLED_ROUNDS) {
            Some(what) => Err(self.lab.failure(what)),
            None => Ok(Statuses::new()),
        }
    }

    fn use_tolerance(&mut self, at: NodeId, leader: &Status) -> Step {
        if leader
            .verdict
            .as_ref()
            .is_none_or(|it| it.failure_tolerance == 0)
        {
            return Ok(());
        }
        let votes = |id| (leader.members.iter()).any(|it| it.id == id && it.role == Role::Voter);
        let voters = self.machines(|it| !it.is_lost && it.is_on && votes(it.setup.id));
        let any = self.pick(&voters);
        let victim = self.pick(&[at, any]);
        let cluster = self.site.state().machine(at).volume.cluster;
        self.tell_of("relies on the tolerance, and stops", victim);
        self.site.outside().count("the tolerance is used");
        self.stop(victim);
        self.demand_write(cluster, "false tolerance")?;
        self.boot(victim);
        Ok(())
    }

    /// Takes one of the alternatives that cost a member or its data.
    fn follow_any_advice(&mut self, at: NodeId, status: &Status) -> Step {
        let mut choices = Vec::new();
        for machine in self.fleet() {
            let subject = format!("node {} ", self.site.setup(machine).id.0);
            let findings = status.findings.iter().filter(|it| it.starts_with(&subject));
            let harsh =
                findings.filter(|it| it.ends_with("replace it") || it.ends_with("remove it"));
            choices.extend(harsh.map(|it| (machine, it)));
        }
        if choices.is_empty() {
            return Ok(());
        }
        let (machine, finding) = self.pick(&choices);
        let cluster = self.site.state().machine(at).volume.cluster;
        self.site
            .tell(format_args!("follows the advice: {finding}"));
        if status.leader.is_none() {
            return Err(self.lab.failure("bad advice: there is no leader"));
        }
        let is_new = self.is_new(at, status);
        if finding.ends_with("replace it") {
            self.site.outside().count("a member is replaced as advised");
            self.is_advised = true;
            self.wipe(machine);
            self.is_advised = false;
        } else {
            self.remove_as_advised(machine, status)?;
        }
        if !is_new {
            self.demand_write(cluster, "bad advice")?;
        }
        Ok(())
    }

    /// A new cluster takes no writes until its second voter has joined. If the `leader` runs on an
    /// older copy, it can be back at that time.
    fn is_new(&self, leader: NodeId, status: &Status) -> bool {
        let mut state = self.site.state();
        let volume = &state.machine(leader).volume;
        let waits = status.findings.iter().any(|it| it.contains("second voter"));
        let has_gone_back = volume.is_copy && waits;
        let cluster = volume.cluster;
        has_gone_back || !state.history.has_written(cluster, Instant::ORIGIN)
    }

    fn remove_as_advised(&mut self, machine: NodeId, leader: &Status) -> Step {
        let id = self.site.setup(machine).id;
        let intended = leader
            .members
            .iter()
            .filter(|it| it.role != Role::ReadReplica);
        let tolerance = |voters: usize| voters.saturating_sub(1) / 2;
        let before = tolerance(intended.clone().count());
        if tolerance(intended.filter(|it| it.id != id).count()) < before {
            let what = "bad advice: the removal lowers the tolerance, and ends the finding";
            return Err(self.lab.failure(what));
        }
        if self.change(self.hosts(), Change::Remove(id))? {
            self.site.outside().count("a member is removed as advised");
            self.sell(machine);
        }
        Ok(())
    }

    fn demand_write(&mut self, cluster: Option<ClusterId>, kind: &str) -> Step {
        let since = self.now();
        let mut halfway = Index::ZERO;
        for round in 0..WRITE_ROUNDS {
            if round == WRITE_ROUNDS / 2 {
                halfway = self.commit_of(cluster);
            }
            for machine in self.machines(|it| it.running().is_some()) {
                let write = clients::write(self.site.clone(), self.product.clone(), machine);
                self.site.outside().spawn(write);
            }
            self.pass(ROUND_MS)?;
            if self.site.state().history.has_written(cluster, since) {
                return Ok(());
            }
        }
        let has_ended = self.machines(|it| {
            let is_sudden =
                |exit: &Exit| it.volume.capacity.is_some() || exit.end == End::RenamedField;
            (it.exit.as_ref()).is_some_and(|(at, exit)| *at >= since && is_sudden(exit))
        });
        let has_thin_link = !self.machines(|it| it.has_thin_link).is_empty();
        let limit = if !has_ended.is_empty() {
            Limit::SecondFailure
        } else if has_thin_link && self.commit_of(cluster) > halfway {
            Limit::Backlog
        } else {
            return Err(self.lab.failure(format!("{kind}: no write succeeds")));
        };
        self.site.state().history.limits.insert(limit);
        Ok(())
    }

    /// The highest commit index among the running members of `cluster`.
    fn commit_of(&self, cluster: Option<ClusterId>) -> Index {
        let state = self.site.state();
        let members = state.machines.values();
        let members = members.filter(|it| it.volume.cluster == cluster);
        let indexes = members.filter_map(|it| Some(it.status()?.raft.commit));
        indexes.max().unwrap_or(Index::ZERO)
    }

    /// For a cluster that seems healthy. If its states differ, gives it the commands that it needs
    /// to notice that, and returns true.
    pub(super) fn provoke_finding(&mut self, leader: NodeId) -> Step<bool> {
        if !self.site.state().injected.has_corrupted {
            return Ok(false);
        }
        // The service is corrupted with its next command.
        self.write_in_turn(leader, 1)?;
        self.pass(ROUND_MS)?;
        let flaw = |machine| self.site.state().machine(machine).volume.past.flaw;
        let flaws = Vec::from_iter(self.fleet().into_iter().map(flaw));
        if flaws.iter().all(|it| *it == flaws[0]) {
            return Ok(false);
        }
        self.site
            .outside()
            .count("a wrong state needs more commands");
        self.write_in_turn(leader, COMMANDS_UNTIL_FINDING)?;
        self.pass(4 * ROUND_MS)?;
        let statuses = self.statuses()?;
        let verdict = self
            .leader(&statuses)
            .and_then(|(_, it)| it.verdict.as_ref());
        if verdict.is_some_and(|it| !it.needs_attention) {
            let what = format!("unnoticed divergence: the states have the flaws {flaws:?}");
            return Err(self.lab.failure(what));
        }
        Ok(true)
    }

    /// Stops at the first write that fails.
    pub(super) fn write_in_turn(&mut self, machine: NodeId, count: u32) -> Step {
        for _ in 0..count {
            let write = clients::write_once(self.site.clone(), self.product.clone(), machine);
            if !self.wait(&self.begin(write))? {
                break;
            }
        }
        Ok(())
    }
}
