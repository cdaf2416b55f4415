//! The machine: its state and its commands.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Incarnation, Instant, NodeId, SplitMix64};
use quorate_transport::Receipt;

use crate::acceptor::Slot;
use crate::admission::Peers;
use crate::gate::Gate;
use crate::reconfigure::{NO_EPOCH, Reconfiguration};
use crate::slots::Slots;
use crate::task::{Asker, Command, Task};
use crate::{
    Abandoned, Ballot, Body, Config, Event, Expected, Identity, Members, Message, Outcome, Read,
    Recovered, Refused, StartError, Ticket,
};

/// One node of a replicated store of small values. Every node can read and write, and none leads.
///
/// The [crate's front page](crate) has an example.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Paxos {
    pub(crate) config: Config,
    pub(crate) incarnation: Incarnation,
    pub(crate) members: Members,
    /// The write of `members`.
    pub(crate) members_written: Receipt,
    /// The members have changed, and `peers` does not know that yet.
    pub(crate) has_new_members: bool,
    /// Decides which messages this node handles. `None` for the bare algorithm.
    pub(crate) peers: Option<Box<Peers>>,
    /// The id of the disk. `None` for the bare algorithm.
    pub(crate) disk: Option<u64>,
    /// While the members have no seats, this node does not vote.
    pub(crate) abstains: bool,
    /// The epoch that this node proposes, to bind seats.
    pub(crate) binding: Option<Members>,
    pub(crate) now: Instant,

    /// The highest round that this node has seen.
    pub(crate) round: u64,
    /// Rounds up to this one are refused for keys without a slot: see `removal`.
    pub(crate) floor: u64,
    pub(crate) slots: Slots,
    /// The keys for which this node has promised something, but accepted nothing, by the promised
    /// ballot.
    pub(crate) promises: BTreeSet<(Ballot, Bytes)>,
    /// The last write that removed a key.
    pub(crate) removed: Receipt,
    pub(crate) gate: Gate,

    pub(crate) tasks: BTreeMap<Bytes, Task>,
    /// When the attempts of `tasks` are due.
    pub(crate) timers: BTreeSet<(Instant, Bytes)>,
    /// The last measured round trip. Capped at `retry_interval`, so that a pause of this node does
    /// not inflate it.
    pub(crate) round_trip: Duration,
    pub(crate) random: SplitMix64,
    /// Deleted keys that this node must still remove, from `remove_at` on.
    pub(crate) deleted: BTreeSet<Bytes>,
    pub(crate) remove_at: Instant,
    pub(crate) reconfiguration: Option<Reconfiguration>,
    /// The outcomes of the operations of `reconfiguration` and `binding`.
    pub(crate) reports: VecDeque<(Asker, Outcome)>,

    pub(crate) last_ticket: Ticket,
    /// The number of operations whose `Event::Done` has not been polled.
    pub(crate) open: usize,
    pub(crate) events: VecDeque<Event>,
    /// Messages that this node could not use.
    pub(crate) ignored: u64,
}

impl Paxos {
    /// Starts a node with what it has saved: the data, and the newest
    /// [`DiskRecord`](crate::DiskRecord). On a new disk, pass `Recovered::default()` and `None`.
    ///
    /// The node accepts operations at once. They wait until the other members have recognised its
    /// disk. If they know it on another disk, it never votes, and reports [`Event::Rejected`].
    /// [`Identity::with_founding`] and [`Identity::before_records`] describe the exceptions.
    ///
    /// Needs the feature `std`, on Unix or Windows.
    ///
    /// # Errors
    ///
    /// If a setting is out of bounds, or the record is there but the data is missing.
    #[cfg(all(feature = "std", any(unix, windows)))]
    pub fn start(
        config: Config,
        recovered: Recovered,
        record: impl Into<Identity>,
        now: Instant,
    ) -> Result<Self, StartError> {
        let seed = quorate_clocks::random_seed();
        Self::new(config, recovered, record, seed, now)
    }

    /// Like `start`, with your own seed: for simulations, and for targets without `std`.
    ///
    /// **In a real process, the seed must be random at each start.** It makes the node's ballots
    /// unique, and gives a new disk its id. A counter is not enough: it starts again when its disk
    /// is lost, so the new disk would pass for the old one.
    ///
    /// # Errors
    ///
    /// If a setting is out of bounds, or the record is there but the data is missing.
    pub fn new(
        config: Config,
        recovered: Recovered,
        record: impl Into<Identity>,
        seed: u64,
        now: Instant,
    ) -> Result<Self, StartError> {
        Self::with_identity(config, recovered, record.into(), seed, now)
    }

    fn with_identity(
        config: Config,
        recovered: Recovered,
        identity: Identity,
        seed: u64,
        now: Instant,
    ) -> Result<Self, StartError> {
        config.check()?;
        let mut gate = Gate::new(config.id, config.max_outbox);
        let peers = Peers::start(&config, identity, &recovered, seed, &mut gate)?;
        let Recovered {
            held,
            floor,
            members,
        } = recovered;
        let is_founder = members.is_none() && !config.founders.is_empty();
        let members = members.unwrap_or_else(|| Members::founders(config.founders.clone()));
        let mut slots = Slots::default();
        for (key, (promised, change)) in held {
            slots.insert(key, Slot::recovered(promised, change));
        }
        let promises = slots.iter().filter(|(_, slot)| slot.is_promise());
        let promises = promises.map(|(key, slot)| (slot.promised, key.clone()));
        let promises = promises.collect();
        let rounds = slots.iter().map(|(_, slot)| slot.promised.round);
        let floor = floor.max(members.floor);
        let mut paxos = Self {
            incarnation: Incarnation(seed),
            members,
            members_written: Receipt::default(),
            has_new_members: false,
            disk: peers.as_deref().map(Peers::disk),
            peers,
            abstains: false,
            binding: None,
            now,
            round: rounds.max().unwrap_or(0).max(floor),
            floor,
            slots,
            promises,
            removed: Receipt::default(),
            gate,
            tasks: BTreeMap::new(),
            timers: BTreeSet::new(),
            round_trip: Duration::ZERO,
            random: SplitMix64::new(config.id.0 ^ seed.rotate_left(32)),
            deleted: BTreeSet::new(),
            remove_at: now,
            reconfiguration: None,
            reports: VecDeque::new(),
            last_ticket: Ticket(0),
            open: 0,
            events: VecDeque::new(),
            ignored: 0,
            config,
        };
        if is_founder {
            paxos.persist_members();
        }
        // A crash may have interrupted the cleanup after a change of the members, or a removal.
        paxos.remove_promises();
        paxos.remove_outdated();
        paxos.note_deletions();
        paxos.advance_peers();
        Ok(paxos)
    }

    /// Reads a key. It ends with [`Outcome::Found`].
    ///
    /// # Errors
    ///
    /// If the key is too long, too many operations are under way, or this node has not joined.
    pub fn load(&mut self, key: Bytes, read: Read, now: Instant) -> Result<Ticket, Refused> {
        self.operate(key, Command::Load(read), now)
    }

    /// Writes a value if the key has the expected version. It ends with [`Outcome::Applied`],
    /// [`Outcome::Differs`] or [`Outcome::Unknown`].
    ///
    /// # Errors
    ///
    /// Like [`load`](Self::load), or if the value is too long or this node holds too many keys.
    pub fn swap(
        &mut self,
        key: Bytes,
        expected: Expected,
        value: Bytes,
        now: Instant,
    ) -> Result<Ticket, Refused> {
        let bytes = value.len();
        let limit = self.config.max_value_bytes;
        if bytes > limit {
            return Err(Refused::LongValue { bytes, limit });
        }
        let value = Some(value);
        self.operate(key, Command::Change { expected, value }, now)
    }

    /// Deletes a key if it has the expected version. It ends like [`swap`](Self::swap).
    ///
    /// # Errors
    ///
    /// Like [`load`](Self::load), or if this node holds too many keys.
    pub fn delete(
        &mut self,
        key: Bytes,
        expected: Expected,
        now: Instant,
    ) -> Result<Ticket, Refused> {
        let value = None;
        self.operate(key, Command::Change { expected, value }, now)
    }

    fn operate(&mut self, key: Bytes, command: Command, now: Instant) -> Result<Ticket, Refused> {
        self.note_time(now);
        let bytes = key.len();
        let limit = self.config.max_key_bytes;
        if bytes == 0 {
            return Err(Refused::EmptyKey);
        }
        if bytes > limit {
            return Err(Refused::LongKey { bytes, limit });
        }
        if self.members.epoch == 0 {
            return Err(Refused::NotJoined);
        }
        let limit = self.config.max_keys;
        if matches!(command, Command::Change { .. })
            && self.slots.len() - self.promises.len() >= limit
            && self.slots.get(&key).is_none()
        {
            return Err(Refused::TooManyKeys { limit });
        }
        let ticket = self.next_ticket()?;
        self.submit(&key, Asker::Caller(ticket), command);
        self.settle();
        Ok(ticket)
    }

    pub(crate) fn next_ticket(&mut self) -> Result<Ticket, Refused> {
        let limit = self.config.max_operations;
        if self.open >= limit {
            return Err(Refused::TooManyOperations { limit });
        }
        self.open += 1;
        self.last_ticket.0 += 1;
        Ok(self.last_ticket)
    }

    /// Ends an operation early, for example at the caller's deadline. Its [`Event::Done`] does not
    /// come any more.
    ///
    /// A change of the members has the empty key. It ends only if no quorum of the new voters has
    /// answered yet.
    ///
    /// Returns `None` if the operation has ended, or if a change of the members goes on.
    pub fn abandon(&mut self, key: &[u8], ticket: Ticket) -> Option<Abandoned> {
        if key.is_empty() {
            return self.abandon_reconfiguration(ticket);
        }
        let asker = Asker::Caller(ticket);
        let (key, _) = self.tasks.get_key_value(key)?;
        let key = key.clone();
        let task = self.tasks.get_mut(&key)?;
        let abandoned = if task.operation.asker == asker {
            let is_proposed = task.operation.proposed.is_some();
            match task.waiting.pop_front() {
                Some(operation) => self.begin(&key, operation),
                None => self.leave(&key),
            }
            if is_proposed {
                Abandoned::Unknown
            } else {
                Abandoned::NotDone
            }
        } else {
            let at = task
                .waiting
                .iter()
                .position(|waiting| waiting.asker == asker)?;
            task.waiting.remove(at);
            Abandoned::NotDone
        };
        self.open -= 1;
        self.settle();
        Some(abandoned)
    }

    /// The members, as far as this node knows.
    pub const fn members(&self) -> &Members {
        &self.members
    }

    /// The number of messages that this node has dropped: damaged ones, those of nodes that it
    /// does not work with, and those for which it had no room.
    pub const fn dropped(&self) -> u64 {
        self.ignored + self.gate.dropped()
    }

    /// `now` may repeat or go back.
    pub(crate) fn note_time(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    /// Handles the messages of this node to itself, until there are none.
    pub(crate) fn settle(&mut self) {
        loop {
            if let Some(message) = self.gate.poll_own() {
                self.receive(self.config.id, message);
            } else if let Some((asker, outcome)) = self.reports.pop_front() {
                match asker {
                    Asker::Seats => self.continue_binding(outcome),
                    _ => self.reconfigure(outcome),
                }
            } else {
                break;
            }
        }
        if self.has_new_members {
            self.has_new_members = false;
            self.advance_peers();
        }
    }

    /// Handles a message that has passed the admission, or one of this node to itself.
    pub(crate) fn receive(&mut self, from: NodeId, message: Message) {
        let Message {
            key,
            ballot,
            body,
            tag,
        } = message;
        match body {
            Body::Prepare
            | Body::Accept { .. }
            | Body::Query
            | Body::Forget
            | Body::List(_)
            | Body::Introduction(_) => self.serve(from, key, ballot, body),
            Body::Promise(_)
            | Body::Accepted
            | Body::Answer(_)
            | Body::Refused(_)
            | Body::Forgotten
            | Body::Listed(_) => self.handle_answer(from, &key, ballot, body),
            Body::Behind if ballot.epoch == NO_EPOCH => self.handle_ping_reply(from, tag, ballot),
            Body::Behind => self.introduce(from, key, ballot),
            Body::Members(members) => {
                self.adopt(*members);
            }
        }
    }
}
