//! The operator of a cluster without a leader, and what a recovery must achieve.
//!
//! - The recovery keeps each acknowledged command in a survivor's log, unless that survivor is a
//!   witness, or its log lacks its id or its seat.
//! - If it drops an acknowledged command that a survivor's disk once had, `Recovery::dropped` names
//!   that survivor. `Recovery::lost` names each voter that it leaves out, if all members had known
//!   that voter.
//! - Some survivor accepts the recovery, unless none has a state and a log with its seat.
//! - One recovery gives the cluster a leader. Each undamaged survivor with a state stays, if it
//!   knew its membership as committed. Each member that stays catches up, and writes again unless
//!   it is a witness.
//!
//! Recoveries run after the other faults have ended, except that snapshots are late. Clients go on.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use quorate_clocks::NodeId;
use quorate_raft_node::{ReadLevel, RecoverError, Recovery, Status, Term};
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::handle::Answer;
use super::record::{ends_before_seat, has_commands, is_reachable};
use super::{LOOK_MS, NeedsRestore, Operator, PATIENCE_MS, Product};

/// How often the operator tries all survivors.
const ROUNDS: u32 = 5;
/// Snapshots may be lost for this long after the call of `recover`, which surveys for 1.6 s.
const SLOW_SNAPSHOT_MS: u64 = 4_000;
/// A recovery raises the term by more than this, and the elections of a run do not.
const TERM_JUMP: u64 = 1 << 15;

/// The result of trying all survivors.
enum Round {
    /// The result is `None` if it is unknown.
    Begun(Option<Recovery>),
    /// With the text of each refusal.
    Refused(Vec<(NodeId, String)>),
    HasLeader,
}

impl Operator<'_, '_> {
    /// Recovers the cluster, unless it gets a leader meanwhile.
    pub(super) fn recover(&mut self) -> Result<ControlFlow<NeedsRestore>, Failure> {
        let term = self.statuses().iter().map(|raft| raft.term.0).max();
        lock(&self.setup.record).recovered_from = term.map(|term| Term(term + TERM_JUMP));
        let mut refusals = Vec::new();
        for round in 0..ROUNDS {
            let survivors = self.statuses();
            let is_unseated =
                |id: &NodeId| self.status(*id).is_some_and(|it| ends_before_seat(&it));
            let unseated = self.computers.iter().copied().filter(is_unseated).collect();
            lock(&self.setup.record).unseated = unseated;
            let names_lost = round == 0 && self.hands.random.below(2) == 0;
            match self.try_survivors(&survivors, names_lost)? {
                Round::Begun(result) => {
                    let kept = self.await_recovered()?;
                    self.judge(&survivors, result.as_ref(), kept)?;
                }
                Round::Refused(texts) => {
                    refusals = texts;
                    self.check_advice(&refusals)?;
                    self.stop_states_ahead(&refusals, names_lost);
                    if self.has_log_to_continue() {
                        continue;
                    }
                    self.hands.count("only a restore helps");
                    return Ok(ControlFlow::Break(NeedsRestore));
                }
                Round::HasLeader => {}
            }
            lock(&self.setup.record).recovered_from = None;
            return Ok(ControlFlow::Continue(()));
        }
        Err(self.stuck(&format!("refused everywhere: {refusals:?}")))
    }

    fn has_log_to_continue(&self) -> bool {
        let running = self.computers.iter().filter_map(|id| self.status(*id));
        let logs = Vec::from_iter(running.filter(|node| has_commands(&node.raft)));
        let is_hopeless = logs.iter().all(ends_before_seat);
        if is_hopeless && !logs.is_empty() {
            self.hands.count("the only log ends before its seat");
        }
        !is_hopeless
    }

    /// Usually begins with the newest log, as the guides say.
    fn try_survivors(&mut self, survivors: &[Status], names_lost: bool) -> Result<Round, Failure> {
        let mut order = Vec::from_iter(survivors);
        order.retain(|raft| self.recovers_on.is_none_or(|id| id == raft.id));
        if self.hands.random.below(4) > 0 {
            order.sort_by_key(|raft| std::cmp::Reverse(raft.last));
        }
        let mut lost = self.settled_voters.clone();
        lost.retain(|id| !self.computers.contains(id));
        let mut refusals = Vec::new();
        for raft in order {
            if self.leader().is_some() {
                return Ok(Round::HasLeader);
            }
            match self.call_recover(raft.id, names_lost.then(|| lost.clone()))? {
                Answer::Recovered(recovery) => {
                    self.count_recovery(raft, survivors, &lost);
                    return Ok(Round::Begun(Some(recovery)));
                }
                Answer::Unknown => {
                    self.hands.count("the result of a recovery is unknown");
                    return Ok(Round::Begun(None));
                }
                Answer::Refused(why) => refusals.push((raft.id, why)),
            }
        }
        Ok(Round::Refused(refusals))
    }

    fn count_recovery(&self, by: &Status, survivors: &[Status], lost: &[NodeId]) {
        let heals = |raft: &Status| raft.id != by.id && raft.lost.is_some();
        let is_empty = |raft: &Status| raft.cluster.is_none();
        let is_unknown = |raft: &Status| raft.lost.is_some() && !is_reachable(raft, survivors);
        let is_repaired = by.lost.is_some() && !lost.is_empty();
        for (is_taken, path) in [
            (true, "a cluster is recovered"),
            (is_repaired, "a repaired member recovers after a loss"),
            (self.setup.is_on_disk, "states on disk are recovered"),
            (by.membership.is_joint(), "a joint membership is recovered"),
            (survivors.iter().any(heals), "a repaired member survives"),
            (survivors.iter().any(is_empty), "an empty member survives"),
            (
                survivors.iter().any(is_unknown),
                "no survivor knows a damaged member",
            ),
        ] {
            if is_taken {
                self.hands.count(path);
            }
        }
    }

    pub(super) fn call_recover(
        &mut self,
        id: NodeId,
        lost: Option<Vec<NodeId>>,
    ) -> Result<Answer, Failure> {
        let (Some(process), Some(handle)) = (self.hands.process(id), self.handle(id)) else {
            return Ok(Answer::Refused("it does not run".to_owned()));
        };
        lock(&self.setup.outage).loses_snapshots = self.hands.random.below(3) > 0;
        process.note(|| format!("is asked to recover without {lost:?}"));
        let answer = Arc::new(Mutex::new(None));
        let place = Arc::clone(&answer);
        process.spawn(async move {
            let answer = handle.recover(lost).await;
            *lock(&place) = Some(answer);
        });
        for look in 1..PATIENCE_MS / LOOK_MS {
            self.hands.lab.pass(LOOK_MS)?;
            let is_refused = matches!(*lock(&answer), Some(Answer::Refused(_)));
            if !is_refused && look * LOOK_MS < SLOW_SNAPSHOT_MS {
                continue;
            }
            lock(&self.setup.outage).loses_snapshots = false;
            // The task drops its clone when it ends, also in a crash.
            if Arc::strong_count(&answer) == 1 {
                let answer = lock(&answer).take().unwrap_or(Answer::Unknown);
                process.note(|| format!("answers {answer:?}"));
                return Ok(answer);
            }
        }
        Err(self.stuck("no answer from a recovery"))
    }

    /// Fails if a refusal sends the operator to a member that cannot lead.
    fn check_advice(&self, refusals: &[(NodeId, String)]) -> Result<(), Failure> {
        let cannot_lead = RecoverError::CanNotLead.to_string();
        for &(newer, _) in refusals
            .iter()
            .filter(|(_, why)| why.contains(&cannot_lead))
        {
            let advice = RecoverError::Behind { newer }.to_string();
            if refusals.iter().any(|(_, why)| why.contains(&advice)) {
                return Err(self.stuck(&format!("misled: {refusals:?}")));
            }
        }
        Ok(())
    }

    /// The guides say to save a state on disk that is ahead of its log, and to recover without it.
    /// An inexact list of lost members may have caused the other refusals.
    fn stop_states_ahead(&mut self, refusals: &[(NodeId, String)], names_lost: bool) {
        let is_ahead = RecoverError::StateIsAhead.to_string();
        for (id, why) in refusals {
            if why.contains(&is_ahead) && !names_lost {
                self.hands.count("a state on disk refuses a recovery");
                self.retire(*id);
            }
        }
    }

    /// Waits until all survivors that stay follow a leader, and returns its commands.
    fn await_recovered(&mut self) -> Result<Vec<u64>, Failure> {
        for _ in 0..PATIENCE_MS / LOOK_MS {
            self.retire_ended();
            if let Some(leader) = self.leader() {
                self.retire_all_except(&leader.membership);
                if let Some(handle) = self.handle(leader.id)
                    && self.have_all_caught_up(&leader)
                {
                    let read =
                        async move { Some(handle.read(ReadLevel::Linearizable).await?.commands) };
                    if let Some(kept) = self.hands.call(leader.id, read)?.flatten() {
                        return Ok(kept);
                    }
                }
            }
            self.hands.lab.pass(LOOK_MS)?;
        }
        Err(self.stuck("no progress after a recovery"))
    }

    fn judge(
        &mut self,
        survivors: &[Status],
        result: Option<&Recovery>,
        kept: Vec<u64>,
    ) -> Result<(), Failure> {
        let has_seeds = self.setup.product == Product::Member;
        let judged = lock(&self.setup.record).judge_recovery(survivors, result, kept, has_seeds);
        if judged.map_err(|what| self.failure_among(&what, survivors))? {
            self.hands.count("a recovery reports dropped commands");
        }
        let leader = self.leader().ok_or_else(|| self.stuck("no leader"))?;
        let leaving = lock(&self.setup.record).leaving.clone();
        let is_left_out = |id| !leader.membership.contains(id) && !leaving.contains(&id);
        for raft in survivors {
            let is_intact = raft.lost.is_none() && raft.membership_index <= raft.commit;
            let can_lead = lock(&self.setup.record).can_lead(raft);
            if is_intact && can_lead && is_left_out(raft.id) {
                let what = format!("left out: the intact member {}", raft.id);
                return Err(self.failure_among(&what, survivors));
            }
        }
        for id in std::mem::take(&mut self.settled_voters) {
            if is_left_out(id) && result.is_some_and(|it| !it.lost.contains(&id)) {
                let what = format!("forgotten: the voter {id} is not in {result:?}");
                return Err(self.failure_among(&what, survivors));
            }
        }
        Ok(())
    }
}
