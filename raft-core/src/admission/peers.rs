//! What each other node has said in its greetings. Judgements are not stored, because they would
//! outlive their facts.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::{Instant, NodeId};

use super::starts::StartReport;
use crate::membership::Lineage;
use crate::message::Credentials;
use crate::{ClusterId, Conflict, DiskId, DiskRecord, Index, Introduction, Membership};

/// The list also has nodes that are not members, because they may become members.
const MAX_PEERS: usize = 2 * Membership::MAX_MEMBERS;

/// The number of unanswered introductions after which a node that is no member is forgotten.
const MAX_ASKED: u32 = 20;

/// The number of unanswered introductions after which a node counts as silent.
const SILENT_AFTER: u32 = 8;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Peers {
    /// Sorted by id.
    list: Vec<Peer>,
    /// When to send the next introductions.
    pub(super) ask_at: Instant,
    /// The time between introductions. It doubles while nothing happens.
    wait: Duration,
    /// The last question to any node. The first one is random.
    question: u64,
}

crate::saved::saved!(struct Peers {
    list, ask_at, wait, question
});

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    pub(super) said: Option<Said>,
    /// The node has sent a message without a tag, so its driver keeps no record.
    pub(super) cannot_greet: bool,
    /// The node cannot greet, and one of its messages may come from a log with entries.
    pub(super) has_log: bool,
    /// The last address that was passed to the driver. While the node [answers](Self::answers) and
    /// is not doubted, it is that of the last greeting.
    pub(super) address: String,
    pub(super) client_address: String,
    /// The last message could not be sent.
    pub(super) is_unreachable: bool,
    /// A message has arrived that does not fit the last greeting.
    pub(super) has_regressed: bool,
    /// The number of times that it was asked since its last greeting.
    pub(super) asked: u32,
    pub(super) link: Link,
    /// A nonce. A greeting that repeats it proves that the node receives this member's messages.
    pub(super) question: u64,
    /// The last conflict, and the disk of the last second process, so that each is reported once.
    pub(super) reported: Option<Box<Conflict>>,
    pub(super) impostor: Option<DiskId>,
    /// The record counts this member's present start for the node.
    pub(super) is_start_counted: bool,
}

crate::saved::saved!(struct Peer {
    id, said, cannot_greet, address, client_address, is_unreachable, has_regressed, asked, link,
    question, reported, impostor, is_start_counted, has_log
});

/// The content of a greeting.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Said {
    pub(super) disk: DiskId,
    pub(super) admitted_since: Option<Index>,
    /// The sender's initial members, if both sides know theirs and the lists differ.
    pub(super) other_founders: Option<Membership>,
    pub(super) cluster: Option<Lineage>,
    /// The first id in the sender's log, if the sender has not adopted it yet.
    pub(super) uncommitted: Option<ClusterId>,
    /// The sender's membership has this disk.
    pub(super) seats_me: bool,
    /// The sender's membership has another disk for this member's id.
    pub(super) seats_other_disk: bool,
    /// [`Introduction::your_disk`] is this disk.
    pub(super) knows_me: bool,
    pub(super) backs: Option<(NodeId, DiskId)>,
    /// How many starts of this disk the sender has seen. `None` if it tells no counts.
    pub(super) seen_starts: Option<u64>,
    /// The sender runs on an older copy of its disk.
    pub(super) is_copy: bool,
    /// The sender's nonce, which this member repeats.
    pub(super) question: u64,
    /// The nonce that the sender has repeated.
    pub(super) answer: u64,
}

crate::saved::saved!(struct Said {
    disk, admitted_since, other_founders, cluster, uncommitted, seats_me, seats_other_disk,
    knows_me, backs, seen_starts, is_copy, question, answer
});

impl Said {
    pub(super) fn new(told: &Introduction, more: &Credentials, own: &DiskRecord) -> Self {
        let are_known = !own.founders.members().is_empty() && !told.founders.members().is_empty();
        let uncommitted = more.cluster.filter(|_| more.is_uncommitted);
        let seat = more.recorded;
        let report = StartReport::of(told);
        Self {
            disk: told.disk,
            admitted_since: told.admitted_since,
            other_founders: (are_known && own.founders != told.founders)
                .then(|| told.founders.clone()),
            cluster: more.claim(),
            uncommitted: uncommitted.map(|lineage| lineage.id),
            seats_me: seat == Some(own.disk),
            seats_other_disk: seat.is_some_and(|seat| seat != own.disk),
            knows_me: told.your_disk == Some(own.disk),
            backs: more.origin.backs,
            seen_starts: report.and_then(|it| Some(it.seen_of(own.starts.as_ref()?))),
            is_copy: report.is_some_and(|it| it.is_copy),
            question: more.question,
            answer: more.answer,
        }
    }

    /// Whether the sender's disk belongs to no cluster yet.
    pub(super) const fn is_new(&self) -> bool {
        self.admitted_since.is_none() && self.cluster.is_none()
    }
}

/// What is known of the process that gets the messages for a node. After a broken connection, it
/// may be another one.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) enum Link {
    #[default]
    Unknown,
    /// The node has introduced itself, but messages for it may go elsewhere.
    Heard,
    /// The node has answered the current question, or cannot greet.
    Checked,
}

crate::saved::saved!(enum Link {
    0 => Unknown,
    1 => Heard,
    2 => Checked,
});

impl Peer {
    pub(super) fn is_copy(&self) -> bool {
        self.said.as_ref().is_some_and(|said| said.is_copy)
    }

    /// Whether the last greeting was sent after the current question.
    pub(super) fn is_fresh(&self) -> bool {
        let is_answer = |said: &Said| said.answer == self.question;
        self.said.as_ref().is_some_and(is_answer)
    }

    /// Whether the sender of the last greeting gets this member's messages, and still answers.
    pub(super) fn answers(&self) -> bool {
        self.link == Link::Checked && self.asked < SILENT_AFTER
    }
}

impl Peers {
    pub(super) const fn new(now: Instant, question: u64) -> Self {
        Self {
            list: Vec::new(),
            ask_at: now,
            wait: Duration::ZERO,
            question,
        }
    }

    pub(super) fn get(&self, id: NodeId) -> Option<&Peer> {
        let at = self.list.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.list.get(at)
    }

    pub(super) fn get_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        let at = self.list.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.list.get_mut(at)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.list.iter()
    }

    pub(super) fn said(&self, id: NodeId) -> Option<&Said> {
        self.get(id)?.said.as_ref()
    }

    /// Finds a node, or adds it as one that has to introduce itself. `None` if the list is full.
    pub(super) fn entry(&mut self, id: NodeId, now: Instant) -> Option<&mut Peer> {
        if let Err(at) = self.list.binary_search_by_key(&id, |peer| peer.id)
            && self.list.len() < MAX_PEERS
        {
            let peer = Peer {
                id,
                question: next(&mut self.question),
                ..Peer::default()
            };
            // A host keeps thousands of these lists.
            self.list.reserve_exact(1);
            self.list.insert(at, peer);
            self.ask_soon(now);
        }
        self.get_mut(id)
    }

    /// Forgets the nodes that are no members if the list is full. Those that still run introduce
    /// themselves again.
    pub(super) fn make_room(&mut self, members: &Membership) {
        if self.list.len() >= MAX_PEERS {
            self.list.retain(|peer| members.contains(peer.id));
        }
    }

    /// Asks a node for a new greeting.
    pub(super) fn doubt(&mut self, id: NodeId, now: Instant) {
        if let Some(peer) = self.entry(id, now)
            && !core::mem::replace(&mut peer.has_regressed, true)
        {
            self.ask_soon(now);
        }
    }

    /// Stores a greeting.
    pub(super) fn meet(&mut self, id: NodeId, said: Said, client_address: &str) {
        let Some(peer) = self.get_mut(id) else {
            return;
        };
        let is_same_disk = peer.said.as_ref().is_some_and(|it| it.disk == said.disk);
        peer.said = Some(said);
        peer.link = if peer.is_fresh() || is_same_disk && peer.link == Link::Checked {
            Link::Checked
        } else {
            Link::Heard
        };
        peer.cannot_greet = false;
        peer.has_log = false;
        peer.is_unreachable = false;
        peer.has_regressed = false;
        peer.asked = 0;
        peer.client_address = client_address.into();
    }

    fn renew_question(&mut self, id: NodeId) {
        let question = next(&mut self.question);
        if let Some(peer) = self.get_mut(id) {
            peer.question = question;
        }
    }

    /// Changes all questions, so that answers in flight no longer count.
    pub(super) fn renew_questions(&mut self) {
        for peer in &mut self.list {
            peer.question = next(&mut self.question);
        }
    }

    /// Stops Raft's messages to each node until it has answered a new greeting.
    pub(super) fn check_again(&mut self, now: Instant) {
        self.renew_questions();
        for peer in &mut self.list {
            if matches!(peer.link, Link::Checked) && peer.said.is_some() {
                peer.link = Link::Heard;
            }
        }
        self.ask_soon(now);
    }

    pub(super) fn note_unreachable(&mut self, id: NodeId, now: Instant) {
        self.renew_question(id);
        if let Some(peer) = self.get_mut(id) {
            peer.is_unreachable = true;
            if core::mem::take(&mut peer.link) == Link::Checked {
                self.ask_soon(now);
            }
        }
    }

    /// Notes that a node is being asked for a greeting.
    pub(super) fn note_asked(&mut self, id: NodeId) {
        if let Some(peer) = self.get_mut(id) {
            peer.asked = peer.asked.saturating_add(1);
            peer.is_unreachable = false;
        }
    }

    pub(super) fn ask_soon(&mut self, now: Instant) {
        self.ask_at = self.ask_at.min(now);
        self.wait = Duration::ZERO;
    }

    /// Whether the next introductions repeat the last ones, less than `wait` after them.
    pub(super) fn repeats_within(&self, wait: Duration) -> bool {
        !self.wait.is_zero() && self.wait < wait
    }

    pub(super) fn extend_wait(&mut self, wait: Duration) {
        self.ask_at = self.ask_at + wait.saturating_sub(self.wait);
        self.wait = wait;
    }

    /// Plans the next introductions, and forgets nodes that are no members and do not answer.
    pub(super) fn ask_again(
        &mut self,
        now: Instant,
        first: Duration,
        longest: Duration,
        members: &Membership,
    ) {
        self.wait = (self.wait * 2).clamp(first, longest);
        self.ask_at = now + self.wait;
        let is_silent = |peer: &Peer| !peer.cannot_greet && peer.asked > MAX_ASKED;
        self.list
            .retain(|peer| !is_silent(peer) || members.contains(peer.id));
    }
}

const fn next(question: &mut u64) -> u64 {
    *question = question.wrapping_add(1);
    *question
}
