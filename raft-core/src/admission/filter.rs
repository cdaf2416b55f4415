//! Which messages pass between this member and another node (rules 3 and 4).

use quorate_clocks::NodeId;
use quorate_transport::Transmit;

use super::peers::{Link, Peer};
use crate::progress::Progress;
use crate::tagged::{Tag, any};
use crate::{Message, ProposeReply, Raft, Role};

/// # Checking the sender of your own messages
impl Raft {
    /// The tag of the messages from and to the disk of a node's last greeting (rule 3).
    pub(crate) fn tag_of(&self, id: NodeId) -> Tag {
        let tag = self.admission.as_ref().and_then(|own| {
            let said = own.peers.said(id)?;
            Some(Tag::of(own.record.disk, said.disk))
        });
        tag.unwrap_or_else(|| self.tag_without_greeting())
    }

    /// Whether a message has the tag of its sender. A node that cannot greet sends none.
    fn fits(&self, from: NodeId, message: &Message) -> bool {
        let tag = message.tag();
        tag == self.tag_of(from)
            || tag == Tag::NONE && self.peer(from).is_some_and(|peer| peer.cannot_greet)
    }

    /// Drops the answers from and to a node, because it has greeted from another disk (rule 3).
    pub(super) fn forget_answers(&mut self, id: NodeId) {
        self.votes.remove(&id);
        self.gate.drop_answers_to(id);
        if let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == id) {
            *peer = Progress {
                is_witness: peer.is_witness,
                ..Progress::new(id, self.log.last().index.next(), peer.answered)
            };
        }
        if let Some(attempt) = (self.admission.as_mut()).and_then(|own| own.recovery.as_mut()) {
            attempt.replies.remove(&id);
        }
    }

    /// Whether both disks have durably adopted the same cluster (rule 4).
    ///
    /// The seat does not matter here: this log may be too old to show that of a leader or a
    /// candidate.
    fn hears(&self, peer: &Peer) -> bool {
        let is_ours = match &peer.said {
            Some(said) => said.admitted_since.is_some() && self.stranger(peer.id, said).is_none(),
            None => peer.cannot_greet && self.lacks_id(),
        };
        // Until a leader knows of a copy, its commit index relies on the log of the original.
        let is_informed = !self.is_older_copy() || matches!(peer.link, Link::Checked);
        is_ours && self.is_admitted() && is_informed
    }

    /// Whether Raft's messages go to a node. They wait until its address is known to lead to it. A
    /// leader also sends none to a disk that cannot count.
    pub(super) fn sends_to(&self, peer: &Peer) -> bool {
        let is_useless = self.role == Role::Leader && self.is_unseated(peer);
        self.hears(peer) && peer.link == Link::Checked && !is_useless
    }

    /// Whether this member handles messages from `peer` at the moment. A driver asks before it
    /// handles a [`Message::Transfer`].
    pub fn trusts(&self, peer: NodeId) -> bool {
        let is_heard =
            !self.admission.is_some() || self.peer(peer).is_some_and(|it| self.hears(it));
        peer != self.config.id && !self.is_halted() && is_heard
    }

    /// The content of a message between two drivers, if this member takes it.
    #[doc(hidden)]
    pub fn unseal(&self, from: NodeId, message: Message) -> Option<Message> {
        (self.trusts(from) && self.fits(from, &message)).then(|| message.untagged())
    }

    /// Tags a message that a driver has made, for its way from or to `peer`.
    #[doc(hidden)]
    pub fn seal(&self, peer: NodeId, message: Message) -> Message {
        message.with_tag(self.tag_of(peer))
    }

    /// Whether this member sends messages to `peer` at the moment. A driver asks before it sends
    /// one of its own.
    #[doc(hidden)]
    pub fn reaches(&self, peer: NodeId) -> bool {
        !self.admission.is_some()
            || self.admission.surely_reaches(peer).is_some()
            || self.peer(peer).is_some_and(|peer| self.sends_to(peer))
    }

    /// Whether the driver could not send the last message to a node.
    pub(crate) fn is_unreachable(&self, id: NodeId) -> bool {
        self.peer(id).is_some_and(|peer| peer.is_unreachable)
    }

    /// Whether to handle a message. If not, its sender is greeted.
    #[inline(never)]
    pub(crate) fn accepts(&mut self, from: NodeId, message: &Message) -> bool {
        match message {
            Message::Greeting(_) => return true,
            Message::Tagged(_) => {}
            _ => self.notice_untagged(from, message),
        }
        let is_heard = match message {
            any!(Survey(_)) | any!(SurveyReply(_)) => self.surveys(from),
            _ => self.trusts(from),
        };
        if is_heard && self.fits(from, message) {
            self.summarize();
            return true;
        }
        if let Some(own) = self.admission.as_mut() {
            own.peers.doubt(from, self.now);
        }
        false
    }

    /// The next message that may leave, with its tag.
    #[inline(never)]
    pub(crate) fn poll_tagged(&mut self) -> Option<Transmit<Message>> {
        loop {
            let mut transmit = self.poll_any()?;
            let tag = self.admission.surely_reaches(transmit.to);
            if let Some(tag) = tag.or_else(|| self.release(&transmit)) {
                transmit.message = transmit.message.with_tag(tag);
                return Some(transmit);
            }
        }
    }

    /// The tag for a message, or `None` if the message is dropped.
    #[inline(never)]
    fn release(&mut self, transmit: &Transmit<Message>) -> Option<Tag> {
        self.summarize();
        let to = transmit.to;
        let may_leave = match transmit.message {
            Message::Greeting(_) => true,
            Message::Survey(_) | Message::SurveyReply(_) => self.surveys(to),
            _ => self.reaches(to),
        };
        if may_leave {
            return Some(self.tag_of(to));
        }
        if self.probes(to, &transmit.message) {
            return Some(self.tag_without_greeting());
        }
        self.counters.0.dropped_messages += 1;
        self.suspend(to);
        // A command that is never sent never runs, so its caller can retry.
        if let Message::ProposeRequest(request) = &transmit.message {
            let refusal = ProposeReply {
                term: request.term,
                session: request.session,
                number: request.number,
                position: None,
            };
            self.handle_propose_reply(to, refusal);
        }
        None
    }
}
