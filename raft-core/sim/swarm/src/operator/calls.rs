//! The commands of the operator.

use std::collections::BTreeMap;
use std::mem;
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use quorate_raft::NodeId;
use quorate_raft_log::files::Fate;
use quorate_raft_sim::real::lock;

use super::{Backup, Operator, Step};
use crate::history::Origin;
use crate::printed::Printed;
use crate::{Action, Call, Change, Host, Product, Status};

/// More than the clocks of a lab differ.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2 * 86_400);
const INTERRUPT_AFTER: Duration = Duration::from_secs(8);
const BACKUP: &str = "/backup";

pub(super) enum Recovery {
    Done,
    /// The plan advises to ask each other member, and then a restore.
    NothingLeft,
    /// The plan advises to stop this survivor, or to restore its state.
    BlockedBy(NodeId),
    NotDone,
}

impl<P: Product> Operator<'_, P> {
    pub(super) fn begin<R: Send + 'static>(
        &self,
        call: impl Future<Output = R> + Send + 'static,
    ) -> Receiver<R> {
        let (sender, result) = mpsc::channel();
        self.site
            .outside()
            .spawn(async move { drop(sender.send(call.await)) });
        result
    }

    pub(super) fn wait<R>(&mut self, call: &Receiver<R>) -> Step<R> {
        for _ in 0..6_000 {
            if let Ok(result) = call.try_recv() {
                return Ok(result);
            }
            self.pass(20)?;
        }
        Err(self
            .lab
            .failure("hangs: a call of the operator takes two minutes"))
    }

    /// The operator sets the clocks if an error asks for that.
    fn call<T: Send + 'static>(&mut self, call: impl Call<T>) -> Step<Result<T, String>> {
        let result = self.wait(&self.begin(call))?;
        if let Err(why) = &result {
            self.heed_clock_advice(why);
        }
        Ok(result)
    }

    pub(super) fn set_clocks_forward(&self) {
        self.site.tell("sets the clocks forward");
        *lock(&self.site.clock_lead) += MAX_CLOCK_SKEW;
    }

    fn heed_clock_advice(&self, text: &str) -> bool {
        let is_advised = text.contains("Correct") && text.contains("clock");
        if is_advised {
            self.site.outside().count("a wall clock is corrected");
            self.set_clocks_forward();
        }
        is_advised
    }

    /// The answers of the operator's machines.
    pub(super) fn statuses(&mut self) -> Step<BTreeMap<NodeId, Status>> {
        let ask = |host| self.begin(self.product.clone().status(host));
        let calls = Vec::from_iter(self.hosts().into_iter().map(ask));
        let mut statuses = BTreeMap::new();
        for (machine, call) in self.fleet().into_iter().zip(calls) {
            statuses.extend(self.wait(&call)?.map(|status| (machine, status)));
        }
        Ok(statuses)
    }

    /// Returns whether the change was confirmed.
    pub(super) fn change(&mut self, through: Vec<Host>, change: Change) -> Step<bool> {
        if matches!(change, Change::Remove(_) | Change::Demote(_)) {
            self.roll_back();
        }
        self.note_request(change);
        let takes_last_leader = match change {
            Change::Remove(id) | Change::Demote(id) => {
                self.is_calm() && self.site.state().is_last_leader(id, self.now())
            }
            _ => false,
        };
        let result = self.call(self.product.clone().change(through, change))?;
        self.site.tell(format_args!("{change:?}: {result:?}"));
        // The next change can undo this one before the next regular look.
        self.observe();
        if takes_last_leader {
            self.site.outside().count("the last sound voter is to go");
            if result.is_ok() {
                let what = "unsafe change: no voter that may lead is left";
                return Err(self.lab.failure(what));
            }
        }
        Ok(result.is_ok())
    }

    fn first_voter(&self) -> Option<NodeId> {
        self.voters()
            .into_iter()
            .min_by_key(|it| self.site.setup(*it).id)
    }

    /// Returns the call of `init` with the number of all voters, and the host that gets it.
    fn prepare_init(&self, restores: bool) -> Option<(impl Call<()> + use<P>, Host)> {
        let machine = self.first_voter()?;
        let host = self.site.setup(machine).host;
        let origin = match self.backup.as_ref().filter(|_| restores) {
            Some(backup) => Origin::Restore(backup.promised.clone()),
            None => Origin::Init,
        };
        self.observe();
        self.site.state().note_init(origin, machine);
        let from = restores.then_some(BACKUP);
        let call = self.product.clone().init(host, self.voters().len(), from);
        let site = self.site.clone();
        site.tell(format_args!("begins init from {from:?}"));
        let told = async move {
            let result = call.await;
            site.tell(format_args!("init: {result:?}"));
            result
        };
        Some((told, host))
    }

    /// The next actions overlap with the call.
    pub(super) fn begin_init(&mut self) {
        self.roll_back();
        if let Some((call, _)) = self.prepare_init(false) {
            let outside = self.site.outside().clone();
            self.inits.push(
                self.begin(async move { drop(outside.timeout(INTERRUPT_AFTER, call).await) }),
            );
        }
    }

    pub(super) fn init(&mut self, restores: bool) -> Step<bool> {
        let Some((call, host)) = self.prepare_init(restores) else {
            return Ok(false);
        };
        // A restore has no deadline, because it takes as long as its file needs.
        let may_hang = restores && !self.machines(|it| it.hangs.is_some()).is_empty();
        let limit = INTERRUPT_AFTER * if may_hang { 1 } else { 100 };
        let outside = self.site.outside().clone();
        let call = async move { outside.timeout(limit, call).await.ok_or("interrupted")? };
        let is_done = self.call(call)?.is_ok();
        if is_done {
            self.adopt_cluster_at(host)?;
        }
        Ok(is_done)
    }

    fn adopt_cluster_at(&mut self, host: Host) -> Step {
        let status = self.call(self.product.clone().status(host))?;
        self.cluster = status.ok().and_then(|it| it.cluster);
        Ok(())
    }

    /// Follows the guide: empties all machines, and creates a cluster from the backup, if any.
    pub(super) fn start_over(&mut self) -> Step<bool> {
        self.has_loss = true;
        self.cluster = None;
        self.fleet().into_iter().for_each(|it| self.empty(it));
        if let Some((backup, first)) = self.backup.as_ref().zip(self.first_voter()) {
            let disk = self.site.state().machine(first).volume.disk.clone();
            let files = disk.start(|_, _| Fate::Succeeds);
            let saved = files.replace(Path::new("/"), "new", &BACKUP[1..], &backup.bytes);
            saved.expect("the volume is empty");
            disk.write_back();
        }
        for call in mem::take(&mut self.inits) {
            self.wait(&call)?;
        }
        self.is_manual |= P::supports(Action::Init);
        for machine in self.fleet() {
            self.site.state().machine(machine).setup.is_manual = self.is_manual;
            self.boot(machine);
        }
        self.init(self.backup.is_some())
    }

    pub(super) fn take_backup(&mut self, machine: NodeId) -> Step<bool> {
        let promised = self.site.state().promised_through(machine, P::IS_HOST);
        let result = self.call(self.product.clone().backup(self.site.setup(machine).host))?;
        self.tell_of(
            &format!("backup: {:?} at", result.as_ref().map(Vec::len)),
            machine,
        );
        let Ok(bytes) = result else {
            return Ok(false);
        };
        self.backup = Some(Backup { bytes, promised });
        Ok(true)
    }

    /// Restores the state of a machine that has no leader.
    pub(super) fn rescue(&mut self, machine: NodeId) -> Step<bool> {
        let Some(status) = self.site.state().machine(machine).status() else {
            return Ok(false);
        };
        let cluster = self.site.state().machine(machine).volume.cluster;
        let mut promised = self.site.state().history.seen(cluster);
        promised.retain(|it| it.at.entry <= status.applied);
        let result = self.call(
            self.product
                .clone()
                .stale_backup(self.site.setup(machine).host),
        )?;
        self.tell_of(
            &format!("stale backup: {:?} at", result.as_ref().map(Vec::len)),
            machine,
        );
        let Ok(bytes) = result else {
            return Ok(false);
        };
        self.backup = Some(Backup { bytes, promised });
        self.start_over()?;
        Ok(true)
    }

    /// Asks a machine for the plan, and runs the command that it prints.
    pub(super) fn recover(&mut self, machine: NodeId) -> Step<Recovery> {
        self.roll_back();
        let host = self.site.setup(machine).host;
        let Ok(plan) = self.call(self.product.clone().plan_recovery(host))? else {
            return Ok(Recovery::NotDone);
        };
        self.site.tell(format_args!(
            "plan of m{}: {}",
            machine.0,
            plan.to_string().trim().replace('\n', " | ")
        ));
        let printed = Printed::of(&plan);
        if let Some(id) = printed.blocked_by {
            return Ok(Recovery::BlockedBy(id));
        }
        if let Some(refusal) = &plan.refusal {
            let is_hopeless =
                !self.heed_clock_advice(refusal) && refusal.contains("ask each for the plan");
            return Ok(if is_hopeless {
                Recovery::NothingLeft
            } else {
                Recovery::NotDone
            });
        }
        self.observe();
        let origin = self.site.state().check_plan(&plan);
        let origin = origin.map_err(|what| self.lab.failure(what))?;
        self.site.state().note_recovery(&plan, origin);
        self.has_loss = true;
        self.forget_witnesses();
        let result = self.call(self.product.clone().recover(plan.clone()))?;
        self.site.tell(format_args!("recover: {result:?}"));
        let Ok(result) = result else {
            return Ok(Recovery::NotDone);
        };
        self.site.outside().count("a cluster is recovered");
        // Under random faults, the recovery may not reach a node that the plan has reached.
        if self.is_calm() {
            let checked = self.site.state().check_result(&plan, &result);
            checked.map_err(|what| self.lab.failure(what))?;
        }
        self.adopt_cluster_at(plan.address.as_deref().and_then(Host::of).unwrap_or(host))?;
        self.note(Action::Recover);
        for id in printed.promote {
            self.change(self.hosts(), Change::Promote(id))?;
        }
        self.to_demote = printed.demote;
        Ok(Recovery::Done)
    }
}
