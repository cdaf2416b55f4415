//! Hosts in one process, with real logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use quorate_raft_node::{
    Applied, GroupId, Host, HostOptions, Memory, Node, NodeId, Parcel, ReadLevel, Replicated, Role,
    Transport,
};
use quorate_transport::{Received, Refused, Transmit};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::common::{Ledger, soon};

pub(crate) const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// A host that founds no group.
pub(crate) const SPARE: NodeId = NodeId(4);

pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

/// What a test sees and controls of a host's network.
#[derive(Default)]
pub(crate) struct Wire {
    pub(crate) is_cut: AtomicBool,
    /// Sent messages of single groups, and heartbeats of single groups in shared messages.
    pub(crate) sent_for_groups: AtomicU64,
    /// Sent messages with shared heartbeats.
    pub(crate) beats: AtomicU64,
    /// If set, the host stands still before it gets the next shared heartbeats, and is cut off after them. Gets the time of their arrival.
    pub(crate) last_beats: Mutex<Option<oneshot::Sender<Instant>>>,
}

struct Cable {
    inner: Memory<Parcel>,
    wire: Arc<Wire>,
    /// The hosts whose address this one knows.
    known: BTreeSet<NodeId>,
}

impl Transport for Cable {
    type Message = Parcel;

    fn send(&mut self, transmit: Transmit<Parcel>) -> Result<(), Refused<Parcel>> {
        if !self.known.contains(&transmit.to) {
            return Err(Refused::UnknownPeer(transmit));
        }
        let for_groups = match &transmit.message {
            Parcel::Beats(beats) => {
                self.wire.beats.fetch_add(1, Ordering::Relaxed);
                // The shared heartbeat and its answer count as one each.
                beats.len().saturating_sub(2) as u64
            }
            _ => 1,
        };
        self.wire
            .sent_for_groups
            .fetch_add(for_groups, Ordering::Relaxed);
        if self.wire.is_cut.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.inner.send(transmit)
    }

    fn connect(&mut self, peer: NodeId, _: &str) {
        self.known.insert(peer);
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Parcel>> {
        loop {
            let received = std::task::ready!(self.inner.poll_recv(cx));
            if self.wire.is_cut.load(Ordering::Relaxed) {
                continue;
            }
            if matches!(received.message, Parcel::Beats(_))
                && let Some(arrived) = self.wire.last_beats.lock().unwrap().take()
            {
                std::thread::sleep(ELECTION_TIMEOUT / 6);
                self.wire.is_cut.store(true, Ordering::Relaxed);
                arrived.send(Instant::now()).unwrap();
            }
            return Poll::Ready(received);
        }
    }
}

pub(crate) struct Cluster {
    directory: TempDir,
    network: Memory<Parcel>,
    adjust: fn(&mut HostOptions),
    hosts: BTreeMap<NodeId, Host>,
    pub(crate) wires: BTreeMap<NodeId, Arc<Wire>>,
}

impl Cluster {
    pub(crate) fn start(adjust: fn(&mut HostOptions)) -> Self {
        let mut cluster = Self {
            directory: tempfile::tempdir().unwrap(),
            // Far fewer places than there are groups.
            network: Memory::mesh((0..=SPARE.0).map(NodeId), 16).remove(0),
            adjust,
            hosts: BTreeMap::new(),
            wires: BTreeMap::new(),
        };
        for id in (1..=SPARE.0).map(NodeId) {
            cluster.open(id);
        }
        cluster
    }

    pub(crate) fn open(&mut self, id: NodeId) {
        let mut options = HostOptions::new(id);
        options.groups.raft.election_timeout = ELECTION_TIMEOUT;
        options.groups.raft.heartbeat_interval = ELECTION_TIMEOUT / 6;
        options.groups.address = id.to_string();
        options.spread_leaders = false;
        (self.adjust)(&mut options);
        let wire = Arc::clone(self.wires.entry(id).or_default());
        let cable = Cable {
            inner: self.network.rejoin(id).unwrap(),
            wire,
            known: FOUNDERS.into_iter().filter(|_| id != SPARE).collect(),
        };
        self.hosts
            .insert(id, Host::open(&self.path(id), options, cable).unwrap());
    }

    pub(crate) fn path(&self, id: NodeId) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub(crate) fn host(&self, id: NodeId) -> &Host {
        &self.hosts[&id]
    }

    pub(crate) fn cut(&self, id: NodeId, is_cut: bool) {
        self.wires[&id].is_cut.store(is_cut, Ordering::Relaxed);
    }

    /// Starts a group on all founders.
    pub(crate) fn group_of<S: Replicated>(
        &self,
        group: u64,
        state: impl Fn() -> S,
    ) -> Vec<Node<S>> {
        let start = |id| {
            self.host(id)
                .group(GroupId(group), FOUNDERS, state())
                .unwrap()
        };
        FOUNDERS.map(start).into()
    }

    pub(crate) fn groups(&self, count: u64) -> Vec<Vec<Node<Ledger>>> {
        (0..count)
            .map(|group| self.group_of(group, Ledger::default))
            .collect()
    }

    /// Waits until the hosts exchange only shared heartbeats for two election timeouts.
    pub(crate) async fn wait_idle(&self) {
        let sum = |count: fn(&Wire) -> &AtomicU64| -> u64 {
            self.wires
                .values()
                .map(|wire| count(wire).load(Ordering::Relaxed))
                .sum()
        };
        soon("idle groups", async {
            loop {
                let before = (sum(|wire| &wire.sent_for_groups), sum(|wire| &wire.beats));
                tokio::time::sleep(2 * ELECTION_TIMEOUT).await;
                if sum(|wire| &wire.sent_for_groups) == before.0
                    && sum(|wire| &wire.beats) > before.1
                {
                    return;
                }
            }
        })
        .await;
    }
}

pub(crate) async fn until(what: &str, mut is: impl FnMut() -> bool) {
    soon(what, async {
        while !is() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// Waits until one of the members leads.
pub(crate) async fn leader<S: Replicated>(members: &[Node<S>]) -> &Node<S> {
    let mut leader = None;
    until("a leader", || {
        let leaders = members.iter().filter(|node| {
            let status = node.status();
            status.raft.role == Role::Leader && !status.stopped
        });
        leader = leaders.max_by_key(|node| node.status().raft.term);
        leader.is_some()
    })
    .await;
    leader.unwrap()
}

/// Proposes a command until it is applied. It runs twice if an answer is lost.
pub(crate) async fn propose<S: Replicated>(
    members: &[Node<S>],
    command: &str,
) -> Applied<S::Response> {
    soon(command, async {
        loop {
            match leader(members)
                .await
                .propose(command.to_owned().into())
                .await
            {
                Ok(applied) => return applied,
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    })
    .await
}

/// The commands of a member once it has applied `last`, without repetitions.
pub(crate) async fn commands<R>(member: &Node<Ledger>, last: &Applied<R>) -> Vec<String> {
    soon("the last command", member.wait_applied(last.position.index))
        .await
        .unwrap();
    let read = member.read(ReadLevel::Local, |ledger, _| ledger.0.clone());

    let mut commands: Vec<_> = read
        .await
        .unwrap()
        .iter()
        .map(|command| String::from_utf8_lossy(command).into_owned())
        .collect();
    commands.dedup();
    commands
}
