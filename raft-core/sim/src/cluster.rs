//! What each node runs: the Raft core, a disk, and an application that collects commands.

use core::fmt::Arguments;
use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};
use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_raft_core::{
    Cause, Config, Conflict, Entries, Event, Fate, Identity, Index, Membership, Message, Payload,
    Position, ProposeTicket, Raft, ReadTicket, Rejection, Role, Save, Snapshot,
};
use quorate_sim::{Codec, Damage, Life, Process, World};
use quorate_transport::{Expected, FRAME_HEADER_BYTES, Hello, LaneGroup, Wire};

use crate::by_node::ByNode;
use crate::disk::Disk;
use crate::identities::Identities;
use crate::leases::Mixed;
use crate::record::{Fact, Record, Ticket};
use crate::{Plant, label};

/// Larger than any message of a simulation.
const MAX_BODY_BYTES: usize = 16 << 20;

/// A read that may run once `index` is applied.
#[derive(Clone, Debug)]
struct ReadyRead {
    index: Index,
    /// The last index that was acknowledged before the read began.
    acknowledged: Index,
}

/// The part of an application that a crash loses.
#[derive(Clone, Debug, Default)]
struct Application {
    applied: Position,
    /// All applied commands, each after its length. Snapshots contain it.
    state: Vec<u8>,
    /// Proposals without an answer.
    open: BTreeMap<Position, Bytes>,
    /// Commands that the leader was asked to append.
    requested: BTreeMap<ProposeTicket, Bytes>,
    /// Reads that the core has not answered, each with the last index that was acknowledged before
    /// it.
    asked: BTreeMap<ReadTicket, Index>,
    /// Reads whose index is not applied yet.
    ready: Vec<ReadyRead>,
    /// An earlier state of the machine, for [`Plant::GoesBack`].
    kept: Option<Raft>,
    /// When the last entries were committed. A follower has heard its leader about then.
    committed_at: Instant,
    /// Whether a hint has begun the node's current election.
    stands_on_hint: bool,
}

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) config: Config,
    pub(crate) plant: Plant,
    /// The number of entries between two snapshots.
    pub(crate) snapshot_every: u64,
    /// The number of entries kept in the log although a snapshot contains them.
    pub(crate) keep_entries: u64,
    pub(crate) record: Record,
    pub(crate) replacement: Option<Replacement>,
    /// The nodes whose replacement is complete.
    pub(crate) removed: Vec<NodeId>,
    /// Only in runs in which disks are lost or election timeouts change.
    pub(crate) identities: Option<Identities>,
    /// Whether one node has bootstrapped the cluster, and operators still add the others.
    pub(crate) is_growing: bool,
    /// The probability that a replaced node has lost its disk, in parts per million.
    pub(crate) lost_disks_ppm: u32,
    pub(crate) mixed: Mixed,
    applications: ByNode<Application>,
    codec: Codec,
}

impl Cluster {
    pub(crate) fn new(config: Config, plant: Plant) -> Self {
        Self {
            config,
            plant,
            snapshot_every: 20,
            keep_entries: 5,
            record: Record::default(),
            replacement: None,
            removed: Vec::new(),
            identities: None,
            is_growing: false,
            lost_disks_ppm: 0,
            mixed: Mixed::default(),
            applications: ByNode::default(),
            codec: Codec::new(MAX_BODY_BYTES),
        }
    }

    /// Whether a node is a witness. Witnesses store no commands and have no application.
    pub(crate) fn is_witness(&self, id: NodeId) -> bool {
        self.config.founders.is_witness(id)
    }

    /// The last index that the application of a node has applied.
    pub(crate) fn applied(&self, id: NodeId) -> Index {
        self.applications
            .get(id)
            .map_or(Index::ZERO, |application| application.applied.index)
    }

    fn apply(&mut self, id: NodeId, machine: &Raft, entries: Entries) {
        let application = self.applications.of(id);
        for entry in &entries {
            let skipped =
                self.plant == Plant::SkipsCommand && entry.position.index.0 % 31 == id.0 + 3;
            if skipped {
                continue;
            }
            application.applied = entry.position;
            if let Payload::Command(command) = entry.payload {
                application.state.put_u32_le(command.len() as u32);
                application.state.put_slice(command);
            }
            let acknowledged = application.open.remove(&entry.position);
            if let Some(command) = acknowledged
                && self.plant != Plant::AcknowledgesEarly
            {
                let position = entry.position;
                self.record.note(Fact::Acknowledged { position, command });
            }
            self.record.note(Fact::Applied {
                node: id,
                known: machine.term(),
                entry: entry.to_owned(),
            });
        }
    }

    /// Records that a node accepted a command.
    pub(crate) fn opened(&mut self, id: NodeId, position: Position, command: Bytes) {
        self.applications.of(id).open.insert(position, command);
    }

    /// Records that a node will ask the leader to append a command.
    pub(crate) fn requested(&mut self, id: NodeId, ticket: ProposeTicket, command: Bytes) {
        self.applications.of(id).requested.insert(ticket, command);
        self.record.asked(id, Ticket::Request(ticket));
    }

    /// Records that a node accepted a read.
    pub(crate) fn asked(&mut self, id: NodeId, ticket: ReadTicket, acknowledged: Index) {
        self.record.asked(id, Ticket::Read(ticket));
        let application = self.applications.of(id);
        if self.plant == Plant::ReadsAtOnce {
            application.ready.push(ReadyRead {
                index: Index::ZERO,
                acknowledged,
            });
            self.show(id);
        } else {
            application.asked.insert(ticket, acknowledged);
        }
    }

    /// Answers the reads whose index is applied.
    fn show(&mut self, id: NodeId) {
        let application = self.applications.of(id);
        let shown = application.applied.index;
        let record = &mut self.record;
        application.ready.retain(|read| {
            if read.index <= shown {
                record.note(Fact::Read {
                    node: id,
                    level: "linearizable",
                    acknowledged: read.acknowledged,
                    shown,
                });
            }
            read.index > shown
        });
    }

    fn count_election(&mut self, id: NodeId, raft: &Raft, role: Role, cause: Cause, now: Instant) {
        let application = self.applications.of(id);
        let counts = &mut self.record.counts;
        counts.handed_over += u64::from(matches!(cause, Cause::HandedOver { .. }));
        match role {
            Role::Follower => application.stands_on_hint = false,
            Role::PreCandidate => application.stands_on_hint = cause == Cause::LeaderStopped,
            Role::Candidate => {}
            Role::Leader => {
                let gap = now.since(application.committed_at);
                let is_fast = gap < raft.config().election_timeout / 2;
                counts.elections += 1;
                counts.fast_failovers += u64::from(application.stands_on_hint && is_fast);
            }
        }
    }

    /// Checks that a node is stopped for a reason.
    fn rejected(&mut self, id: NodeId, cause: &Rejection) {
        let may_reject = self.replacement.is_some_and(|it| it.may_reject(id))
            || self.removed.contains(&id)
            || self.identities.as_ref().is_some_and(|it| it.is_stray(id));
        if !may_reject || matches!(cause, Rejection::OtherFounders { .. }) {
            let what = format!("rejected: {id} must stop without a reason: {cause}");
            self.record.fail(what);
        }
        if let Some(identities) = &mut self.identities {
            identities.rejected.push(id);
        }
    }

    /// Checks that a node ignores another one for a reason.
    fn noticed(&mut self, id: NodeId, conflict: &Conflict) {
        let has_lost_disk = self.lost_disks(conflict.peer()).next().is_some();
        if !has_lost_disk || !matches!(conflict, Conflict::OtherDisk { .. }) {
            let what = format!("conflict: {id} ignores a node without a reason: {conflict}");
            self.record.fail(what);
        }
    }

    /// The disks that a node has lost, as they were.
    pub(crate) fn lost_disks(&self, id: NodeId) -> impl Iterator<Item = &Disk> {
        let identities = self.identities.iter();
        identities.flat_map(move |identities| identities.lost_disks(id))
    }

    /// Changes a message if the planted bug does so.
    #[cold]
    fn tamper(&self, to: NodeId, message: &mut Message) {
        if self.plant == Plant::AltersCommand
            && let Message::Append(append) = message
            && to.0 == 2
        {
            let mut entries = Vec::from(core::mem::take(&mut append.entries));
            for entry in &mut entries {
                if entry.position.index.0 % 7 == 3
                    && let Payload::Command(command) = &mut entry.payload
                {
                    *command = Bytes::from(vec![b'?'; command.len()]);
                }
            }
            append.entries = entries.into();
        }
        if self.plant == Plant::CountsLaggardsAsCurrent
            && let Message::Heartbeat(heartbeat) = message
        {
            heartbeat.mark_commit = heartbeat.commit;
        }
        if self.plant == Plant::GrantsEveryVote
            && let Message::VoteReply(reply) | Message::PreVoteReply(reply) = message
        {
            reply.granted = true;
            reply.term = reply.asked;
        }
    }

    fn snapshot(&mut self, id: NodeId, machine: &mut Raft, disk: &mut Disk, now: Instant) {
        let application = self.applications.of(id);
        let covered = disk.snapshot_index();
        if application.applied.index.0 < covered.0.saturating_add(self.snapshot_every) {
            return;
        }
        let position = application.applied;
        let data = Bytes::copy_from_slice(&application.state);
        if id.0.is_multiple_of(2) {
            machine.save_snapshot(position.index, data, now);
            return;
        }
        // The other nodes save their state themselves, and keep some entries for followers.
        let Some(membership) = machine.membership_at(position.index) else {
            return;
        };
        let snapshot = Snapshot {
            position,
            membership: membership.clone(),
            data,
        };
        machine.compact(disk.compact(snapshot, self.keep_entries));
    }
}

/// The leader with the highest term.
pub(crate) fn leading(world: &World<Cluster>) -> Option<(NodeId, &Raft)> {
    world
        .machines()
        .filter(|(_, raft)| raft.role() == Role::Leader)
        .max_by_key(|(_, raft)| raft.term())
}

/// Whether a leader has committed an entry of its own term. Only then does it know all committed
/// entries, and older ones that it lacks can no longer be committed (Raft §5.4.2, §8).
pub(crate) fn has_committed_in_term(leader: &Raft) -> bool {
    let committed = leader.position_at(leader.commit());
    committed.is_some_and(|committed| committed.term == leader.term())
}

/// Calls a node, and adds a note to the ladder. Returns `None`, without a note, if the node is down
/// or paused.
pub(crate) fn call_noted<R>(
    world: &mut World<Cluster>,
    id: NodeId,
    call: impl FnOnce(&mut Raft, Instant) -> R,
    note: Arguments<'_>,
) -> Option<R> {
    let answer = world.call(id, call)?;
    world.note(|| note.to_string());
    Some(answer)
}

/// A replacement of one node by another. See [`churn`](crate::churn).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replacement {
    pub(crate) old: NodeId,
    /// Equal to `old` if the node comes back.
    pub(crate) new: NodeId,
    /// Whether the old node has lost its disk. If the node comes back, the flag is cleared when the
    /// node starts on an empty disk after its removal.
    pub(crate) has_lost_disk: bool,
}

impl Replacement {
    /// Whether the others may reject this node: it has lost its disk, or an operator removes it.
    pub(crate) fn may_reject(&self, id: NodeId) -> bool {
        self.old == id && (self.has_lost_disk || self.new != id)
    }
}

impl Process for Cluster {
    type Machine = Raft;
    type Disk = Disk;

    fn start(&mut self, life: Life, disk: &Disk) -> Raft {
        let mut application = Application::default();
        if let Some(snapshot) = disk.snapshot() {
            application.applied = snapshot.position;
            application.state = snapshot.data.to_vec();
        }
        self.record.note(Fact::Started {
            node: life.id,
            applied: application.applied.index,
        });
        *self.applications.of(life.id) = application;
        let mut config = self.config.clone();
        config.id = life.id;
        let identities = self.identities.as_mut();
        let is_founder = config.founders.contains(life.id)
            && identities
                .as_ref()
                .is_none_or(|it| it.starts_as_founder(life.id));
        if !is_founder {
            config.founders = Membership::default();
        }
        // During a rolling upgrade, nodes have different limits.
        if life.variant % 2 == 1 {
            tighten(&mut config);
        }
        self.mixed.apply(&mut config, life.seed);
        let mut recovered = disk.recover((life.seed % 8) as usize);
        if self.plant == Plant::ForgetsVote {
            recovered.hard_state.vote = None;
        }
        let identity = identities.map_or(Identity::trusting_any_disk(), |it| it.start(life));
        Raft::new(config, recovered, identity, life.seed, life.now).unwrap()
    }

    fn persist(&mut self, node: NodeId, disk: &mut Disk, save: &Save) {
        let write = match save {
            Save::Log(write) => write,
            Save::Record(record) => {
                let identities = self.identities.as_mut();
                return identities.expect("it has a record").save(node, record);
            }
            Save::Snapshot(snapshot) => {
                if snapshot.position.index <= disk.snapshot_index() {
                    let what = format!("snapshots: {node} saves one over a newer one");
                    self.record.fail(what);
                }
                disk.compact(Snapshot::clone(snapshot), 0);
                return;
            }
        };
        if let Some(state) = write.hard_state {
            self.record.note(Fact::Voted { node, state });
        }
        let mut previous = disk.write(write);
        for entry in &write.entries {
            self.record.note(Fact::Wrote {
                node,
                previous,
                entry: entry.to_owned(),
            });
            previous = entry.position;
        }
    }

    fn event(
        &mut self,
        id: NodeId,
        machine: &mut Raft,
        disk: &mut Disk,
        event: Event,
        now: Instant,
    ) {
        match event {
            Event::Committed { entries } => {
                self.applications.of(id).committed_at = now;
                self.apply(id, machine, entries);
                self.show(id);
                self.snapshot(id, machine, disk, now);
                if self.plant == Plant::GoesBack && machine.applied().0.is_multiple_of(40) {
                    let application = self.applications.of(id);
                    if let Some(kept) = application.kept.replace(machine.clone()) {
                        *machine = kept;
                    }
                }
            }
            Event::Restore { .. } if self.is_witness(id) => {}
            Event::Restore { snapshot } => {
                let application = self.applications.of(id);
                application.applied = snapshot.position;
                application.state = snapshot.data.to_vec();
                self.record.note(Fact::Restored {
                    node: id,
                    through: snapshot.position,
                    state: snapshot.data,
                });
                self.show(id);
            }
            Event::Load {
                from,
                to,
                max_bytes,
            } => {
                machine.provide_entries(from, disk.load(from, to, max_bytes), now);
            }
            Event::SnapshotWanted { to } => {
                let snapshot = disk.snapshot().cloned();
                let given = snapshot.filter(|_| self.plant != Plant::WithholdsSnapshots);
                machine.provide_snapshot(to, given, now);
            }
            Event::ProposalLost { position, fate } => {
                self.record.ended(id, Ticket::Proposal(position));
                let application = self.applications.of(id);
                let command = application.open.remove(&position);
                if let (Some(command), Fate::Replaced) = (command, fate) {
                    self.record.note(Fact::Refuted { command });
                }
            }
            Event::ProposalPlaced { ticket, position } => {
                self.record.ended(id, Ticket::Request(ticket));
                let application = self.applications.of(id);
                if let Some(command) = application.requested.remove(&ticket) {
                    application.open.insert(position, command);
                    self.record.asked(id, Ticket::Proposal(position));
                }
            }
            Event::ProposalRefused { ticket } => {
                self.record.ended(id, Ticket::Request(ticket));
                let application = self.applications.of(id);
                if let Some(command) = application.requested.remove(&ticket) {
                    self.record.note(Fact::Refuted { command });
                }
            }
            Event::ProposalUnanswered { ticket } => {
                self.record.ended(id, Ticket::Request(ticket));
                self.applications.of(id).requested.remove(&ticket);
            }
            Event::ReadReady { ticket, index } => {
                self.record.ended(id, Ticket::Read(ticket));
                self.record.counts.forwarded += u64::from(machine.role() != Role::Leader);
                let application = self.applications.of(id);
                if let Some(acknowledged) = application.asked.remove(&ticket) {
                    application.ready.push(ReadyRead {
                        index,
                        acknowledged,
                    });
                }
                self.show(id);
            }
            Event::ReadLost { ticket, .. } => {
                self.record.ended(id, Ticket::Read(ticket));
                self.applications.of(id).asked.remove(&ticket);
            }
            Event::RoleChanged { role, cause, .. } => {
                self.count_election(id, machine, role, cause, now);
                let application = self.applications.of(id);
                if self.plant == Plant::RefutesEarly && role != Role::Leader {
                    for (_, command) in core::mem::take(&mut application.open) {
                        self.record.note(Fact::Refuted { command });
                    }
                }
                if self.plant == Plant::AppliesUncommitted && role == Role::Leader {
                    let from = application.applied.index.next();
                    let to = disk.last().index;
                    for entry in disk.load(from, to, usize::MAX) {
                        let known = machine.term();
                        self.record.note(Fact::Applied {
                            node: id,
                            known,
                            entry,
                        });
                    }
                }
            }
            Event::LogsDiverged {
                leader,
                committed,
                theirs,
            } => self.record.fail(format!(
                "logs diverged: {id} has committed {committed}, but leader {leader} has {theirs}"
            )),
            Event::Rejected(cause) => self.rejected(id, &cause),
            Event::Conflict(conflict) => self.noticed(id, &conflict),
            // Nothing to do: the network needs no list of members, and a leader reports its own
            // changes.
            Event::MembershipChanged { .. }
            | Event::PeerAddress { .. }
            | Event::TransferFailed { .. }
            | Event::LogRegressed { .. } => {}
            other => self
                .record
                .fail(format!("unknown event: {id} returned {other:?}")),
        }
    }

    /// Encodes and decodes every message.
    fn carry(&mut self, node: NodeId, to: NodeId, mut message: Message) -> Option<Message> {
        if let "vote" | "vote_reply" | "append_reply" = message.name() {
            let message = message.clone().untagged();
            self.record.note(Fact::Said { node, to, message });
        }
        if self.plant != Plant::Nothing {
            self.tamper(to, &mut message);
        }
        let arrived = self.codec.carry(&message, Message::VERSION);
        arrived
            .map_err(|what| self.record.fail(format!("codec: {what}")))
            .ok()
    }

    fn size(&self, message: &Message) -> usize {
        FRAME_HEADER_BYTES + message.encoded_len()
    }

    /// Uses the real checksum.
    fn damaged(&mut self, message: Message, damage: Damage) -> Option<Message> {
        self.codec.damaged(&message, Message::VERSION, damage)
    }

    /// Uses the real handshake.
    fn misdelivered(
        &mut self,
        from: NodeId,
        meant: NodeId,
        at: NodeId,
        message: Message,
    ) -> Option<Message> {
        let versions = Message::OLDEST..=Message::VERSION;
        let hello = Hello {
            versions: versions.clone(),
            group: LaneGroup::Prompt,
            cluster: 1,
            node: from,
            to: meant,
            incarnation: Incarnation(1),
        };
        let expected = Expected {
            versions,
            cluster: 1,
            local: at,
            peer: None,
        };
        let hello = Hello::decode(&hello.encode());
        let is_taken = hello.is_ok_and(|hello| hello.verify(&expected).is_ok());
        is_taken.then_some(message)
    }

    fn label(&self, message: &Message) -> String {
        label::label(message)
    }

    fn show(&self, _: NodeId, raft: &Raft) -> String {
        label::show_role(raft.role(), raft.is_admitted(), raft.term())
    }
}

/// Sets limits that are so low that the cluster reaches them all the time.
pub(crate) const fn tighten(config: &mut Config) {
    config.max_append_bytes = 64;
    config.max_appends_in_flight = 3;
    config.max_bytes_in_flight = 150;
    config.max_uncommitted_bytes = 2_000;
    config.max_command_bytes = 64;
    config.window_bytes = 256;
    config.max_committed_bytes = 100;
    config.max_reads = 4;
    config.max_outbox = 32;
    config.snapshot_chunk_bytes = 100;
}
