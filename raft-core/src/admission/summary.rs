//! The answers that each message and each poll needs from the [`AdmissionState`], kept inside the
//! [`Raft`](crate::Raft).
//!
//! The admission state and its peers are on the heap. A host with thousands of groups would miss
//! the cache for both in each turn.

use alloc::boxed::Box;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::WireError;

use super::AdmissionState;
use super::peers::Peer;
use crate::saved::{Saved, Source, Target};
use crate::uncompared::Uncompared;

/// The number of peers in a summary: all of a cluster of five. The admission state answers for
/// further ones.
const MAX_REACHED: usize = 4;

/// The admission state of a member, if it has an [`Identity`](crate::Identity).
///
/// Every mutable access drops the summary, so a summary is never outdated.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Summarized {
    own: Option<Box<AdmissionState>>,
    summary: Uncompared<Option<Summary>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Summary {
    /// Peers that this member exchanges Raft's messages with. The first `count` are valid.
    reached: [NodeId; MAX_REACHED],
    count: u8,
    /// This member is admitted, has met all members, and has no question for any node while it
    /// knows a leader.
    is_settled: bool,
    /// A timeout has nothing to do for the admission before this time.
    idle_until: Instant,
}

impl Summary {
    fn new(own: &AdmissionState, others: &[NodeId]) -> Self {
        let (mut reached, mut count) = ([NodeId::default(); MAX_REACHED], 0);
        let is_reached = |peer: &&Peer| own.is_admitted() && peer.is_reached();
        for (id, peer) in reached.iter_mut().zip(own.peers.iter().filter(is_reached)) {
            *id = peer.id;
            count += 1;
        }
        let is_settled = own.is_admitted()
            && own.recovery.is_none()
            && own.verdicts.is_empty()
            && !own.peers.has_question(others);
        let idle_until = if is_settled && !own.has_news && own.superseded.is_none() {
            own.peers.ask_at
        } else {
            Instant::ORIGIN
        };
        Self {
            reached,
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

    #[inline]
    pub(super) fn as_ref(&self) -> Option<&AdmissionState> {
        self.own.as_deref()
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &Peer> {
        self.own.iter().flat_map(|own| own.peers.iter())
    }

    pub(super) fn as_mut(&mut self) -> Option<&mut AdmissionState> {
        self.summary.0 = None;
        self.own.as_deref_mut()
    }

    /// Makes the summary if there is none. `others` are the other members; a change of them also
    /// changes the admission state.
    pub(crate) fn summarize(&mut self, others: &[NodeId]) {
        let fresh = || self.own.as_deref().map(|own| Summary::new(own, others));
        if self.summary.0.is_none() {
            self.summary.0 = fresh();
        } else {
            debug_assert_eq!(self.summary.0, fresh());
        }
    }

    /// Returns true only if this member is admitted, trusts `id` and may send to it. Without a
    /// summary it returns false.
    #[inline]
    pub(crate) fn surely_reaches(&self, id: NodeId) -> bool {
        let reaches = self.summary.0.as_ref().is_some_and(|summary| {
            let mut reached = summary.reached.iter().take(summary.count.into());
            reached.any(|reached| *reached == id)
        });
        let is_right = |own: &AdmissionState| {
            own.is_admitted() && own.peers.trusts(id) && own.peers.reaches(id)
        };
        debug_assert!(!reaches || self.as_ref().is_some_and(is_right));
        reaches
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
