//! One replica: it connects Raft, the log and the state with any transport. It reads no clock.

use std::collections::BTreeMap;
use std::error::Error;
use std::iter;
use std::time::Duration;

use quorate_clocks::{Instant, LogClock, NodeId, WallTime};
use quorate_consistency::session::{Op, Session};
use quorate_raft_core::{
    Config, Entry, Event, Index, Payload, Position, ProposeError, Raft, Snapshot, Term,
};
use quorate_raft_log::Log;
use quorate_transport::{Lane, Received, Refused, Transmit, Transport};

use super::Result;
use super::app::Answer;
use super::format::{apply_command, decode_state, encode_command, encode_state};
use super::limits::Limits;
use super::protocol::{Call, Packet, Reply, SHARD};
use super::state::{Command, Operation, State};

/// The shortest interval between ticks.
const TICK: Duration = Duration::from_secs(1);
const MAINTAIN_AFTER: Duration = Duration::from_secs(1);
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
/// The most that a [`Packet`] adds to a message of Raft.
const PACKET_BYTES: usize = 16;
const MIN_BYTES_BETWEEN_SNAPSHOTS: usize = 4 << 10;
/// A larger log is compacted even if a follower still needs it.
const MAX_LOG_BYTES: u64 = 256 << 20;

/// Settings whose messages fit a datagram, and whose bursts fit the buffer of a socket.
pub fn config(id: NodeId, members: impl IntoIterator<Item = NodeId>) -> Config {
    let mut config = Config::new(id, members);
    config.max_command_bytes = 4_000;
    config.max_append_bytes = 8_000;
    config.snapshot_chunk_bytes = 3_900;
    config.max_bytes_in_flight = 64_000;
    config.max_uncommitted_bytes = 1 << 20;
    config
}

/// The sender and the number of a call.
type Caller = (NodeId, u64);

pub struct Replica<T> {
    pub raft: Raft,
    pub log: Log,
    pub transport: T,
    pub state: State,
    /// This member writes these into the log when it begins to lead.
    pub limits: Limits,
    /// The last entry that `state` includes.
    applied: Position,
    /// This member's clock as the leader of that term.
    clock: Option<(Term, LogClock)>,
    callers: BTreeMap<Position, Caller>,
    next_maintenance: Instant,
    next_explanation: Instant,
    last_snapshot: Index,
    bytes_until_snapshot: usize,
}

impl<T: Transport<Message = Packet>> Replica<T> {
    /// Starts or restarts a replica. `raft` and `snapshot` come from what `log` has recovered.
    pub fn new(
        raft: Raft,
        log: Log,
        snapshot: Option<Snapshot>,
        mut transport: T,
        now: Instant,
    ) -> Result<Self> {
        // Raft would repeat a message that is too large forever, and commit nothing after it.
        let needed = raft.config().max_message_bytes() + PACKET_BYTES;
        let limit = transport.max_message_bytes();
        if needed > limit {
            return Err(format!("messages need {needed} bytes, the transport has {limit}").into());
        }
        transport.report_new_connections();
        let mut replica = Self {
            raft,
            log,
            transport,
            state: State::default(),
            limits: Limits::default(),
            applied: Position::ZERO,
            clock: None,
            callers: BTreeMap::new(),
            next_maintenance: now,
            next_explanation: now + EXPLAIN_AFTER,
            last_snapshot: Index::ZERO,
            bytes_until_snapshot: MIN_BYTES_BETWEEN_SNAPSHOTS,
        };
        if let Some(snapshot) = snapshot {
            replica.restore(&snapshot)?;
        }
        Ok(replica)
    }

    /// Handles a packet. Read `now` after it has arrived, or a lease begins before its request.
    ///
    /// A member stays silent if it cannot serve a call yet. The client repeats it to all members.
    pub fn receive(&mut self, received: Received<Packet>, now: Instant, wall: WallTime) {
        let Received { from, message } = received;
        match message {
            Packet::Raft(message) if self.raft.config().founders.contains(from) => {
                self.raft.handle_message(from, message, now);
            }
            Packet::Call(number, Call::Run(request)) => {
                self.submit((from, number), Operation::Run(request), now, wall);
            }
            Packet::Call(number, Call::Open) => {
                self.submit((from, number), Operation::Open(number), now, wall);
            }
            Packet::Call(number, Call::RunNumbered(request)) => {
                self.submit((from, number), Operation::RunNumbered(request), now, wall);
            }
            Packet::Call(number, Call::Close(session)) => {
                self.submit((from, number), Operation::Close(session), now, wall);
            }
            Packet::Call(number, Call::Read(token)) => {
                let session = Session::default().with_token(token);
                let admit = session.admit(Op::Read, SHARD, self.applied.index.0);
                if admit.is_serve() {
                    self.reply((from, number), self.state.data.read());
                }
            }
            Packet::Call(number, Call::Replace(id)) => {
                if let Some(answer) = self.replace(id, now) {
                    self.reply((from, number), answer);
                }
            }
            Packet::Raft(_) | Packet::Reply(..) => {}
        }
    }

    /// When to call [`step`](Self::step) if no packet arrives.
    pub fn deadline(&self) -> Instant {
        let clock = self.clock.as_ref();
        let tick = clock.and_then(|(_, clock)| clock.next_tick(&self.state.tables()));
        let others = self.raft.poll_timeout().into_iter().chain(tick);
        others.fold(self.next_maintenance, Instant::min)
    }

    /// Does everything that is due, and returns notes for the operator. After an error, exit.
    pub fn step(&mut self, now: Instant, wall: WallTime) -> Result<Vec<String>> {
        self.raft.handle_timeout(now);
        // The next leader knows only the time that is in the log.
        if let Some((_, clock)) = &mut self.clock
            && clock.poll_tick(&self.state.tables(), now).is_some()
        {
            self.propose(Operation::Tick, now, wall);
        }
        if now >= self.next_maintenance {
            self.next_maintenance = now + MAINTAIN_AFTER;
            self.promote(now);
            self.log.tend()?;
        }
        let mut notes = Vec::new();
        loop {
            self.follow_term(now, wall);
            if let Some(Transmit { to, lane, message }) = self.raft.poll_transmit() {
                let message = Packet::Raft(message);
                match self.transport.send(Transmit { to, lane, message }) {
                    Ok(()) => {}
                    Err(Refused::Full(_)) => self.raft.handle_full(to, now),
                    Err(Refused::Unreachable(_)) => self.raft.handle_unreachable(to, now),
                    Err(permanent) => return Err(permanent.into()),
                }
            } else if let Some(event) = self.raft.poll_event() {
                self.log.answer_event(&mut self.raft, &event, now)?;
                self.handle_event(event, &mut notes)?;
            } else if !self.log.save_writes(&mut self.raft, now)? {
                break;
            }
        }
        if now >= self.next_explanation {
            self.next_explanation = now + EXPLAIN_AFTER;
            if self.raft.leader().is_none() {
                notes.push(self.raft.explain(now).to_string());
            }
        }
        self.take_snapshot()?;
        Ok(notes)
    }

    fn handle_event(&mut self, event: Event, notes: &mut Vec<String>) -> Result<()> {
        match event {
            Event::Committed { entries } => {
                for entry in entries {
                    self.apply(entry)?;
                }
            }
            Event::Restore { snapshot } => self.restore(&snapshot)?,
            Event::ProposalLost { position, .. } => _ = self.callers.remove(&position),
            Event::Rejected(rejection) => return Err(rejection.into()),
            Event::LogsDiverged { .. } => return Err(format!("split brain: {event:?}").into()),
            Event::LogRegressed { .. } => notes.push(format!("check this disk: {event:?}")),
            Event::Conflict(conflict) => notes.push(conflict.to_string()),
            Event::RoleChanged { leader, .. } => notes.extend(leader.map(|n| format!("{n} leads"))),
            // All addresses are fixed, so `PeerAddress` needs no handling.
            Event::MembershipChanged { membership, .. } => notes.push(membership.to_string()),
            _ => {}
        }
        Ok(())
    }

    /// A new leader continues the time, once it has applied all commands of earlier leaders. Its
    /// first commands set the limits, and start the fencing tokens of a new cluster.
    fn follow_term(&mut self, now: Instant, wall: WallTime) {
        let term = self.raft.ready_term(self.applied.index);
        if term == self.clock.as_ref().map(|(started, _)| *started) {
            return;
        }
        self.clock = term.map(|term| (term, LogClock::resume(&self.state.tables(), TICK, now)));
        let set_limits = Operation::SetLimits(Box::new(self.limits));
        let start_tokens = (!self.state.has_tokens()).then_some(Operation::StartTokens);
        for operation in iter::once(set_limits).chain(start_tokens) {
            if let Some(Err(_)) = self.propose(operation, now, wall) {
                // Raft refuses commands while it hands over the leadership, so retry later. Without
                // a clock, this member proposes no request before these commands.
                self.clock = None;
            }
        }
    }

    fn submit(&mut self, caller: Caller, operation: Operation, now: Instant, wall: WallTime) {
        match self.propose(operation, now, wall) {
            Some(Ok(position)) => _ = self.callers.insert(position, caller),
            Some(Err(error @ ProposeError::TooLarge { .. })) => {
                self.reply(caller, Answer::Failed(error.to_string()));
            }
            _ => {}
        }
    }

    /// Returns `None` if this member has no clock for the log.
    fn propose(
        &mut self,
        operation: Operation,
        now: Instant,
        date: WallTime,
    ) -> Option<std::result::Result<Position, ProposeError>> {
        let (term, clock) = self.clock.as_ref()?;
        let command = encode_command(&Command {
            time: clock.at(now),
            date,
            operation,
        });
        Some(self.raft.propose_in_term(*term, command, now))
    }

    fn apply(&mut self, entry: Entry) -> Result<()> {
        self.applied = entry.position;
        if let Payload::Command(bytes) = entry.payload {
            self.bytes_until_snapshot = self.bytes_until_snapshot.saturating_sub(bytes.len());
            let answer = apply_command(&mut self.state, &bytes)
                .map_err(|why| unreadable("command", entry.position, &*why))?;
            if let Some(answer) = answer
                && let Some(caller) = self.callers.remove(&entry.position)
            {
                self.reply(caller, answer);
            }
        }
        Ok(())
    }

    fn reply(&mut self, (to, number): Caller, answer: Answer) {
        let index = self.applied.index;
        let message = Packet::Reply(number, Reply { answer, index });
        let lane = Lane::Log;
        // If the reply is lost, the client retries.
        let _ = self.transport.send(Transmit { to, lane, message });
    }

    fn take_snapshot(&mut self) -> Result<()> {
        if self.bytes_until_snapshot == 0
            && let Some(membership) = self.raft.membership_at(self.applied.index)
        {
            let snapshot = Snapshot {
                position: self.applied,
                membership: membership.clone(),
                data: encode_state(&self.state)?,
            };
            self.log.save_snapshot(&snapshot)?;
            // Keep the entries that a follower needs, or it may get one snapshot after another.
            let has_room = self.log.stats().log_bytes < MAX_LOG_BYTES;
            let members = self.raft.membership().members().iter();
            let passed = members.filter_map(|&id| self.raft.passed_by(id).filter(|_| has_room));
            let through = passed.fold(self.last_snapshot, Index::min);
            self.raft.compact(through);
            self.log.purge(through)?;
            self.plan_next_snapshot(&snapshot);
        }
        Ok(())
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<()> {
        self.state = decode_state(&snapshot.data)
            .map_err(|why| unreadable("snapshot", snapshot.position, &*why))?;
        self.applied = snapshot.position;
        self.plan_next_snapshot(snapshot);
        Ok(())
    }

    /// The next snapshot is due when the log has grown by the size of this one.
    fn plan_next_snapshot(&mut self, snapshot: &Snapshot) {
        self.last_snapshot = snapshot.position.index;
        self.bytes_until_snapshot = snapshot.data.len().max(MIN_BYTES_BETWEEN_SNAPSHOTS);
    }

    /// Removes a member, and adds it as a learner without a disk. Each retry takes one step.
    fn replace(&mut self, id: NodeId, now: Instant) -> Option<Answer> {
        self.raft.ready_term(self.applied.index)?;
        let status = self.raft.status();
        let is_running = id == status.id || status.peers.iter().any(|it| it.id == id && it.active);
        let disk = status.membership.contact(id).and_then(|it| it.disk);
        let change = if !self.raft.config().founders.contains(id) {
            return Some(Answer::Failed(format!("{id} is not a member")));
        } else if !status.membership.contains(id) {
            self.raft.change().learner(id)
        } else if disk.is_none() {
            return (status.membership_index <= status.commit).then_some(Answer::Done);
        } else if is_running {
            return Some(Answer::Failed(format!("{id} may be running; stop it")));
        } else {
            self.raft.change().remove(id)
        };
        // Fails until the previous step is committed.
        let _ = self.raft.change_membership(&change, now);
        None
    }

    fn promote(&mut self, now: Instant) {
        for id in self.raft.membership().learners().to_vec() {
            let change = self.raft.change().voter(id);
            // Fails unless this member leads, and the learner has caught up.
            let _ = self.raft.change_membership(&change, now);
        }
    }
}

fn unreadable(what: &str, position: Position, why: &dyn Error) -> String {
    let index = position.index;
    format!(
        "cannot read the {what} at index {index}: {why}. Run the program that wrote it, or a \
         newer one"
    )
}
