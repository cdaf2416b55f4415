//! Tries every order of events on real start machines that wait for `quorate init`.
//!
//! A process can crash or lose its disk after each action. Any node can be missing from any survey,
//! as if it were cut off, scaled away or not scheduled yet. A node that initializes reads one card
//! at a time. Requests stay on their way for good, so each can be lost, late or repeated. Until the
//! first request, the number of crashes and of lost disks has no bound. From then on, each case
//! bounds the requests, crashes and lost disks.
//!
//! Raft is abstract: a cluster acts while the disks of a majority of its voters exist. A node that
//! may bootstrap does so. `recover` is not part of the search.
#![allow(clippy::disallowed_types, reason = "no result depends on an order")]

mod machines;
mod sole;

use std::collections::HashSet;

use quorate_test_kit::bound;

use self::machines::{Input, Machines, Seen, Step};
use super::{Cluster, Kind, Stage, Standing};

const MAX_NODES: usize = 4;
const MAX_CLUSTERS: usize = 3;
const MAX_REQUESTS: usize = 2;

#[derive(Clone, Copy, Debug)]
struct Bounds {
    nodes: usize,
    /// The number that the operator names.
    named: u8,
    /// Whether all nodes begin as the voters of a cluster with data.
    has_cluster: bool,
    requests: usize,
    /// After the first request.
    wipes: u8,
    /// After the first request.
    crashes: u8,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fault {
    /// A cluster was created without a request, or two for one request.
    Unrequested,
    /// Two clusters have acknowledged writes, and disks with the writes of both exist.
    SplitBrain,
    /// A second cluster was created, although no disk was lost.
    CreatedTwice,
    /// One lost disk has taken an acknowledged write.
    LostWrite,
}

#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
struct World {
    nodes: [Node; MAX_NODES],
    clusters: [Option<Raft>; MAX_CLUSTERS],
    /// The node and the nonce that each request is for.
    requests: [Option<(u8, u8)>; MAX_REQUESTS],
    /// How many members have lost their disks. 2 stands for any larger number, too.
    lost_disks: u8,
    /// Since the first request.
    wipes: u8,
    /// Since the first request.
    crashes: u8,
}

#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
struct Node {
    disk: Disk,
    /// Differs from every nonce that a request or another node can know.
    nonce: u8,
    machine: u16,
    runs_raft: bool,
    /// The cards that its survey has read so far.
    seen: Seen,
}

#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
struct Disk {
    is_claimed: bool,
    has_bootstrap_file: bool,
    /// The cluster that has accepted this disk as a learner.
    invited_to: Option<u8>,
    cluster: Option<u8>,
    votes: bool,
    has_write: bool,
}

#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
struct Raft {
    /// One bit for each voter, whether its disk exists or not.
    voters: u8,
    has_acknowledged: bool,
    request: Option<u8>,
}

impl World {
    fn has_request(&self) -> bool {
        self.requests[0].is_some()
    }

    fn voters_of(&self, cluster: u8) -> u32 {
        self.clusters[usize::from(cluster)].map_or(0, |raft| raft.voters.count_ones())
    }

    fn acts(&self, cluster: u8) -> bool {
        let votes = |node: &&Node| node.disk.cluster == Some(cluster) && node.disk.votes;
        2 * self.nodes.iter().filter(votes).count() as u32 > self.voters_of(cluster)
    }

    fn raft(&mut self, cluster: u8) -> &mut Raft {
        self.clusters[usize::from(cluster)].as_mut().unwrap()
    }

    fn standing(&self, at: usize) -> Option<Standing> {
        let Node { disk, .. } = self.nodes[at];
        let cluster = disk.cluster.map(|id| Cluster {
            id: Some(id.into()),
            has_leader: self.acts(id),
            // The machine only tells one voter from several.
            voters: self.voters_of(id).min(2),
            ..Cluster::default()
        });
        self.nodes[at].runs_raft.then_some(Standing {
            cluster: cluster.unwrap_or_default(),
            is_new: cluster.is_none(),
            has_entries: cluster.is_some(),
            ..Standing::default()
        })
    }

    fn fault(&self, bounds: Bounds) -> Option<Fault> {
        let clusters = Vec::from_iter(self.clusters.iter().flatten());
        let created = &clusters[usize::from(bounds.has_cluster)..];
        let with_writes = self.nodes.iter().filter(|node| node.disk.has_write);
        let held = with_writes.fold(0_u8, |all, node| all | 1 << node.disk.cluster.unwrap());
        let is_lost = |(id, raft): (usize, &&Raft)| raft.has_acknowledged && held >> id & 1 == 0;
        let has_lost_write = clusters.iter().enumerate().any(is_lost);
        if created.iter().any(|raft| raft.request.is_none())
            || created.len() > 1 && created[0].request == created[1].request
        {
            Some(Fault::Unrequested)
        } else if held.count_ones() > 1 {
            Some(Fault::SplitBrain)
        } else if self.lost_disks == 0 && clusters.len() > 1 {
            Some(Fault::CreatedTwice)
        } else if self.lost_disks == 1 && bounds.named > 1 && has_lost_write {
            Some(Fault::LostWrite)
        } else {
            None
        }
    }
}

struct Search {
    bounds: Bounds,
    kind: Kind,
    machines: Machines,
    visited: HashSet<World>,
    open: Vec<World>,
    /// Whether some order creates a cluster in which all nodes vote.
    has_succeeded: bool,
}

impl Search {
    fn run(kind: Kind, bounds: Bounds) -> Result<Self, Fault> {
        let mut search = Self {
            bounds,
            kind,
            machines: Machines::new(kind, bounds.named.into()),
            visited: HashSet::new(),
            open: Vec::new(),
            has_succeeded: false,
        };
        let first = search.first_world();
        search.open.push(first);
        while let Some(world) = search.open.pop() {
            world.fault(bounds).map_or(Ok(()), Err)?;
            let mut clusters = world.clusters.iter().flatten();
            search.has_succeeded |= clusters
                .any(|it| it.request.is_some() && it.voters.count_ones() == bounds.nodes as u32);
            for at in 0..bounds.nodes {
                search.disturb(world, at);
                search.request(world, at);
                search.execute(world, at);
                search.replicate(world, at);
            }
        }
        println!("{kind:?}, {bounds:?}: {} states", search.visited.len());
        Ok(search)
    }

    fn first_world(&mut self) -> World {
        let mut world = World::default();
        if self.bounds.has_cluster {
            world.clusters[0] = Some(Raft {
                voters: (1 << self.bounds.nodes) - 1,
                has_acknowledged: true,
                request: None,
            });
        }
        for at in 0..self.bounds.nodes {
            world.nodes[at].nonce = at as u8;
            if self.bounds.has_cluster {
                world.nodes[at].disk = Disk {
                    is_claimed: true,
                    cluster: Some(0),
                    votes: true,
                    has_write: true,
                    ..Disk::default()
                };
            }
            self.restart(&mut world, at);
        }
        world
    }

    fn visit(&mut self, world: World) {
        if self.visited.insert(world) {
            self.open.push(world);
        }
    }

    fn feed(&mut self, world: &mut World, at: usize, input: Input) {
        let standing = world.standing(at);
        let node = &mut world.nodes[at];
        node.machine = self.machines.feed(node.machine, input, standing);
    }

    fn step(&self, world: &World, at: usize) -> Step {
        self.machines.get(world.nodes[at].machine).1
    }

    /// Opening the directory changes nothing, so it belongs to the start of the process.
    fn restart(&mut self, world: &mut World, at: usize) {
        // Nobody remembers a nonce before the first request. Reusing it keeps the search finite.
        let nonce = world.nodes[at].nonce + u8::from(world.has_request()) * MAX_NODES as u8;
        world.nodes[at] = Node {
            disk: world.nodes[at].disk,
            nonce,
            machine: self.machines.start(at, nonce.into()),
            ..Node::default()
        };
        self.open(world, at);
        self.run_member(world, at);
    }

    fn open(&mut self, world: &mut World, at: usize) {
        let disk = world.nodes[at].disk;
        let stage = match disk {
            _ if disk.cluster.is_some() => Stage::Used,
            _ if disk.has_bootstrap_file => Stage::Prepared,
            _ if disk.is_claimed => Stage::Unadmitted,
            _ => Stage::Unused,
        };
        let has_file = disk.has_bootstrap_file;
        self.feed(world, at, Input::Opened { stage, has_file });
    }

    /// A member executes its first actions at once. None of them changes its disk, so a crash
    /// between them is like one before them.
    fn run_member(&mut self, world: &mut World, at: usize) {
        for _ in 0..4 {
            let input = match self.step(world, at) {
                _ if world.nodes[at].disk.cluster.is_none() => return,
                Step::StartNode { may_bootstrap } => {
                    assert!(
                        !may_bootstrap,
                        "a member could bootstrap after losing a file"
                    );
                    world.nodes[at].runs_raft = true;
                    Input::Executed
                }
                Step::Join(_) => Input::Joined { is_accepted: true },
                Step::Survey { .. } => Input::Surveyed(Seen::default()),
                _ => return,
            };
            self.feed(world, at, input);
        }
    }

    fn disturb(&mut self, world: World, at: usize) {
        let cost = u8::from(world.has_request());
        if world.crashes + cost <= self.bounds.crashes {
            let mut next = world;
            next.crashes += cost;
            self.restart(&mut next, at);
            self.visit(next);
        }
        if world.wipes + cost <= self.bounds.wipes {
            let mut next = world;
            next.wipes += cost;
            if world.nodes[at].disk.cluster.is_some() {
                next.lost_disks = (world.lost_disks + 1).min(2);
            }
            next.nodes[at].disk = Disk::default();
            self.restart(&mut next, at);
            self.visit(next);
        }
    }

    /// The operator sends a request to a node, or a request arrives there.
    fn request(&mut self, world: World, at: usize) {
        let mut next = world;
        let unused = next.requests[..self.bounds.requests].iter_mut();
        if let Some(request) = unused.into_iter().find(|it| it.is_none()) {
            *request = Some((at as u8, world.nodes[at].nonce));
            self.visit(next);
        }
        for (attempt, request) in world.requests.into_iter().enumerate() {
            if let Some((_, nonce)) = request.filter(|(to, _)| usize::from(*to) == at) {
                let mut next = world;
                let request = Input::Request {
                    nonce: nonce.into(),
                    attempt: attempt as u8,
                    nodes: self.bounds.named,
                };
                self.feed(&mut next, at, request);
                self.visit(next);
            }
        }
    }

    /// A node executes one action.
    fn execute(&mut self, mut world: World, at: usize) {
        let Node { disk, machine, .. } = world.nodes[at];
        let input = match self.step(&world, at) {
            Step::Idle => return,
            Step::Survey { asks: true } if disk.cluster.is_none() => return self.survey(world, at),
            // What a member sees there only changes its addresses and warnings.
            Step::Survey { .. } if !disk.has_bootstrap_file && disk.cluster.is_some() => return,
            Step::Survey { .. } => Input::Surveyed(Seen::default()),
            Step::Join(through) => return self.join(world, at, through),
            Step::Open | Step::Discard => {
                assert_eq!(disk.cluster, None, "it discards the data of a member");
                world.nodes[at].disk = Disk::default();
                self.open(&mut world, at);
                return self.visit(world);
            }
            Step::Prepare => {
                world.nodes[at].disk.has_bootstrap_file = true;
                Input::Prepared
            }
            Step::StartNode { may_bootstrap } => {
                world.nodes[at].disk.is_claimed = true;
                world.nodes[at].runs_raft = true;
                self.feed(&mut world, at, Input::Executed);
                let campaigns = self.step(&world, at) == Step::Campaign;
                assert_eq!(may_bootstrap, campaigns, "only this action bootstraps here");
                return self.visit(world);
            }
            Step::Campaign => {
                let id = world.clusters.iter().flatten().count();
                world.clusters[id] = Some(Raft {
                    voters: 1 << at,
                    has_acknowledged: false,
                    request: self.machines.attempt(machine),
                });
                world.nodes[at].disk.cluster = Some(id as u8);
                world.nodes[at].disk.votes = true;
                Input::Executed
            }
            Step::FinishBootstrap => {
                world.nodes[at].disk.has_bootstrap_file = false;
                Input::Executed
            }
        };
        self.feed(&mut world, at, input);
        self.visit(world);
    }

    fn card(&mut self, world: &World, of: usize) -> Option<u16> {
        Some(
            self.machines
                .card(world.nodes[of].machine, world.standing(of)),
        )
    }

    fn survey(&mut self, world: World, at: usize) {
        let nodes = 0..self.bounds.nodes;
        let Node { seen, machine, .. } = world.nodes[at];
        let mut surveys = vec![seen];
        if self.machines.is_initializing(machine) {
            for other in nodes.filter(|other| *other != at && seen[*other].is_none()) {
                let mut next = world;
                next.nodes[at].seen[other] = self.card(&world, other);
                self.visit(next);
            }
        } else {
            // Without a request, only members matter, and a late join covers outdated cards.
            for other in nodes.filter(|other| world.nodes[*other].disk.cluster.is_some()) {
                let card = self.card(&world, other);
                for mut seen in surveys.clone() {
                    seen[other] = card;
                    surveys.push(seen);
                }
            }
        }
        for seen in surveys {
            let mut next = world;
            next.nodes[at].seen = Seen::default();
            self.feed(&mut next, at, Input::Surveyed(seen));
            // The rest of the world cannot tell when a request for a place leaves.
            match self.step(&next, at) {
                Step::Join(through) => self.join(next, at, through),
                _ => self.visit(next),
            }
        }
    }

    /// The leader removes the lost disk of this id, and adds a learner. Or the request is lost.
    fn join(&mut self, mut world: World, at: usize, through: usize) {
        let mut lost = world;
        self.feed(&mut lost, at, Input::Joined { is_accepted: false });
        self.visit(lost);
        let cluster = world.nodes[through].disk.cluster;
        let is_empty = world.nodes[at].disk.cluster.is_none();
        if let Some(cluster) = cluster.filter(|it| is_empty && world.acts(*it)) {
            world.raft(cluster).voters &= !(1 << at);
            world.nodes[at].disk.invited_to = Some(cluster);
            let is_accepted = self.kind == Kind::Service;
            self.feed(&mut world, at, Input::Joined { is_accepted });
            self.visit(world);
        }
    }

    /// The Raft node is admitted, is promoted, or acknowledges a write.
    fn replicate(&mut self, mut world: World, at: usize) {
        let node = world.nodes[at];
        match (node.disk.cluster, node.disk.invited_to) {
            _ if !node.runs_raft => return,
            // The invitation can arrive after its cluster has lost its majority.
            (None, Some(cluster)) => {
                world.nodes[at].disk.cluster = Some(cluster);
                world.nodes[at].disk.invited_to = None;
                self.run_member(&mut world, at);
            }
            (Some(cluster), _) if !world.acts(cluster) => return,
            (Some(cluster), _) if !node.disk.votes => {
                world.raft(cluster).voters |= 1 << at;
                world.nodes[at].disk.votes = true;
                world.nodes[at].disk.has_write = world.raft(cluster).has_acknowledged;
            }
            (Some(cluster), _) if !self.machines.get(node.machine).0.awaits_second_voter() => {
                world.raft(cluster).has_acknowledged = true;
                for node in &mut world.nodes {
                    node.disk.has_write |= node.disk.cluster == Some(cluster) && node.disk.votes;
                }
            }
            _ => return,
        }
        self.visit(world);
    }
}

const KINDS: [Kind; 2] = [Kind::Service, Kind::Member];

const fn new_nodes(nodes: usize) -> Bounds {
    Bounds {
        nodes,
        named: nodes as u8,
        has_cluster: false,
        requests: 0,
        wipes: 0,
        crashes: 0,
    }
}

const fn running(nodes: usize) -> Bounds {
    Bounds {
        has_cluster: true,
        ..new_nodes(nodes)
    }
}

impl Bounds {
    const fn with(self, requests: usize, wipes: u8, crashes: u8) -> Self {
        Self {
            requests,
            wipes,
            crashes,
            ..self
        }
    }

    /// With a request, some order must also create a whole cluster.
    fn hold(self) {
        for kind in KINDS {
            let search = Search::run(kind, self);
            let search = search.unwrap_or_else(|fault| panic!("{fault:?}: {kind:?}, {self:?}"));
            assert_eq!(search.has_succeeded, self.requests > 0);
        }
    }
}

#[test]
fn no_cluster_is_created_without_a_request() {
    for nodes in 1..=bound(3, MAX_NODES) {
        new_nodes(nodes).hold();
        running(nodes).hold();
    }
}

#[test]
fn requests_to_new_nodes_create_one_cluster() {
    new_nodes(1).with(2, 2, 2).hold();
    new_nodes(2).with(2, 1, 1).hold();
    new_nodes(3).with(1, 1, bound(0, 1)).hold();
    new_nodes(3).with(2, 0, 0).hold();
    new_nodes(4).with(1, 0, 0).hold();
}

#[test]
fn a_request_creates_no_cluster_beside_one_with_data() {
    running(2).with(2, 1, 1).hold();
    running(3).with(1, 0, 0).hold();
}

#[test]
#[ignore = "it needs an optimised build, so `.ci/long` runs it"]
fn larger_bounds_hold() {
    new_nodes(4).with(1, 0, 1).hold();
    running(3).with(1, 1, 1).hold();
}

/// No design can avoid this: the nodes that answer look like a whole new cluster.
#[test]
fn a_count_that_leaves_out_a_hidden_survivor_splits_the_cluster() {
    let too_few = Bounds {
        named: 2,
        ..running(3).with(1, 0, 0)
    };
    for kind in KINDS {
        assert_eq!(Search::run(kind, too_few).err(), Some(Fault::SplitBrain));
    }
}
