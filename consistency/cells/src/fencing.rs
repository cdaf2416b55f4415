//! What a fence needs to know about a lease.

use std::ops::Deref;

/// A held lease, as the method `fence` of the SQL stores takes it: a `Lease` or a `Term` of
/// `quorate-leases-tokio`.
pub trait Fencing {
    /// The name of the lease, its token, and the random number that identifies its grant.
    fn fencing(&self) -> (&str, u64, u128);
}

impl<T: Deref<Target: Fencing>> Fencing for T {
    fn fencing(&self) -> (&str, u64, u128) {
        (**self).fencing()
    }
}
