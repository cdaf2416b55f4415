//! "Raise before use", checked by the compiler.

use core::fmt;

use thiserror::Error;

#[cfg(target_has_atomic = "64")]
use crate::Pass;
use crate::{FencingToken, Grant, Mode, Standing};

/// The id of something that has its own fence: the key of a row, the number of a shard or of a
/// disk.
///
/// The storage chooses it. Resources that one holder may use must have different ids.
///
/// ```
/// use quorate_leases::ResourceId;
///
/// assert_eq!(ResourceId(7).to_string(), "resource 7");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct ResourceId(pub u64);

impl fmt::Display for ResourceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "resource {}", self.0)
    }
}

/// A value that belongs to one grant, so that it can be [armed](Raised::arm).
///
/// ```
/// use quorate_leases::{FencingToken, HasToken};
///
/// struct Job {
///     token: FencingToken,
///     owner: &'static str,
/// }
///
/// impl HasToken for Job {
///     fn token(&self) -> FencingToken {
///         self.token
///     }
/// }
/// # let job = Job { token: FencingToken(3), owner: "ann" };
/// # assert_eq!((job.token(), job.owner), (FencingToken(3), "ann"));
/// ```
#[allow(missing_docs)]
pub trait HasToken {
    fn token(&self) -> FencingToken;
}

impl HasToken for FencingToken {
    fn token(&self) -> FencingToken {
        *self
    }
}

impl HasToken for Grant {
    fn token(&self) -> FencingToken {
        self.token
    }
}

impl HasToken for Standing {
    fn token(&self) -> FencingToken {
        self.token
    }
}

#[cfg(target_has_atomic = "64")]
impl HasToken for Pass {
    fn token(&self) -> FencingToken {
        Self::token(self)
    }
}

/// The receipt of a fence: a token was raised at a resource.
///
/// Only a fence creates receipts ([`Fence::raise_at`](crate::Fence::raise_at)). A remote holder
/// restores one from the [bytes](Self::from_bytes) that the resource has sent.
///
/// ```
/// use quorate_leases::{Fence, FencingToken, Mode, Raised, ResourceId};
///
/// // At the resource.
/// let mut fence = Fence::restore(FencingToken(33));
/// let receipt = fence.raise_at(ResourceId(7), FencingToken(34), Mode::Exclusive)?;
/// let answer = receipt.to_bytes();
/// // At the holder.
/// let receipt = Raised::from_bytes(&answer)?;
/// assert_eq!(receipt.newest_before(), FencingToken(33)); // there was an earlier holder
/// let armed = receipt.arm(FencingToken(34))?;
/// # assert_eq!(armed.resource(), ResourceId(7));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Raised {
    resource: ResourceId,
    token: FencingToken,
    mode: Mode,
    before: FencingToken,
}

#[allow(missing_docs)]
impl Raised {
    pub(super) const fn new(
        resource: ResourceId,
        token: FencingToken,
        mode: Mode,
        before: FencingToken,
    ) -> Self {
        Self {
            resource,
            token,
            mode,
            before,
        }
    }

    pub const fn resource(&self) -> ResourceId {
        self.resource
    }

    pub const fn token(&self) -> FencingToken {
        self.token
    }

    pub const fn mode(&self) -> Mode {
        self.mode
    }

    /// The newest token that the fence had seen before. If it is the token of this receipt, the
    /// holder has raised it before. Otherwise there may be unfinished work of an earlier holder.
    pub const fn newest_before(&self) -> FencingToken {
        self.before
    }

    /// Arms a token, or a value that has one, for use at this resource.
    ///
    /// # Errors
    ///
    /// [`NotArmed`] if the receipt is for another token, for example because it belongs to an
    /// earlier grant.
    pub fn arm<T: HasToken>(self, what: T) -> Result<Armed<T>, NotArmed> {
        let token = what.token();
        if token != self.token {
            return Err(NotArmed {
                token,
                raised: self.token,
                resource: self.resource,
            });
        }
        Ok(Armed { what, raised: self })
    }
}

/// A token that was raised at a resource **before** this value existed.
///
/// A fence that has not seen the new token still lets the old holder in. So a new holder must raise
/// the fence before it reads anything. This is easy to forget, because nothing goes wrong in a
/// test.
///
/// Let every function that reads or writes under the lease take an `Armed<T>`. The only way to get
/// one is a [receipt](Raised) of the fence, so the compiler finds code that forgot to raise:
///
/// ```compile_fail
/// use quorate_leases::{Armed, FencingToken};
///
/// let armed = Armed { what: FencingToken(34) };
/// ```
///
/// A token that was armed at one resource does not protect another. That is checked at run time:
/// [`at`](Self::at) compares the ids, and is the only way to use the token.
///
/// `T` can be the token itself, a [`Pass`](crate::Pass) with which a thread checks whether it may
/// continue, or a type of your own that implements [`HasToken`].
///
/// ```
/// use quorate_leases::{Armed, Fence, FencingToken, Mode, ResourceId, WrongResource};
///
/// struct Shard {
///     id: ResourceId,
///     fence: Fence,
///     balance: u64,
/// }
///
/// impl Shard {
///     fn balance(&self, armed: &Armed<FencingToken>) -> Result<u64, WrongResource> {
///         armed.at(self.id)?;
///         Ok(self.balance)
///     }
/// }
///
/// let [mut one, two] = [1, 2].map(|id| Shard { id: ResourceId(id), fence: Fence::new(), balance: 70 });
/// let armed = one.fence.raise_at(one.id, FencingToken(34), Mode::Exclusive)?.arm(FencingToken(34))?;
/// assert_eq!(one.balance(&armed), Ok(70));
/// // The old holder may still be writing to the other shard.
/// assert_eq!(
///     two.balance(&armed).unwrap_err().to_string(),
///     "token #34 was raised at resource 1, but is used at resource 2. Raise it there first",
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// [`Fenced`](crate::Fenced) is a complete resource of this kind.
///
/// An armed token can become stale: a newer holder may raise its own. So check every write at the
/// fence again, and save the fence with the data.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Armed<T> {
    what: T,
    raised: Raised,
}

#[allow(missing_docs)]
impl<T> Armed<T> {
    /// The token, for use at this resource.
    ///
    /// # Errors
    ///
    /// [`WrongResource`] if the token was raised at another resource.
    #[inline]
    pub fn at(&self, resource: ResourceId) -> Result<FencingToken, WrongResource> {
        if resource == self.raised.resource {
            return Ok(self.raised.token);
        }
        Err(WrongResource {
            token: self.raised.token,
            raised_at: self.raised.resource,
            used_at: resource,
        })
    }

    pub const fn get(&self) -> &T {
        &self.what
    }

    pub const fn resource(&self) -> ResourceId {
        self.raised.resource
    }

    pub const fn mode(&self) -> Mode {
        self.raised.mode
    }

    pub const fn raised(&self) -> Raised {
        self.raised
    }

    pub fn into_inner(self) -> T {
        self.what
    }
}

/// The receipt is for another token than the one to arm.
///
/// ```
/// use quorate_leases::{Fence, FencingToken, Mode, ResourceId};
///
/// let receipt = Fence::new().raise_at(ResourceId(7), FencingToken(33), Mode::Exclusive)?;
/// assert_eq!(
///     receipt.arm(FencingToken(34)).unwrap_err().to_string(),
///     "cannot arm token #34: the receipt of resource 7 is for #33. Raise #34 there first",
/// );
/// # Ok::<(), quorate_leases::Stale>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Error)]
#[error(
    "cannot arm token {token}: the receipt of {resource} is for {raised}. Raise {token} there first"
)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NotArmed {
    pub token: FencingToken,
    /// The token of the receipt.
    pub raised: FencingToken,
    pub resource: ResourceId,
}

/// A token is used at a resource where it was not raised.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Error)]
#[error("token {token} was raised at {raised_at}, but is used at {used_at}. Raise it there first")]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct WrongResource {
    pub token: FencingToken,
    pub raised_at: ResourceId,
    pub used_at: ResourceId,
}
