//! Replicas of one value that agree by Raft, and clients that ask one replica at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_consistency::Level;
use quorate_raft_core::{
    Config, Event, Identity, Index, Message, Payload, Position, Raft, ReadError, ReadTicket, Role,
    Save,
};
use quorate_raft_sim::Disk;
use quorate_sim::{Faults, Life, Process, World};
use quorate_transport::Wire;

/// A request without an answer counts as refused after this time.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Response {
    /// The value is empty for a write.
    Got { value: String, took: Duration },
    /// An error, or no answer in time.
    Refused,
    /// The client must ask this node instead.
    Redirected(NodeId),
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Got { value, .. } if value.is_empty() => f.write_str("done"),
            Self::Got { value, .. } => write!(f, "{value:?}"),
            Self::Refused => f.write_str("refused"),
            Self::Redirected(to) => write!(f, "\"ask {to}\""),
        }
    }
}

impl Response {
    /// The time that the answer took, for a table of times.
    pub(super) fn time(&self) -> String {
        match self {
            Self::Got { took, .. } => format!("{} ms", took.as_millis()),
            other => other.to_string(),
        }
    }
}

#[derive(Clone, Default)]
struct Replica {
    value: String,
    applied: Position,
    /// All entries applied since the node started. A write is done when its entry is here.
    done: Vec<Position>,
    /// Finished reads: the index that must be applied before the answer, or `None` if the read
    /// failed.
    reads: BTreeMap<ReadTicket, Option<Index>>,
}

/// The Raft core around one value.
#[derive(Clone)]
pub(super) struct Replicas {
    configs: BTreeMap<NodeId, Config>,
    replicas: BTreeMap<NodeId, Replica>,
    /// Total size of all messages sent.
    pub(super) bytes: u64,
    /// Number of pre-vote messages sent.
    pub(super) pre_votes: u64,
}

/// A cluster in which n1 stands for election first. Heartbeats are rare, to keep them out of the
/// picture. `settings` may change the configuration of each member.
pub(super) fn cluster(members: u64, settings: &dyn Fn(&mut Config)) -> World<Replicas> {
    let ids: Vec<NodeId> = (1..=members).map(NodeId).collect();
    let config = |id: NodeId| {
        let mut config = Config::new(id, ids.iter().copied());
        config.election_timeout = Duration::from_secs(1);
        config.heartbeat_interval = Duration::from_millis(250);
        config.election_delay = config.election_timeout * (id.0 - 1) as u32;
        settings(&mut config);
        (id, config)
    };
    let replicas = Replicas {
        configs: ids.iter().copied().map(config).collect(),
        replicas: BTreeMap::new(),
        bytes: 0,
        pre_votes: 0,
    };
    World::new(replicas, 1, Faults::NONE, ids)
}

pub(super) trait Clients {
    /// Runs the world for this long.
    fn wait(&mut self, span: Duration);
    /// Waits until a node leads a majority, and returns it.
    fn leader(&mut self) -> NodeId {
        self.leader_besides(NodeId(0))
    }
    /// Like `leader`, but ignores `old`, which may not know yet that it lost its majority.
    fn leader_besides(&mut self, old: NodeId) -> NodeId;
    /// Asks a node to set the value.
    fn write(&mut self, at: NodeId, value: &str) -> Response;
    /// Asks a node for the value. `seen` is the newest index that the client's session has seen.
    fn read(&mut self, at: NodeId, level: Level, seen: Index) -> Response;
    /// The index of the newest entry that a node has applied.
    fn applied(&self, at: NodeId) -> Index;
}

impl Clients for World<Replicas> {
    fn wait(&mut self, span: Duration) {
        // Scenes check no invariants. quorate-raft-sim does that.
        let _ = self.run_until(self.now() + span, |_| Ok(()));
    }

    fn leader_besides(&mut self, old: NodeId) -> NodeId {
        let leads = |world: &Self| {
            let leaders = world
                .machines()
                .filter(|(id, raft)| *id != old && raft.role() == Role::Leader);
            let newest = leaders.max_by_key(|(_, raft)| raft.term())?;
            // A leader has a majority once it has committed an entry of its own term.
            let (id, raft) = newest;
            (world.process().replica(id).applied.term == raft.term()).then_some(id)
        };
        within(self, Duration::from_secs(20), leads)
            .expect("each scene leaves a majority connected")
    }

    fn write(&mut self, at: NodeId, value: &str) -> Response {
        let begin = self.now();
        let command = Bytes::copy_from_slice(value.as_bytes());
        let proposed = self.call(at, |raft, now| {
            (raft.propose(command, now), raft.status().leader)
        });
        let position = match proposed {
            Some((Ok(position), _)) => position,
            Some((Err(_), Some(leader))) if leader != at => return Response::Redirected(leader),
            _ => return Response::Refused,
        };
        let is_done = |world: &Self| world.process().replica(at).done.contains(&position);
        match within(self, TIMEOUT, |world| is_done(world).then_some(())) {
            Some(()) => got(String::new(), begin, self.now()),
            None => Response::Refused,
        }
    }

    fn read(&mut self, at: NodeId, level: Level, seen: Index) -> Response {
        let begin = self.now();
        // The node must have applied this index before it answers.
        let index = match level {
            Level::Linearizable => {
                let Some(Ok(ticket)) = self.call(at, |raft, now| raft.read_anywhere(now)) else {
                    return Response::Refused;
                };
                let answered =
                    |world: &Self| world.process().replica(at).reads.get(&ticket).copied();
                match within(self, TIMEOUT, answered) {
                    Some(Some(index)) => index,
                    _ => return Response::Refused,
                }
            }
            Level::Lease => {
                match self.call(at, |raft, now| (raft.lease_read(now), raft.status().leader)) {
                    Some((Ok(permit), _)) => permit.index,
                    Some((Err(ReadError::NoLease), _)) => {
                        return self.read(at, Level::Linearizable, seen);
                    }
                    Some((Err(_), Some(leader))) if leader != at => {
                        return Response::Redirected(leader);
                    }
                    _ => return Response::Refused,
                }
            }
            Level::Session => seen,
            Level::Bounded(bound) => {
                let now = self.now();
                let current = self.machine(at).and_then(Raft::current_as_of);
                match current.filter(|(as_of, _)| now.since(*as_of) <= bound) {
                    Some((_, index)) => index,
                    None => return Response::Refused,
                }
            }
            Level::Eventual => Index::ZERO,
        };
        match within(self, TIMEOUT, |world| {
            (world.applied(at) >= index).then_some(())
        }) {
            Some(()) => got(self.process().replica(at).value, begin, self.now()),
            None => Response::Refused,
        }
    }

    fn applied(&self, at: NodeId) -> Index {
        self.process().replica(at).applied.index
    }
}

fn got(value: String, begin: Instant, now: Instant) -> Response {
    let took = now.since(begin);
    Response::Got { value, took }
}

/// Runs the world until `look` finds something, at most until the limit. Looks every millisecond.
fn within<T>(
    world: &mut World<Replicas>,
    limit: Duration,
    look: impl Fn(&World<Replicas>) -> Option<T>,
) -> Option<T> {
    let end = world.now() + limit;
    loop {
        let found = look(world);
        if found.is_some() || world.now() >= end {
            return found;
        }
        world.wait(Duration::from_millis(1));
    }
}

impl Replicas {
    fn replica(&self, id: NodeId) -> Replica {
        self.replicas.get(&id).cloned().unwrap_or_default()
    }
}

impl Process for Replicas {
    type Machine = Raft;
    type Disk = Disk;

    fn start(&mut self, life: Life, disk: &Disk) -> Raft {
        self.replicas.insert(life.id, Replica::default());
        let config = self.configs[&life.id].clone();
        // No scene loses a disk, and greetings would crowd its diagram.
        let identity = Identity::trusting_any_disk();
        Raft::new(
            config,
            disk.recover(usize::MAX),
            identity,
            life.seed,
            life.now,
        )
        .expect("the settings are those of a scene")
    }

    fn persist(&mut self, _: NodeId, disk: &mut Disk, save: &Save) {
        if let Save::Log(write) = save {
            disk.write(write);
        }
    }

    fn event(&mut self, id: NodeId, _: &mut Raft, _: &mut Disk, event: Event, _: Instant) {
        let replica = self.replicas.entry(id).or_default();
        match event {
            Event::Committed { entries } => {
                for entry in entries {
                    replica.applied = entry.position;
                    replica.done.push(entry.position);
                    if let Payload::Command(command) = &entry.payload {
                        replica.value = String::from_utf8_lossy(command).into_owned();
                    }
                }
            }
            Event::ReadReady { ticket, index } => {
                replica.reads.insert(ticket, Some(index));
            }
            Event::ReadLost { ticket, .. } => {
                replica.reads.insert(ticket, None);
            }
            // The log of a scene is short: no read from disk and no snapshot happens.
            _ => {}
        }
    }

    fn carry(&mut self, _: NodeId, _: NodeId, message: Message) -> Option<Message> {
        self.bytes += message.encoded_len() as u64;
        self.pre_votes += u64::from(matches!(message, Message::PreVote(_)));
        Some(message)
    }

    fn label(&self, message: &Message) -> String {
        quorate_raft_sim::label(message)
    }

    fn show(&self, _: NodeId, raft: &Raft) -> String {
        let role = match raft.role() {
            Role::Leader => "LEADER",
            Role::Candidate => "candidate",
            Role::PreCandidate => "asking",
            Role::Follower => "follower",
        };
        role.to_owned()
    }
}
