//! The nodes of a simulation, and the history that their clients record.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_consistency::{
    Expected as Condition, History, KeyValueInput, KeyValueOutput, OperationId,
    Outcome as Recorded, Recorder,
};
use quorate_paxos::{
    Abandoned, Change, Config, DiskRecord, Event, Expected, Founding, Identity, Message, Outcome,
    Paxos, Read, Record, RecordKey, Recovered, Save, Ticket,
};
use quorate_sim::{Codec, Life, Process, World};
use quorate_transport::Wire;

/// The nodes that form the cluster at the beginning. Others may join.
pub(crate) const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[derive(Clone)]
pub(crate) struct Cluster {
    codec: Codec,
    pub(crate) recorder: Recorder<KeyValueInput, KeyValueOutput>,
    /// The operations that have not ended. A restart loses them.
    pub(crate) open: BTreeMap<(NodeId, Ticket), Operation>,
    /// The operations that have ended in this step.
    ended: Vec<(NodeId, Ticket, Outcome)>,
}

/// A store with keys, which has the newest record of each.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    records: BTreeMap<RecordKind, Record>,
    identity: Option<DiskRecord>,
}

#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
enum RecordKind {
    Held(Bytes),
    Floor,
    Members,
}

impl Disk {
    pub(crate) fn has(&self, key: &Bytes) -> bool {
        self.records.contains_key(&RecordKind::Held(key.clone()))
    }

    /// What the node has accepted for a key.
    pub(crate) fn change(&self, key: &Bytes) -> Option<&Change> {
        match self.records.get(&RecordKind::Held(key.clone()))? {
            Record::Held { change, .. } => Some(change),
            _ => None,
        }
    }
}

/// An operation of a client.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) key: Bytes,
    id: OperationId,
    input: KeyValueInput,
}

/// What a client asks for.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Load(Read),
    Swap(Expected, Bytes),
    Delete(Expected),
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self {
            codec: Codec::new(1 << 20),
            recorder: Recorder::new(),
            open: BTreeMap::new(),
            ended: Vec::new(),
        }
    }
}

impl Process for Cluster {
    type Machine = Paxos;
    type Disk = Disk;

    fn start(&mut self, life: Life, disk: &Disk) -> Paxos {
        self.open.retain(|(id, _), _| *id != life.id);
        let mut config = if FOUNDERS.contains(&life.id) {
            Config::new(life.id, FOUNDERS)
        } else {
            Config::joining(life.id)
        };
        config.retry_interval = Duration::from_millis(50);
        let mut recovered = Recovered::default();
        for record in disk.records.values() {
            recovered.apply(record.clone());
        }
        // So some initial members miss the bootstrap, and take their seats later.
        let identity = Identity::from(disk.identity.clone()).with_founding(Founding::Auto);
        Paxos::new(config, recovered, identity, life.seed, life.now).unwrap()
    }

    fn persist(&mut self, _: NodeId, disk: &mut Disk, write: &Save) {
        let write = match write {
            Save::Data(record) => record,
            Save::Disk(record) => return disk.identity = Some(*record.clone()),
        };
        let key = match write.key() {
            RecordKey::Held(key) => RecordKind::Held(key.clone()),
            RecordKey::Floor => RecordKind::Floor,
            RecordKey::Members => RecordKind::Members,
        };
        if let Record::Removed(_) = write {
            disk.records.remove(&key);
        } else {
            disk.records.insert(key, write.clone());
        }
    }

    fn event(&mut self, id: NodeId, _: &mut Paxos, _: &mut Disk, event: Event, _: Instant) {
        match event {
            Event::Done { ticket, outcome } => self.ended.push((id, ticket, outcome)),
            Event::Members(_) => {}
            alarm => panic!("no disk was lost, but {id} reports {alarm:?}"),
        }
    }

    fn carry(&mut self, _: NodeId, _: NodeId, message: Message) -> Option<Message> {
        Some(self.codec.carry(&message, Message::VERSION).unwrap())
    }
}

/// Sends a request to a node, and records it. Returns `None` if the node is down or refuses.
pub(crate) fn ask(
    world: &mut World<Cluster>,
    node: NodeId,
    key: &Bytes,
    request: Request,
) -> Option<Ticket> {
    let input = recorded(key.clone(), &request);
    let now = world.now().as_nanos();
    let key = key.clone();
    let asked = world.call(node, |paxos, now| match request {
        Request::Load(read) => paxos.load(key.clone(), read, now),
        Request::Swap(expected, value) => paxos.swap(key.clone(), expected, value, now),
        Request::Delete(expected) => paxos.delete(key.clone(), expected, now),
    });
    let ticket = asked?.ok()?;
    let cluster = world.process_mut();
    // A node runs several requests at once, so each is a client of its own.
    let client = cluster.recorder.history().len() as u64;
    let id = cluster.recorder.call(client, input.clone(), now);
    cluster
        .open
        .insert((node, ticket), Operation { key, id, input });
    Some(ticket)
}

/// Ends an operation at the deadline of its client.
pub(crate) fn abandon(world: &mut World<Cluster>, node: NodeId, ticket: Ticket) {
    let Some(operation) = world.process().open.get(&(node, ticket)).cloned() else {
        return;
    };
    let abandoned = world.call(node, |paxos, _| paxos.abandon(&operation.key, ticket));
    if let Some(Some(abandoned)) = abandoned {
        let now = world.now().as_nanos();
        let cluster = world.process_mut();
        cluster.open.remove(&(node, ticket));
        let outcome = match abandoned {
            Abandoned::NotDone => Recorded::Failed,
            Abandoned::Unknown => Recorded::Unknown,
        };
        cluster.recorder.ret(operation.id, outcome, now);
    }
}

/// Records the operations that have ended, with the current time. Returns them.
pub(crate) fn note_ended(world: &mut World<Cluster>) -> Vec<(NodeId, Ticket, Outcome)> {
    let now = world.now().as_nanos();
    let cluster = world.process_mut();
    let ended = core::mem::take(&mut cluster.ended);
    for (node, ticket, outcome) in &ended {
        if let Some(operation) = cluster.open.remove(&(*node, *ticket)) {
            let output = answered(&operation.input, outcome);
            cluster.recorder.ret(operation.id, output, now);
        }
    }
    ended
}

fn recorded(key: Bytes, request: &Request) -> KeyValueInput {
    let condition = |expected: Expected| match expected {
        Expected::Missing => Some(Condition::Absent),
        Expected::Version(version) => Some(Condition::Revision(version.0)),
        Expected::Any => None,
    };
    let (expected, value) = match request {
        Request::Load(_) => return KeyValueInput::Get { key },
        Request::Swap(expected, value) => (condition(*expected), Some(value.clone())),
        Request::Delete(expected) => (condition(*expected), None),
    };
    match (expected, value) {
        (Some(expected), value) => KeyValueInput::CompareAndSet {
            key,
            expected,
            value,
        },
        (None, Some(value)) => KeyValueInput::Put { key, value },
        (None, None) => KeyValueInput::Delete { key },
    }
}

fn answered(input: &KeyValueInput, outcome: &Outcome) -> Recorded<KeyValueOutput> {
    let compares = matches!(input, KeyValueInput::CompareAndSet { .. });
    Recorded::Ok(match outcome {
        Outcome::Found(cell) => KeyValueOutput::Got {
            value: cell.as_ref().map(|cell| cell.value.clone()),
            revision: cell.as_ref().map(|cell| cell.version.0),
        },
        Outcome::Applied(version) if compares => KeyValueOutput::Swapped {
            swapped: true,
            revision: Some(version.0),
        },
        Outcome::Applied(version) => KeyValueOutput::Written {
            revision: Some(version.0),
        },
        Outcome::Differs(cell) => KeyValueOutput::Swapped {
            swapped: false,
            revision: cell.as_ref().map(|cell| cell.version.0),
        },
        Outcome::Unknown => return Recorded::Unknown,
    })
}

/// The history so far.
pub(crate) fn history(world: &World<Cluster>) -> &History<KeyValueInput, KeyValueOutput> {
    world.process().recorder.history()
}
