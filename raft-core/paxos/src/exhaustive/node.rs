//! One node: the real machine, its disk, and a driver that obeys at once.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Incarnation, Instant, NodeId, SplitMix64};
use quorate_transport::{Transmit, Write};

use quorate_raft_core::QuorumSet;

use super::history::Change;
use super::{Ask, Bounds};
use crate::known_bugs::cluster::apply;
use crate::reconfigure::MEMBERS;
use crate::{
    Ballot, Config, Event, Expected, Identity, MembersRefused, Message, Outcome, Paxos, Recovered,
    Refused, Save, Ticket,
};

/// The time on every clock. Deadlines end by [`Input::Expire`].
const NOON: Instant = Instant::from_millis(1_000_000);

pub(super) const KEY: Bytes = Bytes::from_static(b"key");

/// An event at one node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Input<'a> {
    Deliver(NodeId, &'a Message),
    /// An attempt times out: that of the key, or that of the register of the members.
    Expire(bool),
    /// It is time to remove deleted keys.
    Remove,
    Ask(u8, Ask),
    /// The disk completes the oldest write.
    Written,
    /// The node crashes after this many more completed writes, and restarts.
    Crash(u8),
}

/// The visible outcome of an event.
#[derive(Clone, Debug, Default)]
pub(super) struct Noticed {
    pub(super) sent: Vec<Transmit<Message>>,
    /// The operation that began.
    pub(super) begun: Option<(u8, Option<Change>)>,
    pub(super) ended: Vec<(u8, Outcome)>,
}

impl Noticed {
    pub(super) const fn is_nothing(&self) -> bool {
        self.begun.is_none() && self.ended.is_empty()
    }
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Node {
    pub(super) paxos: Paxos,
    pub(super) disk: Recovered,
    /// Writes that the disk has not completed.
    pub(super) writing: VecDeque<Write<Save>>,
    /// The numbers of the operations under way.
    pub(super) asked: Vec<(Ticket, u8)>,
}

impl Node {
    pub(super) fn new(id: NodeId) -> Self {
        Self::start(id, Recovered::default(), Incarnation(1))
    }

    fn start(id: NodeId, disk: Recovered, incarnation: Incarnation) -> Self {
        let config = match id {
            NodeId(4) => Config::joining(id),
            _ => Config::new(id, [1, 2, 3].map(NodeId)),
        };
        let identity = Identity::trusting_any_disk();
        let paxos = Paxos::new(config, disk.clone(), identity, incarnation.0, NOON);
        let mut node = Self {
            paxos: paxos.expect("valid settings"),
            disk,
            writing: VecDeque::new(),
            asked: Vec::new(),
        };
        node.forget_what_changes_nothing();
        node
    }

    pub(super) fn after(
        &self,
        input: Input<'_>,
        bounds: &Bounds,
    ) -> Result<(Self, Noticed), String> {
        let mut next = self.clone();
        let mut noticed = Noticed::default();
        let paxos = &mut next.paxos;
        match input {
            Input::Deliver(from, message) => paxos.handle_message(from, message.clone(), NOON),
            Input::Expire(is_key) => {
                paxos.expire(&if is_key { KEY } else { MEMBERS });
                paxos.settle();
            }
            Input::Remove => {
                paxos.remove_deleted();
                paxos.settle();
            }
            Input::Ask(number, ask) => {
                let seen = paxos.slots.get(&KEY).and_then(|slot| slot.change.cell());
                let (expected, seen) = match (ask, seen) {
                    (Ask::Swap | Ask::DeleteSeen, Some(cell)) => {
                        (Expected::Version(cell.version), Some(Some(cell)))
                    }
                    (Ask::Swap | Ask::DeleteSeen, None) => (Expected::Missing, Some(None)),
                    _ => (Expected::Any, None),
                };
                let value = Some(Bytes::copy_from_slice(&[b'a' + number]));
                let value = value.filter(|_| !matches!(ask, Ask::Delete | Ask::DeleteSeen));
                let ticket = match (ask, &value) {
                    (Ask::Load(read), _) => paxos.load(KEY, read, NOON),
                    (Ask::Replace, _) => {
                        let next = QuorumSet::majority([1, 2, 4].map(NodeId));
                        let next = next.expect("three nodes");
                        paxos
                            .change_members(next, NOON)
                            .map_err(|error| match error {
                                MembersRefused::Refused(refused) => refused,
                                _ => Refused::NotJoined,
                            })
                    }
                    (_, Some(value)) => paxos.swap(KEY, expected, value.clone(), NOON),
                    (_, None) => paxos.delete(KEY, expected, NOON),
                };
                let is_change = !matches!(ask, Ask::Load(_) | Ask::Replace);
                let change = is_change.then_some(Change {
                    expected: seen,
                    value,
                });
                next.asked
                    .push((ticket.map_err(|error| format!("{error}"))?, number));
                noticed.begun = Some((number, change));
            }
            Input::Written => next.write_one()?,
            Input::Crash(written) => {
                for _ in 0..written {
                    next.write_one()?;
                }
                let id = next.paxos.config.id;
                let incarnation = next.paxos.incarnation;
                return Ok((
                    Self::start(id, next.disk, Incarnation(incarnation.0 + 1)),
                    noticed,
                ));
            }
        }
        next.drive(bounds, &mut noticed)?;
        next.forget_what_changes_nothing();
        Ok((next, noticed))
    }

    /// Polls the machine until it has nothing to do.
    fn drive(&mut self, bounds: &Bounds, noticed: &mut Noticed) -> Result<(), String> {
        loop {
            self.writing
                .extend(core::iter::from_fn(|| self.paxos.poll_write()));
            noticed
                .sent
                .extend(core::iter::from_fn(|| self.paxos.poll_transmit()));
            while let Some(event) = self.paxos.poll_event() {
                if let Event::Done { ticket, outcome } = event {
                    let at = self.asked.iter().position(|(asked, _)| *asked == ticket);
                    let at = at.ok_or_else(|| format!("{ticket:?} ends twice"))?;
                    let (_, number) = self.asked.remove(at);
                    if bounds.asks[usize::from(number)].1 != Ask::Replace {
                        noticed.ended.push((number, outcome));
                    }
                }
            }
            if self.writing.len() <= bounds.waiting_writes {
                return Ok(());
            }
            self.write_one()?;
        }
    }

    fn write_one(&mut self) -> Result<(), String> {
        let Some(Write { receipt, what }) = self.writing.pop_front() else {
            return Ok(());
        };
        let before = self.level();
        apply(&mut self.disk, what);
        let after = self.level();
        if after < before {
            return Err(format!("a promise is broken: {after} follows {before}"));
        }
        self.paxos.handle_written(receipt, NOON);
        Ok(())
    }

    /// The disk promises to accept nothing below this.
    fn level(&self) -> Ballot {
        let epoch = self
            .disk
            .members
            .as_ref()
            .map_or(1, |members| members.epoch());
        let held = self.disk.held.get(&KEY);
        // The floor counts only without the key. All ballots of this round are refused.
        let floor = Ballot {
            epoch,
            round: self.disk.floor,
            node: NodeId(u64::MAX),
            life: Incarnation(u64::MAX),
        };
        held.map_or(floor, |(promised, change)| (*promised).max(change.accepted))
    }

    /// Resets everything that has no effect on the future, so that nodes with the same future are
    /// equal.
    fn forget_what_changes_nothing(&mut self) {
        let paxos = &mut self.paxos;
        paxos.random = SplitMix64::new(1);
        paxos.round_trip = Duration::ZERO;
        paxos.remove_at = NOON;
        paxos.ignored = 0;
        paxos.timers.clear();
        for task in paxos.tasks.values_mut() {
            task.operation.duel = crate::task::Duel::NONE;
            task.attempt.sent_at = NOON;
            task.attempt.due = NOON;
        }
        // Receipts count the writes since the last restart.
        let durable = paxos.gate.renumber();
        let renumber = |receipt: &mut quorate_transport::Receipt| {
            receipt.0 = receipt.0.saturating_sub(durable.0);
        };
        renumber(&mut paxos.members_written);
        renumber(&mut paxos.removed);
        for slot in paxos.slots.values_mut() {
            renumber(&mut slot.written);
        }
        for write in &mut self.writing {
            renumber(&mut write.receipt);
        }
    }
}
