//! A lease with fencing tokens, and the resource that checks them.

mod by_token;
mod contradictions;
mod values;

use core::hash::Hash;
use core::marker::PhantomData;

use bytes::Bytes;

use super::{Asked, Model, starts_empty};
use crate::Quick;
use by_token::by_token;
use contradictions::contradictions;
use values::Values;

/// A lease with fencing tokens, and the resource that it protects.
///
/// A lease is a lock that expires, so that a dead holder does not block others forever. A holder
/// may learn too late that its lease has expired, and two clients then write at once. Therefore
/// each grant has a **token** that is greater than all earlier ones. Each write names its token,
/// and the resource refuses tokens that are smaller than one it has seen (Kleppmann, *How to do
/// distributed locking*, 2016).
///
/// A history does not show when a lease expires, so the model lets it expire **at any time**: a
/// grant to another client is never a violation by itself. Violations are:
///
/// - a token that is not greater than all earlier ones;
/// - a refused acquire when nobody can hold the lease, because it was released or is known to have
///   expired;
/// - a renewal or release that succeeds after the lease was granted to another client or has
///   expired;
/// - a write or raise that succeeds, although its token is smaller than one the resource has seen,
///   or was never granted;
/// - a write or raise that is refused, although the resource has seen no greater token;
/// - a read that does not return the last write.
///
/// A holder that [raises](FencedLeaseInput::Raise) the fence before it reads shuts out all earlier
/// holders. Record the raise too, or the check cannot explain why they are refused.
///
/// Record refusals for other reasons as [failures](crate::Outcome::Failed). Tokens start at 1. If
/// the answer to an acquire was lost, its token is not known; the model assigns it to a token of
/// unknown origin if possible.
///
/// ```
/// use quorate_consistency::{
///     Budget, FencedLease, FencedLeaseInput as In, FencedLeaseOutput as Out, History, Operation,
///     Verdict, check,
/// };
///
/// let mut history = History::from(vec![
///     Operation::ok(1, In::Acquire, Out::Granted { token: 1 }, 0, 10),
///     // The first holder pauses, and its lease expires.
///     Operation::ok(2, In::Acquire, Out::Granted { token: 2 }, 20, 30),
///     Operation::ok(2, In::Write { token: 2, value: "b" }, Out::Done, 40, 50),
/// ]);
/// let late = In::Write { token: 1, value: "a" };
/// history.push(Operation::ok(1, late.clone(), Out::Refused, 60, 70));
/// assert!(matches!(check(&FencedLease::new(), &history, Budget::default()), Verdict::Holds(_)));
///
/// // A resource without a fence.
/// history.push(Operation::ok(1, late, Out::Done, 80, 90));
/// assert!(matches!(check(&FencedLease::new(), &history, Budget::default()), Verdict::Violated(_)));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct FencedLease<V = Bytes> {
    value: PhantomData<fn() -> V>,
}

starts_empty!(FencedLease);

/// A request to a [`FencedLease`] or its resource.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum FencedLeaseInput<V = Bytes> {
    /// Acquires the lease.
    Acquire,
    /// Extends the lease that was granted with `token`.
    Renew { token: u64 },
    /// Releases the lease that was granted with `token`.
    Release { token: u64 },
    /// Makes the resource refuse all smaller tokens.
    Raise { token: u64 },
    /// Writes the resource.
    Write { token: u64, value: V },
    /// Reads the resource.
    Read,
}

/// An answer of a [`FencedLease`] or its resource.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum FencedLeaseOutput<V = Bytes> {
    /// The lease was granted.
    Granted { token: u64 },
    /// The renewal, release, raise or write succeeded.
    Done,
    /// For an acquire: another client holds the lease. For a renewal or release: the client does
    /// not hold it. For a raise or write: the resource has seen a greater token.
    Refused,
    /// The value of the resource; `None` if it was never written.
    Value(Option<V>),
}

/// The possible states of a [`FencedLease`] and its resource.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct FencedLeaseState<V> {
    /// `false` if the last grant has certainly ended. Otherwise it may still be in force, or have
    /// expired.
    may_be_held: bool,
    granted: Granted,
    /// The greatest token that the resource has seen; 0 if none.
    seen: u64,
    value: Option<V>,
}

/// The token of the last grant, which is the greatest one.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Granted {
    /// 0 before the first grant.
    Exactly(u64),
    /// This token or a greater one: the answer to the last acquire is not known.
    AtLeast(u64),
}

impl Granted {
    const fn least(self) -> u64 {
        match self {
            Self::Exactly(token) | Self::AtLeast(token) => token,
        }
    }

    /// Narrows the state, given that the last grant has this token.
    fn if_last(self, token: u64) -> Option<Self> {
        let may_be = match self {
            Self::Exactly(last) => token == last,
            Self::AtLeast(least) => token >= least,
        };
        (may_be && token > 0).then_some(Self::Exactly(token))
    }

    /// Narrows the state, given that some grant had this token.
    fn if_granted(self, token: u64) -> Option<Self> {
        match self {
            Self::Exactly(last) => (1..=last).contains(&token).then_some(self),
            Self::AtLeast(least) => (token > 0).then_some(Self::AtLeast(least.max(token))),
        }
    }
}

impl<V: Clone> FencedLeaseState<V> {
    fn acquired(&self, output: Option<&FencedLeaseOutput<V>>) -> Option<Self> {
        let granted = match output {
            // A refused acquire changes nothing, so the checker need not place it. Assume that it
            // was granted.
            None => Granted::AtLeast(self.granted.least().checked_add(1)?),
            Some(FencedLeaseOutput::Granted { token }) if *token > self.granted.least() => {
                Granted::Exactly(*token)
            }
            Some(FencedLeaseOutput::Refused) if self.may_be_held => return Some(self.clone()),
            Some(_) => return None,
        };
        Some(Self {
            may_be_held: true,
            granted,
            ..self.clone()
        })
    }

    fn renewed_or_released(
        &self,
        token: u64,
        output: Option<&FencedLeaseOutput<V>>,
        is_release: bool,
    ) -> Option<Self> {
        let mut state = self.clone();
        match output {
            // `may_be_held` stays: the lease may have been released, or the request may have been
            // for an older grant.
            None => {}
            Some(FencedLeaseOutput::Done) if self.may_be_held => {
                state.granted = self.granted.if_last(token)?;
                state.may_be_held = !is_release;
            }
            // If the last holder was refused, the lease has ended.
            Some(FencedLeaseOutput::Refused) => {
                state.may_be_held &= self.granted != Granted::Exactly(token);
            }
            Some(_) => return None,
        }
        Some(state)
    }

    /// After a write, or after a raise, which has no `value`.
    fn used(
        &self,
        token: u64,
        value: Option<&V>,
        output: Option<&FencedLeaseOutput<V>>,
    ) -> Option<Self> {
        let is_fenced_off = token < self.seen;
        match output {
            None | Some(FencedLeaseOutput::Refused) if is_fenced_off => Some(self.clone()),
            None | Some(FencedLeaseOutput::Done) if !is_fenced_off => Some(Self {
                granted: self.granted.if_granted(token)?,
                seen: token,
                value: value.or(self.value.as_ref()).cloned(),
                ..*self
            }),
            _ => None,
        }
    }
}

impl<V: Clone + Eq + Hash> Model for FencedLease<V> {
    type Key = ();
    type State = FencedLeaseState<V>;
    type Input = FencedLeaseInput<V>;
    type Output = FencedLeaseOutput<V>;

    fn key(&self, _: &FencedLeaseInput<V>) {}

    fn initial(&self) -> FencedLeaseState<V> {
        FencedLeaseState {
            may_be_held: false,
            granted: Granted::Exactly(0),
            seen: 0,
            value: None,
        }
    }

    fn step(
        &self,
        state: &FencedLeaseState<V>,
        input: &FencedLeaseInput<V>,
        output: Option<&FencedLeaseOutput<V>>,
    ) -> Option<FencedLeaseState<V>> {
        match input {
            FencedLeaseInput::Acquire => state.acquired(output),
            FencedLeaseInput::Renew { token } => state.renewed_or_released(*token, output, false),
            FencedLeaseInput::Release { token } => state.renewed_or_released(*token, output, true),
            FencedLeaseInput::Raise { token } => state.used(*token, None, output),
            FencedLeaseInput::Write { token, value } => state.used(*token, Some(value), output),
            FencedLeaseInput::Read => match output {
                Some(FencedLeaseOutput::Value(told)) if *told != state.value => None,
                None | Some(FencedLeaseOutput::Value(_)) => Some(state.clone()),
                Some(_) => None,
            },
        }
    }

    fn is_read(&self, input: &FencedLeaseInput<V>) -> bool {
        matches!(input, FencedLeaseInput::Read)
    }

    fn is_observation(&self, input: &FencedLeaseInput<V>, output: &FencedLeaseOutput<V>) -> bool {
        use FencedLeaseInput as In;
        match input {
            In::Read => true,
            In::Acquire | In::Raise { .. } | In::Write { .. } => {
                matches!(output, FencedLeaseOutput::Refused)
            }
            // A refusal shows that the lease has ended, which changes the state.
            In::Renew { .. } | In::Release { .. } => false,
        }
    }

    fn quick_beyond_deduce() -> Option<super::Algorithm<Self>> {
        None
    }

    fn deduce(&self, operations: &[Asked<'_, Self::Input, Self::Output>]) -> Quick {
        let values = Values::of(operations);
        contradictions(operations, &values)
            .or_else(|| by_token(operations, &values).map_or(Quick::Unsuited, Quick::Holds))
    }

    /// Returns `None` if the answer depends on whether the lease has expired.
    fn answer(
        &self,
        state: &FencedLeaseState<V>,
        input: &FencedLeaseInput<V>,
    ) -> Option<FencedLeaseOutput<V>> {
        use FencedLeaseInput as In;
        use FencedLeaseOutput as Out;
        match (input, state.granted) {
            (In::Read, _) => Some(Out::Value(state.value.clone())),
            (In::Raise { token } | In::Write { token, .. }, granted) => {
                if *token < state.seen {
                    return Some(Out::Refused);
                }
                granted.if_granted(*token).map(|_| Out::Done)
            }
            (In::Acquire, Granted::Exactly(last)) if !state.may_be_held => {
                let token = last.checked_add(1)?;
                Some(Out::Granted { token })
            }
            (In::Renew { token } | In::Release { token }, granted) => {
                let is_over = !state.may_be_held || granted.if_last(*token).is_none();
                is_over.then_some(Out::Refused)
            }
            (In::Acquire, _) => None,
        }
    }
}
