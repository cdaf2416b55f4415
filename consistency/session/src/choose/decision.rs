//! The answer of a policy: serve, wait, redirect or refuse.

use core::fmt;
use core::time::Duration;

use quorate_clocks::Instant;
use thiserror::Error;

use super::ConsistencyModel;

/// What a replica should do with a request. Returned by [`Policy::decide`](super::Policy::decide).
///
/// ```
/// use quorate_session::choose::{ConsistencyModel, Decision};
///
/// let decision: Decision = Decision::Serve {
///     achieved: ConsistencyModel::Eventual,
///     staleness: None,
/// };
/// // Tell the client what it got. It may be less than it asked for.
/// assert_eq!(decision.to_string(), "serve eventual, of unknown age");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
#[must_use = "the replica may answer only if this is `Serve`"]
pub enum Decision<R = u64> {
    /// Answer from the state of this replica.
    Serve {
        /// The model that the answer keeps: the declared one, or a weaker one that the policy
        /// allows.
        achieved: ConsistencyModel,
        /// The maximum age of the answer, or `None` if it is unknown.
        staleness: Option<Duration>,
    },
    /// Decide again as soon as the replica's [`View`](super::View) changes, and at the latest at
    /// this time.
    Wait { until: Instant },
    /// Send the client to this replica.
    Redirect { to: R },
    /// Return an error.
    Refuse(Refusal),
}

impl<R> Decision<R> {
    /// Whether to answer.
    pub const fn is_serve(&self) -> bool {
        matches!(self, Self::Serve { .. })
    }
}

impl<R: fmt::Debug> fmt::Display for Decision<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Serve {
                achieved,
                staleness: Some(staleness),
            } => write!(f, "serve {achieved}, at most {staleness:?} old"),
            Self::Serve {
                achieved,
                staleness: None,
            } => write!(f, "serve {achieved}, of unknown age"),
            Self::Wait { until } => write!(f, "wait until {until}"),
            Self::Redirect { to } => write!(f, "redirect to {to:?}"),
            Self::Refuse(refusal) => write!(f, "refuse: {refusal}"),
        }
    }
}

/// Why a replica refuses a request.
///
/// ```
/// use quorate_session::choose::{ConsistencyModel, Refusal};
///
/// let refusal = Refusal::CutOff { declared: ConsistencyModel::Linearizable };
/// assert_eq!(
///     refusal.to_string(),
///     "this replica has lost the majority and cannot serve linearizable requests. Ask another replica, or \
///      request a weaker model"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
pub enum Refusal {
    /// The replica is partitioned, and the policy refuses in this case.
    #[error(
        "this replica has lost the majority and cannot serve {declared} requests. Ask another \
         replica, or request a weaker model"
    )]
    CutOff {
        /// The model that the policy declares.
        declared: ConsistencyModel,
    },
    /// The replica is partitioned, and cannot even provide the weaker model of the policy.
    #[error(
        "this replica has lost the majority and misses data that this client saw, so it cannot \
         serve {to} requests either. Ask the replica that answered last"
    )]
    CannotDegrade {
        /// The weaker model.
        to: ConsistencyModel,
    },
    /// The replica is partitioned, and its state is older than the policy allows or of unknown age.
    #[error(
        "this replica has lost the majority and its data is {}, the limit is {bound:?}. Ask \
         another replica, or raise the limit",
        Age(*staleness)
    )]
    TooStale {
        /// The maximum age of the state, or `None` if it is unknown.
        staleness: Option<Duration>,
        /// The highest age that the policy allows.
        bound: Duration,
    },
    /// The request has waited as long as the policy allows.
    #[error(
        "this replica could not serve a {declared} request within {limit:?}. Retry, ask another \
         replica, or request a weaker model"
    )]
    Waited {
        /// The model that the policy declares.
        declared: ConsistencyModel,
        /// The longest time that the policy allows to wait.
        limit: Duration,
    },
}

/// Displays the maximum age of a state.
struct Age(Option<Duration>);

impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(age) => write!(f, "up to {age:?} old"),
            None => f.write_str("of unknown age"),
        }
    }
}
