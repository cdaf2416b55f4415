//! What this member knows of each other node, from its introductions.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::{Instant, NodeId};

use crate::message::Credentials;
use crate::{Conflict, DiskId, Index, Introduction, Membership};

/// The list also has nodes that are not members, because they may become members.
const MAX_PEERS: usize = 2 * Membership::MAX_MEMBERS;

/// The number of unanswered introductions after which a node that is no member is forgotten.
const MAX_ASKED: u32 = 20;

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

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    pub(super) trust: Trust,
    /// The disk of its last introduction.
    pub(super) disk: Option<DiskId>,
    /// The membership that admitted the disk, as of the last introduction.
    pub(super) admitted_since: Option<Index>,
    pub(super) address: String,
    pub(super) client_address: String,
    /// The last message could not be sent. When the node can be reached again, it may have another
    /// disk, and may not know this member's address.
    is_unreachable: bool,
    /// The number of introductions that it was sent since it last sent one.
    asked: u32,
    pub(super) link: Link,
    /// A nonce. A greeting that repeats it proves that the node receives this member's messages.
    pub(super) question: u64,
    /// The nonce of the node's last greeting, which this member repeats. `None` if it has sent
    /// none, or runs a version without greetings.
    pub(super) answer: Option<u64>,
    /// The disk of the last stranger that was reported under this id.
    pub(super) impostor: Option<DiskId>,
}

crate::saved::saved!(struct Peer {
    id, trust, disk, admitted_since, address, client_address, is_unreachable, asked, link, question, answer, impostor
});

/// What is known of the process that gets the messages for a node. After a broken connection, it
/// may be another one.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Link {
    Unknown,
    /// The node has introduced itself, but messages for it may go elsewhere.
    Heard,
    /// The node has answered the current question, or runs a version without questions.
    Checked,
}

crate::saved::saved!(enum Link {
    0 => Unknown,
    1 => Heard,
    2 => Checked,
});

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Trust {
    /// The node has not introduced itself.
    Unknown,
    /// The node runs a version without introductions. It is trusted.
    Old,
    /// The node belongs to this cluster, and is trusted.
    Met,
    /// The node belongs to another cluster, or its disk is not the one that took part.
    InConflict(Conflict),
}

crate::saved::saved!(enum Trust {
    0 => Unknown,
    1 => Old,
    2 => Met,
    3 => InConflict(conflict),
});

impl Peer {
    #[inline]
    pub(super) const fn is_trusted(&self) -> bool {
        matches!(self.trust, Trust::Met | Trust::Old)
    }

    /// Whether Raft's messages may go to this node (rule 9).
    #[inline]
    pub(super) const fn is_reached(&self) -> bool {
        self.is_trusted() && matches!(self.link, Link::Checked)
    }

    /// Whether this node has to be sent an introduction.
    pub(super) const fn is_due(&self) -> bool {
        !self.is_reached() || self.is_unreachable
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

    pub(super) fn conflicts(&self) -> Vec<Conflict> {
        let conflicts = self.list.iter().filter_map(|peer| match &peer.trust {
            Trust::InConflict(conflict) => Some(conflict.clone()),
            _ => None,
        });
        conflicts.collect()
    }

    /// Whether a node could not be reached, or its messages wait for the check of its link.
    pub(super) fn has_unreachable(&self) -> bool {
        let waits = |peer: &Peer| peer.is_trusted() && !peer.is_reached();
        self.list
            .iter()
            .any(|peer| peer.is_unreachable || waits(peer))
    }

    /// Whether a node has to be sent an introduction, or one of `members` is unknown.
    pub(super) fn has_question(&self, members: &[NodeId]) -> bool {
        self.list.iter().any(Peer::is_due) || members.iter().any(|id| self.get(*id).is_none())
    }

    /// Whether Raft's messages may come from a node.
    #[inline]
    pub(super) fn trusts(&self, id: NodeId) -> bool {
        // A cluster is small, so this is faster than a binary search.
        let peer = self.list.iter().find(|peer| peer.id == id);
        peer.is_some_and(Peer::is_trusted)
    }

    /// Whether Raft's messages may go to a node.
    #[inline]
    pub(super) fn reaches(&self, id: NodeId) -> bool {
        let peer = self.list.iter().find(|peer| peer.id == id);
        peer.is_some_and(Peer::is_reached)
    }

    /// Adds a node that has to introduce itself. Returns false if it is known.
    pub(super) fn add(&mut self, id: NodeId, now: Instant) -> bool {
        let Err(at) = self.list.binary_search_by_key(&id, |peer| peer.id) else {
            return false;
        };
        if self.list.len() >= MAX_PEERS {
            return false;
        }
        let peer = Peer {
            id,
            trust: Trust::Unknown,
            disk: None,
            admitted_since: None,
            address: String::new(),
            client_address: String::new(),
            is_unreachable: false,
            asked: 0,
            link: Link::Unknown,
            question: next(&mut self.question),
            answer: None,
            impostor: None,
        };
        // A host keeps thousands of these lists.
        self.list.reserve_exact(1);
        self.list.insert(at, peer);
        self.ask_soon(now);
        true
    }

    /// Forgets the nodes that are no members if the list is full. Those that still run introduce
    /// themselves again.
    pub(super) fn make_room(&mut self, members: &Membership) {
        if self.list.len() >= MAX_PEERS {
            self.list.retain(|peer| members.contains(peer.id));
        }
    }

    /// Does not trust a node until it has introduced itself again.
    pub(super) fn forget(&mut self, id: NodeId, now: Instant) {
        if let Some(peer) = self.get_mut(id) {
            peer.trust = Trust::Unknown;
            self.ask_soon(now);
        }
    }

    /// Like [`forget`](Self::forget), for all trusted nodes except those that `stays` names.
    pub(super) fn forget_others(&mut self, stays: impl Fn(&Peer) -> bool, now: Instant) {
        let others = self
            .list
            .iter()
            .filter(|peer| peer.is_trusted() && !stays(peer));
        for id in others.map(|peer| peer.id).collect::<Vec<_>>() {
            self.forget(id, now);
        }
    }

    /// Stores what a node says of itself, except its address. Returns true if its disk, its
    /// admission and its trust are unchanged.
    pub(super) fn meet(
        &mut self,
        id: NodeId,
        said: &Introduction,
        credentials: Option<&Credentials>,
        trust: Trust,
    ) -> bool {
        let Some(peer) = self.get_mut(id) else {
            return true;
        };
        let is_same_disk = peer.disk == Some(said.disk);
        let is_same =
            is_same_disk && peer.admitted_since.is_some() == said.admitted_since.is_some();
        let before = core::mem::replace(&mut peer.trust, trust);
        let has_answered = credentials.is_none_or(|theirs| theirs.answer == peer.question);
        let stays_checked = is_same_disk && peer.link == Link::Checked;
        peer.link = if has_answered || stays_checked {
            Link::Checked
        } else {
            Link::Heard
        };
        peer.answer = credentials.map(|theirs| theirs.question);
        peer.disk = Some(said.disk);
        peer.admitted_since = said.admitted_since;
        peer.is_unreachable = false;
        peer.asked = 0;
        peer.client_address.clone_from(&said.client_address);
        is_same && before == peer.trust
    }

    /// Changes all questions, so that answers in flight no longer count.
    pub(super) fn renew_questions(&mut self) {
        for peer in &mut self.list {
            peer.question = next(&mut self.question);
        }
    }

    pub(super) fn is_reachable(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|peer| !peer.is_unreachable)
    }

    pub(super) fn note_unreachable(&mut self, id: NodeId, now: Instant) {
        let question = next(&mut self.question);
        let Some(peer) = self.get_mut(id) else {
            return;
        };
        let was_reached = peer.is_reached();
        (peer.is_unreachable, peer.link, peer.question) = (true, Link::Unknown, question);
        if was_reached {
            self.ask_soon(now);
        }
    }

    /// Notes that a node is being sent an introduction.
    pub(super) fn note_asked(&mut self, id: NodeId) {
        if let Some(peer) = self.get_mut(id) {
            peer.asked = peer.asked.saturating_add(1);
            peer.is_unreachable = false;
        }
    }

    pub(super) const fn ask_soon(&mut self, now: Instant) {
        self.ask_at = now;
        self.wait = Duration::ZERO;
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
        let is_silent = |peer: &Peer| !peer.is_reached() && peer.asked > MAX_ASKED;
        self.list
            .retain(|peer| !is_silent(peer) || members.contains(peer.id));
    }
}

const fn next(question: &mut u64) -> u64 {
    *question = question.wrapping_add(1);
    *question
}
