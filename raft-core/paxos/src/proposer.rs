//! The proposer: reads and changes of a key (Rystsov, "CASPaxos", §2.2).
//!
//! | phase | asks the members | with the answers of a quorum |
//! |---|---|---|
//! | querying | what they hold | ends a read, if the answers agree |
//! | preparing | for a promise | proposes its own change, or the newest accepted one |
//! | proposing | to accept that change | ends the operation: the change is chosen |
//!
//! If a member refuses, the proposer backs off and starts again in a higher round. The backoff
//! grows while no proposer wins.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::collections::btree_map::Entry;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_clocks::internal::nanos;
use quorate_transport::Receipt;

use crate::acceptor::Slot;
use crate::members::MemberSet;
use crate::reconfigure::NO_EPOCH;
use crate::task::{Answers, Asker, Attempt, Command, Duel, Operation, Phase, Task};
use crate::{Ballot, Body, Change, Event, Listed, Message, Outcome, Paxos, Read};

/// The longest wait after a refusal, in multiples of `retry_interval`.
const MAX_BACKOFF: u32 = 8;

impl Paxos {
    /// Begins an operation, or queues it behind the others of this node on the key.
    pub(crate) fn submit(&mut self, key: &Bytes, asker: Asker, command: Command) {
        let operation = Operation {
            asker,
            command,
            proposed: None,
            duel: Duel::NONE,
        };
        match self.tasks.get_mut(key) {
            Some(task) if task.operation.asker != Asker::Removal => {
                task.waiting.push_back(operation);
            }
            _ => self.begin(key, operation),
        }
    }

    /// Begins an operation, in place of the current one on this key.
    pub(crate) fn begin(&mut self, key: &Bytes, operation: Operation) {
        match self.tasks.entry(key.clone()) {
            Entry::Occupied(task) => task.into_mut().operation = operation,
            Entry::Vacant(place) => {
                place.insert(Task {
                    operation,
                    waiting: VecDeque::new(),
                    attempt: Attempt::default(),
                });
            }
        }
        self.attempt(key, true);
    }

    /// Backs off before the next attempt.
    fn back_off(&mut self, key: &Bytes) {
        let wait = self.backoff(Duration::ZERO);
        if let Some(task) = self.tasks.get_mut(key) {
            task.attempt.ballot = Ballot::ZERO;
            task.attempt.phase = Phase::Resting;
        }
        self.set_due(key, wait);
    }

    /// A random time of at most one round trip, or as long as the `duel` has lasted. Without a
    /// duel, longer times would make everybody slower, also the winners.
    fn backoff(&mut self, duel: Duration) -> Duration {
        Duration::from_nanos(self.random.below(nanos(self.round_trip.max(duel))) + 1)
    }

    /// Begins the next attempt of an operation, with the cheapest question that can end it.
    /// `is_new` says that the operation has had no attempt.
    pub(crate) fn attempt(&mut self, key: &Bytes, is_new: bool) {
        let Some(task) = self.tasks.get_mut(key) else {
            return;
        };
        let operation = &mut task.operation;
        let epoch = self.members.epoch;
        let mut slot = match operation.command {
            // These commands always query, whatever this node holds.
            Command::Load(Read::Newest) | Command::List(_) => None,
            _ => self.slots.get_mut(key),
        };
        // This node has refused other proposers since its last change. Back off once, so that a
        // busy writer cannot starve them.
        if is_new
            && matches!(operation.command, Command::Change { .. })
            && let Some(slot) = &mut slot
            && core::mem::take(&mut slot.is_contended)
        {
            return self.back_off(key);
        }
        let version = slot.as_ref().and_then(|slot| slot.version());
        // Promises end with their epoch.
        let slot = slot.filter(|slot| slot.promised.epoch == epoch);
        let is_first = operation.proposed.is_none();
        let (ballot, phase) = match (&operation.command, slot) {
            (Command::Load(Read::Newest), _) => (None, Phase::Querying(Answers::default())),
            (Command::List(after), _) => {
                let after = after.clone();
                let listed = Listed::default();
                (None, Phase::Listing { after, listed })
            }
            // Another node may be copying the key, too. A query does not interrupt that node, and
            // its answers wait until the promises to that node are durable.
            (Command::Copy, slot) if slot.is_some() || task.attempt.is_refused => {
                (None, Phase::Querying(Answers::default()))
            }
            (Command::Ping, _) => {
                let ballot = Ballot {
                    epoch: NO_EPOCH,
                    round: self.round,
                    node: self.config.id,
                    life: self.incarnation,
                };
                (Some(ballot), Phase::Pinging)
            }
            // The comparison will probably fail. A query confirms that without a write, and without
            // interrupting other proposers.
            (Command::Change { expected, .. }, _) if is_first && !expected.fits(version) => {
                (None, Phase::Querying(Answers::default()))
            }
            // The one-round write (CASPaxos, §2.2.1). A quorum promised this ballot when it
            // accepted this node's last change, so phase 1 is done and `slot.change` is its result.
            // The arm above has compared the version. If another proposer has prepared since, the
            // two quorums overlap, and this ballot cannot be chosen.
            (Command::Change { value, .. }, Some(slot)) if is_first && slot.is_prepared => {
                // A ballot carries only one value, so use it only once.
                slot.is_prepared = false;
                let ballot = slot.promised;
                let and_next = value.is_some() && !slot.is_contended;
                let change = Change::new(ballot, value.clone());
                operation.proposed = Some(ballot);
                (Some(ballot), Phase::Proposing { change, and_next })
            }
            // Propose the deletion again in its own ballot. That is safe because the value is the
            // same, and it skips phase 1 unless a member has promised a higher ballot.
            (Command::Load(Read::Settled), Some(slot))
                if operation.asker == Asker::Removal
                    && !task.attempt.is_refused
                    && slot.promised == slot.change.accepted =>
            {
                let change = slot.change.clone();
                let and_next = false;
                (Some(slot.promised), Phase::Proposing { change, and_next })
            }
            _ => (None, Phase::Preparing(Answers::default())),
        };
        let ballot = ballot.unwrap_or_else(|| self.next_ballot());
        self.ask(key, ballot, phase);
    }

    fn begin_preparing(&mut self, key: &Bytes) {
        let ballot = self.next_ballot();
        self.ask(key, ballot, Phase::Preparing(Answers::default()));
    }

    /// The round need not be durable: the incarnation keeps ballots unique across restarts.
    fn next_ballot(&mut self) -> Ballot {
        self.round = self.round.saturating_add(1);
        Ballot {
            epoch: self.members.epoch,
            round: self.round,
            node: self.config.id,
            life: self.incarnation,
        }
    }

    /// Begins a phase, and sends its question to all members.
    pub(crate) fn ask(&mut self, key: &Bytes, ballot: Ballot, phase: Phase) {
        if let Some(task) = self.tasks.get_mut(key) {
            task.attempt.ballot = ballot;
            task.attempt.phase = phase;
            task.attempt.heard = MemberSet::default();
            task.attempt.is_refused = false;
        }
        self.ask_missing(key);
    }

    /// Sends the question to the members that have not answered.
    pub(crate) fn ask_missing(&mut self, key: &Bytes) {
        if let Some(task) = self.tasks.get_mut(key) {
            let attempt = &mut task.attempt;
            attempt.sent_at = self.now;
            let joint = self.reconfiguration.as_ref().map(|change| &change.joint);
            let asked = attempt.phase.asked(&self.members, joint);
            for (at, &to) in asked.all().iter().enumerate() {
                if attempt.heard.contains(at) {
                    continue;
                }
                if let Some(body) = attempt.phase.question() {
                    let key = key.clone();
                    let ballot = attempt.ballot;
                    self.gate
                        .send(Receipt::default(), to, Message::new(key, ballot, body));
                }
            }
        }
        self.set_due(key, self.config.retry_interval);
    }

    fn set_due(&mut self, key: &Bytes, wait: Duration) {
        if let Some(task) = self.tasks.get_mut(key) {
            let due = self.now.saturating_add(wait);
            let before = core::mem::replace(&mut task.attempt.due, due);
            let mut timer = (before, key.clone());
            self.timers.remove(&timer);
            timer.0 = due;
            self.timers.insert(timer);
            debug_assert!(self.timers.len() <= self.tasks.len());
        }
    }

    /// Handles an answer to the current attempt on a key. Answers with another ballot are late, and
    /// say nothing about this attempt.
    pub(crate) fn handle_answer(
        &mut self,
        from: NodeId,
        key: &Bytes,
        ballot: Ballot,
        answer: Body,
    ) {
        let at = self.members.position(from);
        let task = self.tasks.get_mut(key);
        let task = task.filter(|task| task.attempt.ballot == ballot);
        let (Some(at), Some(task)) = (at, task) else {
            return;
        };
        let attempt = &mut task.attempt;
        match (&mut attempt.phase, answer) {
            // Count members, not messages: a message may arrive twice.
            _ if attempt.heard.contains(at) => return,
            (_, Body::Refused(higher)) => return self.refused(from, key, higher),
            (Phase::Querying(answers), Body::Answer(held))
            | (Phase::Preparing(answers), Body::Promise(held)) => answers.add(at, held),
            (Phase::Listing { listed, .. }, Body::Listed(more)) => listed.merge(*more),
            (Phase::Proposing { .. }, Body::Accepted) | (Phase::Forgetting, Body::Forgotten) => {}
            _ => return,
        }
        attempt.heard.add(at);
        let heard = attempt.heard;
        if !self.members.is_quorum(heard) {
            return;
        }
        let took = self.now.since(attempt.sent_at);
        self.round_trip = took.min(self.config.retry_interval);
        match attempt.phase {
            Phase::Querying(_) => self.queried(key, heard),
            Phase::Preparing(_) => self.prepared(key),
            Phase::Proposing { .. } => self.accepted(key, ballot, heard),
            Phase::Forgetting => self.forgotten(key, heard),
            Phase::Listing { .. } => self.listed(key),
            Phase::Resting | Phase::Pinging => {}
        }
    }

    /// Schedules a new attempt after a backoff. Until then the current attempt stays open, because
    /// the other members may still form a quorum.
    fn refused(&mut self, from: NodeId, key: &Bytes, higher: Ballot) {
        let is_sane = self.note_round(higher.round);
        let Some(task) = self.tasks.get_mut(key).filter(|_| is_sane) else {
            return;
        };
        if !core::mem::replace(&mut task.attempt.is_refused, true) {
            // This node refuses its own ballot at once, which says nothing about the network.
            if from != self.config.id {
                let took = self.now.since(task.attempt.sent_at);
                self.round_trip = took.min(self.config.retry_interval);
            }
            let duel = &mut task.operation.duel;
            if let Some(slot) = self.slots.get(key) {
                duel.note_accepted(slot.change.accepted);
            }
            // With slow disks, a round trip is too short for another node to finish.
            let longest = self.config.retry_interval.saturating_mul(MAX_BACKOFF);
            let lasted = duel.note_refusal(self.now).min(longest);
            let wait = self.backoff(lasted);
            self.set_due(key, wait);
        }
    }

    /// A quorum has answered a query.
    fn queried(&mut self, key: &Bytes, heard: MemberSet) {
        let Some(task) = self.tasks.get_mut(key) else {
            return;
        };
        let Phase::Querying(answers) = &task.attempt.phase else {
            return;
        };
        let is_copy = task.operation.command == Command::Copy;
        // A change that a quorum has accepted in one ballot is chosen. Every change that was chosen
        // before the query began is on a member of that quorum, so none is newer, and the read
        // needs no write. The highest answer alone proves nothing: it may never be chosen. A copy
        // also needs that quorum in the current epoch.
        let settled = answers.settled(&self.members);
        match settled.filter(|change| !is_copy || change.accepted.epoch == self.members.epoch) {
            Some(newest) => {
                let version = newest.value.as_ref().map(|_| newest.version());
                match &task.operation.command {
                    Command::Change { expected, .. } if expected.fits(version) => {
                        self.begin_preparing(key);
                    }
                    _ => {
                        let outcome = task.operation.outcome(newest);
                        self.end(key, outcome);
                    }
                }
            }
            None if self.members.is_all(heard) && !is_copy => self.begin_preparing(key),
            // Some are behind, or a change is under way. The missing answers may settle it, and
            // another node may finish its copy.
            None => {
                let wait = self.round_trip.max(Duration::from_nanos(1));
                self.set_due(key, wait);
            }
        }
    }

    /// Phase 1 is complete: chooses what to propose ("Paxos Made Simple", §2.2, phase 2a).
    ///
    /// Any chosen change is on a member of the quorum that has promised, and a lower ballot can
    /// still be chosen only if one of these members has accepted it. So the answer with the highest
    /// ballot is the state to build on: every proposal is either that change again, or its direct
    /// successor.
    fn prepared(&mut self, key: &Bytes) {
        let Some(task) = self.tasks.get_mut(key) else {
            return;
        };
        let Phase::Preparing(answers) = &task.attempt.phase else {
            return;
        };
        let operation = &mut task.operation;
        let ballot = task.attempt.ballot;
        debug_assert!(self.members.is_quorum(task.attempt.heard));
        debug_assert!(ballot.node == self.config.id && ballot.life == self.incarnation);
        let newest = answers.highest();
        let is_own = operation.is_own(newest);
        operation.duel.note_accepted(newest.accepted);
        // An operation must not apply twice. If an earlier attempt has proposed it, another node
        // may have finished it and then overwritten it. Registers keep no history, so the outcome
        // is then unknown.
        let may_have_happened = |first: Ballot| {
            // Versions grow, so only a change with a higher round can be a successor. An origin
            // without an epoch is a floor: the key may have been written and removed up to and
            // including that round.
            let is_floor = newest.origin.epoch == 0;
            newest.origin.round > first.round || is_floor && newest.origin.round == first.round
        };
        if !is_own && operation.proposed.is_some_and(may_have_happened) {
            return self.end(key, Outcome::Unknown);
        }
        let version = newest.value.as_ref().map(|_| newest.version());
        let change = match &operation.command {
            // The comparison holds: propose the new value.
            Command::Change { expected, value } if !is_own && expected.fits(version) => {
                if newest.origin.round >= ballot.round {
                    // The round becomes the version, which must grow. Ballots order by epoch first,
                    // so a higher ballot can have a lower round.
                    self.round = self.round.max(newest.origin.round);
                    return self.begin_preparing(key);
                }
                operation.proposed.get_or_insert(ballot);
                Change::new(ballot, value.clone())
            }
            // The newest change is chosen already, so phase 2 can be skipped. The exception is an
            // operation whose own earlier proposal may still be on some member: only a higher
            // accepted ballot keeps that one from being chosen later.
            Command::Change { .. } | Command::Load(Read::Newest)
                if answers.is_settled(&self.members)
                    && (is_own || operation.proposed.is_none()) =>
            {
                let outcome = operation.outcome(newest);
                return self.end(key, outcome);
            }
            Command::Copy
                if answers.is_settled(&self.members) && newest.accepted.epoch == ballot.epoch =>
            {
                let outcome = operation.outcome(newest);
                return self.end(key, outcome);
            }
            // Propose the newest change again, with its origin and so its version. It may be this
            // operation's own. Once it is chosen in this ballot, no older proposal can win.
            _ => Change {
                accepted: ballot,
                ..newest.clone()
            },
        };
        // A node that writes a key twice in a row is likely to write it again, so ask for the next
        // promise too. Under contention, that promise would only refuse other proposers.
        let is_alone = |slot: &Slot| !slot.is_contended;
        let and_next = change.origin == ballot
            && change.value.is_some()
            && newest.accepted.node == self.config.id
            && self.slots.get(key).is_some_and(is_alone);
        self.ask(key, ballot, Phase::Proposing { change, and_next });
    }

    /// Phase 2 is complete: a quorum has accepted the change, so it is chosen.
    fn accepted(&mut self, key: &Bytes, ballot: Ballot, heard: MemberSet) {
        let removes = self.removes();
        let Some(task) = self.tasks.get_mut(key) else {
            return;
        };
        let Phase::Proposing { change, and_next } = &task.attempt.phase else {
            return;
        };
        debug_assert!(self.members.is_quorum(heard));
        debug_assert_eq!(change.accepted, ballot);
        // The quorum has also promised the next ballot. The one-round write takes that ballot and
        // the current version from this node's own slot, so the slot must hold exactly this vote.
        if *and_next
            && let Some(slot) = self.slots.get_mut(key)
            && slot.change.accepted == ballot
            && slot.promised == ballot.next()
        {
            slot.is_prepared = true;
        }
        let outcome = task.operation.outcome(change);
        if change.value.is_none() && task.waiting.is_empty() && removes {
            // The caller gets its answer now. The task goes on as a removal, and waits until *all*
            // members hold the deletion: one that missed it could bring the old value back.
            let operation = core::mem::replace(&mut task.operation, Operation::REMOVAL);
            self.tell(operation.asker, outcome);
            if self.members.is_all(heard) {
                self.begin_forgetting(key);
            }
        } else {
            self.end(key, outcome);
        }
    }

    /// Ends the operation, and begins the next one on the key.
    pub(crate) fn end(&mut self, key: &Bytes, outcome: Outcome) {
        let Some(task) = self.tasks.get_mut(key) else {
            return;
        };
        let asker = task.operation.asker;
        let next = task.waiting.pop_front();
        self.tell(asker, outcome);
        match next {
            Some(operation) => self.begin(key, operation),
            None => self.leave(key),
        }
    }

    /// Ends the work on a key.
    pub(crate) fn leave(&mut self, key: &Bytes) {
        if let Some(task) = self.tasks.remove(key) {
            self.timers.remove(&(task.attempt.due, key.clone()));
        }
    }

    fn tell(&mut self, asker: Asker, outcome: Outcome) {
        match asker {
            Asker::Caller(ticket) => self.events.push_back(Event::Done { ticket, outcome }),
            Asker::Members | Asker::Seats => self.reports.push_back((asker, outcome)),
            Asker::Removal => {}
        }
    }

    /// Handles an attempt that has timed out.
    pub(crate) fn expire(&mut self, key: &Bytes) {
        let Some(task) = self.tasks.get(key) else {
            return;
        };
        let attempt = &task.attempt;
        let is_deleted = || self.slots.get(key).is_some_and(Slot::is_deleted);
        match attempt.phase {
            // Give up a removal for now if a member is down; `remove_deleted` retries it. Also give
            // up if the key is no longer a deletion here.
            _ if task.operation.asker == Asker::Removal
                && !(attempt.is_refused && is_deleted()) =>
            {
                self.leave(key);
            }
            // The answers disagree, so settle the key with both phases.
            Phase::Querying(_) if self.members.is_quorum(attempt.heard) => {
                self.begin_preparing(key);
            }
            _ if attempt.is_refused => self.attempt(key, false),
            Phase::Resting => self.attempt(key, false),
            Phase::Pinging => self.ping_again(),
            _ => self.ask_missing(key),
        }
    }

    /// Handles `Behind`: sends the current members, and repeats the request.
    pub(crate) fn introduce(&mut self, to: NodeId, key: Bytes, ballot: Ballot) {
        let members = Body::Members(Box::new(self.members.clone()));
        let question = self
            .tasks
            .get(&key)
            .filter(|task| task.attempt.ballot == ballot);
        let question = question.and_then(|task| task.attempt.phase.question());
        // No register holds a charter, so a crash of its author must not lose it after it is sent.
        let after = self.disk.map(|_| self.members_written).unwrap_or_default();
        for body in [Some(members), question].into_iter().flatten() {
            let key = key.clone();
            self.gate.send(after, to, Message::new(key, ballot, body));
        }
    }
}
