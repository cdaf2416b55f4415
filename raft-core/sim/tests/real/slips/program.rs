//! A `Node`, a `Host` or a `Member` whose state is the list of its commands, with their callers.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Buf;
use quorate_clocks::NodeId;
use quorate_raft::{App, Error, Member, Settings, StoreError, seam};
use quorate_raft_node::{
    Bytes, ClusterId, Config, Fault, Founding, GroupId, Host, HostOptions, Index, Log, Message,
    Node, NodeOptions, NodeStatus, Parcel, ReadLevel, RestoreError, StartError, StateMachine,
};
use quorate_raft_sim::real::{Computer, Network, lock};
use serde::{Deserialize, Serialize};

use super::record::{Record, Volume};
use super::{Product, Setup, Start};
use crate::dialer::Dialer;
use crate::site::{TIMEOUT, crash, tune};

const DIRECTORY: &str = "/data";

/// The size of a large command.
const LARGE_BYTES: usize = 1 << 10;

#[derive(Deserialize, Serialize)]
#[serde(untagged)]
pub(crate) enum Command {
    Small(u64),
    /// With a padding that the state ignores.
    Large(u64, Bytes),
}

impl Command {
    pub(super) fn large(number: u64) -> Self {
        Self::Large(number, vec![1; LARGE_BYTES].into())
    }

    const fn number(&self) -> u64 {
        let (Self::Small(number) | Self::Large(number, _)) = self;
        *number
    }

    fn to_bytes(&self) -> Bytes {
        let mut bytes = self.number().to_le_bytes().to_vec();
        if let Self::Large(_, padding) = self {
            bytes.extend_from_slice(padding);
        }
        bytes.into()
    }
}

/// The response to a command is the whole list.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct History(Vec<u64>);

impl App for History {
    type Command = Command;
    type Response = Vec<u64>;

    fn apply(&mut self, command: Command) -> Result<Vec<u64>, StoreError> {
        self.0.push(command.number());
        Ok(self.0.clone())
    }
}

impl StateMachine for History {
    type Response = Vec<u64>;

    fn apply(&mut self, _: Index, command: &Bytes) -> Vec<u64> {
        self.0.push(command.clone().get_u64_le());
        self.0.clone()
    }

    fn snapshot(&self) -> Bytes {
        self.0
            .iter()
            .flat_map(|command| command.to_le_bytes())
            .collect()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.0 = data.chunks(8).map(|mut bytes| bytes.get_u64_le()).collect();
        Ok(())
    }
}

#[derive(Clone)]
pub(super) enum Handle {
    Node(Node<History>),
    Member(Member<History>),
}

impl Handle {
    pub(super) fn status(&self) -> NodeStatus {
        match self {
            Self::Node(node) => node.status(),
            Self::Member(member) => member.status(),
        }
    }

    pub(super) async fn write(&self, command: Command) -> Option<Vec<u64>> {
        match self {
            Self::Node(node) => {
                let applied = node.propose_anywhere(command.to_bytes());
                Some(applied.await.ok()?.response)
            }
            Self::Member(member) => member.write(command).await.ok(),
        }
    }

    async fn count(&self) -> Option<usize> {
        let count = |history: &History, _| history.0.len();
        match self {
            Self::Node(node) => node.read(ReadLevel::Anywhere, count).await.ok(),
            Self::Member(member) => member.read(ReadLevel::Linearizable, count).await.ok(),
        }
    }

    async fn end(&self) -> Error {
        match self {
            Self::Node(node) => node.failed().await.map(Error::Fault),
            Self::Member(member) => member.run_until(std::future::pending::<()>()).await.err(),
        }
        .expect("nobody shuts it down")
    }
}

#[derive(Clone)]
pub(super) struct Process {
    computer: Computer,
    setup: Arc<Setup>,
    volume: Volume,
    start: Start,
}

impl Process {
    pub(super) fn new(computer: Computer, setup: &Arc<Setup>) -> Self {
        let id = computer.id();
        let volume = (id, setup.site.mounted(id).expect("it was booted"));
        for record in &setup.groups {
            lock(record).running.remove(&id);
            lock(record).refused.remove(&volume);
        }
        Self {
            computer,
            setup: Arc::clone(setup),
            volume,
            start: lock(&setup.starts)[&volume],
        }
    }

    fn founders(&self) -> Vec<NodeId> {
        let founders = self.setup.founders.iter().copied();
        founders.filter(|_| self.start == Start::Founds).collect()
    }

    fn options(&self, raft: Config) -> NodeOptions {
        let mut options = NodeOptions::new(raft);
        options.raft.founding = self.setup.founding;
        options.seed = self.computer.life().seed;
        options.address = self.setup.site.addresses.of(self.computer.id());
        self.tuning()(&mut options);
        options
    }

    fn tuning(&self) -> impl Fn(&mut NodeOptions) + Send + Sync + use<> {
        let seed = self.setup.seed;
        let is_host = self.setup.product == Product::Host;
        let has_small_windows = self.setup.has_small_windows.load(Ordering::Relaxed);
        move |options| {
            tune(options, seed);
            if !has_small_windows {
                return;
            }
            options.raft.max_append_bytes = LARGE_BYTES;
            options.raft.max_bytes_in_flight = LARGE_BYTES;
            if is_host {
                options.host_memory_bytes = Some(4 * LARGE_BYTES);
            } else {
                options.raft.window_bytes = 4 * LARGE_BYTES;
            }
        }
    }

    fn listen<M>(&self, network: &Network<M>, peers: &[NodeId]) -> Dialer<M> {
        let addresses = &self.setup.site.addresses;
        addresses.listen(
            &self.computer,
            network,
            addresses.table(peers.iter().copied()),
        )
    }

    pub(super) async fn node(self, network: Network<Message>) {
        let open = || {
            let world = self.setup.site.world(&self.computer);
            let options = self.options(Config::new(self.computer.id(), self.founders()));
            let files = Arc::clone(world.env.files());
            let (log, opened) = Log::repair_in(files, Path::new(DIRECTORY), world.log)?;
            let transport = self.listen(&network, &self.setup.ids);
            Node::start_in(
                world.env,
                options,
                log,
                opened,
                transport,
                History::default(),
            )
        };
        self.attend_node(0, open());
    }

    pub(super) async fn host(self, network: Network<Parcel>) {
        let id = self.computer.id();
        let world = self.setup.site.world(&self.computer);
        let mut options = HostOptions::new(id);
        options.groups = self.options(Config::joining(id));
        options.log = world.log;
        let transport = self.listen(&network, &self.setup.ids);
        let host = match Host::open_in(world.env, Path::new(DIRECTORY), options, transport) {
            Ok(host) => host,
            Err(error) => return self.give_up(&error),
        };
        for group in 0..self.setup.groups.len() {
            let node = host.group(GroupId(group as u64), self.founders(), History::default());
            self.attend_node(group, node);
        }
        std::future::pending().await
    }

    pub(super) async fn member(self, network: Network<Message>) {
        let id = self.computer.id();
        let setup = &self.setup;
        let site = &setup.site;
        let address = setup.site.addresses.of(id);
        let mut settings = Settings::new(id, DIRECTORY, &address);
        let founders = match self.start {
            Start::Resumes => &setup.ids,
            Start::Founds | Start::Joins | Start::Replaces => &setup.founders,
        };
        settings.founders = site.addresses.table(founders.iter().copied());
        let others = setup.ids.iter().filter(|other| **other != id);
        settings.join = others.map(|other| site.addresses.of(*other)).collect();
        settings.replaces = (self.start == Start::Replaces).then_some(id);
        settings.replaces_itself = setup.replaces_itself();
        settings.timeout = TIMEOUT;
        settings.founding = setup.founding;
        settings.tune(self.tuning());
        let transport = self.listen(&network, &setup.founders);
        let world = site.world(&self.computer);
        let serve = |answerer| {
            site.ports
                .serve_at(address, self.computer.clone(), answerer)
        };
        match world
            .start_serving(settings, transport, None, serve)
            .await
            .map_err(Error::from)
        {
            Ok(member) => self.attend(0, Handle::Member(member)),
            Err(error @ Error::Removed) => self.refuse(0, error.to_string()),
            Err(Error::Start(why)) if why.contains("has a cluster of its own") => {
                self.refuse(0, why)
            }
            Err(error) => self.give_up(&error),
        }
    }

    fn attend_node(&self, group: usize, node: Result<Node<History>, StartError>) {
        match node {
            Ok(node) => self.attend(group, Handle::Node(node)),
            Err(error @ StartError::Removed { .. }) => self.refuse(group, error.to_string()),
            Err(error) => self.give_up(&error),
        }
    }

    fn attend(&self, group: usize, handle: Handle) {
        let computer = &self.computer;
        let own = self.clone();
        if handle.status().raft.lost.is_some() {
            computer.count(match self.setup.product {
                Product::Host => "a group has lost its snapshot",
                _ => "a member has lost entries",
            });
        }
        lock(&self.setup.groups[group])
            .running
            .insert(computer.id(), handle.clone());
        self.check(group, |record| record.show(self.volume, handle.status()));
        computer.spawn(self.clone().watch(group, handle.clone()));
        computer.spawn(async move {
            match handle.end().await {
                end @ (Error::Removed | Error::Start(_) | Error::Fault(Fault::Rejected(_))) => {
                    own.refuse(group, end.to_string());
                }
                end => crash(&own.computer, &end),
            }
        });
    }

    fn is_beyond_repair(&self) -> bool {
        lock(&self.setup.beyond_repair).contains(&self.computer.id())
    }

    fn give_up(&self, error: &dyn std::fmt::Display) {
        if !self.is_beyond_repair() {
            crash(&self.computer, error);
        }
    }

    /// Only a member whose id has had another volume may be refused.
    fn refuse(&self, group: usize, why: String) {
        let id = self.computer.id();
        self.computer.count("a member is refused");
        self.computer
            .note(|| format!("is refused in group {group}: {why}"));
        self.check(group, |record| {
            if self.setup.site.volumes(id) == 1 && !self.is_beyond_repair() {
                return Err(format!("refused: {id} on its only volume: {why}"));
            }
            record.running.remove(&id);
            record.refused.insert(self.volume, why);
            Ok(())
        });
    }

    fn check(&self, group: usize, check: impl FnOnce(&mut Record) -> Result<(), String>) {
        if !self.computer.is_dead()
            && let Err(what) = check(&mut lock(&self.setup.groups[group]))
        {
            self.computer.fail(what);
        }
    }

    /// Records the status, and begins calls.
    async fn watch(self, group: usize, handle: Handle) {
        let computer = &self.computer;
        while !handle.status().stopped {
            computer
                .sleep(computer.up_to(Duration::from_millis(400)))
                .await;
            let status = handle.status();
            if status.raft.paused_by.is_some() {
                computer.count("a leader pauses");
            }
            let cluster = status.raft.leader.and(status.raft.cluster);
            self.check(group, |record| record.show(self.volume, status));
            if let Some(cluster) = cluster.filter(|_| computer.below(3) == 0) {
                computer.spawn(self.clone().call(group, handle.clone(), cluster));
            }
        }
    }

    async fn call(self, group: usize, handle: Handle, cluster: ClusterId) {
        let id = self.computer.id();
        let record = &self.setup.groups[group];
        if self.computer.below(4) == 0 {
            let seen = lock(record).histories.get(&cluster).map_or(0, Vec::len);
            if let Some(count) = handle.count().await.filter(|count| *count < seen) {
                self.computer
                    .fail(format!("lost: {id} reads {count} of {seen} commands"));
            }
            return;
        }
        let command = lock(record).command(Some(cluster));
        if let Some(history) = handle.write(Command::Small(command)).await {
            self.computer
                .note(|| format!("command {command} is acknowledged by {cluster}"));
            self.check(group, |record| record.acknowledge(id, cluster, &history));
            let setup = &self.setup;
            let foundings = lock(record).histories.len();
            let was_not_empty = |id: &NodeId| setup.site.volumes(*id) < foundings;
            if setup.founding == Founding::All && setup.founders.iter().any(was_not_empty) {
                self.computer
                    .fail("founded twice: not all founders were empty");
            }
        }
    }
}

/// One client that outlives all slips.
pub(super) async fn client(outside: Computer, setup: Arc<Setup>) {
    let addresses = setup.ids.iter().map(|id| setup.site.addresses.of(*id));
    let link = setup.site.ports.link(&outside, TIMEOUT);
    let client = seam::client::<History>(addresses.collect(), link);
    loop {
        outside.sleep(outside.up_to(Duration::from_secs(1))).await;
        let command = lock(&setup.groups[0]).command(None);
        if let Ok(history) = client.write(Command::Small(command)).await
            && let Err(what) = lock(&setup.groups[0]).answer_client(&history)
        {
            outside.fail(what);
        }
    }
}
