//! A fence that is stored before it lets anybody pass.

use thiserror::Error;

use super::{Fence, FenceBytesError, Raised, ResourceId, Stale};
use crate::{FencingToken, Mode};

/// A [`Fence`] for data that cannot be saved in one transaction with it.
///
/// Suppose that a fence lets token 34 pass, and the resource crashes before the fence is stored. It
/// restarts with a fence that has only seen 33, and the old holder overwrites the work of the new
/// one. So the fence must be durable *before* anybody relies on it. A `DurableFence` ensures this
/// order; the caller does the I/O:
///
/// 1. Call [`check_and_raise`](Self::check_and_raise) or [`raise_at`](Self::raise_at). For a new
///    token it fails with [`DurableFenceError::PersistFirst`].
/// 2. Take the fence from [`poll_write`](Self::poll_write), and store its [bytes](Fence::to_bytes)
///    in place of the old ones.
/// 3. Report the result with [`handle_written`](Self::handle_written) or
///    [`handle_write_failed`](Self::handle_write_failed).
/// 4. Present the token again.
/// 5. After a restart, call [`restart`](Self::restart) with the stored bytes before anything else.
///
/// This costs one small write for each holder. Further writes of the same holder only cost a
/// comparison.
///
/// As soon as a newer token was presented, an older holder no longer passes. But it is not refused
/// for good until the newer token is durable, because a crash may forget that. Until then it gets
/// [`DurableFenceError::Superseding`].
///
/// ```
/// use quorate_leases::{DurableFence, DurableFenceError, Fence, FencingToken};
///
/// let (old, new) = (FencingToken(33), FencingToken(34));
/// let mut disk = Fence::restore(old).to_bytes();
/// let mut fence = DurableFence::restart(&disk)?;
/// fence.check_and_raise(old)?;
///
/// let wait = fence.check_and_raise(new).unwrap_err();
/// assert!(matches!(wait, DurableFenceError::PersistFirst { .. }));
/// if let Some(mark) = fence.poll_write() {
///     disk = mark.to_bytes(); // and sync
///     fence.handle_written(&mark);
/// }
/// fence.check_and_raise(new)?;
///
/// // After a crash at any moment, the old holder is refused.
/// let mut fence = DurableFence::restart(&disk)?;
/// assert!(matches!(fence.check_and_raise(old), Err(DurableFenceError::Stale(_))));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct DurableFence {
    /// What the storage has confirmed. It covers every token that has passed.
    durable: Fence,
    /// `durable`, and the tokens that were presented since.
    seen: Fence,
    writing: Option<Fence>,
}

impl DurableFence {
    /// A fence that has seen no token. Use it only for a new resource, of which nothing was stored.
    pub const fn new() -> Self {
        Self {
            durable: Fence::new(),
            seen: Fence::new(),
            writing: None,
        }
    }

    /// Restores the fence from the bytes that were stored last.
    ///
    /// # Errors
    ///
    /// As [`Fence::from_bytes`]. Refuse all writes then.
    pub fn restart(stored: &[u8]) -> Result<Self, FenceBytesError> {
        let durable = Fence::from_bytes(stored)?;
        Ok(Self {
            seen: durable.clone(),
            durable,
            writing: None,
        })
    }

    /// Like [`Fence::check_and_raise`], but passes only when the fence is durable.
    ///
    /// # Errors
    ///
    /// [`DurableFenceError`]. Only [`Stale`](DurableFenceError::Stale) is final.
    #[inline]
    pub fn check_and_raise(&mut self, token: FencingToken) -> Result<(), DurableFenceError> {
        self.check_and_raise_as(token, Mode::Exclusive)
    }

    /// Like [`Fence::check_and_raise_as`], but passes only when the fence is durable.
    ///
    /// # Errors
    ///
    /// As [`check_and_raise`](Self::check_and_raise).
    #[inline]
    pub fn check_and_raise_as(
        &mut self,
        token: FencingToken,
        mode: Mode,
    ) -> Result<(), DurableFenceError> {
        // Invariant: a crash undoes neither a pass nor a final refusal. So only `durable` can
        // justify either of them.
        self.durable.check(token, mode)?;
        // A newer token is waiting for its write. The older one no longer passes, but its refusal
        // is not final: a crash may still forget the newer one.
        if let Err(stale) = self.seen.check_and_raise_as(token, mode) {
            return Err(DurableFenceError::Superseding {
                token,
                newer: stale.newest,
            });
        }
        // Pass only if the stored fence already refuses all that this token must shut out. For a
        // reader, a newer stored reader does that too.
        let is_durable = match mode {
            Mode::Exclusive => self.durable.newest_writer == token,
            Mode::Shared => self.durable.newest_reader >= token,
        };
        if is_durable {
            Ok(())
        } else {
            Err(DurableFenceError::PersistFirst { token })
        }
    }

    /// Like [`Fence::raise_at`], but passes only when the fence is durable.
    /// [`Raised::newest_before`] is then the token itself.
    ///
    /// # Errors
    ///
    /// As [`check_and_raise`](Self::check_and_raise).
    pub fn raise_at(
        &mut self,
        resource: ResourceId,
        token: FencingToken,
        mode: Mode,
    ) -> Result<Raised, DurableFenceError> {
        self.check_and_raise_as(token, mode)?;
        let before = self.durable.newest();
        Ok(Raised::new(resource, token, mode, before))
    }

    /// The fence to store, in place of the one before. `None` if there is nothing to store, or a
    /// write is still running: of two concurrent writes, the older one could arrive last.
    ///
    /// Poll it after a new token was presented, and after each report of a write.
    #[must_use = "no new holder passes until it is stored"]
    pub fn poll_write(&mut self) -> Option<Fence> {
        if self.writing.is_some() || self.seen == self.durable {
            return None;
        }
        let mark = self.seen.clone();
        self.writing = Some(mark.clone());
        Some(mark)
    }

    /// Reports that `mark`, from [`poll_write`](Self::poll_write), is durable. Other and repeated
    /// reports are ignored.
    pub fn handle_written(&mut self, mark: &Fence) {
        if self.writing.as_ref() == Some(mark)
            && let Some(written) = self.writing.take()
        {
            self.durable = written;
        }
    }

    /// Reports that `mark` was not stored, or perhaps not. [`poll_write`](Self::poll_write) returns
    /// it again. The failed write must not reach the storage later.
    pub fn handle_write_failed(&mut self, mark: &Fence) {
        if self.writing.as_ref() == Some(mark) {
            self.writing = None;
        }
    }

    /// The durable state of the fence. It includes every token that has passed.
    pub const fn durable(&self) -> &Fence {
        &self.durable
    }
}

impl Default for DurableFence {
    fn default() -> Self {
        Self::new()
    }
}

/// Why a [`DurableFence`] does not let a token pass.
///
/// ```
/// use quorate_leases::{DurableFence, FencingToken};
///
/// let mut fence = DurableFence::new();
/// assert_eq!(
///     fence.check_and_raise(FencingToken(34)).unwrap_err().to_string(),
///     "token #34 is new: store the fence from `poll_write`, then present the token again",
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum DurableFenceError {
    /// The fence has seen a newer holder. Stop; do not retry.
    #[error(transparent)]
    Stale(#[from] Stale),
    /// The token passes when the fence is stored.
    #[error(
        "token {token} is new: store the fence from `poll_write`, then present the token again"
    )]
    PersistFirst { token: FencingToken },
    /// A newer holder has come, but its token is not durable yet. This token will be stale, unless
    /// a crash comes first.
    #[error(
        "token {token} will be stale when the newer {newer} is stored. Prepare to stop, and retry"
    )]
    Superseding {
        token: FencingToken,
        newer: FencingToken,
    },
}
