//! Chooses a replica by what an answer is worth.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use quorate_clocks::Instant;
use thiserror::Error;

use super::{ConsistencyModel, Latencies, Models, View};

/// One wish of an [`Sla`]: a consistency model within a latency, and its worth.
///
/// ```
/// use core::time::Duration;
/// use quorate_session::choose::{ConsistencyModel, SubSla};
///
/// let fresh = SubSla {
///     model: ConsistencyModel::BoundedStaleness,
///     bound: Some(Duration::from_secs(5)),
///     latency: Duration::from_millis(100),
///     utility: 0.5,
/// };
/// assert_eq!(fresh.to_string(), "bounded-staleness of 5s within 100ms, worth 0.5");
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct SubSla {
    pub model: ConsistencyModel,
    /// The maximum age of the answer. Required for bounded staleness, optional for other models.
    pub bound: Option<Duration>,
    /// The time within which the answer should arrive.
    pub latency: Duration,
    /// The worth of such an answer, in any unit. Not negative, and not above that of the previous
    /// wish.
    pub utility: f64,
}

impl fmt::Display for SubSla {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.model)?;
        if let Some(bound) = self.bound {
            write!(f, " of {bound:?}")?;
        }
        write!(f, " within {:?}, worth {}", self.latency, self.utility)
    }
}

/// An ordered list of wishes, for a client that can choose between replicas of different distance
/// and age. For example: "my own writes within 300 ms; else anything within 300 ms; else my own
/// writes within a second".
///
/// The client sends each request to the replica with the highest expected utility. The answer tells
/// which wish it fulfilled (Terry et al., "Consistency-Based Service Level Agreements for Cloud
/// Storage", Pileus, SOSP 2013, sections 3 and 5).
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_session::choose::{Candidate, ConsistencyModel::*, Latencies, Models, Sla, SubSla, View};
///
/// let within = |model, millis, utility| SubSla {
///     model,
///     bound: None,
///     latency: Duration::from_millis(millis),
///     utility,
/// };
/// let cart = Sla::new([
///     within(ReadYourWrites, 300, 1.0),
///     within(Eventual, 300, 0.5),
///     within(ReadYourWrites, 1_000, 0.25),
/// ])?;
///
/// let now = Instant::from_millis(5_000);
/// let mut near = Latencies::new(Duration::from_secs(60));
/// let mut far = Latencies::new(Duration::from_secs(60));
/// for _ in 0..20 {
///     near.answered(now, Duration::from_millis(10));
///     far.answered(now, Duration::from_millis(400));
/// }
/// let behind = View::<()>::new(Models::of(&[Eventual]));
/// let leader = View::<()>::new(Models::of(&[Linearizable]));
/// let candidates = [
///     Candidate { replica: "near", view: &behind, latencies: &near },
///     Candidate { replica: "far", view: &leader, latencies: &far },
/// ];
/// // The far replica is too slow for the first wish. The near one almost certainly fulfils the second.
/// let choice = cart.choose(&candidates, now).unwrap();
/// assert_eq!((choice.replica, choice.wish), ("near", 1));
/// // It answered in 12 ms and had caught up, so the answer fulfils the first wish.
/// let fulfilled = cart.delivered(Models::of(&[Pram]), None, Duration::from_millis(12));
/// assert_eq!(fulfilled, Some(0));
/// # Ok::<(), quorate_session::choose::SlaError>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Sla(Vec<SubSla>);

/// A replica that could get a request. [`Sla`] has an example.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub struct Candidate<'a, R> {
    pub replica: R,
    /// What the replica said about itself in its last answer. It can have more by now.
    pub view: &'a View<()>,
    pub latencies: &'a Latencies,
}

/// Where to send a request. Returned by [`Sla::choose`].
#[derive(Clone, Copy, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Choice<R> {
    pub replica: R,
    /// The index of the wish that the replica should fulfil.
    pub wish: usize,
    /// The utility of that wish, times the probability that the replica fulfils it.
    pub expected: f64,
}

impl Sla {
    /// The maximum number of wishes. Each request compares all of them for all replicas.
    pub const MAX_WISHES: usize = 64;

    /// Creates a list of wishes, the most valuable first.
    ///
    /// # Errors
    ///
    /// Fails if there are no wishes or more than [`MAX_WISHES`](Self::MAX_WISHES), if bounded
    /// staleness has no bound, or if a utility is negative, not finite, or above that of the
    /// previous wish.
    pub fn new(wishes: impl IntoIterator<Item = SubSla>) -> Result<Self, SlaError> {
        let mut list: Vec<SubSla> = Vec::new();
        for wish in wishes {
            let at = list.len();
            if at == Self::MAX_WISHES {
                return Err(SlaError::TooMany);
            }
            if wish.model == ConsistencyModel::BoundedStaleness && wish.bound.is_none() {
                return Err(SlaError::NoBound { at });
            }
            let most = list.last().map_or(f64::INFINITY, |before| before.utility);
            // NaN is in no range.
            if !(0.0..=most).contains(&wish.utility) || wish.utility.is_infinite() {
                return Err(SlaError::Utility {
                    at,
                    utility: wish.utility,
                });
            }
            list.push(wish);
        }
        if list.is_empty() {
            return Err(SlaError::Empty);
        }
        Ok(Self(list))
    }

    /// The wishes, the most valuable first.
    pub fn wishes(&self) -> &[SubSla] {
        &self.0
    }

    /// The replica and wish with the highest expected utility. On a tie, the first wish wins, and
    /// then the first replica. `None` if no replica can fulfil any wish.
    pub fn choose<R: Clone>(
        &self,
        candidates: &[Candidate<'_, R>],
        now: Instant,
    ) -> Option<Choice<R>> {
        let mut best: Option<Choice<R>> = None;
        for (wish, sub) in self.0.iter().enumerate() {
            for candidate in candidates {
                if !candidate.view.keeps(sub.model, sub.bound, now) {
                    continue;
                }
                let chance = candidate.latencies.chance_within(sub.latency, now);
                let expected = sub.utility * chance;
                if best.as_ref().is_none_or(|best| expected > best.expected) {
                    best = Some(Choice {
                        replica: candidate.replica.clone(),
                        wish,
                        expected,
                    });
                }
            }
        }
        best
    }

    /// The index of the first wish that an answer fulfils, or `None`.
    pub fn delivered(
        &self,
        achieved: Models,
        staleness: Option<Duration>,
        latency: Duration,
    ) -> Option<usize> {
        // Judge the answer like a replica whose state was current `staleness` ago.
        let now = Instant::MAX;
        let mut view = View::<()>::new(achieved);
        view.current_as_of = staleness.map(|staleness| now.saturating_sub(staleness));
        self.0
            .iter()
            .position(|wish| latency <= wish.latency && view.keeps(wish.model, wish.bound, now))
    }
}

/// Why a list of wishes is invalid.
///
/// ```
/// use quorate_session::choose::{Sla, SlaError};
///
/// assert_eq!(Sla::new([]), Err(SlaError::Empty));
/// ```
#[derive(Clone, Copy, Debug, Error, PartialEq)]
#[non_exhaustive]
pub enum SlaError {
    /// The list is empty.
    #[error("the list has no wishes. Add at least one")]
    Empty,
    /// More than [`Sla::MAX_WISHES`].
    #[error("the list has more than {} wishes", Sla::MAX_WISHES)]
    TooMany,
    /// Bounded staleness without a bound.
    #[error("wish {at} is bounded-staleness without a bound. Set the maximum age of an answer")]
    NoBound {
        /// The index of the wish.
        at: usize,
    },
    /// A utility that is negative, not finite, or above the previous one.
    #[error(
        "wish {at} has the utility {utility}. Use a finite number from 0 to the utility of the \
         previous wish"
    )]
    Utility {
        /// The index of the wish.
        at: usize,
        /// The utility.
        utility: f64,
    },
}
