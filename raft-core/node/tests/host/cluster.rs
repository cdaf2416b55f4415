//! Hosts in one process, with real logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use quorate_raft_node::{
    Applied, GroupId, Host, HostOptions, Memory, Message, Node, NodeId, Parcel, ReadLevel,
    Replicated, Transport,
};
use quorate_test_kit::{Cable, Switch, eventually, soon, until};
use quorate_transport::{Received, Refused, Transmit};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::common::{Ledger, leader};

pub(crate) const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// A host that founds no group.
pub(crate) const SPARE: NodeId = NodeId(4);

pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

/// Enough heartbeats for a request and its answer to travel between any hosts several times.
const HEARTBEATS: usize = 12;

/// What a test sees and controls of a host's network.
#[derive(Default)]
pub(crate) struct Wire {
    switch: Switch,
    /// Whether the appends with entries that the host sends to the last founder are lost.
    pub(crate) loses_entries: AtomicBool,
    /// The host to which all messages of this one are lost.
    pub(crate) loses_all_to: Mutex<Option<NodeId>>,
    pub(crate) has_expired_certificate: AtomicBool,
    /// Sent messages of single groups, and heartbeats of single groups in shared messages.
    sent_for_groups: AtomicU64,
    /// Received messages with shared heartbeats.
    beats: AtomicU64,
    /// The groups whose leadership the host has handed over, and to whom.
    pub(crate) handed_over: Mutex<BTreeSet<(GroupId, NodeId)>>,
    /// If set, the host stands still before it gets the next shared heartbeats, and is cut off
    /// after them. Gets the time of their arrival.
    pub(crate) last_beats: Mutex<Option<oneshot::Sender<Instant>>>,
}

/// A transport that reports to a [`Wire`].
struct Tapped {
    inner: Cable<Memory<Parcel>>,
    wire: Arc<Wire>,
    /// The hosts whose address this one knows.
    known: BTreeSet<NodeId>,
}

impl Transport for Tapped {
    type Message = Parcel;

    fn send(&mut self, transmit: Transmit<Parcel>) -> Result<(), Refused<Parcel>> {
        if !self.known.contains(&transmit.to) {
            return Err(Refused::UnknownPeer(transmit));
        }
        if *self.wire.loses_all_to.lock().unwrap() == Some(transmit.to) {
            return Ok(());
        }
        if self.wire.loses_entries.load(Ordering::Relaxed)
            && transmit.to == FOUNDERS[2]
            && matches!(&transmit.message, Parcel::Group { message, .. } if message.has_entries())
        {
            return Ok(());
        }
        let for_groups = match &transmit.message {
            // The shared heartbeat and its answer count as one each.
            Parcel::Beats(beats) => beats.len().saturating_sub(2) as u64,
            Parcel::Group {
                message: Message::LinkReport(_),
                ..
            } => 0,
            Parcel::Group { group, message }
                if matches!(message.clone().untagged(), Message::TimeoutNow(_)) =>
            {
                self.wire
                    .handed_over
                    .lock()
                    .unwrap()
                    .insert((*group, transmit.to));
                1
            }
            _ => 1,
        };
        self.wire
            .sent_for_groups
            .fetch_add(for_groups, Ordering::Relaxed);
        self.inner.send(transmit)
    }

    fn has_expired_certificate(&self) -> bool {
        self.wire.has_expired_certificate.load(Ordering::Relaxed)
    }

    fn connect(&mut self, peer: NodeId, _: &str) {
        self.known.insert(peer);
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Parcel>> {
        let received = ready!(self.inner.poll_recv(cx));
        if matches!(received.message, Parcel::Beats(_)) {
            self.wire.beats.fetch_add(1, Ordering::Relaxed);
            if let Some(arrived) = self.wire.last_beats.lock().unwrap().take() {
                std::thread::sleep(ELECTION_TIMEOUT / 6);
                self.wire.switch.cut();
                arrived.send(Instant::now()).unwrap();
            }
        }
        Poll::Ready(received)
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
        // Far fewer places than there are groups.
        Self::with_queues(16, adjust)
    }

    /// Starts hosts whose network queues `places` messages for each. A host receives at most
    /// `places` messages each time that it runs.
    pub(crate) fn with_queues(places: usize, adjust: fn(&mut HostOptions)) -> Self {
        let mut cluster = Self {
            directory: tempfile::tempdir().unwrap(),
            network: Memory::mesh((0..=SPARE.0).map(NodeId), places).remove(0),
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
        let wire = Arc::clone(self.wires.entry(id).or_default());
        let transport = Tapped {
            inner: Cable::new(self.network.rejoin(id).unwrap(), &wire.switch),
            wire,
            known: FOUNDERS.into_iter().filter(|_| id != SPARE).collect(),
        };
        let host = Host::open(&self.path(id), self.options(id), transport);
        self.hosts.insert(id, host.unwrap());
    }

    fn options(&self, id: NodeId) -> HostOptions {
        let mut options = HostOptions::new(id);
        options.groups.raft.election_timeout = ELECTION_TIMEOUT;
        options.groups.raft.heartbeat_interval = ELECTION_TIMEOUT / 6;
        options.groups.address = id.to_string();
        options.spread_leaders = false;
        (self.adjust)(&mut options);
        options
    }

    pub(crate) fn path(&self, id: NodeId) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub(crate) fn host(&self, id: NodeId) -> &Host {
        &self.hosts[&id]
    }

    pub(crate) fn cut(&self, id: NodeId) {
        self.wires[&id].switch.cut();
    }

    pub(crate) fn mend(&self, id: NodeId) {
        self.wires[&id].switch.mend();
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

    /// Waits until the hosts of the running `members` have acted on all timers that are due within
    /// `timeouts` election timeouts.
    ///
    /// A clock alone cannot tell, because a busy machine may not run the hosts. So each host must
    /// receive [`HEARTBEATS`] more heartbeats after that time, in step with the others. Returns the
    /// time before the first of them.
    pub(crate) async fn outlast<S: Replicated>(
        &self,
        members: &[Node<S>],
        timeouts: u32,
    ) -> Instant {
        let running = members.iter().filter(|node| !node.status().stopped);
        let beats: Vec<_> = running.map(|node| &self.wires[&node.id()].beats).collect();
        let counts = || beats.iter().map(|count| count.load(Ordering::Relaxed));
        let next_heartbeat = async || {
            let before: Vec<_> = counts().collect();
            let all_have_one = || counts().zip(&before).all(|(now, before)| now > *before);
            until("a heartbeat at each host", all_have_one).await;
        };
        let due = Instant::now() + timeouts * self.options(SPARE).groups.raft.election_timeout;
        while Instant::now() < due {
            next_heartbeat().await;
        }
        let since = Instant::now();
        for _ in 0..HEARTBEATS {
            next_heartbeat().await;
        }
        since
    }

    /// Waits until all groups are idle: the hosts of `members` have exchanged only shared
    /// heartbeats for more than an election timeout. Returns a time after which each host has
    /// received [`HEARTBEATS`] of them.
    pub(crate) async fn wait_idle<S: Replicated>(&self, members: &[Node<S>]) -> Instant {
        eventually("idle groups", async || {
            let before = self.sent_for_groups();
            let since = self.outlast(members, 1).await;
            (self.sent_for_groups() == before).then_some(since)
        })
        .await
    }

    pub(crate) fn sent_for_groups(&self) -> u64 {
        let sent = |wire: &Arc<Wire>| wire.sent_for_groups.load(Ordering::Relaxed);
        self.wires.values().map(sent).sum()
    }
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
