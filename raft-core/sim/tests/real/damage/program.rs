//! What each computer runs: a `Node`, a group of a `Host` or a `Member`, with its callers.

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft::seam::{self, World};
use quorate_raft::{Admin, ClientSettings, Error, Settings, Stored};
use quorate_raft_node::{
    Bytes, Config, Durable, Fault, GroupId, Host, HostOptions, Log, Message, Node, NodeOptions,
    Parcel, ReadLevel, Rejection, Replicated, Role, StartError,
};
use quorate_raft_sim::real::{Computer, Network, Ports, lock};
use quorate_transport::{Lane, Received, Refused, Transmit, Transport};

use super::handle::{Administered, Handle};
use super::record::{Call, Record};
use super::state::{Applied, Commands, InMemory, OnDisk, PROCESSES, command, directory};
use super::{MAX_ID, Outage, Setup};
use crate::dialer::Dialer;
use crate::site::{TIMEOUT, crash, tune};

/// The longest pause between two calls on one member.
const PAUSE: Duration = Duration::from_millis(400);

#[derive(Clone)]
pub(super) struct Process {
    computer: Computer,
    setup: Arc<Setup>,
}

impl Process {
    pub(super) fn new(computer: Computer, setup: &Arc<Setup>) -> Self {
        let id = computer.id();
        lock(&setup.record).running.remove(&id);
        PROCESSES.with_borrow_mut(|all| all.insert(directory(id), computer.clone()));
        Self {
            computer,
            setup: Arc::clone(setup),
        }
    }

    pub(super) async fn node(self, network: Network<Message>) {
        self.attend(if self.setup.is_on_disk {
            self.open_node(&network, Durable::new(OnDisk::open))
        } else {
            self.open_node(&network, InMemory::default())
        });
    }

    fn open_node<S: Replicated<Response = Applied, View: Commands>>(
        &self,
        network: &Network<Message>,
        state: S,
    ) -> Result<Arc<dyn Handle>, Error> {
        let id = self.computer.id();
        let world = self.world();
        let open = || {
            Log::repair_in(
                Arc::clone(world.env.files()),
                &directory(id),
                world.log.clone(),
            )
        };
        let options = self.options(Config::new(id, self.founders()));
        if let Some(members) = lock(&self.setup.record).forced.take() {
            super::forced::force_membership(open().unwrap().0, members);
        }
        let (log, opened) = open().map_err(not_started)?;
        let node = Node::start_in(world.env, options, log, opened, self.listen(network), state);
        Ok(Arc::new(node.map_err(not_started)?))
    }

    /// The state of the group is in memory, because only its snapshot files can be repaired.
    pub(super) async fn host(self, network: Network<Parcel>) {
        let id = self.computer.id();
        let world = self.world();
        let mut options = HostOptions::new(id);
        options.groups = self.options(Config::joining(id));
        options.log = world.log;
        let host = match Host::open_in(world.env, &directory(id), options, self.listen(&network)) {
            Ok(host) => host,
            Err(error) => return self.attend(Err(not_started(error))),
        };
        match host.group(GroupId(0), self.founders(), InMemory::default()) {
            Ok(node) => self.attend(Ok(Arc::new(node))),
            Err(error) => self.attend(Err(not_started(error))),
        }
        std::future::pending().await
    }

    pub(super) async fn member(self, network: Network<Message>) {
        let started = if self.setup.is_on_disk {
            self.open_member::<OnDisk>(self.listen(&network)).await
        } else {
            self.open_member::<InMemory>(self.listen(&network)).await
        };
        self.attend(started);
    }

    async fn open_member<A: Stored<Command = Bytes, Response = Applied> + Commands>(
        &self,
        transport: Cable<Message>,
    ) -> Result<Arc<dyn Handle>, Error> {
        let id = self.computer.id();
        let site = &self.setup.site;
        let mut settings = Settings::new(id, directory(id), Ports::address(id));
        settings.founders = site.addresses.table(self.founders());
        if settings.founders.is_empty() {
            settings.join = (1..id.0).map(NodeId).map(Ports::address).collect();
        }
        if self
            .setup
            .may_grow
            .load(std::sync::atomic::Ordering::Relaxed)
        {
            settings.founding = quorate_raft::Founding::Never;
        }
        settings.timeout = TIMEOUT;
        settings.insecure_admin = true;
        settings.tune(self.tuning());
        let member = self.world().start::<A>(settings, transport, None).await?;
        site.ports.serve(&self.computer, seam::answerer(&member));
        let link = site.ports.link(&self.computer, TIMEOUT);
        let admin = Admin::on(link, ClientSettings::new([Ports::address(id)]));
        Ok(Arc::new(Administered { member, admin }))
    }

    /// Empty for a member that has joined.
    fn founders(&self) -> Vec<NodeId> {
        let is_founder = self.computer.id().0 <= self.setup.founders;
        let founders = (1..=self.setup.founders).map(NodeId);
        founders.filter(|_| is_founder).collect()
    }

    fn world(&self) -> World {
        let mut world = self.setup.site.world(&self.computer);
        world.log.segment_bytes = 4 << 10;
        world
    }

    fn options(&self, raft: Config) -> NodeOptions {
        let mut options = NodeOptions::new(raft);
        options.seed = self.computer.life().seed;
        options.address = Ports::address(self.computer.id());
        self.tuning()(&mut options);
        options
    }

    fn tuning(&self) -> impl Fn(&mut NodeOptions) + Send + Sync + use<> {
        let seed = self.setup.seed;
        let clock_drift_ppm = self.setup.clock_drift_ppm;
        let tune_further = self.setup.tune;
        move |options| {
            tune(options, seed);
            options.raft.leases = true;
            options.raft.clock_drift_ppm = clock_drift_ppm;
            tune_further(options);
        }
    }

    fn listen<M>(&self, network: &Network<M>) -> Cable<M> {
        let addresses = &self.setup.site.addresses;
        let table = addresses.table((1..=MAX_ID).map(NodeId));
        Cable {
            id: self.computer.id(),
            dialer: addresses.listen(&self.computer, network, table),
            outage: Arc::clone(&self.setup.outage),
        }
    }

    fn attend(&self, started: Result<Arc<dyn Handle>, Error>) {
        let computer = &self.computer;
        if computer.is_dead() {
            if lock(&self.setup.record)
                .damaged
                .contains_key(&computer.id())
            {
                computer.count("dies in the start after damage");
            }
            return;
        }
        let handle = match started {
            Ok(handle) => handle,
            Err(error) => {
                let mut record = lock(&self.setup.record);
                let lacks_peers = error.to_string().contains("A member without peers");
                if lacks_peers && record.was_left_alone(computer.id()) {
                    record.has_lost_sole_voter = true;
                    return;
                }
                drop(record);
                return self.judge_end(&error);
            }
        };
        self.count_repair(&*handle);
        let mut record = lock(&self.setup.record);
        record.running.insert(computer.id(), Arc::clone(&handle));
        computer.spawn(self.clone().make_calls(Arc::clone(&handle)));
        let own = self.clone();
        computer.spawn(async move { own.judge_end(&handle.end().await) });
    }

    fn count_repair(&self, handle: &dyn Handle) {
        let id = self.computer.id();
        let status = handle.status();
        let before = lock(&self.setup.record).damaged.remove(&id);
        let Some(before) = before.filter(|_| status.raft.lost.is_some()) else {
            return;
        };
        let members = &before.membership;
        for (is_taken, path) in [
            (true, self.setup.product.repair_path()),
            (self.does_another_heal(), "several members heal at once"),
            (members.is_joint(), "a repair meets a joint membership"),
            (members.is_learner(id), "a learner is repaired"),
            (members.is_witness(id), "a witness is repaired"),
            (self.setup.is_on_disk, "a repair meets a state on disk"),
        ] {
            if is_taken {
                self.computer.count(path);
            }
        }
    }

    fn does_another_heal(&self) -> bool {
        let record = lock(&self.setup.record);
        let mut others = (record.running.iter()).filter(|(id, _)| {
            **id != self.computer.id() && self.setup.site.mounted(**id).is_some()
        });
        others.any(|(_, handle)| handle.status().raft.lost.is_some())
    }

    /// A member may end after its removal, after an injected fault of its disk, and if a forced
    /// change drops commands that its state on disk has.
    fn judge_end(&self, error: &Error) {
        let id = self.computer.id();
        if self.computer.is_dead() {
            return;
        }
        self.computer.note(|| format!("ends: {error}"));
        let mut record = lock(&self.setup.record);
        record.running.remove(&id);
        let is_expected = match error {
            Error::Removed | Error::Fault(Fault::Rejected(Rejection::Removed { .. })) => {
                record.leaving.contains(&id)
            }
            _ => {
                record.leaving.contains(&id) && error.to_string().contains("a recovery has dropped")
            }
        };
        if is_expected {
            record.ended.insert(id);
        } else {
            crash(&self.computer, error);
        }
    }

    async fn make_calls(self, handle: Arc<dyn Handle>) {
        let computer = &self.computer;
        while !handle.status().stopped {
            computer.sleep(computer.up_to(PAUSE)).await;
            let raft = handle.status().raft;
            if raft.leader.is_none() || raft.membership.is_witness(raft.id) {
                continue;
            }
            let call = lock(&self.setup.record).begin_call();
            if raft.role == Role::Leader {
                computer.spawn(
                    self.clone()
                        .read(Arc::clone(&handle), call, ReadLevel::Lease),
                );
            }
            if computer.below(4) == 0 {
                let level = ReadLevel::Anywhere;
                computer.spawn(self.clone().read(Arc::clone(&handle), call, level));
            } else {
                computer.spawn(self.clone().write(Arc::clone(&handle), call));
            }
        }
    }

    async fn write(self, handle: Arc<dyn Handle>, call: Call) {
        if let Some(applied) = handle.write(command(call.number)).await {
            self.computer
                .note(|| format!("command {} is acknowledged: {applied:?}", call.number));
            self.check(|record| record.acknowledge(call, applied, &handle.status().raft));
        }
    }

    async fn read(self, handle: Arc<dyn Handle>, call: Call, level: ReadLevel) {
        if let Some(read) = handle.read(level).await {
            if read.level == ReadLevel::Lease && self.does_another_heal() {
                self.computer.count("a lease read meets a repair");
            }
            self.check(|record| record.read(call, &read.commands, &handle.status().raft));
        }
    }

    fn check(&self, check: impl FnOnce(&mut Record) -> Result<(), String>) {
        if !self.computer.is_dead()
            && let Err(what) = check(&mut lock(&self.setup.record))
        {
            self.computer.fail(what);
        }
    }
}

fn not_started(error: impl Into<StartError>) -> Error {
    match error.into() {
        StartError::Removed { .. } => Error::Removed,
        error => Error::Start(error.to_string()),
    }
}

/// A transport that loses messages during an [`Outage`].
struct Cable<M> {
    id: NodeId,
    dialer: Dialer<M>,
    outage: Arc<Mutex<Outage>>,
}

impl<M> Transport for Cable<M> {
    type Message = M;

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        let outage = lock(&self.outage);
        let is_cut = outage.island.contains(&self.id) != outage.island.contains(&transmit.to);
        if is_cut || outage.loses_snapshots && transmit.lane == Lane::Bulk {
            return Ok(());
        }
        self.dialer.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        self.dialer.poll_recv(cx)
    }

    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        self.dialer.poll_stopped(cx)
    }

    fn report_new_connections(&mut self) {
        self.dialer.report_new_connections();
    }
}
