//! Policies that are checked at compile time.

use core::marker::PhantomData;
use core::time::Duration;

use quorate_clocks::Instant;

use super::types::{
    AvailableInPartition, BoundedStaleness, Consistency, StrongerThan, WithoutBound,
};
use super::{Decision, Rules, View};

/// The consistency model of an operation, and what to do if a replica cannot provide it.
///
/// - **In a partition**, a replica without a majority refuses the request by default. With
///   [`degrade_to`](Self::degrade_to), it answers with a weaker model.
/// - **Otherwise**, a replica that is not ready refuses or redirects the request at once by
///   default. With [`wait_at_most`](Self::wait_at_most), it waits. With
///   [`nearest_within`](Self::nearest_within), it answers at once if its state is fresh enough.
///
/// These are the choices of PACELC (Abadi, "Consistency Tradeoffs in Modern Distributed Database
/// System Design", IEEE Computer, 2012):
///
/// | | refuse in a partition | degrade in a partition |
/// |---|---|---|
/// | wait otherwise | PC/EC: a bank account | PA/EC: a session store |
/// | nearest otherwise | PC/EL: a profile, in PNUTS | PA/EL: a shopping cart, in Dynamo |
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_session::choose::{ConsistencyModel, Decision, Models, Policy, Refusal, View, types};
///
/// // The balance must be right, or there is no answer.
/// let balance = Policy::<types::Linearizable>::new().wait_at_most(Duration::from_millis(500));
/// // An old timeline is better than none, if no answer is shown without its question.
/// let timeline = Policy::<types::Linearizable>::new().degrade_to::<types::Causal>();
///
/// let (asked, now) = (Instant::from_millis(10), Instant::from_millis(12));
/// let partitioned = View::<u64>::new(Models::of(&[ConsistencyModel::Causal])).cut_off();
/// assert_eq!(
///     balance.decide(&partitioned, asked, now),
///     Decision::Refuse(Refusal::CutOff { declared: ConsistencyModel::Linearizable }),
/// );
/// assert_eq!(
///     timeline.decide(&partitioned, asked, now),
///     Decision::Serve { achieved: ConsistencyModel::Causal, staleness: None },
/// );
/// ```
///
/// Impossible policies do not compile. A policy cannot degrade to a stronger model:
///
/// ```compile_fail
/// use quorate_session::choose::{Policy, types};
///
/// Policy::<types::Causal>::new().degrade_to::<types::Linearizable>();
/// ```
///
/// It cannot degrade to a model that a partitioned replica cannot provide:
///
/// ```compile_fail
/// use quorate_session::choose::{Policy, types};
///
/// Policy::<types::Linearizable>::new().degrade_to::<types::Sequential>();
/// ```
///
/// It cannot accept staleness for a model that does not require freshness:
///
/// ```compile_fail
/// use core::time::Duration;
/// use quorate_session::choose::{Policy, types};
///
/// Policy::<types::Causal>::new().nearest_within(Duration::from_secs(1));
/// ```
///
/// Bounded staleness needs a bound, so it has [`within`](Policy::within) instead of `new`:
///
/// ```compile_fail
/// use quorate_session::choose::{Policy, types};
///
/// Policy::<types::BoundedStaleness>::new();
/// ```
///
/// [`Rules`] make the same checks at run time, for policies from a configuration or a request.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Policy<M> {
    rules: Rules,
    declared: PhantomData<fn() -> M>,
}

impl<M: Consistency> Policy<M> {
    /// Declares the model. A replica that cannot provide it refuses or redirects the request at
    /// once.
    pub const fn new() -> Self
    where
        M: WithoutBound,
    {
        Self::of(Rules::unchecked(M::MODEL, None))
    }

    const fn of(rules: Rules) -> Self {
        Self {
            rules,
            declared: PhantomData,
        }
    }

    /// In a partition, answers with this weaker model.
    #[must_use]
    pub const fn degrade_to<W: AvailableInPartition>(self) -> Self
    where
        M: StrongerThan<W>,
    {
        Self::of(self.rules.unchecked_degrade_to(W::MODEL))
    }

    /// In a partition, answers with the weaker model only while the state is known to be at most
    /// this old. Has no effect without [`degrade_to`](Self::degrade_to).
    #[must_use]
    pub const fn while_within(self, bound: Duration) -> Self {
        Self::of(self.rules.while_within(bound))
    }

    /// Without a partition, answers at once if the state is known to be at most this old. This
    /// prefers latency to consistency.
    #[must_use]
    pub const fn nearest_within(self, bound: Duration) -> Self
    where
        M: StrongerThan<BoundedStaleness>,
    {
        Self::of(self.rules.unchecked_nearest_within(bound))
    }

    /// Without a partition, waits at most this long until the replica can provide the model. The
    /// default is 0.
    #[must_use]
    pub const fn wait_at_most(self, limit: Duration) -> Self {
        Self::of(self.rules.wait_at_most(limit))
    }

    /// What to do at `now` with a request that arrived at `asked`. See [`Rules::decide`].
    pub fn decide<R: Clone>(&self, view: &View<R>, asked: Instant, now: Instant) -> Decision<R> {
        self.rules.decide(view, asked, now)
    }

    /// The policy as data.
    pub const fn rules(&self) -> &Rules {
        &self.rules
    }
}

impl Policy<BoundedStaleness> {
    /// Declares that reads show every write that was acknowledged more than `bound` ago. In a
    /// partition, a replica refuses requests as soon as it cannot guarantee this.
    pub const fn within(bound: Duration) -> Self {
        Self::of(Rules::unchecked(BoundedStaleness::MODEL, Some(bound)))
    }
}

impl<M: WithoutBound> Default for Policy<M> {
    fn default() -> Self {
        Self::new()
    }
}
