//! The leader, as others see it.

use alloc::sync::Arc;

use thiserror::Error;

use super::ElectionEvent;
use crate::FencingToken;

/// The latest known leader. It never goes back to an earlier one.
///
/// News about leaders come in many ways: from a watch, a replica that is behind, a late answer, or
/// a node that has slept. With the *latest* news a client would switch back to an old leader. By
/// *name* it would not notice that a leader has restarted and lost its memory. So all news carry
/// their term: older terms are ignored, the same name with a new term is a new leader, and a term
/// that has ended does not come back.
///
/// The view can be out of date. Use it to find the leader, not to decide whether somebody may act.
///
/// ```
/// use quorate_leases::{FencingToken, LeaderEvent, LeaderView};
///
/// let mut view = LeaderView::new(255);
/// view.handle_leader(FencingToken(7), "ann")?;
/// view.handle_leader(FencingToken(5), "bob")?; // ignored: from a replica that is behind
/// assert_eq!(view.leader().map(|leader| leader.name), Some("ann"));
///
/// view.handle_leader(FencingToken(8), "ann")?; // she restarted: a new leader
/// let Some(LeaderEvent::Changed { term, .. }) = view.poll_event() else { panic!() };
/// assert_eq!(term, FencingToken(8));
/// # Ok::<(), quorate_leases::LeaderNameTooLong>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct LeaderView {
    max_name_bytes: u16,
    newest: FencingToken,
    /// The leader of the newest term, if its name is known and the term has not ended.
    leader: Option<Arc<str>>,
    /// The newest term has ended.
    over: bool,
    /// There is a change that was not polled.
    changed: bool,
}

/// A leader and its term.
///
/// ```
/// use quorate_leases::{FencingToken, LeaderView};
///
/// let mut view = LeaderView::new(255);
/// view.handle_leader(FencingToken(7), "node-3:7070")?;
/// let leader = view.leader().expect("a leader");
/// assert_eq!((leader.term, leader.name), (FencingToken(7), "node-3:7070"));
/// # Ok::<(), quorate_leases::LeaderNameTooLong>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Leader<'a> {
    pub term: FencingToken,
    pub name: &'a str,
}

/// A change of the leader. After several changes only the last one is reported.
///
/// ```
/// use quorate_leases::{FencingToken, LeaderEvent, LeaderView};
///
/// let mut view = LeaderView::new(255);
/// view.handle_leader(FencingToken(7), "ann")?;
/// view.handle_vacant(FencingToken(7));
/// assert_eq!(view.poll_event(), Some(LeaderEvent::Vacant { after: FencingToken(7) }));
/// assert_eq!(view.poll_event(), None);
/// # Ok::<(), quorate_leases::LeaderNameTooLong>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum LeaderEvent {
    /// There is a leader of a newer term.
    Changed {
        /// The name of the leader.
        leader: Arc<str>,
        term: FencingToken,
    },
    /// The newest term has ended.
    Vacant {
        /// That term.
        after: FencingToken,
    },
}

impl From<LeaderEvent> for ElectionEvent {
    fn from(event: LeaderEvent) -> Self {
        match event {
            LeaderEvent::Changed { leader, term } => Self::LeaderChanged { leader, term },
            LeaderEvent::Vacant { after } => Self::Vacant { after },
        }
    }
}

impl LeaderView {
    /// A view without a leader. Names may have up to `max_name_bytes`.
    pub const fn new(max_name_bytes: u16) -> Self {
        Self {
            max_name_bytes,
            newest: FencingToken::NONE,
            leader: None,
            over: false,
            changed: false,
        }
    }

    /// Reports the leader of a term. Returns whether that is new.
    ///
    /// # Errors
    ///
    /// [`LeaderNameTooLong`]. The term is noted, without a leader.
    pub fn handle_leader(
        &mut self,
        term: FencingToken,
        name: &str,
    ) -> Result<bool, LeaderNameTooLong> {
        let length = name.len();
        let max = usize::from(self.max_name_bytes);
        let name = (length <= max).then_some(name);
        let is_new = self.hear(term, name);
        match name {
            Some(_) => Ok(is_new),
            None => Err(LeaderNameTooLong { term, length, max }),
        }
    }

    /// Reports that a term has ended. Returns whether that is new.
    pub fn handle_vacant(&mut self, after: FencingToken) -> bool {
        if after < self.newest || after == FencingToken::NONE || (after == self.newest && self.over)
        {
            return false;
        }
        self.newest = after;
        self.leader = None;
        self.over = true;
        self.changed = true;
        true
    }

    /// The leader of the newest known term, unless that term has ended or the name is unknown.
    pub fn leader(&self) -> Option<Leader<'_>> {
        Some(Leader {
            term: self.newest,
            name: self.leader.as_deref()?,
        })
    }

    /// The newest known term; [`FencingToken::NONE`] before the first.
    pub const fn newest_term(&self) -> FencingToken {
        self.newest
    }

    /// The latest change since the last call.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<LeaderEvent> {
        if !core::mem::take(&mut self.changed) {
            return None;
        }
        let leader = self.leader.clone();
        let term = self.newest;
        match leader {
            Some(leader) => Some(LeaderEvent::Changed { leader, term }),
            None => self.over.then_some(LeaderEvent::Vacant { after: term }),
        }
    }

    /// Whether this term is known to have ended.
    pub(super) fn is_over(&self, term: FencingToken) -> bool {
        term < self.newest || (term == self.newest && self.over)
    }

    pub(super) fn hear(&mut self, term: FencingToken, name: Option<&str>) -> bool {
        if term < self.newest || term == FencingToken::NONE {
            return false;
        }
        if term == self.newest && (self.over || self.leader.is_some() || name.is_none()) {
            return false;
        }
        self.newest = term;
        self.leader = name.map(Arc::from);
        self.over = false;
        self.changed = self.leader.is_some();
        true
    }
}

/// The name of a leader is too long.
///
/// ```
/// use quorate_leases::{FencingToken, LeaderView};
///
/// let mut view = LeaderView::new(4);
/// assert_eq!(
///     view.handle_leader(FencingToken(7), "node-3").unwrap_err().to_string(),
///     "the leader of term #7 has a name of 6 bytes, the limit is 4. Shorten it, or raise `max_name_bytes`",
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, Error)]
#[error(
    "the leader of term {term} has a name of {length} bytes, the limit is {max}. Shorten it, or \
     raise `max_name_bytes`"
)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct LeaderNameTooLong {
    pub term: FencingToken,
    pub length: usize,
    pub max: usize,
}
