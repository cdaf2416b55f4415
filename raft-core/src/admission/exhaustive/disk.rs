//! One disk, with the real core on it.

use std::format;
use std::string::String;
use std::vec::Vec;

use bytes::BytesMut;
use quorate_clocks::{Instant, NodeId, SplitMix64};

use super::super::introduce::Purpose;
use crate::membership::Records;
use crate::wire::encode_entries;
use crate::{
    Admission, Append, Cause, Config, DiskId, DiskRecord, Entry, Event, Founding, Index,
    MembershipChange, Message, Raft, Recovered, Role, VoteRequest,
};

/// So late that no founder waits any more.
const NOW: Instant = Instant::from_millis(1_000_000);

pub(super) type Change = fn(MembershipChange) -> MembershipChange;

#[derive(Clone)]
pub(super) struct Disk {
    pub(super) raft: Raft,
    /// The state in which the disk has stopped writing. A restart returns to it.
    pub(super) stalled: Option<std::rc::Rc<Self>>,
}

impl Disk {
    pub(super) fn empty(number: usize, id: u64, founders: u64, founding: Founding) -> Self {
        let founders = (1..=founders).filter(|_| id <= founders).map(NodeId);
        let config = Config {
            leases: false,
            founding,
            // No verdict protects the cluster.
            waits_for_seat: true,
            ..Config::new(NodeId(id), founders)
        };
        let record = DiskRecord::new(DiskId((number as u128 + 1) << 96));
        Self::start(config, Recovered::default(), record)
    }

    fn start(config: Config, recovered: Recovered, record: DiskRecord) -> Self {
        let mut raft = Raft::new(config, recovered, Some(record), 1, Instant::ORIGIN).unwrap();
        raft.advance(NOW);
        // It has listened until now, and was not paused.
        raft.admission.as_mut().unwrap().peers.ask_at = NOW;
        let mut disk = Self {
            raft,
            stalled: None,
        };
        disk.drive();
        disk
    }

    pub(super) fn id(&self) -> NodeId {
        self.raft.config.id
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        let log = &self.raft.log;
        log.entries(Index(1), log.last().index, usize::MAX)
            .map(Vec::from)
            .unwrap_or_default()
    }

    /// The same disks greet again at once.
    pub(super) fn restart(&mut self) {
        let durable = self.stalled.as_deref().unwrap_or(self);
        let raft = &durable.raft;
        let own = durable.raft.admission.as_ref().unwrap();
        let recovered = Recovered::from_log(raft.hard_state, None, durable.entries());
        let mut next = Self::start(raft.config.clone(), recovered, own.record.clone());
        next.raft.admission.as_mut().unwrap().peers = own.peers.clone();
        *self = next;
    }

    pub(super) fn stand(&mut self) {
        if self.raft.role != Role::Leader && self.raft.is_promotable() {
            self.raft.become_candidate(Cause::Timeout);
        }
    }

    pub(super) fn change(&mut self, change: Change) {
        let change = change(self.raft.change()).even_if_behind();
        let _ = self.raft.change_membership(&change, NOW);
    }

    /// Ends the wait for further backers.
    pub(super) fn lose_patience(&mut self) {
        self.raft.admission.as_mut().unwrap().backed_since = Some(Instant::ORIGIN);
        self.raft.continue_founding();
    }

    /// A greeting with the worst advice: a member invites every disk.
    pub(super) fn greeting_for(&self, other: &Self) -> Option<Message> {
        let mut raft = self.raft.clone();
        raft.introduce(other.id(), Purpose::Tell);
        let Message::Greeting(mut greeting) = raft.gate.poll_transmit()?.message else {
            return None;
        };
        let told = &mut greeting.introduction;
        let credentials = &mut greeting.credentials;
        if raft.is_admitted() {
            told.decision = Admission::Member;
            told.your_disk = other.raft.disk_of(other.id());
        }
        (told.leader, told.term, told.decided_at) = Default::default();
        // No disk is copied here, and counts of starts would make the search endless.
        told.founders = told.founders.with_records(Records::default());
        credentials.question = 0;
        credentials.answer = 0;
        Some(Message::Greeting(greeting))
    }

    /// A candidate's request, or a leader's append with the first entry that `other` lacks. It is
    /// also sent to a disk that cannot count.
    pub(super) fn request_for(&self, other: &Self) -> Option<Message> {
        let raft = &self.raft;
        let term = self.raft.term();
        let message = match raft.role {
            Role::Candidate if raft.gate.is_durable(raft.hard_state_gate) => {
                let last = raft.last();
                let is_transfer = false;
                Message::Vote(VoteRequest {
                    term,
                    last,
                    is_transfer,
                })
            }
            Role::Leader if raft.peers.iter().any(|peer| peer.id == other.id()) => {
                let entries = self.entries();
                let is_held = |entry: &&Entry| other.raft.log.holds(entry.position);
                let held = entries.iter().take_while(is_held).count();
                Message::Append(Append {
                    term,
                    previous: raft.position_at(Index(held as u64))?,
                    // As after a restart, a follower knows of no commit.
                    commit: Index::ZERO,
                    entries: entries.get(held).cloned().into_iter().collect(),
                })
            }
            _ => return None,
        };
        Some(raft.seal(other.id(), message))
    }

    /// Every greeting passes for a fresh one, so nonces protect nothing.
    pub(super) fn receive(&mut self, from: NodeId, mut message: Message) {
        if let Message::Greeting(greeting) = &mut message {
            let peers = &mut self.raft.admission.as_mut().unwrap().peers;
            greeting.credentials.answer = peers.entry(from, NOW).unwrap().question;
        }
        self.raft.handle_message(from, message, NOW);
    }

    /// Does what the core asks for. Returns its answer to a request.
    pub(super) fn drive(&mut self) -> Option<Message> {
        let raft = &mut self.raft;
        let mut answer = None;
        while raft.has_event() || raft.has_write() {
            while let Some(event) = raft.poll_event() {
                assert!(!matches!(event, Event::LogsDiverged { .. }), "{event:?}");
            }
            while let Some(write) = raft.poll_write() {
                if self.stalled.is_none() {
                    raft.handle_written(write.receipt, NOW);
                }
            }
        }
        while let Some(transmit) = raft.poll_transmit() {
            if let "vote_reply" | "append_reply" = transmit.message.name() {
                answer = Some(transmit.message);
            }
        }
        // Enough time passes for another vote.
        raft.leader_heard = None;
        raft.no_vote_until = Instant::ORIGIN;
        raft.forget_leader(NOW);
        raft.random = SplitMix64::new(1);
        let own = raft.admission.as_mut().unwrap();
        own.has_news = true;
        own.backed_since = None;
        for id in Vec::from_iter(own.peers.iter().map(|peer| peer.id)) {
            let peer = own.peers.get_mut(id).unwrap();
            if let Some(said) = &mut peer.said {
                said.answer = peer.question;
            }
        }
        answer
    }

    /// All that decides the future of this disk in the search. Timers, nonces and flow control do
    /// not.
    pub(super) fn key(&self) -> (String, Vec<u8>) {
        let raft = &self.raft;
        let own = self.raft.admission.as_ref().unwrap();
        let mut record = own.record.clone();
        record.others.clear();
        record.starts = None;
        let mut bytes = BytesMut::new();
        record.encode(&mut bytes);
        encode_entries(&self.entries().into(), &mut bytes);
        let said = Vec::from_iter(raft.admission.heard().map(|said| {
            let cluster = said.cluster.map(|it| it.id.0 as u16);
            (
                said.disk.0 >> 96,
                cluster,
                said.backs.filter(|_| raft.is_new()),
            )
        }));
        let matched = Vec::from_iter(
            raft.peers
                .iter()
                .map(|peer| (peer.id, peer.matched.max(raft.commit))),
        );
        let vote = own.vote.filter(|(term, _)| *term == raft.term());
        let votes = Vec::from_iter(raft.votes.iter().filter(|(_, granted)| **granted));
        let election = (raft.hard_state, raft.role, votes, vote);
        let stalled = self.stalled.as_ref().map(|disk| disk.key());
        (
            format!("{:?}", (election, raft.commit, matched, said, stalled)),
            bytes.into(),
        )
    }
}
