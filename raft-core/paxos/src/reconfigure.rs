//! Changes of the members, through a joint epoch. This combines the joint consensus of Raft (§6)
//! with the copying of keys in CASPaxos (§2.3).
//!
//! A register with the empty key, which callers cannot use, holds the newest members. So if two
//! nodes change the members at the same time, one wins. The steps are:
//!
//! 1. Ping the voters of the joint epoch. Without a quorum of them, the next step would stop
//!    the cluster. Their replies name the disks for their seats: see `seats`.
//! 2. Write the *joint* epoch to the register: decisions need a quorum of the old and one of the
//!    new voters.
//! 3. Adopt it. From now on, this node refuses the old epoch, and tells everybody who the members
//!    are.
//! 4. List the keys, and settle each one. Then a quorum of the new voters holds it. The members
//!    adopt the joint epoch before they list their keys, so no key is written in the old epoch
//!    after that.
//! 5. Write the final epoch to the register, and adopt it. The new voters decide alone.
//!
//! Another node can finish what this one has begun: it reads from the register which steps are
//! done. Several nodes can do step 4 at the same time. Each skips the keys that a quorum has
//! accepted in the joint epoch, so they do not undo each other's work.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::QuorumSet;
use quorate_transport::Receipt;

use crate::task::{Asker, Command, Phase};
use crate::{
    Abandoned, Ballot, Body, Cell, Event, Expected, Listed, Members, MembersRefused, Message,
    Outcome, Paxos, Read, Record, Refused, Standing, Tag, Ticket, Version,
};

/// The register that holds the newest members.
pub(crate) const MEMBERS: Bytes = Bytes::new();

/// An epoch that never begins. All nodes answer its questions with [`Body::Behind`], also those
/// that have not joined.
pub(crate) const NO_EPOCH: u64 = u64::MAX;

/// For this many retries, a ping waits for all new voters, so that their seats are not left open.
const PATIENCE: u8 = 2;

/// A change of the members that this node carries out.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Reconfiguration {
    ticket: Ticket,
    target: QuorumSet,
    /// The joint epoch that this change will begin. Obsolete if another node changes the members
    /// first.
    pub(crate) joint: Members,
    /// What is left of [`PATIENCE`].
    patience: u8,
    /// The version of the register.
    expected: Expected,
    /// What this node has written to the register last.
    written: Bytes,
    /// How many keys of the current page are still being copied.
    unsettled: usize,
    /// How many keys have been copied in total.
    pub(crate) copied: u64,
    /// Where the next list begins. `None` if there are no more keys.
    after: Option<Bytes>,
    /// The highest floor that a member has listed. The final epoch hands it to the new voters, so
    /// that versions of removed keys keep growing.
    floor: u64,
}

impl Paxos {
    /// Replaces the voters. It ends with [`Event::Done`]: [`Outcome::Applied`] once the new voters
    /// decide alone, or [`Outcome::Differs`] if another node has changed the members at the same
    /// time.
    ///
    /// Start the new nodes with [`Config::joining`](crate::Config::joining) before. Nothing changes
    /// until a quorum of the new voters has answered, and until then, [`abandon`](Self::abandon)
    /// ends the change. Afterwards, the nodes that are no voters any more can be stopped. If this
    /// node stops before the end, call this again with the same voters on any node. A second call
    /// on this node takes over the change that is under way, and the first one ends with
    /// [`Outcome::Unknown`].
    ///
    /// # Errors
    ///
    /// If there are no voters or too many, this node has not joined, or another change is under
    /// way.
    pub fn change_members(
        &mut self,
        next: QuorumSet,
        now: Instant,
    ) -> Result<Ticket, MembersRefused> {
        self.note_time(now);
        if next.is_empty() {
            return Err(MembersRefused::Empty);
        }
        if self.members.epoch == 0 {
            return Err(Refused::NotJoined.into());
        }
        let under_way = self.reconfiguration.as_ref().map(|change| &change.target);
        let under_way = under_way.or(self.members.next.as_ref());
        if under_way.is_some_and(|target| *target != next) {
            let members = Box::new(self.members.clone());
            return Err(MembersRefused::Busy { members });
        }
        let joint = self
            .members
            .joint(next.clone())
            .map_err(|count| MembersRefused::TooMany { count })?;
        let ticket = self.next_ticket()?;
        if let Some(change) = &mut self.reconfiguration {
            // A retry takes over the running change.
            let earlier = core::mem::replace(&mut change.ticket, ticket);
            self.events.push_back(Event::Done {
                ticket: earlier,
                outcome: Outcome::Unknown,
            });
            return Ok(ticket);
        }
        self.reconfiguration = Some(Reconfiguration {
            ticket,
            target: next,
            joint,
            patience: if self.members.has_seats() {
                PATIENCE
            } else {
                0
            },
            expected: Expected::Missing,
            written: Bytes::new(),
            unsettled: 0,
            copied: 0,
            after: None,
            floor: 0,
        });
        self.read_members();
        self.settle();
        Ok(ticket)
    }

    fn read_members(&mut self) {
        self.submit(&MEMBERS, Asker::Members, Command::Load(Read::Newest));
    }

    /// Takes the next step of a change, after one of its operations has ended.
    ///
    /// Invariant: a quorum of the current epoch finds every chosen value. Joint quorums contain an
    /// old quorum, and the final epoch begins only when every key is on a new quorum.
    pub(crate) fn reconfigure(&mut self, outcome: Outcome) {
        let Some(change) = &mut self.reconfiguration else {
            return;
        };
        // While keys are being copied, every outcome belongs to a copy. Otherwise it belongs to the
        // register of the members.
        if change.unsettled > 0 {
            change.unsettled -= 1;
            change.copied += 1;
            if change.unsettled == 0 {
                self.list_or_finish();
            }
            return;
        }
        let cell = match outcome {
            Outcome::Found(cell) | Outcome::Differs(cell) => cell,
            Outcome::Applied(version) => Some(Cell {
                version,
                value: change.written.clone(),
            }),
            Outcome::Unknown => return self.read_members(),
        };
        // Adopt only members that the register has chosen, and write it only by compare-and-swap.
        // So two nodes never begin different epochs with the same number.
        let expected = self.follow_register(cell);
        let Some(change) = &mut self.reconfiguration else {
            return;
        };
        change.expected = expected;
        // The step follows from the members alone, so any node can resume a change.
        match &self.members.next {
            // The joint epoch has begun: copy all keys (step 4).
            Some(next) if *next == change.target => {
                change.after = Some(MEMBERS);
                self.list_or_finish();
            }
            Some(_) => self.end_reconfiguration(Outcome::Differs(None)),
            None if self.members.voters == change.target => {
                let version = Version(self.members.epoch);
                self.end_reconfiguration(Outcome::Applied(version));
            }
            None => match self.members.joint(change.target.clone()) {
                // At most some seats were bound in the meantime.
                Ok(joint) if joint.changes() <= change.joint.changes() => {
                    change.joint = joint;
                    self.submit(&MEMBERS, Asker::Members, Command::Ping);
                }
                // Another change has begun and ended.
                _ => self.end_reconfiguration(Outcome::Differs(None)),
            },
        }
    }

    /// Adopts the members that the register has chosen. Returns the condition for its next write.
    pub(crate) fn follow_register(&mut self, cell: Option<Cell>) -> Expected {
        let Some(cell) = cell else {
            return Expected::Missing;
        };
        match Members::decode_with_seats(cell.value) {
            Ok(members) => self.announce(members),
            Err(_) => self.ignored += 1,
        }
        Expected::Version(cell.version)
    }

    /// Counts a reply to the ping, and gives its disk an open seat in the joint epoch.
    pub(crate) fn handle_ping_reply(&mut self, from: NodeId, tag: Option<Tag>, ballot: Ballot) {
        if let Some(task) = self.tasks.get_mut(&MEMBERS)
            && task.attempt.ballot == ballot
            && let Some(Reconfiguration { joint, .. }) = &mut self.reconfiguration
            && let Some(at) = joint.position(from)
        {
            let is_empty = |tag: Tag| matches!(tag.standing, Standing::Empty | Standing::Backs(..));
            let own = self.disk.filter(|_| from == self.config.id);
            match (joint.seat(from), tag.map(|tag| tag.disk).or(own)) {
                (Some(seat), Some(disk)) if seat != disk => return,
                // An empty disk joins this cluster first. Otherwise another cluster could take it,
                // and leave the joint epoch without a quorum.
                _ if joint.has_seats() && tag.is_some_and(is_empty) => {
                    return self.introduce(from, MEMBERS, ballot);
                }
                (None, Some(disk)) if joint.has_seats() => joint.seats.disks.extend([(from, disk)]),
                // This voter has no tags, so it would vote without a seat.
                (None, None) if joint.has_seats() => return,
                _ => {}
            }
            task.attempt.heard.add(at);
            self.finish_ping();
        }
    }

    pub(crate) fn ping_again(&mut self) {
        if let Some(change) = &mut self.reconfiguration {
            change.patience = change.patience.saturating_sub(1);
        }
        self.ask_missing(&MEMBERS);
        self.finish_ping();
    }

    /// With a quorum of the old and of the new voters, writes the joint epoch (step 2).
    fn finish_ping(&mut self) {
        if let (Some(task), Some(change)) = (self.tasks.get(&MEMBERS), &self.reconfiguration) {
            let joint = change.joint.clone();
            let heard = task.attempt.heard;
            let mut joined = joint.joined().iter().enumerate();
            let has_all = joined.all(|(at, epoch)| *epoch < joint.epoch || heard.contains(at));
            if joint.is_quorum(heard) && (has_all || change.patience == 0) {
                self.leave(&MEMBERS);
                self.write_members(&joint);
            }
        }
    }

    /// Ends a change that has written nothing.
    pub(crate) fn abandon_reconfiguration(&mut self, ticket: Ticket) -> Option<Abandoned> {
        let change = self.reconfiguration.as_ref()?;
        if change.ticket != ticket || !change.written.is_empty() || self.members.next.is_some() {
            return None;
        }
        self.reconfiguration = None;
        self.leave(&MEMBERS);
        self.open -= 1;
        Some(Abandoned::NotDone)
    }

    fn end_reconfiguration(&mut self, outcome: Outcome) {
        if let Some(Reconfiguration { ticket, .. }) = self.reconfiguration.take() {
            self.events.push_back(Event::Done { ticket, outcome });
        }
    }

    fn write_members(&mut self, members: &Members) {
        if let Some(change) = &mut self.reconfiguration {
            change.written = members.encode_with_seats();
            let command = Command::Change {
                expected: change.expected,
                value: Some(change.written.clone()),
            };
            self.submit(&MEMBERS, Asker::Members, command);
        }
    }

    /// Lists the next page of keys, or writes the final epoch after the last page (step 5).
    fn list_or_finish(&mut self) {
        let Some(change) = &mut self.reconfiguration else {
            return;
        };
        // Another node has finished the change.
        if self.members.next.as_ref() != Some(&change.target) {
            return self.read_members();
        }
        if let Some(after) = change.after.take() {
            self.submit(&MEMBERS, Asker::Members, Command::List(after));
        } else {
            let last = self.members.last(change.floor);
            self.write_members(&last);
        }
    }

    /// A quorum has listed a page of keys: copies each of them.
    ///
    /// The union of the lists misses no chosen key. A key that was chosen in the old epoch is on a
    /// member of this quorum, and that member refused the old epoch before it listed its keys. A
    /// key that is chosen in the joint epoch is on a new quorum already.
    pub(crate) fn listed(&mut self, key: &Bytes) {
        let Some(task) = self.tasks.get_mut(key) else {
            return;
        };
        let Phase::Listing { listed, .. } = &mut task.attempt.phase else {
            return;
        };
        let Listed {
            keys,
            has_more,
            floor,
        } = core::mem::take(listed);
        self.leave(key);
        if let Some(change) = &mut self.reconfiguration {
            change.floor = change.floor.max(floor);
            change.after = keys.last().filter(|_| has_more).cloned();
            change.unsettled = keys.len();
            if keys.is_empty() {
                self.list_or_finish();
            }
        }
        for key in &keys {
            self.submit(key, Asker::Members, Command::Copy);
        }
    }

    /// Adopts newer members, and tells the old and the new ones.
    fn announce(&mut self, members: Members) {
        let mut all: Vec<_> = self.members.all().to_vec();
        all.extend(members.all());
        all.sort_unstable();
        all.dedup();
        if self.adopt(members) {
            for to in all {
                let body = Body::Members(Box::new(self.members.clone()));
                let key = MEMBERS;
                let ballot = Ballot::ZERO;
                self.gate
                    .send(Receipt::default(), to, Message::new(key, ballot, body));
            }
        }
    }

    /// Replaces the members if these are newer.
    pub(crate) fn adopt(&mut self, mut members: Members) -> bool {
        if self.disk.is_none() {
            members.strip();
        }
        // A node without tags passes on members without their seats and their id.
        if (members.epoch, members.has_seats()) <= (self.members.epoch, self.members.has_seats()) {
            return false;
        }
        members.seats.cluster = members.cluster().or_else(|| self.members.cluster());
        let only_binds =
            members.changes() == self.members.changes() && members.floor == self.members.floor;
        self.binding = None;
        self.has_new_members = true;
        self.events.push_back(Event::Members(members.clone()));
        self.members = members;
        // The members are written before the removals that follow from them. If a crash interrupts
        // those, `Paxos::new` repeats them.
        self.persist_members();
        self.raise_floor(self.members.floor);
        // Slots with only a promise would report an outdated floor, and their ballots have ended
        // with the epoch. But removing them can leave a write with an unknown outcome, which the
        // binding of a seat should not cause.
        if !only_binds {
            self.remove_promises();
        }
        self.remove_outdated();
        self.note_deletions();
        // Ballots of the old epoch are refused from now on, so restart every operation.
        let keys: Vec<Bytes> = self.tasks.keys().cloned().collect();
        for key in keys {
            match self.tasks.get(&key) {
                Some(task) if task.operation.asker == Asker::Removal => self.leave(&key),
                // Another node has begun a change first. `Unknown` makes this one read the register
                // again.
                Some(task) if task.attempt.phase == Phase::Pinging => {
                    self.end(&key, Outcome::Unknown);
                }
                _ => self.attempt(&key, false),
            }
        }
        true
    }

    /// Writes the members. Every answer waits for this write, so a restart with other initial
    /// members cannot change the quorum.
    pub(crate) fn persist_members(&mut self) {
        let members = Record::Members(Box::new(self.members.clone()));
        self.members_written = self.gate.write(members);
    }

    /// Removes what this node holds from before it joined, or everything if it is no voter any
    /// more. The others may have deleted these keys since.
    pub(crate) fn remove_outdated(&mut self) {
        let position = self.members.position(self.config.id);
        let joined = position.and_then(|at| self.members.joined().get(at));
        let joined = joined.copied().unwrap_or(u64::MAX);
        self.remove_if(|slot| slot.promised.epoch < joined);
    }
}
