//! A fence with one owner.

use alloc::format;
use alloc::string::String;

use thiserror::Error;

use super::{Raised, ResourceId};
use crate::{FencingToken, Mode};

/// Refuses writes of old lease holders. It remembers the newest tokens that a resource has seen.
///
/// Put the fence where the write happens: in the storage, not in the client. A holder that was
/// paused past the end of its lease still believes that it holds it. The fence has seen the token
/// of its successor, and refuses the older one. (The Chubby paper calls the token a sequencer: M.
/// Burrows, "The Chubby lock service", OSDI 2006, section 2.4.)
///
/// There are three rules:
///
/// - **Raise before use.** The fence refuses the old holder only after it has seen the new token.
///   So a new holder first raises the fence, and then reads and writes. Otherwise a late write of
///   the old holder can still change what the new one has read. [`Armed`](crate::Armed) lets the
///   compiler check this rule.
/// - **Check and write in one step.** Call [`check_and_raise`](Self::check_and_raise) under the
///   same lock, or in the same transaction, as the write.
/// - **Save the fence with the data.** After a restart with an empty fence, every old holder
///   passes. Store [`to_bytes`](Self::to_bytes) in the transaction of the data. If there is none,
///   use a [`DurableFence`](crate::DurableFence).
///
/// [`fencing`](crate::fencing) has recipes for SQL, object stores and logs.
///
/// ```
/// use quorate_leases::{Fence, FencingToken};
///
/// let mut fence = Fence::new();
/// fence.check_and_raise(FencingToken(33))?;
/// fence.check_and_raise(FencingToken(33))?; // the same holder writes again
///
/// // The new holder raises the fence before it reads or writes.
/// assert_eq!(fence.raise(FencingToken(34))?, FencingToken(33));
/// let refused = fence.check_and_raise(FencingToken(33)).unwrap_err();
/// assert_eq!((refused.presented, refused.newest), (FencingToken(33), FencingToken(34)));
///
/// // The resource restarts.
/// let saved = fence.to_bytes();
/// assert!(Fence::from_bytes(&saved)?.check_and_raise(FencingToken(33)).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Shared leases
///
/// Readers can [share](Mode::Shared) a lease, so that nobody writes while they read.
///
/// - A **writer** passes if it is at least as new as every writer and newer than every reader that
///   the fence has seen. It then shuts out all older readers and writers.
/// - A **reader** passes if it is newer than every writer. It then shuts out all older writers, but
///   no readers: they may hold the lease together.
///
/// A reader whose lease has expired passes as long as no newer writer has come. What it reads has
/// not changed since.
///
/// ```
/// use quorate_leases::{Fence, FencingToken, Mode};
///
/// let mut fence = Fence::new();
/// fence.raise_as(FencingToken(5), Mode::Exclusive)?;
/// fence.raise_as(FencingToken(7), Mode::Shared)?;
/// fence.raise_as(FencingToken(6), Mode::Shared)?; // readers come in any order
/// // The old writer is refused. The next writer shuts the readers out.
/// assert!(fence.raise_as(FencingToken(5), Mode::Exclusive).is_err());
/// fence.raise_as(FencingToken(8), Mode::Exclusive)?;
/// assert!(fence.raise_as(FencingToken(7), Mode::Shared).is_err());
/// # Ok::<(), quorate_leases::Stale>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Fence {
    pub(super) newest_writer: FencingToken,
    /// [`FencingToken::NONE`] unless newer than the newest writer, so that fences which decide the
    /// same are equal.
    pub(super) newest_reader: FencingToken,
}

/// # Creating a fence, and checking tokens
impl Fence {
    /// A fence that has seen no token. Use it only for a new resource.
    pub const fn new() -> Self {
        Self::restore(FencingToken::NONE)
    }

    /// A fence that has seen a writer with this token.
    ///
    /// Use it for a resource without readers that saved its [`newest`](Self::newest) token. If a
    /// fence was lost, restore it with the newest token that the lock service has ever granted.
    pub const fn restore(newest: FencingToken) -> Self {
        Self {
            newest_writer: newest,
            newest_reader: FencingToken::NONE,
        }
    }

    /// The newest token that the fence has seen.
    pub const fn newest(&self) -> FencingToken {
        match self.newest_reader {
            FencingToken::NONE => self.newest_writer,
            newer => newer,
        }
    }

    /// The newest token of a writer or of a reader. [`FencingToken::NONE`] if there was no reader
    /// after the newest writer.
    pub const fn newest_as(&self, mode: Mode) -> FencingToken {
        match mode {
            Mode::Exclusive => self.newest_writer,
            Mode::Shared => self.newest_reader,
        }
    }

    /// Checks a write under `token`, and shuts out all older tokens.
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token. The fence is unchanged.
    #[inline]
    pub fn check_and_raise(&mut self, token: FencingToken) -> Result<(), Stale> {
        self.check_and_raise_as(token, Mode::Exclusive)
    }

    /// Like [`check_and_raise`](Self::check_and_raise), for a writer or a reader.
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token that excludes this one. The fence is
    /// unchanged.
    #[inline]
    pub fn check_and_raise_as(&mut self, token: FencingToken, mode: Mode) -> Result<(), Stale> {
        self.raise_as(token, mode).map(|_| ())
    }

    /// Shuts out all tokens older than `token`. Returns the newest token that the fence had seen
    /// before.
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token. The fence is unchanged.
    #[inline]
    pub fn raise(&mut self, token: FencingToken) -> Result<FencingToken, Stale> {
        self.raise_as(token, Mode::Exclusive)
    }

    /// Like [`raise`](Self::raise), for a writer or a reader. A reader shuts out older writers
    /// only.
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token that excludes this one. The fence is
    /// unchanged.
    #[inline]
    pub fn raise_as(&mut self, token: FencingToken, mode: Mode) -> Result<FencingToken, Stale> {
        self.check(token, mode)?;
        let before = self.newest();
        // Invariant: a token that is refused once is refused forever. A writer that passed is newer
        // than every reader, so its token alone refuses all that the readers did.
        match mode {
            Mode::Exclusive => *self = Self::restore(token),
            Mode::Shared => self.newest_reader = self.newest_reader.max(token),
        }
        debug_assert!(self.newest() >= before.max(token));
        Ok(before)
    }

    /// Like [`raise_as`](Self::raise_as), but returns a receipt with which the holder can
    /// [arm](Raised::arm) its token. `resource` is the id of what this fence protects.
    ///
    /// # Errors
    ///
    /// As [`raise_as`](Self::raise_as).
    pub fn raise_at(
        &mut self,
        resource: ResourceId,
        token: FencingToken,
        mode: Mode,
    ) -> Result<Raised, Stale> {
        let before = self.raise_as(token, mode)?;
        Ok(Raised::new(resource, token, mode, before))
    }

    /// Whether a write or read under `token` would pass. Does not raise the fence, so an older
    /// token may still pass after this: use it for information, not to decide about a write.
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token that excludes this one.
    #[inline]
    pub fn check(&self, token: FencingToken, mode: Mode) -> Result<(), Stale> {
        check(token, mode, self.newest_writer, self.newest_reader)
    }

    /// The fence that has seen these tokens, in any order.
    pub(super) fn of(newest_writer: FencingToken, newest_reader: FencingToken) -> Self {
        let mut fence = Self::restore(newest_writer);
        if newest_reader > newest_writer {
            fence.newest_reader = newest_reader;
        }
        fence
    }

    /// The fence that has seen what either has seen.
    pub(super) fn join(&self, other: &Self) -> Self {
        Self::of(
            self.newest_writer.max(other.newest_writer),
            self.newest_reader.max(other.newest_reader),
        )
    }
}

impl Default for Fence {
    fn default() -> Self {
        Self::new()
    }
}

/// Checks a token against the newest writer and the newest reader that a resource has seen.
///
/// A writer may repeat its own token, but must be newer than every reader. A reader must be newer
/// than every writer. [`FencingToken::NONE`] never passes.
#[inline]
pub(super) fn check(
    presented: FencingToken,
    mode: Mode,
    newest_writer: FencingToken,
    newest_reader: FencingToken,
) -> Result<(), Stale> {
    // A token belongs to one grant, which has one mode. So equality passes only for a writer that
    // repeats its token. `newest_reader` is at least `NONE`, so `>` also refuses `NONE`.
    let passes = match mode {
        Mode::Exclusive => presented >= newest_writer && presented > newest_reader,
        Mode::Shared => presented > newest_writer,
    };
    if passes {
        return Ok(());
    }
    Err(Stale {
        presented,
        newest: match mode {
            Mode::Exclusive => newest_writer.max(newest_reader),
            Mode::Shared => newest_writer,
        },
    })
}

/// The caller no longer holds the lease, because the fence has seen a newer holder. Stop; do not
/// retry.
///
/// ```
/// use quorate_leases::{Fence, FencingToken};
///
/// let mut fence = Fence::restore(FencingToken(34));
/// let stale = fence.check_and_raise(FencingToken(33)).unwrap_err();
/// assert_eq!(
///     stale.to_string(),
///     "token #33 is stale: the fence has seen #34. The lease is lost, stop",
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Error)]
#[error("{}", self.words())]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Stale {
    /// The token that was refused.
    pub presented: FencingToken,
    /// The newest token that excludes it.
    pub newest: FencingToken,
}

impl Stale {
    fn words(&self) -> String {
        let Self { presented, newest } = self;
        if *presented == FencingToken::NONE {
            format!("token {presented} is never granted: acquire the lease first")
        } else if presented == newest {
            format!(
                "token {presented} was used in the other mode before: use the mode in which it \
                 was granted"
            )
        } else {
            format!(
                "token {presented} is stale: the fence has seen {newest}. The lease is lost, stop"
            )
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::string::ToString;
    use std::vec::Vec;

    #[test]
    fn a_token_that_is_never_granted_does_not_pass_even_an_empty_fence() {
        let mut fence = Fence::new();
        for mode in [Mode::Exclusive, Mode::Shared] {
            let refused = fence
                .check_and_raise_as(FencingToken::NONE, mode)
                .unwrap_err();
            assert!(refused.to_string().contains("never granted"));
        }
        assert_eq!(fence, Fence::new());
    }

    #[test]
    fn a_grant_is_of_one_mode() {
        let mut fence = Fence::new();
        fence.raise_as(FencingToken(5), Mode::Exclusive).unwrap();
        let refused = fence.raise_as(FencingToken(5), Mode::Shared).unwrap_err();
        assert!(refused.to_string().contains("the other mode"));
        fence.raise_as(FencingToken(6), Mode::Shared).unwrap();
        assert!(fence.raise_as(FencingToken(6), Mode::Exclusive).is_err());
    }

    proptest! {
        /// Accepted tokens never decrease, and a refused token changes nothing.
        #[test]
        fn accepted_tokens_never_decrease(tokens in prop::collection::vec(0..6_u64, 0..40)) {
            let mut fence = Fence::new();
            let mut largest = FencingToken::NONE;
            for token in tokens.into_iter().map(FencingToken) {
                let passes = fence.check_and_raise(token).is_ok();
                prop_assert_eq!(passes, token >= largest && token != FencingToken::NONE);
                largest = largest.max(token);
                prop_assert_eq!(fence.newest(), largest);
                // A restart between two writes makes no difference.
                fence = Fence::restore(fence.newest());
            }
        }

        /// Compares with all tokens that have passed: none passes after a newer one that excludes
        /// it, and a refused token never passes later.
        #[test]
        fn readers_and_writers_pass_in_the_order_of_their_grants(
            presented in prop::collection::vec((0..8_u64, any::<bool>()), 0..40),
        ) {
            let mut fence = Fence::new();
            let mut passed = Vec::new();
            let mut refused = Vec::new();
            for (token, shared) in presented {
                let token = FencingToken(token);
                let mode = if shared { Mode::Shared } else { Mode::Exclusive };
                let allowed = token != FencingToken::NONE
                    && passed.iter().all(|&(other, its): &(FencingToken, Mode)| {
                        mode.goes_with(its) || other < token || (other, its) == (token, mode)
                    });
                let before = fence.clone();
                prop_assert_eq!(fence.check(token, mode).is_ok(), allowed);
                prop_assert_eq!(fence.check_and_raise_as(token, mode).is_ok(), allowed);
                if allowed {
                    prop_assert!(!refused.contains(&(token, mode)));
                    passed.push((token, mode));
                } else {
                    prop_assert_eq!(&fence, &before);
                    refused.push((token, mode));
                }
                prop_assert_eq!(Fence::from_bytes(&fence.to_bytes()), Ok(fence.clone()));
            }
        }
    }
}
