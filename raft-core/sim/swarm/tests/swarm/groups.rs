//! A program with `Groups`, of which clients use one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use quorate_raft::seam::open_groups;
use quorate_raft::seam::start::superseded;
use quorate_raft::{GroupId, Groups, NodeId, RecoveryPlan};
use quorate_raft_node::Parcel;
use quorate_raft_node::env::Env;
use quorate_raft_sim::real::{Computer, Network, Ports, lock};
use quorate_swarm::{
    Action, Change, End, Exit, Host, Listing, Product, Recovered, Site, Status, Wire, Witness,
    Written,
};
use tokio::sync::oneshot;

use crate::member::{Members, address, end_of, exit_of, text};
use crate::state::InMemory;

/// How long the operator waits for hosts that it has just started.
const STARTUP: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(crate) struct Hosts {
    members: Members<InMemory>,
    /// The group that the operator has last created. It uses each id once.
    newest: Arc<Mutex<GroupId>>,
    /// By machine.
    running: Arc<Mutex<BTreeMap<NodeId, Weak<Running>>>>,
}

struct Running {
    computer: Computer,
    groups: Groups<InMemory>,
}

impl Hosts {
    fn group(&self) -> Members<InMemory> {
        let mut members = self.members.clone();
        members.group = Some(*lock(&self.newest));
        members
    }

    fn at(&self, address: &str) -> Option<Arc<Running>> {
        let site = &self.members.site;
        let machine = site.route(site.outside().id(), address)?;
        lock(&self.running).get(&machine)?.upgrade()
    }

    /// Clients use the newest group that the host has had. The program exits if a copy fails.
    async fn serve(self, computer: Computer, network: Network<Parcel>) -> Exit {
        let members = &self.members;
        let machine = computer.id();
        let (settings, world) = members.prepare(&computer);
        let wire = Wire::open(&members.site, &computer, &network);
        let (groups, answerer) = match open_groups(&settings, world, wire) {
            Ok(opened) => opened,
            Err(error) => return exit_of(&error, None),
        };
        let port = Ports::address(machine);
        members.ports.serve_at(port, computer.clone(), answerer);
        let running = Arc::new(Running { computer, groups });
        lock(&self.running).insert(machine, Arc::downgrade(&running));
        let Running { computer, groups } = &*running;
        let mut newest = None;
        while let Some((id, event)) = groups.next_event().await {
            computer.note(|| format!("event of {id}: {:?}", event.as_ref().map(drop)));
            match event {
                // The copy is lost or deleted, or belongs to a group that was given up.
                _ if groups.ids().last() != Some(&id) => {}
                Ok(member) => {
                    newest = Some((id, member.clone()));
                    members.attach(computer.clone(), member);
                }
                Err(error) => {
                    let member = newest.filter(|(of, _)| *of == id);
                    let cause = member.and_then(|(_, member)| end_of(&member));
                    let given_up = superseded::groups(&**computer.files(), &settings.data);
                    let is_given_up = given_up.is_ok_and(|it| it.contains(&id));
                    return exit_of(&error, is_given_up.then_some(End::Superseded).or(cause));
                }
            }
        }
        unreachable!("nobody shuts it down")
    }
}

impl Product for Hosts {
    type Message = Parcel;

    const IS_HOST: bool = true;

    fn new(site: Site) -> Self {
        Self {
            members: Members::new(site),
            newest: Arc::new(Mutex::new(GroupId(0))),
            running: Arc::default(),
        }
    }

    fn supports(action: Action) -> bool {
        use Action::{
            AddReplica, Canary, Demote, Init, OlderCopy, Promote, Unlist, WrongClientAddress,
        };
        let lacking = [
            Init,
            AddReplica,
            Promote,
            Demote,
            Unlist,
            WrongClientAddress,
            Canary,
        ];
        // The guide forbids starting a host on a copy of its directory.
        !lacking.contains(&action) && action != OlderCopy
    }

    async fn main(self, computer: Computer, network: Network<Parcel>) -> Exit {
        self.serve(computer, network).await
    }

    async fn write(self, machine: NodeId, command: u64) -> Written {
        self.members.write(machine, command).await
    }

    async fn write_many(
        self,
        machine: NodeId,
        _: Option<Vec<Host>>,
        commands: Vec<u64>,
    ) -> Vec<Written> {
        // A remote client names its group, which need not be the newest one of that host.
        self.members.write_many(machine, None, commands).await
    }

    async fn read(self, machine: NodeId) -> Result<(Listing, Witness), String> {
        self.members.read(machine).await
    }

    async fn status(self, at: Host) -> Result<Status, String> {
        self.group().status(at).await
    }

    async fn init(self, at: Host, _: usize, backup: Option<&'static str>) -> Result<(), String> {
        let site = &self.members.site;
        lock(&self.newest).0 += 1;
        let id = *lock(&self.newest);
        site.outside().sleep(STARTUP).await;
        let first = self.at(&address(at)).ok_or("it does not run")?;
        let hosts = Vec::from_iter(site.setup(first.computer.id()).founders.into_keys());
        let (sender, answer) = oneshot::channel();
        first.computer.clone().spawn(async move {
            let created = match backup {
                Some(file) => first.groups.restore(id, &hosts, file).await,
                None => first.groups.create_empty(id, &hosts).await,
            };
            drop(sender.send(created.map(drop).map_err(text)));
        });
        answer.await.map_err(|_| "it has died")?
    }

    async fn change(self, through: Vec<Host>, change: Change) -> Result<(), String> {
        let result = self.group().change(through.clone(), change).await;
        match (change, &result) {
            (Change::Add(id, _), Err(why)) if why.contains("and then add it again") => {
                let removal = Change::Remove(id);
                self.group().change(through.clone(), removal).await?;
                self.group().change(through, change).await
            }
            _ => result,
        }
    }

    async fn backup(self, at: Host) -> Result<Vec<u8>, String> {
        self.group().backup(at).await
    }

    async fn stale_backup(self, at: Host) -> Result<Vec<u8>, String> {
        self.group().stale_backup(at).await
    }

    async fn plan_recovery(self, at: Host) -> Result<RecoveryPlan, String> {
        self.group().plan_recovery(at).await
    }

    async fn recover(self, plan: RecoveryPlan) -> Result<Recovered, String> {
        self.group().recover(plan).await
    }
}
