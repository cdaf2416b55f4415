//! A node: the core, its disk, and the threads that a script controls.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    Cause, Entry, Event, HeartbeatReply, Index, Leadership, Membership, Message, Payload, Persist,
    Position, Raft, Role, Snapshot, Term, VoteReply,
};
use quorate_transport::Write;

use super::shown::Field;

/// One tick of a script.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// Longer than any election timeout. It moves a clock where a script does not count ticks.
const AGES: Duration = Duration::from_secs(10_000);

/// Work for the thread that writes.
#[derive(Default)]
pub(crate) struct Append {
    writes: Vec<Write<Persist>>,
    /// Messages to send when the write is done.
    answers: Vec<(u64, Message)>,
    /// Votes for this node, which count together with its own.
    votes: Vec<(u64, Message)>,
}

impl Append {
    /// Whether it writes at most a term and a vote.
    fn is_light(&self) -> bool {
        let mut writes = self.writes.iter();
        writes.all(|write| write.what.entries.is_empty() && write.what.snapshot.is_none())
    }
}

pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) raft: Raft,
    pub(crate) now: Instant,
    pub(crate) asks_first: bool,
    pub(crate) checks_quorum: bool,
    pub(crate) is_async: bool,
    pub(crate) steps_down: bool,
    pub(crate) keeps_leader: bool,
    /// The node does not answer requests for snapshots.
    pub(crate) withholds: bool,
    pub(crate) content: String,
    /// The log on the disk: the entry before it, and its entries.
    pub(crate) start: u64,
    pub(crate) entries: Vec<Entry>,
    pub(crate) appends: VecDeque<Append>,
    /// The commit index that was last sent to the thread that writes.
    pub(crate) told_commit: Index,
    pub(crate) applies: VecDeque<u64>,
    pub(crate) applied: u64,
    /// Ticks since the last message from a leader, and the number of ticks after which the node
    /// stands for election.
    pub(crate) elapsed: u64,
    pub(crate) patience: u64,
    /// The term in which it was removed while it led.
    pub(crate) retired: Option<Term>,
    /// A removed leader names its successor.
    pub(crate) hands_over: bool,
    /// Impossible membership changes are shown as if they had been made.
    pub(crate) takes_any_change: bool,
    pub(crate) reads: Vec<String>,
}

impl Node {
    /// Handles the outputs of the core: writes, messages, and entries to apply. Returns the
    /// messages, and whether there was any output.
    pub(crate) fn process(&mut self) -> (Vec<(u64, Message)>, bool) {
        let mut busy = false;
        let mut messages = Vec::new();
        let mut receipt = None;
        let mut append = Append::default();
        while let Some(write) = self.raft.poll_write() {
            let write = Write {
                receipt: write.receipt,
                what: crate::common::of_log(&write.what).clone(),
            };
            busy = true;
            if self.is_async {
                append.writes.push(write);
            } else {
                receipt = Some(write.receipt);
                self.store(write.what);
            }
        }
        // A term and a vote are written at once, so that a candidate requests votes immediately.
        if append.is_light() && self.appends.iter().all(Append::is_light) {
            receipt = receipt.or_else(|| append.writes.last().map(|write| write.receipt));
        }
        self.transmit(&mut messages);
        if let Some(receipt) = receipt {
            self.raft.handle_written(receipt, self.now);
        }
        while let Some(event) = self.raft.poll_event() {
            busy = true;
            self.take(event);
        }
        self.transmit(&mut messages);
        // Answers come last.
        messages.sort_by_key(|(_, message)| is_answer(message));
        if self.is_async {
            let first = messages.partition_point(|(_, message)| !is_answer(message));
            append.answers = messages.split_off(first);
            let commit = self.raft.status().commit;
            let is_news = std::mem::replace(&mut self.told_commit, commit) != commit;
            if is_news || !append.writes.is_empty() || !append.answers.is_empty() {
                busy = true;
                self.appends.push_back(append);
            }
        }
        busy |= !messages.is_empty();
        (messages, busy)
    }

    pub(crate) fn transmit(&mut self, messages: &mut Vec<(u64, Message)>) {
        while let Some(transmit) = self.raft.poll_transmit() {
            let is_hidden = match transmit.message {
                // It has requested no votes, see `campaign`.
                Message::PreVote(_) => !self.asks_first,
                // The other library has no such message.
                Message::LeaseSetting(_) => true,
                // In the other library, a node that hears a leader does not answer those who do
                // not.
                Message::VoteReply(reply) | Message::PreVoteReply(reply) => {
                    let hears = self.elapsed < 3 && self.raft.leader().is_some();
                    let is_newer = reply.asked > self.raft.term();
                    self.checks_quorum && hears && is_newer && !reply.granted
                }
                // The successor of a removed leader waits for its timeout.
                Message::TimeoutNow(_) => self.raft.role() != Role::Leader && !self.hands_over,
                _ => false,
            };
            if !is_hidden {
                messages.push((transmit.to.0, transmit.message));
            }
        }
    }

    fn store(&mut self, what: Persist) {
        if let Some(snapshot) = what.snapshot {
            self.start = snapshot.position.index.0;
            self.entries.clear();
        }
        if let Some(first) = what.entries.first() {
            let from = first.position.index;
            self.entries.retain(|entry| entry.position.index < from);
        }
        self.entries.extend(what.entries);
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Committed { entries } => {
                let last = entries.last().map(|last| last.position.index.0);
                if self.is_async {
                    self.applies.extend(last);
                } else {
                    self.applied = last.unwrap_or(self.applied);
                }
            }
            Event::Restore { snapshot } => {
                self.applied = snapshot.position.index.0;
                self.content = String::from_utf8_lossy(&snapshot.data).into_owned();
            }
            Event::Load { from, to, .. } => {
                let wanted = |entry: &&Entry| (from..=to).contains(&entry.position.index);
                let entries = self.entries.iter().filter(wanted).cloned().collect();
                self.raft.provide_entries(from, entries, self.now);
            }
            Event::SnapshotWanted { to } => {
                let snapshot = self.snapshot().filter(|_| !self.withholds);
                self.raft.provide_snapshot(to, snapshot, self.now);
            }
            Event::RoleChanged {
                cause: Cause::Removed,
                term,
                ..
            } if !self.steps_down => self.retired = Some(term),
            Event::ReadReady { index, .. } => self.reads.push(format!("ready at {index}")),
            Event::ReadLost { .. } => self.reads.push("lost".to_owned()),
            _ => {}
        }
    }

    /// The state of the application after all applied entries.
    pub(crate) fn snapshot(&self) -> Option<Snapshot> {
        let index = Index(self.applied);
        let data = format!("{} up to {index}", self.content);
        Some(Snapshot {
            position: self.raft.position_at(index)?,
            membership: self.raft.membership_at(index)?.clone(),
            data: Bytes::from(data),
        })
    }

    /// Completes one append of the writing thread, and returns the messages that waited for it.
    /// `None` if no append waits.
    pub(crate) fn process_append(&mut self) -> Option<Vec<(u64, Message)>> {
        let append = self.appends.pop_front()?;
        for write in append.writes {
            self.store(write.what);
            self.raft.handle_written(write.receipt, self.now);
        }
        let mut messages = append.answers;
        for (from, vote) in append.votes {
            messages.extend(self.receive(from, vote).map(|answer| (from, answer)));
        }
        // A leader's appends are sent when the leader itself is processed.
        if self.raft.role() != Role::Leader {
            self.transmit(&mut messages);
        }
        Some(messages)
    }

    /// Runs one piece of work of the thread that applies.
    pub(crate) fn process_apply(&mut self) -> bool {
        let done = self.applies.pop_front();
        self.applied = done.unwrap_or(self.applied).max(self.applied);
        done.is_some()
    }

    /// Lets time pass if a promise or the wait after a start binds this node. The other library has
    /// neither.
    pub(crate) fn outlive_promises(&mut self) {
        if self.raft.role() != Role::Leader && !self.raft.clone().forget_leader(self.now) {
            self.now = self.now + AGES;
        }
    }

    pub(crate) fn campaign(&mut self) -> Result<(), String> {
        self.outlive_promises();
        let asked = self.raft.campaign(self.now);
        asked.map_err(|error| error.to_string())?;
        self.elapsed = 0;
        // Without pre-votes, the node continues as if all had been granted.
        if !self.asks_first {
            let term = self.raft.term().next();
            let members = self.raft.membership().members().to_vec();
            for from in members.into_iter().filter(|from| from.0 != self.id) {
                if self.raft.role() != Role::PreCandidate {
                    break;
                }
                let yes = VoteReply {
                    term,
                    asked: term,
                    granted: true,
                };
                let yes = Message::PreVoteReply(yes);
                self.raft.handle_message(from, yes, self.now);
            }
        }
        Ok(())
    }

    pub(crate) fn tick(&mut self) {
        self.now = self.now + TICK;
        if self.raft.role() == Role::Leader {
            self.raft.handle_timeout(self.now);
            self.elapsed = 0;
            return;
        }
        self.elapsed += 1;
        if self.elapsed >= self.patience {
            self.elapsed = 0;
            // A node that cannot lead does not stand for election.
            let _ = self.campaign();
        }
    }

    /// Handles a message. Returns the answer if the core does not give it.
    pub(crate) fn receive(&mut self, from: u64, message: Message) -> Option<Message> {
        let term = self.raft.term();
        if self.is_beneath(&message) {
            return None;
        }
        // Its own vote is not on the disk.
        if let (Message::VoteReply(_), Role::Candidate, Some(append)) =
            (&message, self.raft.role(), self.appends.back_mut())
        {
            append.votes.push((from, message));
            return None;
        }
        // A candidate, or a node that has forgotten its leader, votes for others.
        let is_free = !self.checks_quorum || self.elapsed >= 3 || self.raft.leader().is_none();
        match &message {
            Message::PreVote(request) if is_free && request.term > term => {
                if self.raft.role() == Role::Leader && request.last >= self.raft.status().last {
                    return Some(Message::PreVoteReply(VoteReply {
                        term: request.term,
                        asked: request.term,
                        granted: true,
                    }));
                }
                if self.raft.role() != Role::Leader {
                    self.now = self.now + AGES;
                }
            }
            Message::Vote(request) if is_free && request.term > term => {
                self.now = self.now + AGES;
                if self.raft.role() == Role::Leader {
                    self.raft.handle_timeout(self.now);
                }
            }
            _ => {}
        }
        let is_word = matches!(
            message,
            Message::Append(_)
                | Message::Commit(_)
                | Message::Heartbeat(_)
                | Message::SnapshotChunk(_)
        );
        // The core answers once the new term is durable, which is after the entries that wait.
        let is_writing = !self.appends.iter().all(Append::is_light);
        let early = match &message {
            Message::Heartbeat(heartbeat) if heartbeat.term > term && is_writing => {
                Some(Message::HeartbeatReply(HeartbeatReply {
                    term: heartbeat.term,
                    round: heartbeat.round,
                    mark: 0,
                }))
            }
            _ => None,
        };
        // An answer without progress shows a loss only if it comes again later.
        let again = matches!(message, Message::HeartbeatReply(_)).then(|| message.clone());
        self.raft.handle_message(NodeId(from), message, self.now);
        if let Some(again) = again {
            self.now = self.now + TICK / 100;
            self.raft.handle_message(NodeId(from), again, self.now);
        }
        let is_word = is_word && self.raft.leader() == Some(NodeId(from));
        if is_word || self.raft.term() != term {
            self.elapsed = 0;
        }
        early
    }

    /// Whether a message is from an earlier term, and the other library would ignore it.
    fn is_beneath(&self, message: &Message) -> bool {
        let is_plain = !self.checks_quorum && !self.asks_first;
        let (term, is_ignored) = match message {
            Message::Append(append) => (append.term, is_plain),
            Message::Commit(commit) => (commit.term, is_plain),
            Message::Heartbeat(heartbeat) => (heartbeat.term, is_plain),
            Message::SnapshotChunk(chunk) => (chunk.term, true),
            Message::Vote(request) => (request.term, true),
            _ => return false,
        };
        is_ignored && term < self.raft.term()
    }

    /// The state as `raft-state` prints it.
    pub(crate) fn state(&self) -> String {
        let (role, leader) = self.role_and_leader();
        let voter = if self.votes() { "Voter" } else { "Non-Voter" };
        let id = self.id;
        let term = self.raft.term().0;
        format!("{id}: {role} ({voter}) Term:{term} Lead:{leader}\n")
    }

    /// A value as the other library prints it.
    pub(crate) fn value(&self, field: Field) -> String {
        let status = self.raft.status();
        let (role, leader) = self.role_and_leader();
        match field {
            Field::Role => role.to_owned(),
            Field::Term => status.term.0.to_string(),
            Field::Leader => leader.to_string(),
            Field::Commit => status.commit.0.to_string(),
            Field::Match(id) if id == self.id => status.durable.0.to_string(),
            Field::Match(id) => {
                let peer = status.peers.iter().find(|peer| peer.id.0 == id);
                peer.map_or_else(|| "unknown".to_owned(), |peer| peer.matched.0.to_string())
            }
        }
    }

    fn role_and_leader(&self) -> (&'static str, u64) {
        let raft = &self.raft;
        let retired = self.retired == Some(raft.term()) && raft.role() == Role::Follower;
        let has_stepped_down = self.steps_down && self.is_out();
        let role = match raft.role() {
            _ if retired => "StateLeader",
            _ if has_stepped_down => "StateFollower",
            _ if self.has_lost() => "StateFollower",
            Role::Follower => "StateFollower",
            Role::PreCandidate => "StatePreCandidate",
            Role::Candidate => "StateCandidate",
            Role::Leader => "StateLeader",
        };
        let leader = raft.leader().filter(|_| !has_stepped_down);
        let leader = leader.map_or(0, |leader| leader.0);
        (role, if retired { self.id } else { leader })
    }

    /// Whether too many members have refused for this candidate to win.
    fn has_lost(&self) -> bool {
        match self.raft.explain(self.now).leadership {
            Leadership::Standing { refused, .. } => !self
                .raft
                .membership()
                .is_quorum(|id| !refused.contains(&id)),
            _ => false,
        }
    }

    /// Whether it is a voter in the applied membership.
    fn votes(&self) -> bool {
        self.members().is_voter(NodeId(self.id))
    }

    /// Whether it leads although it was removed, or demoted where such a leader steps down. It then
    /// accepts no proposals.
    pub(crate) fn is_out(&self) -> bool {
        let me = NodeId(self.id);
        let members = self.members();
        let stays = if self.steps_down {
            members.is_voter(me)
        } else {
            members.contains(me)
        };
        // A leader that transfers its leadership is shown as it is.
        self.raft.role() == Role::Leader && !stays && !self.hands_over
    }

    /// The applied membership. On a leader, the newest one as soon as the members before would have
    /// committed it.
    fn members(&self) -> Membership {
        let me = NodeId(self.id);
        let status = self.raft.status();
        let newest = status.membership_index;
        let held = |id: NodeId| {
            let peer = status.peers.iter().find(|peer| peer.id == id);
            peer.map_or(Index::ZERO, |peer| peer.matched)
        };
        let before = self.raft.membership_at(newest.prev());
        let committed = before.and_then(|before| {
            before.reached(|id| if id == me { status.durable } else { held(id) })
        });
        if status.role == Role::Leader && committed.is_some_and(|index| index >= newest) {
            return status.membership;
        }
        let members = self.raft.membership_at(status.commit);
        members.cloned().unwrap_or(status.membership)
    }

    /// The log on the disk as `raft-log` prints it.
    pub(crate) fn log(&self, changes: &BTreeMap<Position, String>) -> String {
        let first = self.start + 1;
        if self.entries.is_empty() {
            let last = self.start;
            return format!("log is empty: first index={first}, last index={last}\n");
        }
        let line = |entry: &Entry| {
            let Position { term, index } = entry.position;
            let what = match (changes.get(&entry.position), &entry.payload) {
                (Some(text), _) => text.clone(),
                (None, Payload::Empty) => "EntryNormal \"\"".to_owned(),
                (None, Payload::Command(command)) => {
                    format!("EntryNormal {:?}", String::from_utf8_lossy(command))
                }
                (None, _) => "EntryConfChangeV2".to_owned(),
            };
            format!("{}/{} {what}\n", term.0, index.0)
        };
        self.entries.iter().map(line).collect()
    }
}

/// Whether a message depends on the disk.
const fn is_answer(message: &Message) -> bool {
    matches!(
        message,
        Message::AppendReply(_)
            | Message::SnapshotReply(_)
            | Message::VoteReply(_)
            | Message::PreVoteReply(_)
    )
}
