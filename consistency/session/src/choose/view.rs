//! What a replica knows about its own state.

use core::time::Duration;

use quorate_clocks::Instant;

use super::{ConsistencyModel, Models};

/// What a replica knows about its own state when it decides about a request.
///
/// Everything here is a lower bound. A replica that does not know whether it is current leaves the
/// field empty, and counts as arbitrarily old.
///
/// [`current_as_of`](Self::current_as_of) needs no synchronized clocks. The replica reads its own
/// clock, *then* asks a majority how far the log is committed. Once it has applied that much, it
/// has everything that was acknowledged before it asked.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_session::choose::{ConsistencyModel::*, Models, View};
///
/// // A follower has applied everything that was committed when it asked, 300 ms ago.
/// let view: View = View::new(Models::of(&[Sequential])).current_as_of(Instant::from_millis(1_000));
/// let now = Instant::from_millis(1_300);
/// assert_eq!(view.staleness(now), Some(Duration::from_millis(300)));
/// assert!(view.keeps(BoundedStaleness, Some(Duration::from_millis(500)), now));
/// assert!(!view.keeps(BoundedStaleness, Some(Duration::from_millis(200)), now));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct View<R = u64> {
    /// The models that an answer from the current state provides to this client. Include
    /// read-your-writes only if the replica has everything that the client's session wrote.
    pub offers: Models,
    /// Whether the replica believes that it cannot reach a majority. This is a guess from timeouts.
    pub partitioned: bool,
    /// The state has every write that was acknowledged before this time. `None` if unknown.
    pub current_as_of: Option<Instant>,
    /// When the replica expects to offer more, for example at the end of a round of messages.
    /// `None` if unknown.
    pub ready_at: Option<Instant>,
    /// A replica that probably offers more and is reachable for the client. Leave this empty for a
    /// request that was already redirected. Otherwise two replicas can send it back and forth.
    pub elsewhere: Option<R>,
}

impl<R> View<R> {
    /// A replica that reaches a majority, and knows nothing else.
    pub const fn new(offers: Models) -> Self {
        Self {
            offers,
            partitioned: false,
            current_as_of: None,
            ready_at: None,
            elsewhere: None,
        }
    }

    /// Marks the replica as partitioned.
    #[must_use]
    pub fn cut_off(mut self) -> Self {
        self.partitioned = true;
        self
    }

    /// Sets [`current_as_of`](Self#structfield.current_as_of).
    #[must_use]
    pub fn current_as_of(mut self, at: Instant) -> Self {
        self.current_as_of = Some(at);
        self
    }

    /// Sets [`ready_at`](Self#structfield.ready_at).
    #[must_use]
    pub fn ready_at(mut self, at: Instant) -> Self {
        self.ready_at = Some(at);
        self
    }

    /// Sets [`elsewhere`](Self#structfield.elsewhere).
    #[must_use]
    pub fn elsewhere(mut self, replica: R) -> Self {
        self.elsewhere = Some(replica);
        self
    }

    /// The maximum age of an answer given at `now`: every write that was acknowledged earlier than
    /// that is included. 0 if the replica is linearizable, `None` if unknown.
    pub fn staleness(&self, now: Instant) -> Option<Duration> {
        if self.offers.contains(ConsistencyModel::Linearizable) {
            return Some(Duration::ZERO);
        }
        self.current_as_of.map(|at| now.since(at))
    }

    /// Whether an answer given at `now` provides `model`, and is at most `bound` old.
    ///
    /// Bounded staleness depends only on the bound, and is never provided without one.
    pub fn keeps(&self, model: ConsistencyModel, bound: Option<Duration>, now: Instant) -> bool {
        let is_fresh = bound.map(|bound| self.is_within(bound, now));
        match model {
            ConsistencyModel::BoundedStaleness => is_fresh == Some(true),
            model => self.offers.contains(model) && is_fresh != Some(false),
        }
    }

    /// Whether an answer given at `now` is known to be at most `bound` old.
    pub fn is_within(&self, bound: Duration, now: Instant) -> bool {
        self.staleness(now)
            .is_some_and(|staleness| staleness <= bound)
    }
}
