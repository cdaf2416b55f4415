//! The operator's calls, and the remedies that it chooses from their answers.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft::seam::Link;
use quorate_raft::{Admin, ClientSettings, Error, Init, Initialized, Report};
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::Operator;
use super::program::NAME;
use super::record::{Cause, Record};
use crate::site::TIMEOUT;

/// The result of a call, once it has returned.
type Pending<R> = Arc<Mutex<Option<Result<R, Error>>>>;

impl Operator<'_, '_> {
    /// Applies remedies until all nodes vote, and then waits until each has written.
    pub(super) fn settle(&mut self) -> Result<(), Failure> {
        let mut votes = self.tend_for(40)?;
        // The operator may have removed all other nodes of a new cluster before they voted.
        if self.voters().len() == 1 && self.awaits_second_voter()? {
            self.hands.count("a sole node waits for a second voter");
            self.scale_to(2);
            if self.is_replica(NodeId(2)) {
                self.switch_setting(NodeId(2));
            }
            votes = self.tend_for(40)?;
        }
        lock(&self.setup.record).writers.clear();
        for _ in 0..100 {
            if votes && lock(&self.setup.record).writers.len() == self.nodes.len() {
                return Ok(());
            }
            self.hands.lab.pass(200)?;
        }
        let reports = self.reports()?;
        let explanations = Vec::from_iter(reports.iter().map(|it| (it.id, &it.explanation)));
        let record = lock(&self.setup.record);
        Err(self.hands.lab.failure(format!(
            "stuck: of {:?}, {:?} write; exits: {:?}; {explanations:?}",
            self.nodes, record.writers, record.exits
        )))
    }

    fn awaits_second_voter(&mut self) -> Result<bool, Failure> {
        let call = self.begin_init(self.voters().len());
        let refusal = self.wait(&call)?.err();
        Ok(refusal.is_some_and(|why| why.to_string().contains("waits for a second voter")))
    }

    /// Returns whether all nodes vote after at most this many rounds of remedies.
    pub(super) fn tend_for(&mut self, rounds: usize) -> Result<bool, Failure> {
        for _ in 0..rounds {
            let reports = self.reports()?;
            if self.all_vote(&reports) {
                self.wiped.clear();
                return Ok(true);
            }
            if let Some(leader) = reports.iter().find(|it| it.leader == Some(it.id)) {
                self.clean_up(leader, &reports)?;
                self.correct_roles(leader)?;
            } else if reports.iter().all(|it| it.cluster_id.is_none()) {
                self.init()?;
            }
            if reports.iter().all(|it| it.leader.is_none()) {
                self.recover(&reports)?;
            }
            self.hands.lab.pass(700)?;
        }
        Ok(false)
    }

    fn all_vote(&self, reports: &[Report]) -> bool {
        let is_complete = |report: &Report| {
            report.leader.is_some()
                && report.cluster_id == reports[0].cluster_id
                && report.commit == report.last.index
                && report.members.len() == self.nodes.len()
                && voters(report) == self.voters()
                && (report.members.iter()).all(|it| it.is_read_replica == self.is_replica(it.id))
        };
        reports.len() == self.nodes.len() && reports.iter().all(is_complete)
    }

    /// Removes members that were scaled away, and empties nodes that the operator has dismissed.
    fn clean_up(&mut self, leader: &Report, reports: &[Report]) -> Result<(), Failure> {
        for seat in &leader.members {
            if !self.nodes.contains(&seat.id) {
                self.remove(seat.id)?;
            }
        }
        for id in self.nodes.clone() {
            let is_member = leader.members.iter().any(|seat| seat.id == id);
            let is_empty = |it: &Report| it.id == id && it.cluster_id.is_none();
            if !is_member && !reports.iter().any(is_empty) && self.dismissed.remove(&id) {
                self.hands.count("a dismissed node is wiped");
                self.wipe(id);
            }
        }
        Ok(())
    }

    /// Recovers a cluster without a leader, if the operator has wiped its majority.
    fn recover(&mut self, reports: &[Report]) -> Result<(), Failure> {
        let is_gone = |id: &NodeId| self.wiped.contains(id) || !self.nodes.contains(id);
        let lacks_majority = |report: &Report| {
            let voters = voters(report);
            2 * voters.iter().filter(|id| is_gone(id)).count() >= voters.len()
        };
        let mut with_data = reports.iter().filter(|it| it.last.index.0 > 0);
        if !with_data.any(lacks_majority) && !reports.iter().any(is_stranded) {
            return Ok(());
        }
        let admin = self.admin(self.addresses());
        let call = self.begin("plan", async move { admin.plan_recovery().await });
        let Ok(plan) = self.wait(&call)? else {
            return Ok(());
        };
        let is_gone = |id: &NodeId| self.wiped.contains(id) || !self.nodes.contains(id);
        if plan
            .refusal
            .is_some_and(|it| it.contains("nothing is left"))
        {
            self.hands.count("stranded nodes are wiped");
            reports.iter().for_each(|report| self.wipe(report.id));
            return Ok(());
        }
        let chosen = plan.recover_on.zip(plan.address);
        let Some((survivor, address)) = chosen.filter(|_| plan.lost.iter().all(is_gone)) else {
            return Ok(());
        };
        // A wiped node may have joined again. It must not return with that data.
        for id in &plan.lost {
            let is_empty = |it: &Report| it.id == *id && it.cluster_id.is_none();
            if self.nodes.contains(id) && !reports.iter().any(is_empty) {
                self.wipe(*id);
            }
        }
        self.dismissed.extend(&self.nodes);
        // A recovery gives its member a vote.
        if self.is_replica(survivor) {
            lock(&self.setup.replicas).changed.insert(survivor);
        }
        let admin = self.admin(vec![address]);
        let named = plan.lost.clone();
        let recover = async move { admin.recover(Some(&plan.lost)).await };
        let call = self.begin_creating(Cause::Recovery, recover);
        match self.wait(&call)? {
            Ok(recovery) => {
                self.hands.count("a cluster is recovered");
                if named.iter().any(|id| !recovery.lost.contains(id)) {
                    self.hands.count("a recovery hears a member of its list");
                }
            }
            Err(Error::Refused(why)) if why.contains("Correct its clock") => {
                self.hands.count("a wall clock is corrected");
                let numbers = why.split([' ', ',']).filter_map(|word| word.parse().ok());
                let [tokens, clock]: [u64; 2] = Vec::from_iter(numbers).try_into().unwrap();
                *lock(self.setup.clock(survivor)) += Duration::from_micros(tokens - clock);
            }
            Err(_) => {}
        }
        Ok(())
    }

    pub(super) fn init(&mut self) -> Result<(), Failure> {
        let call = self.begin_init(self.voters().len());
        self.end_init(&call)
    }

    pub(super) fn begin_init(&self, nodes: usize) -> Pending<Initialized> {
        let admin = self.admin(vec![NAME.to_owned()]);
        let init = async move { admin.init(Init::nodes(nodes as u32)).await };
        self.begin_creating(Cause::Init { nodes }, init)
    }

    pub(super) fn end_init(&mut self, call: &Pending<Initialized>) -> Result<(), Failure> {
        let path = match self.wait(call)? {
            Ok(done) if done.is_new => "an init creates a cluster",
            Ok(_) => "an init finds a working cluster",
            Err(Error::Refused(why)) if why.contains("has begun to join") => {
                for id in self.nodes.clone() {
                    if why.contains(&format!("restart {id}")) {
                        self.restart(id);
                    }
                }
                "a stranded node is restarted"
            }
            Err(Error::Refused(_)) => "an init is refused",
            Err(error) if error.to_string().contains("nodes answer") => "an init misses a node",
            Err(Error::Unknown(_)) => "the result of an init is unknown",
            Err(_) => "an init is not done",
        };
        self.hands.count(path);
        Ok(())
    }

    /// Returns whether the member is removed for certain.
    pub(super) fn remove(&mut self, id: NodeId) -> Result<bool, Failure> {
        self.dismissed.insert(id);
        let admin = self.admin(self.addresses());
        let call = self.begin("remove", async move { admin.change(None, Some(id)).await });
        Ok(self.wait(&call)?.is_ok())
    }

    /// The reports of the nodes that run a Raft node and answer.
    fn reports(&mut self) -> Result<Vec<Report>, Failure> {
        let mut calls = Vec::new();
        for address in self.addresses() {
            let admin = self.admin(vec![address.clone()]);
            calls.push(self.begin("status", async move { admin.status_of(&address).await }));
        }
        let mut reports = Vec::new();
        for call in calls {
            reports.extend(self.wait(&call)?.ok());
        }
        Ok(reports)
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        let addresses = &self.hands.site.addresses;
        self.nodes.iter().map(|id| addresses.of(*id)).collect()
    }

    /// Each call has a new `Admin`, as each run of a command has.
    pub(super) fn admin(&self, addresses: Vec<String>) -> Admin {
        let link = Link {
            calls: self.setup.dns.clone(),
            ..self.hands.site.ports.link(&self.hands.outside, TIMEOUT)
        };
        Admin::on(link, ClientSettings::new(addresses))
    }

    /// Begins a call that allows one new cluster id.
    fn begin_creating<R: Debug + Send + 'static>(
        &self,
        cause: Cause,
        call: impl Future<Output = Result<R, Error>> + Send + 'static,
    ) -> Pending<R> {
        let setup = Arc::clone(self.setup);
        let outside = self.hands.outside.clone();
        outside.note(|| format!("begins {cause:?}"));
        setup.check(&outside, Record::observe);
        let key = lock(&setup.record).begin_call(cause);
        self.begin("create", async move {
            let result = call.await;
            setup.check(&outside, |record| {
                record.observe()?;
                record.end_call(key);
                Ok(())
            });
            result
        })
    }

    pub(super) fn begin<R: Debug + Send + 'static>(
        &self,
        name: &'static str,
        call: impl Future<Output = Result<R, Error>> + Send + 'static,
    ) -> Pending<R> {
        let pending = Pending::default();
        let place = Arc::clone(&pending);
        let outside = self.hands.outside.clone();
        self.hands.outside.spawn(async move {
            let result = call.await;
            outside.note(|| format!("{name}: {result:?}"));
            *lock(&place) = Some(result);
        });
        pending
    }

    pub(super) fn wait<R>(&mut self, call: &Pending<R>) -> Result<Result<R, Error>, Failure> {
        for _ in 0..6_000 {
            if let Some(result) = lock(call).take() {
                return Ok(result);
            }
            self.hands.lab.pass(20)?;
        }
        let what = "hangs: a call of the operator takes two minutes";
        Err(self.hands.lab.failure(what.to_owned()))
    }
}

fn voters(report: &Report) -> Vec<NodeId> {
    let voters = report.members.iter().filter(|seat| !seat.is_learner);
    voters.map(|seat| seat.id).collect()
}

/// Whether a cluster has admitted the node, but has sent it no entry.
fn is_stranded(report: &Report) -> bool {
    report.cluster_id.is_some() && report.last.index.0 == 0
}
