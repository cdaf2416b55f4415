//! Three replicas and their clients in one thread, with simulated clocks and disks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64, WallTime};
use quorate_raft_core::Raft;
use quorate_raft_log::files::{Fate, Operation, Simulated};
use quorate_raft_log::{Log, LogOptions};
use quorate_transport::{Faults, Faulty, Lane, Memory, Transmit, Transport};

use super::history::Record;
use crate::service::Result;
use crate::service::app::Answer;
use crate::service::client::RETRY_AFTER;
use crate::service::protocol::{Call, Packet};
use crate::service::replica::{Replica, config};

pub const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// The members, and one endpoint that all clients share.
pub const ENDPOINTS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(9)];

const STEP: Duration = Duration::from_millis(10);
/// A wait that takes longer is stuck.
const TIMEOUT: Duration = Duration::from_secs(600);
const WALL_START_MILLIS: u64 = 1_800_000_000_000;
const DAY_MILLIS: i64 = 86_400_000;

pub type InMemory = Cluster<Faulty<Memory<Packet>>>;

pub fn in_memory(seed: u64) -> Result<InMemory> {
    let transports = Memory::mesh(ENDPOINTS, 1_024).into_iter().map(|memory| {
        let seed = seed.rotate_left(8) ^ memory.id().0;
        Faulty::new(memory, Faults::MANY, seed)
    });
    Cluster::new(transports, seed)
}

pub struct Cluster<T> {
    /// The true time, which no replica knows.
    pub now: Instant,
    pub replicas: BTreeMap<NodeId, Replica<T>>,
    /// This replica does not run, and its messages wait.
    pub paused: Option<NodeId>,
    /// By how many days each wall clock is wrong.
    pub wrong_days: BTreeMap<NodeId, i64>,
    /// The calls that were answered, in that order.
    pub history: Vec<Record>,
    /// Runs after each step. A real network needs real time.
    pub pace: fn(),
    /// The transports of the stopped members.
    stopped: BTreeMap<NodeId, T>,
    clients: T,
    disks: BTreeMap<NodeId, Simulated>,
    /// How many more changes of its disk each process survives.
    changes_left: BTreeMap<NodeId, Arc<AtomicU64>>,
    /// The monotonic clock of each process begins at zero.
    started: BTreeMap<NodeId, Instant>,
    open_calls: BTreeMap<u64, OpenCall>,
    random: SplitMix64,
}

struct OpenCall {
    client: u64,
    call: Call,
    members: Vec<NodeId>,
    began: Instant,
    next_attempt: Instant,
}

impl<T: Transport<Message = Packet>> Cluster<T> {
    /// Takes one transport for each of [`ENDPOINTS`].
    pub fn new(transports: impl IntoIterator<Item = T>, seed: u64) -> Result<Self> {
        let mut transports = transports.into_iter();
        let mut cluster = Self {
            now: Instant::ORIGIN,
            replicas: BTreeMap::new(),
            paused: None,
            wrong_days: IDS.map(|id| (id, 0)).into(),
            history: Vec::new(),
            pace: || {},
            stopped: IDS.into_iter().zip(&mut transports).collect(),
            clients: transports.next().ok_or("the clients have no transport")?,
            disks: BTreeMap::new(),
            changes_left: BTreeMap::new(),
            started: BTreeMap::new(),
            open_calls: BTreeMap::new(),
            random: SplitMix64::new(seed),
        };
        for id in IDS {
            cluster.lose_disk(id);
            cluster.start(id)?;
        }
        Ok(cluster)
    }

    /// Starts a member, unless it runs.
    pub fn start(&mut self, id: NodeId) -> Result<()> {
        let Some(transport) = self.stopped.remove(&id) else {
            return Ok(());
        };
        // With these sizes, a short run purges segments and loads entries from the disk.
        let options = LogOptions {
            segment_bytes: 4 << 10,
            tail_bytes: 256,
            ..LogOptions::default()
        };
        let left = Arc::new(AtomicU64::new(u64::MAX));
        self.changes_left.insert(id, Arc::clone(&left));
        let files = self.disks[&id].start(move |operation, _| match operation {
            Operation::Open | Operation::Look | Operation::Read => Fate::Succeeds,
            _ if left.fetch_sub(1, Relaxed) == 0 => Fate::Dies,
            _ => Fate::Succeeds,
        });
        let (mut log, opened) = Log::open_in(files, "/data".as_ref(), options)?;
        let seed = self.random.next_u64();
        let config = config(id, IDS);
        let identity = log.claim_identity(&config)?;
        let raft = Raft::new(config, opened.recovered, identity, seed, Instant::ORIGIN)?;
        let replica = Replica::new(raft, log, opened.snapshot, transport, Instant::ORIGIN)?;
        self.replicas.insert(id, replica);
        self.started.insert(id, self.now);
        Ok(())
    }

    /// Stops a member. Its disk loses a random part of what was not synced.
    pub fn lose_power(&mut self, id: NodeId) {
        if let Some(replica) = self.replicas.remove(&id) {
            self.disks[&id].lose_power();
            self.stopped.insert(id, replica.transport);
        }
    }

    /// The member completes this many changes of its disk, and loses power during the next one.
    pub fn lose_power_after(&mut self, id: NodeId, changes: u64) {
        self.changes_left[&id].store(changes, Relaxed);
    }

    pub fn lose_disk(&mut self, id: NodeId) {
        self.lose_power(id);
        let empty = Simulated::new(self.random.next_u64());
        self.disks.insert(id, empty);
    }

    pub fn restart_all(&mut self) -> Result<()> {
        for id in IDS {
            self.lose_power(id);
            self.start(id)?;
        }
        Ok(())
    }

    /// Lets time pass. Returns the error of a replica that exits.
    pub fn step(&mut self) -> Result<()> {
        self.now = self.now + STEP;
        let mut context = Context::from_waker(Waker::noop());
        self.send_calls();
        for transport in self.stopped.values_mut() {
            while transport.poll_recv(&mut context).is_ready() {}
        }
        let mut crashed = Vec::new();
        for (id, replica) in &mut self.replicas {
            if self.paused == Some(*id) {
                continue;
            }
            let now = Instant::ORIGIN + self.now.since(self.started[id]);
            let wall = WALL_START_MILLIS + self.now.as_millis();
            let wall = wall.saturating_add_signed(self.wrong_days[id] * DAY_MILLIS);
            // Like a real process, a replica sleeps until a packet or its deadline.
            let mut is_due = now >= replica.deadline();
            while let Poll::Ready(received) = replica.transport.poll_recv(&mut context) {
                replica.receive(received, now, WallTime::from_millis(wall));
                is_due = true;
            }
            if is_due && let Err(error) = replica.step(now, WallTime::from_millis(wall)) {
                if !self.disks[id].is_dead() {
                    return Err(error);
                }
                crashed.push(*id);
            }
        }
        for id in crashed {
            self.lose_power(id);
        }
        while let Poll::Ready(received) = self.clients.poll_recv(&mut context) {
            if let Packet::Reply(number, reply) = received.message
                && let Some(open) = self.open_calls.remove(&number)
            {
                self.history.push(Record {
                    client: open.client,
                    call: open.call,
                    answer: reply.answer,
                    index: reply.index,
                    span: open.began..self.now,
                });
            }
        }
        (self.pace)();
        Ok(())
    }

    fn send_calls(&mut self) {
        let calls = self.open_calls.iter_mut();
        for (number, open) in calls.filter(|(_, open)| open.next_attempt <= self.now) {
            open.next_attempt = self.now + RETRY_AFTER;
            for &to in &open.members {
                let message = Packet::Call(*number, open.call.clone());
                let lane = Lane::Log;
                let _ = self.clients.send(Transmit { to, lane, message });
            }
        }
    }

    /// Sends a call to these members from the next step on, until one of them answers.
    pub fn begin(&mut self, client: u64, call: Call, members: &[NodeId]) {
        let open = OpenCall {
            client,
            call,
            members: members.to_vec(),
            began: self.now + STEP,
            next_attempt: self.now,
        };
        self.open_calls.insert(self.random.next_u64(), open);
    }

    pub fn is_waiting(&self, client: u64) -> bool {
        self.open_calls.values().any(|open| open.client == client)
    }

    /// Waits until all calls are answered, and returns the last answer.
    pub fn finish(&mut self) -> Result<Answer> {
        self.until("all answers", |cluster| cluster.open_calls.is_empty())?;
        let last = self.history.last().ok_or("there was no call")?;
        Ok(last.answer.clone())
    }

    pub fn call(&mut self, client: u64, call: Call) -> Result<Answer> {
        self.begin(client, call, &IDS);
        self.finish()
    }

    pub fn until(&mut self, awaited: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        let deadline = self.now + TIMEOUT;
        while !holds(self) {
            if self.now > deadline {
                return Err(format!("did not see {awaited} within {TIMEOUT:?}").into());
            }
            self.step()?;
        }
        Ok(())
    }

    pub fn wait(&mut self, span: Duration) -> Result<()> {
        let end = self.now + span;
        self.until("the end of a wait", |cluster| cluster.now >= end)
    }

    /// Waits until a running replica leads, and has committed an entry of its term.
    pub fn leader(&mut self) -> Result<NodeId> {
        let find = |cluster: &Self| {
            let mut replicas = cluster.replicas.iter();
            replicas.find_map(|(&id, Replica { raft, .. })| {
                raft.ready_term(raft.applied())?;
                (cluster.paused != Some(id)).then_some(id)
            })
        };
        self.until("a leader", |cluster| find(cluster).is_some())?;
        Ok(find(self).ok_or("there is no leader")?)
    }
}
