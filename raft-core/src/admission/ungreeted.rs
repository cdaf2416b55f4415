//! Peers whose driver keeps no record, during the upgrade of a cluster without an id.
//!
//! Such a peer drops greetings, ignores tags, and sends its messages without a tag. A member with a
//! record tags every message, so a missing tag identifies such a peer.
//!
//! While the cluster has no id, the peer counts on any disk. Once the cluster has one, the peer is
//! reported and ignored.

use quorate_clocks::NodeId;

use super::peers::{Link, Peer};
use crate::tagged::Tag;
use crate::{Conflict, DiskId, Index, Message, Position, Raft, Term};

/// The number of unanswered greetings after which a node may have no record. Until then, its
/// address may lead to another cluster, or its answer may be on the way.
const MAX_UNANSWERED: u32 = 4;

impl Raft {
    /// Handles the fact that a message has no tag.
    #[cold]
    pub(super) fn notice_untagged(&mut self, from: NodeId, message: &Message) {
        let lacks_id = self.lacks_id();
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.expects_ungreeted = true;
        let Some(peer) = own.peers.entry(from, self.now) else {
            return;
        };
        // After a greeting, this is a rollback, or a late message from before the peer's upgrade.
        // In the second case, the tags no longer fit, so the two members greet again.
        if let Some(said) = &peer.said {
            let is_believed = if lacks_id {
                // An empty disk must not forget that the cluster has an id.
                said.cluster.is_none()
            } else {
                peer.asked >= MAX_UNANSWERED
            };
            if !is_believed {
                return;
            }
        }
        let has_greeted = peer.said.is_some();
        let is_news = !peer.cannot_greet || peer.link != Link::Checked;
        peer.said = None;
        peer.cannot_greet = true;
        peer.link = Link::Checked;
        peer.has_regressed = false;
        peer.asked = 0;
        peer.has_log |= !is_from_empty_log(message);
        if has_greeted {
            self.forget_answers(from);
        }
        if is_news {
            self.recount();
            self.report_conflict(from);
        }
        if lacks_id {
            self.refuse_recovery_beside(from);
            if let Some(term) = leaders_term(message) {
                self.join_ungreeted_leader(from, term);
            }
            self.continue_founding();
        }
    }

    /// Admits a new disk beside a leader that cannot invite it, and counts it anyway.
    ///
    /// No other message of such a peer admits a disk. A member that has lost its disk could then
    /// vote for a candidate that lacks committed entries.
    ///
    /// An initial member first waits for the others, which may know an id. A member that joins
    /// knows nobody to ask. If a stray leader reaches it first, it never counts in the right
    /// cluster, and must start again on an empty disk.
    fn join_ungreeted_leader(&mut self, leader: NodeId, term: Term) {
        if self.is_free_for_cluster_without_id()
            && !self.awaits_greetings()
            && self.adopt(None, self.config.founders.clone(), Index::ZERO)
        {
            // The lost disk may have voted in this term.
            self.note_vote(term, leader);
        }
    }

    /// The tag for a node that has not greeted. A member with a record never accepts it.
    pub(super) fn tag_without_greeting(&self) -> Tag {
        let tag = self.disk_record().map(|own| Tag::of(own.disk, DiskId(0)));
        tag.unwrap_or(Tag::NONE)
    }

    /// Whether a message goes to a node that does not answer greetings, in case it never will. A
    /// learner or a witness without a record sends nothing by itself, so a member that has
    /// restarted cannot wait for a missing tag to tell it about an upgrade.
    ///
    /// Any other cluster sends only greetings to such a node, because its address may be wrong.
    pub(super) fn probes(&self, to: NodeId, message: &Message) -> bool {
        let is_request = matches!(
            message,
            Message::Heartbeat(_) | Message::PreVote(_) | Message::Vote(_)
        );
        let is_silent = |peer: &Peer| peer.link != Link::Checked && peer.asked >= MAX_UNANSWERED;
        let members = self.membership();
        let never_campaigns = || members.is_witness(to) || members.is_learner(to);
        is_request
            && self.peer(to).is_some_and(is_silent)
            && self.lacks_id()
            && self.is_admitted()
            && (self.admission.as_ref())
                .is_some_and(|own| own.expects_ungreeted || own.has_restarted && never_campaigns())
    }

    /// Whether a member counts without a greeting. The tags of the two directions differ then, so
    /// a group must stay awake.
    pub(super) fn has_ungreeted_member(&self) -> bool {
        let mut ungreeted = self.admission.peers().filter(|peer| peer.cannot_greet);
        self.lacks_id() && ungreeted.any(|peer| self.membership().contains(peer.id))
    }

    /// The conflict with a node that cannot greet, if the cluster has an id.
    pub(super) fn too_old(&self, peer: NodeId) -> Option<Conflict> {
        (!self.lacks_id()).then_some(Conflict::OldVersion { peer })
    }
}

fn is_from_empty_log(message: &Message) -> bool {
    matches!(message, Message::PreVote(it) | Message::Vote(it) if it.last == Position::ZERO)
}

/// The sender's term, if only a leader sends this message.
const fn leaders_term(message: &Message) -> Option<Term> {
    match message {
        Message::Heartbeat(heartbeat) => Some(heartbeat.term),
        Message::Append(append) => Some(append.term),
        _ => None,
    }
}
