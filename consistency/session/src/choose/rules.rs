//! Policies as data, and the decision itself.

use core::time::Duration;

use quorate_clocks::Instant;
use thiserror::Error;

use super::{ConsistencyModel, Decision, Refusal, View};

/// A policy that is only known at run time, for example from a configuration or a request. Its
/// constructors make the checks that the compiler makes for a [`Policy`](super::Policy).
///
/// ```
/// use core::time::Duration;
/// use quorate_session::choose::{ConsistencyModel::*, Rules, RulesError};
///
/// let rules = Rules::new(Linearizable, None)?
///     .degrade_to(Eventual)?
///     .while_within(Duration::from_secs(30))
///     .wait_at_most(Duration::from_millis(200));
/// assert_eq!(rules.declared(), Linearizable);
///
/// // A partitioned replica cannot provide sequential consistency either.
/// assert_eq!(
///     rules.degrade_to(Sequential),
///     Err(RulesError::NotAvailable { to: Sequential })
/// );
/// # Ok::<(), RulesError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Rules {
    declared: ConsistencyModel,
    /// The maximum age of an answer. Only for bounded staleness.
    bound: Option<Duration>,
    degrade_to: Option<ConsistencyModel>,
    degrade_within: Option<Duration>,
    nearest_within: Option<Duration>,
    wait: Duration,
}

impl Rules {
    /// Declares the model. Like [`Policy::new`](super::Policy::new).
    ///
    /// # Errors
    ///
    /// Fails if bounded staleness has no `bound`, or if another model has one.
    pub const fn new(
        declared: ConsistencyModel,
        bound: Option<Duration>,
    ) -> Result<Self, RulesError> {
        match (declared, bound) {
            (ConsistencyModel::BoundedStaleness, None) => Err(RulesError::NoBound),
            (ConsistencyModel::BoundedStaleness, Some(_)) | (_, None) => {
                Ok(Self::unchecked(declared, bound))
            }
            (declared, Some(bound)) => Err(RulesError::Bound { declared, bound }),
        }
    }

    pub(super) const fn unchecked(declared: ConsistencyModel, bound: Option<Duration>) -> Self {
        Self {
            declared,
            bound,
            degrade_to: None,
            degrade_within: None,
            nearest_within: None,
            wait: Duration::ZERO,
        }
    }

    /// In a partition, answers with this weaker model.
    ///
    /// # Errors
    ///
    /// Fails if the model is not weaker than the declared one, or if a partitioned replica cannot
    /// provide it.
    pub const fn degrade_to(self, to: ConsistencyModel) -> Result<Self, RulesError> {
        if self.declared as u8 == to as u8 || !self.declared.implies(to) {
            return Err(RulesError::NotWeaker {
                declared: self.declared,
                to,
            });
        }
        if !to.availability().survives_partition() {
            return Err(RulesError::NotAvailable { to });
        }
        Ok(self.unchecked_degrade_to(to))
    }

    pub(super) const fn unchecked_degrade_to(mut self, to: ConsistencyModel) -> Self {
        self.degrade_to = Some(to);
        self
    }

    /// In a partition, answers with the weaker model only while the state is known to be at most
    /// this old.
    #[must_use]
    pub const fn while_within(mut self, bound: Duration) -> Self {
        self.degrade_within = Some(bound);
        self
    }

    /// Without a partition, answers at once if the state is known to be at most this old.
    ///
    /// # Errors
    ///
    /// Fails if bounded staleness is not weaker than the declared model.
    pub const fn nearest_within(self, bound: Duration) -> Result<Self, RulesError> {
        let declared = self.declared;
        let to = ConsistencyModel::BoundedStaleness;
        if matches!(declared, ConsistencyModel::BoundedStaleness) || !declared.implies(to) {
            return Err(RulesError::NotWeaker { declared, to });
        }
        Ok(self.unchecked_nearest_within(bound))
    }

    pub(super) const fn unchecked_nearest_within(mut self, bound: Duration) -> Self {
        self.nearest_within = Some(bound);
        self
    }

    /// Without a partition, waits at most this long until the replica can provide the model. The
    /// default is 0.
    #[must_use]
    pub const fn wait_at_most(mut self, limit: Duration) -> Self {
        self.wait = limit;
        self
    }

    /// The declared model.
    pub const fn declared(&self) -> ConsistencyModel {
        self.declared
    }

    /// The weaker model for partitions, if any.
    pub const fn degrades_to(&self) -> Option<ConsistencyModel> {
        self.degrade_to
    }

    /// What to do at `now` with a request that arrived at `asked`.
    ///
    /// 1. If the replica can provide the declared model, it serves the request, even in a
    ///    partition.
    /// 2. In a partition, it redirects the request if it knows a better replica. Otherwise it
    ///    serves the weaker model or refuses. It does not wait, because nobody knows how long a
    ///    partition lasts.
    /// 3. Without a partition, it serves the request if its state is [fresh
    ///    enough](Self::nearest_within). Otherwise it waits until the limit, and then redirects or
    ///    refuses. If it expects to be ready too late, it redirects at once.
    pub fn decide<R: Clone>(&self, view: &View<R>, asked: Instant, now: Instant) -> Decision<R> {
        let serve = |achieved| Decision::Serve {
            achieved,
            staleness: view.staleness(now),
        };
        if view.keeps(self.declared, self.bound, now) {
            return serve(self.declared);
        }
        let redirect = view.elsewhere.clone().map(|to| Decision::Redirect { to });
        if view.partitioned {
            return redirect.unwrap_or_else(|| match self.degraded(view, now) {
                Ok(achieved) => serve(achieved),
                Err(refusal) => Decision::Refuse(refusal),
            });
        }
        if self
            .nearest_within
            .is_some_and(|bound| view.is_within(bound, now))
        {
            return serve(ConsistencyModel::BoundedStaleness);
        }
        let deadline = asked + self.wait;
        let is_ready_too_late = view.ready_at.is_some_and(|ready| ready > deadline);
        if let Some(redirect) = redirect
            && (now >= deadline || is_ready_too_late)
        {
            return redirect;
        }
        if now >= deadline {
            return Decision::Refuse(Refusal::Waited {
                declared: self.declared,
                limit: self.wait,
            });
        }
        // If the expected time has passed, the replica can be ready at any moment.
        let until = match view.ready_at {
            Some(ready) if ready > now => ready.min(deadline),
            _ => deadline,
        };
        Decision::Wait { until }
    }

    /// The weaker model that a partitioned replica may serve.
    fn degraded<R>(&self, view: &View<R>, now: Instant) -> Result<ConsistencyModel, Refusal> {
        let declared = self.declared;
        let to = self.degrade_to.ok_or(Refusal::CutOff { declared })?;
        if !view.offers.contains(to) {
            return Err(Refusal::CannotDegrade { to });
        }
        match self.degrade_within {
            Some(bound) if !view.is_within(bound, now) => Err(Refusal::TooStale {
                staleness: view.staleness(now),
                bound,
            }),
            _ => Ok(to),
        }
    }
}

/// Why a policy is impossible.
///
/// ```
/// use quorate_session::choose::{ConsistencyModel, Rules};
///
/// let error = Rules::new(ConsistencyModel::BoundedStaleness, None).unwrap_err();
/// assert_eq!(error.to_string(), "bounded-staleness needs a bound. Set the maximum age of an answer");
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum RulesError {
    /// Bounded staleness without a bound.
    #[error("bounded-staleness needs a bound. Set the maximum age of an answer")]
    NoBound,
    /// A bound for another model.
    #[error(
        "{declared} takes no bound, but {bound:?} was given. Declare bounded-staleness, or set \
         the maximum age with `nearest_within`"
    )]
    Bound {
        declared: ConsistencyModel,
        bound: Duration,
    },
    /// The declared model does not imply the one to degrade to, or is the same.
    #[error("{to} is not weaker than {declared}. Choose a model that {declared} implies")]
    NotWeaker {
        declared: ConsistencyModel,
        to: ConsistencyModel,
    },
    /// A partitioned replica cannot provide the model to degrade to.
    #[error(
        "a partitioned replica cannot provide {to}. Choose a model that is available in a \
         partition, such as causal or eventual"
    )]
    NotAvailable { to: ConsistencyModel },
}
