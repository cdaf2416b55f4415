//! The answers that each message and each poll needs from the [`AdmissionState`], kept inside the
//! [`Raft`].
//!
//! The admission state and its peers are on the heap. A host with thousands of groups would miss
//! the cache for both in each turn.

use alloc::boxed::Box;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::WireError;

use super::AdmissionState;
use super::peers::{Peer, Said};
use crate::saved::{Saved, Source, Target};
use crate::tagged::Tag;
use crate::uncompared::Uncompared;
use crate::{Raft, Role};

/// The number of peers in a summary: all of a cluster of five. The admission state answers for
/// further ones.
const MAX_REACHED: usize = 4;

/// The admission state of a member, unless it trusts any disk.
///
/// Every mutable access drops the summary. A change of the membership or the role makes such an
/// access, so a summary is never outdated.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Summarized {
    own: Option<Box<AdmissionState>>,
    summary: Uncompared<Option<Summary>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Summary {
    /// Peers that this member exchanges Raft's messages with. The first `count` are valid.
    reached: [NodeId; MAX_REACHED],
    tags: [Tag; MAX_REACHED],
    count: u8,
    /// This member is admitted, has met all members, and has no question for any node while it
    /// knows a leader. If it leads, it awaits no binding.
    is_settled: bool,
    /// A timeout has nothing to do for the admission before this time.
    idle_until: Instant,
}

impl Raft {
    /// Lets a leader that has no question plan its next look, and keep its summary. Returns false
    /// if the admission may have work.
    pub(crate) fn postpone_admission(&mut self) -> bool {
        let may_rest = self.role == Role::Leader && !self.lacks_id();
        let Summarized { own, summary } = &mut self.admission;
        match (own, &mut summary.0) {
            (Some(own), Some(summary)) if may_rest && summary.idle_until != Instant::ORIGIN => {
                own.peers.ask_at = self.now + self.config.election_timeout;
                summary.idle_until = own.peers.ask_at;
                true
            }
            _ => false,
        }
    }

    /// Makes the summary if there is none.
    pub(crate) fn summarize(&mut self) {
        let fresh = || self.admission.as_ref().map(|own| Summary::new(own, self));
        if self.admission.summary.0.is_none() {
            self.admission.summary.0 = fresh();
        } else {
            debug_assert_eq!(self.admission.summary.0, fresh());
        }
    }
}

impl Summary {
    fn new(own: &AdmissionState, raft: &Raft) -> Self {
        let mut reached = [NodeId::default(); MAX_REACHED];
        let mut count = 0;
        let mut tags = [Tag::NONE; MAX_REACHED];
        let peers = own.peers.iter().filter(|peer| raft.sends_to(peer));
        for ((id, tag), peer) in reached.iter_mut().zip(&mut tags).zip(peers) {
            *id = peer.id;
            *tag = raft.tag_of(peer.id);
            count += 1;
        }
        let is_settled = own.is_admitted()
            && own.recovery.is_none()
            && own.verdicts.is_empty()
            && !raft.must_ask_any()
            && !raft.has_ungreeted_member()
            && !(raft.role == Role::Leader && raft.awaits_binding());
        let idle_until = if is_settled && !own.has_news && own.superseded.is_none() {
            own.peers.ask_at
        } else {
            Instant::ORIGIN
        };
        Self {
            reached,
            tags,
            count,
            is_settled,
            idle_until,
        }
    }
}

impl Summarized {
    pub(super) fn new(own: AdmissionState) -> Self {
        Self {
            own: Some(Box::new(own)),
            summary: Uncompared(None),
        }
    }

    #[inline]
    pub(crate) const fn is_some(&self) -> bool {
        self.own.is_some()
    }

    pub(crate) const fn has_summary(&self) -> bool {
        self.summary.0.is_some()
    }

    #[inline]
    pub(super) fn as_ref(&self) -> Option<&AdmissionState> {
        self.own.as_deref()
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &Peer> {
        self.own.iter().flat_map(|own| own.peers.iter())
    }

    pub(super) fn heard(&self) -> impl Iterator<Item = &Said> {
        self.peers().filter_map(|peer| peer.said.as_ref())
    }

    pub(super) fn as_mut(&mut self) -> Option<&mut AdmissionState> {
        self.summary.0 = None;
        self.own.as_deref_mut()
    }

    /// The tag of the messages from and to `id`, if the summary shows that they pass both ways.
    #[inline]
    pub(crate) fn surely_reaches(&self, id: NodeId) -> Option<Tag> {
        let summary = self.summary.0.as_ref()?;
        let at = summary.reached.iter().position(|reached| *reached == id)?;
        (at < summary.count.into()).then_some(summary.tags[at])
    }

    /// See [`Summary::is_settled`]. Without a summary it returns false.
    #[inline]
    pub(crate) fn is_surely_settled(&self) -> bool {
        let summary = self.summary.0.as_ref();
        summary.is_some_and(|summary| summary.is_settled)
    }

    /// Whether a timeout may have something to do for the admission.
    #[inline]
    pub(crate) fn may_be_due(&self, now: Instant) -> bool {
        let summary = self.summary.0.as_ref();
        self.is_some() && summary.is_none_or(|summary| now >= summary.idle_until)
    }
}

impl Saved for Summarized {
    fn save(&self, out: &mut impl Target) {
        self.own.save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        Ok(Self {
            own: Saved::load(from)?,
            summary: Uncompared(None),
        })
    }
}
