//! A lock.

use super::{Asked, Model, decide};
use crate::quick::{self, Quick, SetAction};

/// A lock that at most one client holds. It is not reentrant: an acquire by the holder is refused
/// too.
///
/// **Owners** are optional for each operation. If the owner of both is known, only the holder can
/// release the lock. Otherwise, anyone can.
///
/// Record [`Refused`](MutexOutput::Refused) only if the lock was held, or was not held by the
/// client that released it: the check relies on this. Record an attempt that ended for another
/// reason as [failed](crate::Outcome::Failed).
///
/// For a lock that expires, use [`FencedLease`](super::FencedLease).
///
/// ```
/// use quorate_consistency::{
///     Budget, History, Mutex, MutexInput, MutexOutput, Operation, Verdict, check,
/// };
///
/// let acquire = |owner| MutexInput::Acquire { owner: Some(owner) };
/// let history = History::from(vec![
///     Operation::ok(1, acquire(1), MutexOutput::Granted, 0, 10),
///     Operation::ok(2, acquire(2), MutexOutput::Granted, 20, 30), // both hold it
/// ]);
/// assert!(matches!(check(&Mutex::new(), &history, Budget::default()), Verdict::Violated(_)));
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutex {
    _private: (),
}

impl Mutex {
    /// Creates a lock that starts free.
    pub const fn new() -> Self {
        Self { _private: () }
    }
}

/// A request to a [`Mutex`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum MutexInput {
    /// Acquires the lock.
    Acquire { owner: Option<u64> },
    /// Releases the lock.
    Release { owner: Option<u64> },
}

/// An answer of a [`Mutex`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum MutexOutput {
    /// The lock was acquired or released.
    Granted,
    /// The lock was held by another client, or was not held by the client that released it.
    Refused,
}

/// The state of a [`Mutex`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum MutexState {
    Free,
    Held { owner: Option<u64> },
}

impl MutexState {
    /// Returns the next state if the request can be granted.
    fn granted(self, input: MutexInput) -> Option<Self> {
        match (self, input) {
            (Self::Free, MutexInput::Acquire { owner }) => Some(Self::Held { owner }),
            (Self::Held { owner: holder }, MutexInput::Release { owner }) => {
                let is_another = holder.is_some() && owner.is_some() && holder != owner;
                (!is_another).then_some(Self::Free)
            }
            _ => None,
        }
    }
}

impl Model for Mutex {
    type Key = ();
    type State = MutexState;
    type Input = MutexInput;
    type Output = MutexOutput;

    fn key(&self, _: &MutexInput) {}

    fn initial(&self) -> MutexState {
        MutexState::Free
    }

    fn step(
        &self,
        state: &MutexState,
        input: &MutexInput,
        output: Option<&MutexOutput>,
    ) -> Option<MutexState> {
        match (state.granted(*input), output) {
            (Some(granted), None | Some(MutexOutput::Granted)) => Some(granted),
            (None, None | Some(MutexOutput::Refused)) => Some(*state),
            _ => None,
        }
    }

    fn is_observation(&self, _: &MutexInput, output: &MutexOutput) -> bool {
        *output == MutexOutput::Refused
    }

    /// Without its owners, a lock is a set with one value.
    fn deduce(&self, operations: &[Asked<'_, MutexInput, MutexOutput>]) -> Quick {
        decide(operations, quick::set, |input, output| {
            let is_granted = output != Some(&MutexOutput::Refused);
            Ok(match input {
                MutexInput::Acquire { .. } => Some(SetAction::Insert((), is_granted)),
                MutexInput::Release { owner: Some(_) } if !is_granted => None,
                MutexInput::Release { .. } => Some(SetAction::Remove((), is_granted)),
            })
        })
    }

    fn answer(&self, state: &MutexState, input: &MutexInput) -> Option<MutexOutput> {
        Some(match state.granted(*input) {
            Some(_) => MutexOutput::Granted,
            None => MutexOutput::Refused,
        })
    }
}
