//! A lease with fencing tokens, and the resource that checks them.

mod by_token;
mod contradictions;
mod values;

use core::hash::Hash;
use core::marker::PhantomData;

use bytes::Bytes;

use super::revision::Revision as Tokens;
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
///   or greater than every token that was granted;
/// - a write or raise that is refused, although the resource has seen no greater token;
/// - a read that does not return the last write.
///
/// A holder that [raises](FencedLeaseInput::Raise) the fence before it reads shuts out all earlier
/// holders. Record the raise too, or the check cannot explain why they are refused.
///
/// Record refusals for other reasons as [failures](crate::Outcome::Failed). Tokens start at 1. The
/// resource may accept a token that was skipped, such as 3 after a sole grant of 5.
///
/// If the answer to an acquire was lost, the later answers narrow its token down. The model
/// remembers which of the possible tokens were refused: the 16 lowest, until the next grant.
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
    /// The possible tokens of the last grant, which is the greatest one; 0 before the first grant.
    /// There are several if the answer to the acquire is not known.
    granted: Tokens,
    /// Those of `granted` with which the grant may still be in force. `None` if it has certainly
    /// ended.
    held: Option<Tokens>,
    /// The greatest token that the resource has seen; 0 if none.
    seen: u64,
    value: Option<V>,
}

impl<V: Clone> FencedLeaseState<V> {
    /// The last grant has one of these tokens, and is in force.
    fn holding(&self, tokens: Tokens) -> Self {
        Self {
            held: Some(tokens.clone()),
            granted: tokens,
            seen: self.seen,
            value: self.value.clone(),
        }
    }

    /// Narrows the state, given that this token or a greater one was granted.
    fn if_granted(&self, token: u64) -> Option<Self> {
        Some(Self {
            granted: self.granted.at_least(token).filter(|_| token > 0)?,
            held: self.held.as_ref().and_then(|held| held.at_least(token)),
            seen: self.seen,
            value: self.value.clone(),
        })
    }

    fn acquired(&self, output: Option<&FencedLeaseOutput<V>>) -> Option<Self> {
        let tokens = match output {
            // A refused acquire changes nothing, so the checker need not place it. Assume that it
            // was granted.
            None => Tokens::AtLeast(self.granted.least().checked_add(1)?),
            Some(FencedLeaseOutput::Granted { token }) => self.granted.after_write(Some(*token))?,
            Some(FencedLeaseOutput::Refused) => self.held.clone()?,
            Some(_) => return None,
        };
        Some(self.holding(tokens))
    }

    fn renewed_or_released(
        &self,
        token: u64,
        output: Option<&FencedLeaseOutput<V>>,
        is_release: bool,
    ) -> Option<Self> {
        match output {
            // `held` stays: the lease may have been released, or the request may have been for an
            // older grant.
            None => Some(self.clone()),
            Some(FencedLeaseOutput::Done) => {
                let mut state = self.holding(self.held.as_ref()?.after_read(Some(token))?);
                if is_release {
                    state.held = None;
                }
                Some(state)
            }
            // If the last grant has this token, it has ended.
            Some(FencedLeaseOutput::Refused) => Some(Self {
                held: self.held.as_ref().and_then(|held| held.other_than(token)),
                ..self.clone()
            }),
            Some(_) => None,
        }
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
            None | Some(FencedLeaseOutput::Done) if !is_fenced_off => {
                let mut state = self.if_granted(token)?;
                state.seen = token;
                state.value = value.cloned().or(state.value);
                Some(state)
            }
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
            granted: Tokens::Exactly(0),
            held: None,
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

    fn owned_bytes(&self, state: &FencedLeaseState<V>) -> usize {
        state.granted.owned_bytes() + state.held.as_ref().map_or(0, Tokens::owned_bytes)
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
        match input {
            In::Read => Some(Out::Value(state.value.clone())),
            In::Raise { token } | In::Write { token, .. } => {
                if *token < state.seen {
                    return Some(Out::Refused);
                }
                state.if_granted(*token).map(|_| Out::Done)
            }
            In::Acquire => {
                let last = state.granted.known().filter(|_| state.held.is_none())?;
                let token = last.checked_add(1)?;
                Some(Out::Granted { token })
            }
            In::Renew { token } | In::Release { token } => {
                let may_hold = state.held.as_ref().is_some_and(|held| held.may_be(*token));
                (!may_hold).then_some(Out::Refused)
            }
        }
    }
}
