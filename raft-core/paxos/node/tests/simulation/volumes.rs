//! The program of each computer in `slips`: runs a node on the volume that is mounted, and claims
//! keys on it. A key is never written twice, so a lost write shows as a second owner.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_paxos::{Body, Members, Standing};
use quorate_paxos_node::{
    Bytes, Changed, Config, Expected, Fault, Founding, Message, Node, NodeId,
};
use quorate_raft_sim::real::{Computer, Network, Program, Socket, lock};
use quorate_transport::{Received, Refused, Transmit, Transport};

use super::devices::File;

const LOOK_EVERY: Duration = Duration::from_millis(50);
pub(super) const WITHIN: Duration = Duration::from_secs(1);

/// All computers. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Site(pub(super) Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    pub(super) founders: Vec<NodeId>,
    pub(super) volumes: Vec<Volume>,
    /// A computer without a volume runs no node.
    pub(super) mounted: BTreeMap<NodeId, usize>,
    pub(super) running: BTreeMap<NodeId, Running>,
    /// The first node has an outdated address of the second one, until it starts again.
    pub(super) outdated: BTreeSet<(NodeId, NodeId)>,
    pub(super) loss_ppm: u32,
    pub(super) founding: Founding,
    /// Messages lose their tags, so new clusters get no id.
    pub(super) is_old: bool,
    /// The members that were sent, by cluster and epoch. Only the checks know them.
    pub(super) epochs: BTreeMap<(u64, u64), Members>,
    /// Clients claim the keys up to this one.
    pub(super) last_key: u64,
    claims: u64,
    /// The disks by cluster, voter, and the epoch in which it joined.
    seats: BTreeMap<(u64, NodeId, u64), u64>,
}

pub(super) struct Volume {
    pub(super) id: NodeId,
    /// The script's own name for the cluster, if it knows which one the volume joins.
    pub(super) cluster: Option<u64>,
    /// The cluster and the disk in the tags. Only the checks know them.
    pub(super) named: Option<u64>,
    pub(super) disk: Option<u64>,
    has_voted: bool,
    /// The clusters, keys and owners that clients were told on this volume.
    pub(super) owners: BTreeSet<(Option<u64>, u64, Bytes)>,
}

#[derive(Clone)]
pub(super) struct Running {
    pub(super) computer: Computer,
    pub(super) node: Node,
    pub(super) volume: usize,
}

impl State {
    /// Mounts the seated volumes that no other cluster has taken. A former voter keeps running, as
    /// it may be the only one that knows these members.
    pub(super) fn mount_right(&mut self, cluster: u64, members: &Members) {
        self.founding = Founding::Never;
        self.mounted.clear();
        for (at, volume) in self.volumes.iter().enumerate() {
            let is_right = match members.seat(volume.id) {
                Some(seat) => {
                    volume.disk == Some(seat) && volume.named.is_none_or(|own| own == cluster)
                }
                None => volume.named == Some(cluster),
            };
            if is_right {
                self.mounted.insert(volume.id, at);
            }
        }
    }

    pub(super) fn mount_empty(&mut self, id: NodeId, cluster: Option<u64>) {
        self.mounted.insert(id, self.volumes.len());
        self.volumes.push(Volume {
            id,
            cluster,
            named: None,
            disk: None,
            has_voted: false,
            owners: BTreeSet::new(),
        });
    }
}

impl Program for Site {
    type Message = Message;

    fn start(&mut self, computer: Computer, network: Network<Message>) {
        let site = self.clone();
        computer.clone().spawn(async move {
            loop {
                let mounted = lock(&site.0).mounted.get(&computer.id()).copied();
                if let Some(volume) = mounted {
                    site.run(&computer, &network, volume).await;
                }
                computer.sleep(LOOK_EVERY).await;
            }
        });
    }
}

impl Site {
    pub(super) fn newest(&self, cluster: u64) -> Option<Members> {
        let state = lock(&self.0);
        let newest = state
            .epochs
            .range((cluster, 0)..=(cluster, u64::MAX))
            .next_back();
        newest.map(|(_, members)| members.clone())
    }

    /// The node of a computer, if it runs on the mounted volume.
    pub(super) fn running(&self, id: NodeId) -> Option<Running> {
        let state = lock(&self.0);
        let running = state.running.get(&id)?;
        let is_mounted = state.mounted.get(&id) == Some(&running.volume);
        (is_mounted && !running.computer.is_dead()).then(|| running.clone())
    }

    /// Returns whether the client has learnt the owner.
    pub(super) async fn claim(self, running: Running, key: u64) -> bool {
        lock(&self.0).claims += 1;
        let name = Bytes::from(format!("client {}", lock(&self.0).claims));
        let swap = running
            .node
            .swap(key.to_string(), Expected::Missing, name.clone(), WITHIN);
        let owner = match swap.await {
            _ if running.computer.is_dead() => return false,
            Ok(Changed::Applied(_)) => name,
            Ok(Changed::Differs(found)) => found.expect("the key is not missing").value,
            Err(_) => return false,
        };
        running.computer.count("a client learns an owner");
        let volume = &mut lock(&self.0).volumes[running.volume];
        volume
            .owners
            .insert((volume.cluster.or(volume.named), key, owner));
        true
    }

    async fn run(&self, computer: &Computer, network: &Network<Message>, volume: usize) {
        let id = computer.id();
        let has_bad_disk = || computer.has_failed_io() || computer.was_full();
        let founders = lock(&self.0).founders.clone();
        let config = if founders.contains(&id) {
            Config::new(id, founders)
        } else {
            Config::joining(id)
        };
        lock(&self.0).outdated.retain(|(from, _)| *from != id);
        let link = Link {
            socket: network.open(),
            computer: computer.clone(),
            site: self.clone(),
            volume,
        };
        let directory = PathBuf::from(format!("/volume-{volume}"));
        computer.note(|| format!("starts on volume {volume}"));
        let founding = lock(&self.0).founding;
        let node = match Node::open_in(
            computer.env(),
            File::open,
            &directory,
            config,
            link,
            founding,
            false,
        ) {
            Ok(node) => node,
            Err(_) if has_bad_disk() => return computer.sleep(WITHIN).await,
            Err(error) => return computer.fail(format!("start: {id}: {error}")),
        };
        let running = Running {
            computer: computer.clone(),
            node: node.clone(),
            volume,
        };
        lock(&self.0).running.insert(id, running);
        while computer.timeout(LOOK_EVERY, node.failed()).await.is_none()
            && let Some(running) = self.running(id)
        {
            if computer.below(8) == 0 {
                let key = lock(&self.0).last_key.saturating_sub(computer.below(3));
                let claim = self.clone().claim(running, key);
                computer.spawn(async move {
                    claim.await;
                });
            }
        }
        lock(&self.0).running.remove(&id);
        match node.shutdown().await {
            Ok(()) => return,
            Err(Fault::LostDisk { .. }) => computer.count("a node ends on a lost disk"),
            Err(Fault::Disk(_)) if has_bad_disk() => {}
            Err(fault) => computer.fail(format!("fault: {id}: {fault}")),
        }
        computer.sleep(WITHIN).await;
    }
}

struct Link {
    socket: Socket<Message>,
    computer: Computer,
    site: Site,
    volume: usize,
}

impl Link {
    /// A disk belongs to one cluster, an epoch has one set of seats, and only those disks vote.
    fn watch(&self, state: &mut State, message: Message) {
        let (Some(tag), Message { ballot, body, .. }) = message.untagged() else {
            return;
        };
        state.volumes[self.volume].disk = Some(tag.disk);
        let (Standing::Member(cluster), id) = (tag.standing, self.computer.id()) else {
            return;
        };
        let is_vote = matches!(body, Body::Promise(_) | Body::Accepted | Body::Answer(_));
        let volume = &mut state.volumes[self.volume];
        // A crash can undo the adoption of a cluster before the first vote.
        if volume
            .named
            .replace(cluster)
            .is_some_and(|first| first != cluster)
            && volume.has_voted
        {
            self.computer
                .fail(format!("clusters: a disk of {id} changes its cluster"));
        }
        volume.has_voted |= is_vote;
        if let Body::Members(members) = body {
            for (voter, joined) in members.all().iter().zip(members.joined()) {
                let has_adopted = |disk| {
                    state
                        .volumes
                        .iter()
                        .any(|at| (at.disk, at.named) == (Some(disk), Some(cluster)))
                };
                if *joined > 1 && !members.seat(*voter).is_none_or(has_adopted) {
                    self.computer.fail(format!(
                        "seats: the disk of {voter} may still join another cluster"
                    ));
                }
                if let Some(disk) = members.seat(*voter)
                    && *state
                        .seats
                        .entry((cluster, *voter, *joined))
                        .or_insert(disk)
                        != disk
                {
                    self.computer.fail(format!("seats: {voter} has two disks"));
                }
            }
            let known = state.epochs.entry((cluster, members.epoch()));
            if *known.or_insert_with(|| *members.clone()) != *members {
                self.computer
                    .fail(format!("epochs: {members} exists twice"));
            }
        } else if let Some(members) = state.epochs.get(&(cluster, ballot.epoch))
            && is_vote
            && members.seat(id) != Some(tag.disk)
        {
            self.computer
                .fail(format!("seats: {id} votes without its seat"));
        }
    }
}

impl Transport for Link {
    type Message = Message;

    fn send(&mut self, mut transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        let mut state = lock(&self.site.0);
        if state.is_old {
            transmit.message = super::devices::without_seats(transmit.message);
        }
        if !self.computer.is_dead() {
            self.watch(&mut state, transmit.message.clone());
        }
        let is_outdated = state.outdated.contains(&(self.computer.id(), transmit.to));
        if is_outdated || self.computer.chance(state.loss_ppm) {
            return Err(Refused::Unreachable(transmit));
        }
        self.socket.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        self.socket.poll_recv(cx)
    }

    fn connect(&mut self, peer: NodeId, _: &str) {
        self.computer
            .fail(format!("address: a node replaces the address of {peer}"));
    }
}
