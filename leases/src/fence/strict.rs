//! A fence that lets each operation pass once.

use core::fmt;

use quorate_clocks::Incarnation;
use thiserror::Error;

use super::Stale;
use crate::FencingToken;

/// The number of an operation.
///
/// ```
/// use quorate_clocks::Incarnation;
/// use quorate_leases::Operation;
///
/// let first = Operation { incarnation: Incarnation(3), number: 1 };
/// assert_eq!(first.to_string(), "operation 1 of life 3");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Operation {
    /// The incarnation of the holder. Draw it with `random_seed` at each start.
    ///
    /// If a restarted holder repeats its incarnation and its token, the fence takes it for its
    /// predecessor. Its first operations are then refused as repeated, although they never ran.
    pub incarnation: Incarnation,
    /// Must grow from one operation of an incarnation to the next.
    pub number: u64,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {} of {}", self.number, self.incarnation)
    }
}

/// A [`Fence`](crate::Fence) that also keeps the operations of one holder in order, and lets each
/// pass at most once.
///
/// A plain fence compares holders. It lets every write of the current holder pass: one that the
/// network delivered twice, one that arrives after its successor, and one of a cloned virtual
/// machine that has the same token. If such a write does harm, number the writes. The numbers must
/// grow under one token; a new token may start at any number. Only the incarnation that used a
/// token first may continue to use it.
///
/// Use it for writers only, because each reader has its own order. If an operation is refused as a
/// repetition, it may have been done before; to repeat its answer, use an idempotency store.
///
/// ```
/// use quorate_clocks::Incarnation;
/// use quorate_leases::{FencingToken, Operation, StrictFence, StrictError};
///
/// let operation = |start, number| Operation { incarnation: Incarnation(start), number };
/// let mut fence = StrictFence::new();
/// fence.check_and_raise(FencingToken(34), operation(1, 1))?;
/// fence.check_and_raise(FencingToken(34), operation(1, 2))?;
/// // The first operation arrives again.
/// let refused = fence.check_and_raise(FencingToken(34), operation(1, 1)).unwrap_err();
/// assert!(matches!(refused, StrictError::Repeated { .. }));
/// // A clone of the holder sends an operation.
/// let refused = fence.check_and_raise(FencingToken(34), operation(2, 3)).unwrap_err();
/// assert!(matches!(refused, StrictError::AnotherHolder { .. }));
/// # Ok::<(), StrictError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct StrictFence {
    pub(super) token: FencingToken,
    pub(super) last: Operation,
}

impl StrictFence {
    /// A fence that has seen no token. Use it only for a new resource.
    pub const fn new() -> Self {
        Self {
            token: FencingToken::NONE,
            last: Operation {
                incarnation: Incarnation(0),
                number: 0,
            },
        }
    }

    /// The newest token that the fence has seen.
    pub const fn newest(&self) -> FencingToken {
        self.token
    }

    /// The latest operation under the newest token.
    pub fn last(&self) -> Option<Operation> {
        (self.token != FencingToken::NONE).then_some(self.last)
    }

    /// Lets an operation pass once. Raising the fence before use is the first operation of a
    /// holder.
    ///
    /// # Errors
    ///
    /// [`StrictError`]. The fence is unchanged.
    #[inline]
    pub fn check_and_raise(
        &mut self,
        token: FencingToken,
        operation: Operation,
    ) -> Result<(), StrictError> {
        // Invariant: the pairs of token and number that pass grow strictly. The token comes first,
        // because each holder has its own numbers.
        if token < self.token || token == FencingToken::NONE {
            return Err(StrictError::Stale(Stale {
                presented: token,
                newest: self.token,
            }));
        }
        if token == self.token {
            // Numbers of different incarnations cannot be compared, so check this first.
            if operation.incarnation != self.last.incarnation {
                return Err(StrictError::AnotherHolder {
                    token,
                    operation,
                    holder: self.last.incarnation,
                });
            }
            if operation.number <= self.last.number {
                return Err(StrictError::Repeated {
                    token,
                    operation,
                    last: self.last.number,
                });
            }
        }
        *self = Self {
            token,
            last: operation,
        };
        Ok(())
    }
}

impl Default for StrictFence {
    fn default() -> Self {
        Self::new()
    }
}

/// Why a [`StrictFence`] refuses an operation.
///
/// ```
/// use quorate_clocks::Incarnation;
/// use quorate_leases::{FencingToken, Operation, StrictFence};
///
/// let token = FencingToken(34);
/// let operation = Operation { incarnation: Incarnation(1), number: 3 };
/// let mut fence = StrictFence::new();
/// fence.check_and_raise(token, operation)?;
/// assert_eq!(
///     fence.check_and_raise(token, operation).unwrap_err().to_string(),
///     "operation 3 of life 1 under token #34 is repeated or late: operation 3 has passed. Do not send it again",
/// );
/// # Ok::<(), quorate_leases::StrictError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum StrictError {
    /// The fence has seen a newer holder. Stop; do not retry.
    #[error(transparent)]
    Stale(Stale),
    /// This operation, or a later one of the same holder, has passed before.
    #[error(
        "{operation} under token {token} is repeated or late: operation {last} has passed. Do not \
         send it again"
    )]
    Repeated {
        token: FencingToken,
        operation: Operation,
        /// The number of the latest operation that passed.
        last: u64,
    },
    /// Another incarnation used this token first. This one is a clone, or was restarted and uses
    /// the lease of its former self.
    #[error("{operation} uses token {token}, which belongs to {holder}. Acquire a new lease")]
    AnotherHolder {
        token: FencingToken,
        operation: Operation,
        /// The incarnation that the token belongs to.
        holder: Incarnation,
    },
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::vec::Vec;

    proptest! {
        /// Accepted operations grow, by token and then by number, and each token belongs to one
        /// incarnation.
        #[test]
        fn accepted_operations_grow(
            presented in prop::collection::vec((0..5_u64, 0..3_u64, 0..6_u64), 0..60),
        ) {
            let mut fence = StrictFence::new();
            let mut passed: Vec<(u64, u64, u64)> = Vec::new();
            for (token, incarnation, number) in presented {
                let operation = Operation { incarnation: Incarnation(incarnation), number };
                let allowed = token > 0 && passed.iter().all(|&(its, whose, which)| {
                    its < token || (its == token && whose == incarnation && which < number)
                });
                let before = fence.clone();
                prop_assert_eq!(fence.check_and_raise(FencingToken(token), operation).is_ok(), allowed);
                if allowed {
                    passed.push((token, incarnation, number));
                } else {
                    prop_assert_eq!(&fence, &before);
                }
                prop_assert_eq!(StrictFence::from_bytes(&fence.to_bytes()), Ok(fence.clone()));
            }
        }
    }
}
