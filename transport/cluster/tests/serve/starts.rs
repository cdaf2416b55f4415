//! What a start does without `quorate init`, for the service and for `Member`, in one table.

use std::collections::BTreeMap;
use std::fs;
use std::future::pending;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use quorate::serve::{PeerAddresses, ServeOptions, Server};
use quorate_raft::{App, ClusterId, Founding, Member, NodeId, NodeStatus, Settings, StoreError};
use quorate_test_kit::{PATIENCE, copy_directory, eventually, free_address, soon, until};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use self::Outcome::{Bootstraps, Refuses, TakesPart, Waits};
use super::support::{directory, options};

const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

/// What node 1 finds at its start.
#[derive(Clone, Copy, Debug)]
enum Scene {
    /// Its directory is empty, and no other node runs.
    Alone,
    /// Its directory is empty. So is that of node 2, which has the same settings.
    BesideAnEmptyNode,
    /// Its directory is empty, and node 2 runs a cluster of one.
    BesideACluster,
    /// Like `BesideACluster`, but node 2 still has the settings with which it has bootstrapped.
    BesideANodeWithoutSeeds,
    /// It was bootstrapped alone, and node 2 has joined it.
    Grown,
    /// It was bootstrapped alone, and node 2 runs another cluster of one.
    OwnClusterBesideAnother,
    /// It is one of three initial members. The other two run.
    Restart,
    /// Like `Restart`, with an empty directory.
    Wiped,
    /// Like `Restart`, with a log beyond repair.
    Damaged,
    /// It has a copy of the directory of node 1, which runs at another address.
    Copy,
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// It votes in a new cluster.
    Bootstraps,
    /// It votes in the cluster that it belonged to, or else in that of node 2.
    TakesPart,
    Waits,
    /// It stops with an error that contains this text.
    Refuses(&'static str),
}

#[derive(Clone, Copy, Debug)]
struct Given {
    list: &'static [u64],
    join: &'static [u64],
    founding: Founding,
    replaces_itself: bool,
}

const fn list(list: &'static [u64]) -> Given {
    Given {
        list,
        join: &[],
        founding: Founding::All,
        replaces_itself: false,
    }
}

const fn join(join: &'static [u64]) -> Given {
    Given { join, ..list(&[]) }
}

impl Given {
    const fn found(self, founding: Founding) -> Self {
        Self { founding, ..self }
    }

    const fn replacing(mut self) -> Self {
        self.replaces_itself = true;
        self
    }
}

const THREE: Given = list(&[1, 2, 3]);

/// The scene, the settings of node 1, and the outcomes for the service and for `Member`.
#[rustfmt::skip]
const TABLE: [(Scene, Given, Outcome, Outcome); 24] = {
    use Founding::{Auto, Never};
    use Scene::*;
    [
        (Alone,                   list(&[1]),                     Bootstraps,               Bootstraps),
        (Alone,                   list(&[]),                      Bootstraps,               Refuses("knows no other member")),
        (Alone,                   list(&[1]).found(Never),        Waits,                    Waits),
        (Alone,                   join(&[2]),                     Waits,                    Waits),
        (Alone,                   THREE.replacing(),              Waits,                    Waits),
        (BesideAnEmptyNode,       THREE,                          Waits,                    Waits),
        (BesideAnEmptyNode,       THREE.replacing(),              Waits,                    Waits),
        (BesideAnEmptyNode,       THREE.found(Auto),              Bootstraps,               Bootstraps),
        (BesideAnEmptyNode,       THREE.replacing().found(Auto),  Bootstraps,               Bootstraps),
        (BesideANodeWithoutSeeds, join(&[2]),                     Refuses("n2 has no seeds"), Refuses("n2 has no seeds")),
        (Grown,                   list(&[1]),                     Refuses("QUORATE_JOIN"),  Refuses("QUORATE_JOIN")),
        (Grown,                   join(&[2]),                     TakesPart,                TakesPart),
        (Grown,                   list(&[1]).found(Never),        TakesPart,                TakesPart),
        (BesideACluster,          join(&[2]),                     TakesPart,                TakesPart),
        (OwnClusterBesideAnother, join(&[2]),                     Refuses("of its own"),    Refuses("of its own")),
        (Restart,                 THREE,                          TakesPart,                TakesPart),
        (Restart,                 join(&[2]),                     TakesPart,                TakesPart),
        (Restart,                 list(&[1, 2, 4]),               TakesPart,                Refuses("Keep the first list")),
        (Restart,                 list(&[1, 4]),                  Refuses("original list"), Refuses("Keep the first list")),
        (Wiped,                   THREE,                          Refuses("another data"),  Refuses("set `replaces` to 1")),
        (Wiped,                   THREE.replacing(),              TakesPart,                TakesPart),
        (Damaged,                 THREE,                          Refuses("damaged"),       Refuses("damaged")),
        (Damaged,                 THREE.replacing(),              TakesPart,                TakesPart),
        (Copy,                    list(&[1]),                     Refuses("is a copy"),     Refuses("is a copy")),
    ]
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn both_sides_start_as_the_table_says() {
    for side in [Side::Service, Side::Member] {
        let rows = TABLE.map(|(scene, given, of_service, of_member)| match side {
            Side::Service => (scene, given, of_service),
            Side::Member => (scene, given, of_member),
        });
        let run = |(scene, given, outcome)| Row::run(side, scene, given, outcome);
        // A node with a cluster asks its seeds once, and runs if they do not answer in time. So
        // that scene must not compete with the others.
        let (apart, rows): (Vec<_>, Vec<_>) =
            (rows.into_iter()).partition(|it| matches!(it.0, Scene::OwnClusterBesideAnother));
        join_all(apart.into_iter().map(run)).await;
        // The other rows have taken longer than a bootstrap does.
        for row in join_all(rows.into_iter().map(run)).await {
            if matches!(row.outcome, Waits) {
                let seen = row.node.seen.borrow();
                assert!(seen.cluster().is_none(), "{}: {seen:?}", row.name);
                assert!(!matches!(*seen, Seen::Refused(_)), "{}: {seen:?}", row.name);
            }
        }
    }
}

struct Row {
    name: String,
    outcome: Outcome,
    node: Node,
    _others: Vec<Node>,
    _site: Site,
}

impl Row {
    async fn run(side: Side, scene: Scene, given: Given, outcome: Outcome) -> Self {
        let name = format!("{side:?}, {scene:?}, {given:?}");
        let mut site = Site::new(side);
        let (others, old) = site.set_up(scene, given).await;
        let node = site.start(1, given);
        match outcome {
            Bootstraps => assert_ne!(Some(node.votes(&name).await), old, "{name}"),
            TakesPart => assert_eq!(Some(node.votes(&name).await), old, "{name}"),
            Waits => {}
            Refuses(text) => {
                let why = node.refusal(&name).await;
                assert!(why.contains(text), "{name}: {why}");
            }
        }
        Self {
            name,
            outcome,
            node,
            _others: others,
            _site: site,
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Side {
    Service,
    Member,
}

/// The directories and addresses of the nodes 1 to 4.
struct Site {
    side: Side,
    root: TempDir,
    raft: BTreeMap<u64, SocketAddr>,
    http: BTreeMap<u64, SocketAddr>,
    data: BTreeMap<u64, PathBuf>,
}

impl Site {
    fn new(side: Side) -> Self {
        let root = directory();
        let addresses = || (1..=4).map(|id| (id, free_address())).collect();
        let data = (1..=4).map(|id| (id, root.path().join(id.to_string())));
        Self {
            side,
            raft: addresses(),
            http: addresses(),
            data: data.collect(),
            root,
        }
    }

    /// Returns the other nodes, and the cluster in which node 1 could take part.
    async fn set_up(&mut self, scene: Scene, given: Given) -> (Vec<Node>, Option<ClusterId>) {
        let data = self.data[&1].clone();
        match scene {
            Scene::Alone => (Vec::new(), None),
            Scene::BesideAnEmptyNode => (vec![self.start(2, given)], None),
            Scene::BesideACluster => {
                let cluster = self.run_alone(2).await;
                (vec![self.start(2, join(&[1]))], Some(cluster))
            }
            Scene::Grown => {
                let cluster = self.run_alone(1).await;
                let first = self.start(1, join(&[2]));
                let second = self.start(2, join(&[1]));
                second.votes("node 2").await;
                first.stop().await;
                (vec![second], Some(cluster))
            }
            Scene::BesideANodeWithoutSeeds => {
                let other = self.start(2, list(&[2]));
                let cluster = other.votes("node 2").await;
                (vec![other], Some(cluster))
            }
            Scene::OwnClusterBesideAnother => {
                let other = self.start(2, list(&[2]));
                let cluster = self.run_alone(1).await;
                other.votes("node 2").await;
                (vec![other], Some(cluster))
            }
            Scene::Restart | Scene::Wiped | Scene::Damaged => {
                let mut nodes = Vec::from([1, 2, 3].map(|id| self.start(id, THREE)));
                let clusters = join_all(nodes.iter().map(|node| node.votes("a member"))).await;
                for node in &nodes {
                    until("all seats", || node.seen.borrow().knows_all_seats()).await;
                }
                nodes.remove(0).stop().await;
                match scene {
                    Scene::Wiped => fs::remove_dir_all(data).unwrap(),
                    Scene::Damaged => fs::write(self.log(&data).join("disk"), "rot").unwrap(),
                    _ => {}
                }
                (nodes, Some(clusters[0]))
            }
            Scene::Copy => {
                let cluster = self.run_alone(1).await;
                let copy = self.root.path().join("copy");
                copy_directory(&data, &copy);
                let original = self.start(1, list(&[1]));
                original.votes("the original").await;
                self.data.insert(1, copy);
                self.raft.insert(1, free_address());
                self.http.insert(1, free_address());
                (vec![original], Some(cluster))
            }
        }
    }

    /// Lets node 1 or 2 bootstrap a cluster of one, and stops it.
    async fn run_alone(&self, id: u64) -> ClusterId {
        let node = self.start(id, list(if id == 1 { &[1] } else { &[2] }));
        let cluster = node.votes("the only node").await;
        node.stop().await;
        cluster
    }

    fn log(&self, data: &Path) -> PathBuf {
        match self.side {
            Side::Service => data.join("log"),
            Side::Member => data.to_owned(),
        }
    }

    fn start(&self, id: u64, given: Given) -> Node {
        let (show, seen) = watch::channel(Seen::Starting);
        let (stop, stopping) = oneshot::channel();
        let task = match self.side {
            Side::Service => tokio::spawn(serve(self.options(id, given), show, stopping)),
            Side::Member => tokio::spawn(embed(self.settings(id, given), show, stopping)),
        };
        Node { seen, stop, task }
    }

    fn options(&self, id: u64, given: Given) -> ServeOptions {
        let mut options = options(id, &self.data[&id]);
        options.election_timeout = ELECTION_TIMEOUT;
        options.listen = self.raft[&id];
        options.http = self.http[&id];
        for peer in given.list.iter().filter(|peer| **peer != id) {
            let addresses = PeerAddresses {
                raft: self.raft[peer].to_string(),
                http: Some(self.http[peer].to_string()),
            };
            options.peers.insert(NodeId(*peer), addresses);
        }
        options.join = given.join.first().map(|id| self.http[id].to_string());
        options.founding = given.founding;
        options.replaces_itself = given.replaces_itself;
        options
    }

    fn settings(&self, id: u64, given: Given) -> Settings {
        let address = |id: &u64| self.raft[id].to_string();
        let mut settings = Settings::new(NodeId(id), &self.data[&id], address(&id));
        let founders = given.list.iter().map(|id| (NodeId(*id), address(id)));
        settings.founders = founders.collect();
        settings.join = given.join.iter().map(address).collect();
        settings.founding = given.founding;
        settings.replaces_itself = given.replaces_itself;
        settings.timeout = PATIENCE;
        settings.tune(|options| {
            options.raft.election_timeout = ELECTION_TIMEOUT;
            options.raft.heartbeat_interval = ELECTION_TIMEOUT / 5;
        });
        settings
    }
}

/// A node of either side. It stops when this is dropped.
struct Node {
    seen: watch::Receiver<Seen>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

#[derive(Debug)]
enum Seen {
    Starting,
    Running(Box<NodeStatus>),
    Refused(String),
}

impl Seen {
    fn cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Running(node) => node.raft.cluster,
            Self::Starting | Self::Refused(_) => None,
        }
    }

    fn knows_all_seats(&self) -> bool {
        self.votes() && matches!(self, Self::Running(node) if node.raft.unaware_founders.is_empty())
    }

    /// Whether the node votes on its own disk, and knows that this is committed.
    fn votes(&self) -> bool {
        let Self::Running(node) = self else {
            return false;
        };
        let raft = &node.raft;
        let seat = raft.membership.contact(raft.id).and_then(|own| own.disk);
        raft.leader.is_some()
            && raft.membership.is_voter(raft.id)
            && seat == node.disk.map(|(disk, _)| disk)
            && raft.membership_index <= raft.commit
            && raft.durable == raft.last.index
    }
}

impl Node {
    /// Waits until the node votes, and returns its cluster.
    async fn votes(&self, name: &str) -> ClusterId {
        eventually(name, async || {
            let seen = self.seen.borrow();
            assert!(!matches!(*seen, Seen::Refused(_)), "{name}: {seen:?}");
            seen.cluster().filter(|_| seen.votes())
        })
        .await
    }

    async fn refusal(&self, name: &str) -> String {
        eventually(name, async || match &*self.seen.borrow() {
            Seen::Refused(why) => Some(why.clone()),
            _ => None,
        })
        .await
    }

    async fn stop(self) {
        drop(self.stop);
        soon("a stop", self.task).await.unwrap();
    }
}

async fn publish(show: &watch::Sender<Seen>, status: impl Fn() -> NodeStatus) {
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    loop {
        ticks.tick().await;
        show.send_replace(Seen::Running(Box::new(status())));
    }
}

async fn serve(options: ServeOptions, show: watch::Sender<Seen>, mut stop: oneshot::Receiver<()>) {
    let started = tokio::select! {
        started = Server::start(options) => started,
        _ = &mut stop => return,
    };
    let mut server = match started {
        Ok(server) => server,
        Err(error) => return drop(show.send_replace(Seen::Refused(error.to_string()))),
    };
    let node = server.node().clone();
    tokio::select! {
        () = publish(&show, || node.status()) => {}
        error = server.failed() => drop(show.send_replace(Seen::Refused(error.to_string()))),
        _ = stop => {}
    }
    let _ = server.shutdown().await;
}

#[derive(Default, Deserialize, Serialize)]
struct Nothing;

impl App for Nothing {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }
}

async fn embed(settings: Settings, show: watch::Sender<Seen>, stop: oneshot::Receiver<()>) {
    let member = match Member::<Nothing>::start(settings).await {
        Ok(member) => member,
        Err(error) => return drop(show.send_replace(Seen::Refused(error.to_string()))),
    };
    tokio::select! {
        () = publish(&show, || member.status()) => {}
        end = member.run_until(pending::<()>()) => {
            show.send_replace(Seen::Refused(format!("{end:?}")));
        }
        _ = stop => {}
    }
    let _ = member.shutdown().await;
}
