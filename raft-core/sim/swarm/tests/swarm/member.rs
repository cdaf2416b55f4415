//! A program with one `Member`, which the operator reaches through `Admin`.

use std::collections::BTreeMap;
use std::future::pending;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft::seam::{
    AddressCheck, Boxed, CallError, Calls, Download, Link, SessionLimits, World, client, refusal_of,
};
use quorate_raft::{
    Admin, ClientSettings, Error, GroupId, Handles, Init, InitMode, Member, NodeId, NodeStatus,
    ReadLevel, RecoveryPlan, Report, Settings,
};
use quorate_raft_node::{Bytes, LogOptions, Message};
use quorate_raft_sim::real::{Computer, Network, Ports, lock};
use quorate_swarm::{
    Action, Change, End, Exit, Host, Listing, Place, Product, Recovered, Release, Role, Seat, Site,
    Status, Verdict, Wire, Witness, Written,
};
use tokio::sync::oneshot;

use crate::releases::{NEW_NAME, NewCommandField, NewResponseField, RenamedField};
use crate::running::{AnyMember, Running, command, place_of};
use crate::state::List;

pub(crate) const ON_LEASE: &str = "a read is served on a lease";

const TIMEOUT: Duration = Duration::from_secs(3);

/// `A` is the state in the first release.
pub(crate) struct Members<A: List> {
    pub(crate) site: Site,
    pub(crate) ports: Ports,
    /// The group that the operator's calls name.
    pub(crate) group: Option<GroupId>,
    /// By machine.
    running: Arc<Mutex<BTreeMap<NodeId, Weak<dyn AnyMember>>>>,
    state: PhantomData<fn() -> A>,
}

impl<A: List> Clone for Members<A> {
    fn clone(&self) -> Self {
        Self {
            site: self.site.clone(),
            ports: self.ports.clone(),
            group: self.group,
            running: Arc::clone(&self.running),
            state: PhantomData,
        }
    }
}

/// The calls of one computer.
struct Caller {
    site: Site,
    ports: Ports,
    from: NodeId,
    /// Who has answered.
    witnesses: Mutex<Vec<Option<Witness>>>,
}

impl Calls for Caller {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let to = self.site.route(self.from, address);
            let to =
                to.ok_or_else(|| CallError::NotSent(format!("cannot connect to {address}")))?;
            let answer = self.ports.call(&Ports::address(to), request).await?;
            if self.from == self.site.outside().id() {
                lock(&self.witnesses).push(self.site.remote_witness(to));
            }
            Ok(answer)
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
        Box::pin(async move { self.site.resolve(address) })
    }
}

pub(crate) fn address(host: impl std::fmt::Display) -> String {
    format!("{host}:7000")
}

pub(crate) fn text(error: Error) -> String {
    error.to_string()
}

impl<A: List> Members<A> {
    fn calls(&self, from: &Computer) -> Arc<Caller> {
        Arc::new(Caller {
            site: self.site.clone(),
            ports: self.ports.clone(),
            from: from.id(),
            witnesses: Mutex::default(),
        })
    }

    /// Each call has a new `Admin`, as each run of a command has.
    fn admin(&self, addresses: impl IntoIterator<Item = String>) -> Admin {
        let link = self.link(self.calls(self.site.outside()));
        Admin::on(link, ClientSettings::new(addresses))
    }

    fn link(&self, calls: Arc<Caller>) -> Link {
        Link {
            calls,
            group: self.group,
            ..self.ports.link(self.site.outside(), TIMEOUT)
        }
    }

    /// The settings that a host of groups has too.
    pub(crate) fn prepare(&self, computer: &Computer) -> (Settings, World) {
        let setup = self.site.setup(computer.id());
        let mut settings = Settings::new(setup.id, "/data", address(setup.host));
        settings.founders = setup
            .founders
            .iter()
            .map(|(id, at)| (*id, address(at)))
            .collect();
        settings.advertise = setup.advertised.map(address);
        settings.hold_version = setup.release.is_canary().then_some(1);
        settings.replaces_itself = true;
        settings.read_replica = setup.is_read_replica;
        settings.read_leases = computer.below(4) > 0;
        settings.insecure_admin = true;
        settings.timeout = TIMEOUT;
        settings.handles = Handles::default()
            .with(computer.clone())
            .with(self.site.observer(computer));
        settings.tune(self.site.tune());
        let world = World {
            env: self.site.env(computer),
            calls: self.calls(computer),
            log: LogOptions {
                segment_bytes: 4 << 10,
                ..LogOptions::default()
            },
            sessions: SessionLimits::default(),
            sync_every_bytes: 0,
        };
        (settings, world)
    }

    async fn serve<B: List>(self, computer: Computer, network: Network<Message>) -> Exit {
        let setup = self.site.setup(computer.id());
        let (mut settings, world) = self.prepare(&computer);
        if setup.is_manual {
            settings.init = InitMode::Manual;
        }
        if setup.bootstraps_by_majority {
            settings.founding = quorate_raft::Founding::Auto;
        }
        settings.join = setup.seeds.iter().map(address).collect();
        let wire = Wire::open(&self.site, &computer, &network);
        let port = Ports::address(computer.id());
        let serve = |answerer| self.ports.serve_at(port, computer.clone(), answerer);
        let member = match world.start_serving::<B>(settings, wire, None, serve).await {
            Ok(member) => member,
            Err(failed) => {
                return exit_of(&failed.error, failed.refusal.as_ref().map(End::of_refusal));
            }
        };
        self.attach(computer, member.clone());
        let end = member.run_until(pending::<()>()).await;
        exit_of(&end.expect_err("nobody shuts it down"), end_of(&member))
    }

    /// Shows a member to the clients and to the checks.
    pub(crate) fn attach(&self, computer: Computer, member: Member<impl List>) {
        let running: Arc<dyn AnyMember> = Arc::new(Running { computer, member });
        lock(&self.running).insert(running.computer().id(), Arc::downgrade(&running));
        self.site.attach(running.computer(), running.clone());
    }

    /// Makes a call in the process on a machine. `None` if that dies, or has no member yet.
    pub(crate) async fn inside<R: Send + 'static, F: Future<Output = R> + Send + 'static>(
        self,
        machine: NodeId,
        call: impl FnOnce(Arc<dyn AnyMember>) -> F,
    ) -> Option<(R, Witness)> {
        let running = lock(&self.running).get(&machine)?.upgrade();
        let running = running.filter(|it| !it.computer().is_dead())?;
        let (sender, answer) = oneshot::channel();
        let call = call(running.clone());
        running.computer().clone().spawn(async move {
            let result = call.await;
            drop(sender.send(Some(result).zip(self.site.witness(running.computer()))));
        });
        answer.await.ok()?
    }
}

impl<A: List> Product for Members<A> {
    type Message = Message;

    fn new(site: Site) -> Self {
        Self {
            site,
            ports: Ports::default(),
            group: None,
            running: Arc::default(),
            state: PhantomData,
        }
    }

    fn supports(action: Action) -> bool {
        action != Action::WrongClientAddress && (action != Action::Verify || A::IS_IN_MEMORY)
    }

    async fn main(self, computer: Computer, network: Network<Message>) -> Exit {
        let serving: Boxed<'_, Exit> = match self.site.setup(computer.id()).release {
            Release::First => Box::pin(self.serve::<A>(computer, network)),
            Release::NewCommandField => {
                Box::pin(self.serve::<A::With<NewCommandField>>(computer, network))
            }
            Release::NewResponseField => {
                Box::pin(self.serve::<A::With<NewResponseField>>(computer, network))
            }
            Release::RenamedField | Release::Second => {
                Box::pin(self.serve::<A::With<RenamedField>>(computer, network))
            }
        };
        serving.await
    }

    async fn write(self, machine: NodeId, number: u64) -> Written {
        let write = |it: Arc<dyn AnyMember>| async move { it.write(number).await };
        match self.inside(machine, write).await {
            Some((result, by)) => written(result, Some(by)),
            None => Written::Unknown,
        }
    }

    async fn write_many(
        self,
        machine: NodeId,
        remote: Option<Vec<Host>>,
        numbers: Vec<u64>,
    ) -> Vec<Written> {
        let (results, by) = if let Some(hosts) = remote {
            let calls = self.calls(self.site.outside());
            let addresses = hosts.into_iter().map(address).collect();
            let client = client::<A>(addresses, self.link(Arc::clone(&calls)));
            let commands = Vec::from_iter(numbers.into_iter().map(command::<A>));
            let results = client.write_many(commands).await;
            let results = Vec::from_iter(results.into_iter().map(place_of::<A>));
            // The result counts for a cluster only if no other one has answered.
            let witnesses = lock(&calls.witnesses);
            let is_only = |last: &Witness| {
                (witnesses.iter()).all(|it| it.is_some_and(|it| it.is_of_cluster_of(last)))
            };
            (results, witnesses.last().copied().flatten().filter(is_only))
        } else {
            let write = |it: Arc<dyn AnyMember>| async move { it.write_many(numbers).await };
            let answer = self.inside(machine, write).await;
            answer.map_or_else(Default::default, |(results, by)| (results, Some(by)))
        };
        results.into_iter().map(|it| written(it, by)).collect()
    }

    async fn read(self, machine: NodeId) -> Result<(Listing, Witness), String> {
        let outside = self.site.outside().clone();
        // The quiet times let the promises end, so that hints can take effect at once.
        let is_burst = (outside.true_now().since(Instant::ORIGIN).as_secs() / 5).is_multiple_of(2);
        let level = if is_burst && self.site.has_steady_clocks {
            ReadLevel::Lease
        } else {
            ReadLevel::Linearizable
        };
        let read = |it: Arc<dyn AnyMember>| async move { it.read(level).await };
        let (answer, by) = self.inside(machine, read).await.ok_or("it does not run")?;
        let (listing, served) = answer.map_err(text)?;
        if served == ReadLevel::Lease {
            outside.count(ON_LEASE);
        }
        Ok((listing, by))
    }

    async fn status(self, at: Host) -> Result<Status, String> {
        loop {
            let report = self.admin([address(at)]).status_of(&address(at)).await;
            let report = report.map_err(text)?;
            // The program shows the verdict on a page of its own.
            let machine = self.site.route(NodeId(0), &address(at));
            let judge = |it: Arc<dyn AnyMember>| async move { (it.verdict().await, it.status()) };
            let judged = self.clone().inside(machine.ok_or("it has stopped")?, judge);
            let ((verdict, own), _) = judged.await.ok_or("it has stopped")?;
            // Otherwise an election has ended between the two calls.
            if own.raft.leader == report.leader {
                let mut verdict = verdict.map_err(text)?;
                verdict.findings.extend(wrong_addresses(&own));
                return Ok(status_of(report, verdict));
            }
        }
    }

    async fn init(
        self,
        at: Host,
        voters: usize,
        backup: Option<&'static str>,
    ) -> Result<(), String> {
        let init = backup
            .into_iter()
            .fold(Init::nodes(voters as u32), Init::from);
        self.admin([address(at)])
            .init(init)
            .await
            .map(drop)
            .map_err(text)
    }

    async fn change(self, through: Vec<Host>, change: Change) -> Result<(), String> {
        let admin = self.admin(through.into_iter().map(address));
        let result = match change {
            Change::Add(id, at) => admin.change(Some((id, &address(at))), None).await,
            Change::Remove(id) => admin.change(None, Some(id)).await,
            Change::Promote(id) => admin.promote(id).await,
            Change::Demote(id) => admin.demote(id).await,
            Change::Transfer(to) => admin.transfer(to).await.map(drop),
            Change::ClearDiverged(id) => admin.clear_diverged(id).await,
            Change::Verify => admin.verify().await.map(drop),
        };
        result.map_err(text)
    }

    async fn backup(self, at: Host) -> Result<Vec<u8>, String> {
        let admin = self.admin([address(at)]);
        save(admin.download().await.map_err(text)?).await
    }

    async fn stale_backup(self, at: Host) -> Result<Vec<u8>, String> {
        let admin = self.admin([address(at)]);
        save(admin.download_stale().await.map_err(text)?).await
    }

    async fn plan_recovery(self, at: Host) -> Result<RecoveryPlan, String> {
        self.admin([address(at)])
            .plan_recovery()
            .await
            .map_err(text)
    }

    async fn recover(self, plan: RecoveryPlan) -> Result<Recovered, String> {
        let recovery = self
            .admin(plan.address)
            .recover(Some(&plan.lost))
            .await
            .map_err(text)?;
        Ok(Recovered {
            given_up: recovery.lost,
            dropped: recovery.dropped.iter().map(|(id, _)| *id).collect(),
        })
    }
}

fn written(result: Result<Place, Error>, by: Option<Witness>) -> Written {
    match (result, by) {
        (Ok(at), Some(by)) => Written::At(at, by),
        (Ok(_) | Err(Error::Unknown(_) | Error::ResponseLost(_)), _) => Written::Unknown,
        (Err(_), _) => Written::NotDone,
    }
}

/// What is behind an [`Error::Start`] of a member that has run.
pub(crate) fn end_of<A: List>(member: &Member<A>) -> Option<End> {
    let rejected = member.status().raft.rejected;
    let refused = refusal_of(member).as_ref().map(End::of_refusal);
    refused.or_else(|| rejected.as_ref().map(End::of_rejection))
}

/// A start without a `cause` has found its files unusable.
pub(crate) fn exit_of(error: &Error, cause: Option<End>) -> Exit {
    let text = error.to_string();
    let end = match error {
        _ if text.contains(NEW_NAME) => End::RenamedField,
        Error::Removed => End::Removed,
        Error::Fault(fault) => End::of_fault(fault),
        Error::Start(_) => cause.unwrap_or(End::Files),
        _ => End::Bug,
    };
    Exit { end, text }
}

/// What `quorate status --raft` adds to the verdict of a leader, as far as it needs no answer of
/// another member.
fn wrong_addresses(NodeStatus { raft, .. }: &NodeStatus) -> Vec<String> {
    let heard = raft.peers.iter().filter(|it| it.active).map(|it| it.id);
    let address = |id| Some((id, raft.membership.contact(id)?.address.clone()));
    let mut check = AddressCheck::default();
    (check.advertised).extend(heard.chain([raft.id]).filter_map(address));
    check.advertised.retain(|_, it| !it.is_empty());
    let findings = check.findings("Raft", "QUORATE_ADVERTISE");
    findings.into_values().collect()
}

fn status_of(report: Report, verdict: quorate_raft_node::Verdict) -> Status {
    let seats = report.members.iter().map(|seat| Seat {
        id: seat.id,
        role: match (seat.is_learner, seat.is_read_replica) {
            (_, true) => Role::ReadReplica,
            (true, false) => Role::Learner,
            (false, false) => Role::Voter,
        },
        differs: seat.diverged_at.is_some(),
    });
    Status {
        id: report.id,
        members: seats.collect(),
        verdict: verdict.failure_tolerance.map(|failure_tolerance| Verdict {
            failure_tolerance,
            needs_attention: verdict.needs_attention(),
        }),
        findings: verdict.findings,
        are_findings_led: report.leader.is_some(),
        cluster: report.cluster_id,
        leader: report.leader,
        is_marked: report.has_diverged,
        explanation: report.explanation,
    }
}

async fn save(mut download: Download<'_>) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    while let Some(chunk) = download.chunk().await.map_err(text)? {
        bytes.extend(chunk);
    }
    Ok(bytes)
}
