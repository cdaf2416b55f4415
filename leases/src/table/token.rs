//! The number of a grant.

use core::fmt;

/// The number of a grant. Each grant of a table has a larger one than all before.
///
/// A holder sends its token with every write, and a [`Fence`](crate::Fence) at the resource refuses
/// tokens that are older than one it has seen.
///
/// A token is not a secret. Everybody who knows it can renew and release the lease, so authenticate
/// clients by other means.
///
/// ```
/// use quorate_leases::FencingToken;
///
/// let (old, new) = (FencingToken(33), FencingToken(34));
/// assert!(old < new);
/// assert_eq!(new.to_string(), "#34");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct FencingToken(pub u64);

impl FencingToken {
    /// Smaller than all tokens. It is never granted, and every fence refuses it.
    pub const NONE: Self = Self(0);

    /// The token of the next grant. `None` after the last one.
    pub(super) const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(next) => Some(Self(next)),
            None => None,
        }
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}
