//! Data together with its fence.

use thiserror::Error;

use super::{Armed, Fence, Raised, ResourceId, Stale, WrongResource};
use crate::{FencingToken, Mode};

/// Data that can only be used through its fence.
///
/// Every access needs an [`Armed`] token of this resource, and is checked against the fence again.
/// The check and the access are one step, because both need the same `&mut`.
///
/// ```
/// use quorate_leases::{Fenced, FencingToken, Mode, ResourceId};
///
/// let mut account = Fenced::new(ResourceId(7), 70_u64);
/// // Ann gets the lease: raise, read, write.
/// let ann = account.raise(FencingToken(33), Mode::Exclusive)?.arm(FencingToken(33))?;
/// let read = *account.read(&ann)?;
/// // Ann is paused, and Bob gets the lease.
/// let bob = account.raise(FencingToken(34), Mode::Exclusive)?.arm(FencingToken(34))?;
/// *account.write(&bob)? += 5;
/// // Ann wakes up and tries to write what she computed from the old balance.
/// assert!(account.write(&ann).map(|balance| *balance = read - 70).is_err());
/// assert_eq!(account.parts().1, &75);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Fenced<D> {
    resource: ResourceId,
    fence: Fence,
    data: D,
}

impl<D> Fenced<D> {
    /// New data that had no holder yet.
    pub const fn new(resource: ResourceId, data: D) -> Self {
        Self::restore(resource, Fence::new(), data)
    }

    /// Restores data and fence that were saved together.
    pub const fn restore(resource: ResourceId, fence: Fence, data: D) -> Self {
        Self {
            resource,
            fence,
            data,
        }
    }

    #[allow(missing_docs)]
    pub const fn resource(&self) -> ResourceId {
        self.resource
    }

    /// Raises the fence, like [`Fence::raise_at`]. Save the fence before the holder gets the
    /// receipt.
    ///
    /// # Errors
    ///
    /// [`Stale`] if the fence has seen a newer token that excludes this one.
    pub fn raise(&mut self, token: FencingToken, mode: Mode) -> Result<Raised, Stale> {
        self.fence.raise_at(self.resource, token, mode)
    }

    /// The data, for a holder of either mode.
    ///
    /// # Errors
    ///
    /// [`UseError`] if the token was raised at another resource, or is stale.
    pub fn read<T>(&mut self, armed: &Armed<T>) -> Result<&D, UseError> {
        self.check(armed)?;
        Ok(&self.data)
    }

    /// The data, for a writer. Save both [parts](Self::parts) together afterwards.
    ///
    /// # Errors
    ///
    /// [`UseError`] if the token was raised at another resource, is stale, or belongs to a shared
    /// lease.
    pub fn write<T>(&mut self, armed: &Armed<T>) -> Result<&mut D, UseError> {
        if armed.mode() == Mode::Shared {
            let token = armed.raised().token();
            return Err(UseError::SharedWrites { token });
        }
        self.check(armed)?;
        Ok(&mut self.data)
    }

    /// The fence and the data. Save both in one transaction.
    pub const fn parts(&self) -> (&Fence, &D) {
        (&self.fence, &self.data)
    }

    /// Raises the fence again, in case it was restored from an older copy since the token was
    /// armed.
    fn check<T>(&mut self, armed: &Armed<T>) -> Result<(), UseError> {
        let token = armed.at(self.resource)?;
        self.fence.check_and_raise_as(token, armed.mode())?;
        Ok(())
    }
}

/// Why a holder may not use the data.
///
/// ```
/// use quorate_leases::{Fenced, FencingToken, Mode, ResourceId, UseError};
///
/// let mut page = Fenced::new(ResourceId(7), "draft");
/// let reader = page.raise(FencingToken(33), Mode::Shared)?.arm(FencingToken(33))?;
/// assert_eq!(page.read(&reader), Ok(&"draft"));
/// let refused = page.write(&reader).unwrap_err();
/// assert_eq!(refused, UseError::SharedWrites { token: FencingToken(33) });
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum UseError {
    /// The fence has seen a newer holder. Stop; do not retry.
    #[error(transparent)]
    Stale(#[from] Stale),
    /// The token was raised at another resource.
    #[error(transparent)]
    WrongResource(#[from] WrongResource),
    /// The lease is shared, so its holder may only read.
    #[error(
        "token {token} belongs to a shared lease, which cannot write. Acquire the lease exclusively"
    )]
    SharedWrites {
        #[allow(missing_docs)]
        token: FencingToken,
    },
}
