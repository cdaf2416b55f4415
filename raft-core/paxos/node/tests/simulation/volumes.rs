//! The program of each computer in `slips`: runs a node on the volume that is mounted, and claims
//! keys on it. A key is never written twice, so a lost write shows as a second owner.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_paxos_node::{Bytes, Changed, Config, Expected, Fault, Message, Node, NodeId};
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
    /// Clients claim the keys up to this one.
    pub(super) last_key: u64,
    claims: u64,
}

pub(super) struct Volume {
    pub(super) id: NodeId,
    /// Only the checks know this.
    pub(super) cluster: Option<u64>,
    /// The keys and owners that clients were told on this volume.
    pub(super) owners: BTreeSet<(u64, Bytes)>,
}

#[derive(Clone)]
pub(super) struct Running {
    pub(super) computer: Computer,
    pub(super) node: Node,
    pub(super) volume: usize,
}

impl State {
    pub(super) fn mount_empty(&mut self, id: NodeId, cluster: Option<u64>) {
        self.mounted.insert(id, self.volumes.len());
        self.volumes.push(Volume {
            id,
            cluster,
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
        lock(&self.0).volumes[running.volume]
            .owners
            .insert((key, owner));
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
        };
        let directory = PathBuf::from(format!("/volume-{volume}"));
        computer.note(|| format!("starts on volume {volume}"));
        let node = match Node::open_in(computer.env(), File::open, &directory, config, link, false)
        {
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
}

impl Transport for Link {
    type Message = Message;

    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        let state = lock(&self.site.0);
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
