//! A fence that threads share without a lock.

use super::mark::{Stale, check};
use super::{Fence, Raised, ResourceId};
use crate::sync::{AtomicU64, Ordering};
use crate::{FencingToken, Mode};

/// A [`Fence`] that threads share without a lock.
///
/// Once a thread has seen a newer token, no thread passes with an older one. A holder that writes
/// again costs two atomic loads, so threads of one holder do not slow each other down.
///
/// The check and the write are not one step: a thread that has passed may still be writing when a
/// newer holder passes. Use this fence if the write itself is ordered by the token. Otherwise put a
/// [`Fence`] under the lock of the data.
///
/// ```
/// use quorate_leases::{AtomicFence, FencingToken};
///
/// let fence = AtomicFence::new();
/// std::thread::scope(|scope| {
///     scope.spawn(|| fence.raise(FencingToken(34)));
///     scope.spawn(|| fence.check_and_raise(FencingToken(33))); // passes only if it is first
/// });
/// assert_eq!(fence.newest(), FencingToken(34));
/// assert!(fence.check_and_raise(FencingToken(33)).is_err());
/// ```
///
/// # Shared leases
///
/// The rules are those of [`Fence`], with one difference. If a writer is refused because a newer
/// reader passes at the same moment, it may still shut out older holders. That is harmless: their
/// leases had ended when the writer got its own.
// A writer raises the writers' token and then reads the readers' token. A reader does the reverse.
// With plain loads, both could miss the other. So both read with a read-modify-write, which returns
// the latest value, and at least one of them sees the other. If the token is already in place,
// there is nothing to raise, and plain loads are enough: they return values that are at least as
// new as those with which the token passed the first time.
#[derive(Debug)]
#[repr(align(64))]
pub struct AtomicFence {
    newest_writer: AtomicU64,
    newest_reader: AtomicU64,
}

impl AtomicFence {
    /// A fence that has seen no token. Use it only for a new resource.
    pub fn new() -> Self {
        Self::restore(FencingToken::NONE)
    }

    /// Like [`Fence::restore`].
    pub fn restore(newest: FencingToken) -> Self {
        Self::from(&Fence::restore(newest))
    }

    /// The state of the fence, to save it. It includes every token that passed before this call.
    pub fn mark(&self) -> Fence {
        let writer = FencingToken(self.newest_writer.load(Ordering::Acquire));
        let reader = FencingToken(self.newest_reader.load(Ordering::Acquire));
        Fence::of(writer, reader)
    }

    /// The newest token that the fence has seen.
    pub fn newest(&self) -> FencingToken {
        self.mark().newest()
    }

    /// Like [`Fence::check_and_raise`].
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token.
    #[inline]
    pub fn check_and_raise(&self, token: FencingToken) -> Result<(), Stale> {
        self.check_and_raise_as(token, Mode::Exclusive)
    }

    /// Like [`Fence::check_and_raise_as`].
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token that excludes this one.
    #[inline]
    pub fn check_and_raise_as(&self, token: FencingToken, mode: Mode) -> Result<(), Stale> {
        self.raise_as(token, mode).map(|_| ())
    }

    /// Like [`Fence::raise`].
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token.
    #[inline]
    pub fn raise(&self, token: FencingToken) -> Result<FencingToken, Stale> {
        self.raise_as(token, Mode::Exclusive)
    }

    /// Like [`Fence::raise_as`].
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token that excludes this one.
    #[inline]
    pub fn raise_as(&self, token: FencingToken, mode: Mode) -> Result<FencingToken, Stale> {
        let writer = FencingToken(self.newest_writer.load(Ordering::Acquire));
        let reader = FencingToken(self.newest_reader.load(Ordering::Acquire));
        check(token, mode, writer, reader)?;
        let is_in_place = match mode {
            Mode::Exclusive => writer == token,
            Mode::Shared => reader >= token,
        };
        if is_in_place {
            return Ok(writer.max(reader));
        }
        self.move_up(token, mode)
    }

    /// Like [`Fence::raise_at`].
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token that excludes this one.
    pub fn raise_at(
        &self,
        resource: ResourceId,
        token: FencingToken,
        mode: Mode,
    ) -> Result<Raised, Stale> {
        let before = self.raise_as(token, mode)?;
        Ok(Raised::new(resource, token, mode, before))
    }

    /// Raises the fence to a new token, unless a newer one was faster.
    #[cold]
    fn move_up(&self, token: FencingToken, mode: Mode) -> Result<FencingToken, Stale> {
        // Raise this mode's mark first, and then read the other. Of a writer and a reader that
        // race, at least one then sees the other. A plain load could return an old value; adding
        // zero reads the latest.
        let (writer, reader) = match mode {
            Mode::Exclusive => {
                let writer = self.newest_writer.fetch_max(token.0, Ordering::AcqRel);
                (writer, self.newest_reader.fetch_add(0, Ordering::AcqRel))
            }
            Mode::Shared => {
                let reader = self.newest_reader.fetch_max(token.0, Ordering::AcqRel);
                (self.newest_writer.fetch_add(0, Ordering::AcqRel), reader)
            }
        };
        let writer = FencingToken(writer);
        let reader = FencingToken(reader);
        check(token, mode, writer, reader)?;
        Ok(writer.max(reader))
    }
}

impl Default for AtomicFence {
    fn default() -> Self {
        Self::new()
    }
}

/// Restores a saved fence.
impl From<&Fence> for AtomicFence {
    fn from(mark: &Fence) -> Self {
        Self {
            newest_writer: AtomicU64::new(mark.newest_writer.0),
            newest_reader: AtomicU64::new(mark.newest_reader.0),
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// On one thread it decides like the plain fence.
        #[test]
        fn agrees_with_the_plain_fence(
            presented in prop::collection::vec((0..8_u64, any::<bool>()), 0..40),
        ) {
            let mut plain = Fence::new();
            let atomic = AtomicFence::new();
            for (token, shared) in presented {
                let mode = if shared { Mode::Shared } else { Mode::Exclusive };
                let token = FencingToken(token);
                prop_assert_eq!(plain.raise_as(token, mode), atomic.raise_as(token, mode));
                prop_assert_eq!(&plain, &atomic.mark());
                prop_assert_eq!(plain.newest(), atomic.newest());
            }
        }
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::sync::Arc;
    use loom::sync::atomic::AtomicBool;

    const OLD: FencingToken = FencingToken(33);
    const NEW: FencingToken = FencingToken(34);

    /// Two holders race. When a thread knows that the new token was raised, the old one is refused.
    #[test]
    fn once_a_newer_token_was_seen_an_older_is_never_accepted() {
        loom::model(|| {
            let fence = Arc::new(AtomicFence::new());
            let raised = Arc::new(AtomicBool::new(false));
            let new_holder = {
                let fence = Arc::clone(&fence);
                let raised = Arc::clone(&raised);
                loom::thread::spawn(move || {
                    assert!(fence.raise(NEW).is_ok());
                    raised.store(true, Ordering::Release);
                })
            };
            let knew = raised.load(Ordering::Acquire);
            let first = fence.check_and_raise(OLD);
            let second = fence.check_and_raise(OLD);
            if knew || first.is_err() {
                assert!(second.is_err());
            }
            if knew {
                assert!(first.is_err());
            }
            new_holder.join().unwrap();
            assert_eq!(fence.newest(), NEW);
            assert_eq!(
                fence.check_and_raise(OLD),
                Err(Stale {
                    presented: OLD,
                    newest: NEW
                })
            );
        });
    }

    /// All interleavings of three threads take a minute, those with at most four preemptions
    /// seconds.
    fn three_threads() -> loom::model::Builder {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(4);
        model
    }

    /// Three holders race. The newest always passes, and its token stays.
    #[test]
    fn the_newest_of_three_always_passes() {
        three_threads().check(|| {
            let fence = Arc::new(AtomicFence::new());
            let older: [_; 2] = [OLD, NEW].map(|token| {
                let fence = Arc::clone(&fence);
                loom::thread::spawn(move || fence.raise(token))
            });
            let newest = FencingToken(35);
            let before = fence.raise(newest).unwrap();
            assert!(before < newest);
            for thread in older {
                if let Err(stale) = thread.join().unwrap() {
                    assert!(stale.presented < stale.newest);
                }
            }
            assert_eq!(fence.newest(), newest);
        });
    }

    /// A writer races with a newer reader. If the reader is first, the writer is refused. If the
    /// writer is first, older readers are refused.
    #[test]
    fn a_writer_and_a_newer_reader_agree_on_their_order() {
        loom::model(|| {
            let fence = Arc::new(AtomicFence::new());
            let writer = {
                let fence = Arc::clone(&fence);
                loom::thread::spawn(move || fence.raise(FencingToken(10)).is_ok())
            };
            // The writer has token 10. Reader 11 excludes it, and it excludes reader 5.
            let newest = fence.check_and_raise_as(FencingToken(11), Mode::Shared);
            let oldest = fence.check_and_raise_as(FencingToken(5), Mode::Shared);
            assert!(newest.is_ok());
            let wrote = writer.join().unwrap();
            assert!(!(wrote && oldest.is_ok()));
            assert!(fence.check_and_raise(FencingToken(10)).is_err());
            assert_eq!(fence.newest(), FencingToken(11));
        });
    }

    /// Threads of one writer share its token. After one of them was refused, all are.
    #[test]
    fn threads_of_one_writer_stop_together() {
        three_threads().check(|| {
            let fence = Arc::new(AtomicFence::restore(FencingToken(9)));
            let told = Arc::new(AtomicBool::new(false));
            let first = {
                let fence = Arc::clone(&fence);
                let told = Arc::clone(&told);
                loom::thread::spawn(move || {
                    if fence.check_and_raise(FencingToken(10)).is_err() {
                        told.store(true, Ordering::Release);
                    }
                })
            };
            let reader = {
                let fence = Arc::clone(&fence);
                loom::thread::spawn(move || {
                    fence
                        .check_and_raise_as(FencingToken(11), Mode::Shared)
                        .is_ok()
                })
            };
            let refused = told.load(Ordering::Acquire);
            let second = fence.check_and_raise(FencingToken(10));
            assert!(!refused || second.is_err());
            first.join().unwrap();
            assert!(reader.join().unwrap());
        });
    }
}
