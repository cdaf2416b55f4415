//! What a fence needs to know about a lease.

use std::ops::Deref;
use std::time::Duration;

/// A held lease, as the method `fence` of the SQL stores takes it: a `Lease` or a `Term` of
/// `quorate-leases-tokio`.
pub trait Fencing {
    /// The name of the lease, its token, and the random number that identifies its grant.
    fn fencing(&self) -> (&str, u64, u128);

    /// The time to live of the lease, for which a fence waits for an earlier holder. The default is
    /// that of `Leases`, 10 seconds.
    fn ttl(&self) -> Duration {
        crate::driver::DEFAULT_TTL
    }
}

impl<T: Deref<Target: Fencing>> Fencing for T {
    fn fencing(&self) -> (&str, u64, u128) {
        (**self).fencing()
    }

    fn ttl(&self) -> Duration {
        (**self).ttl()
    }
}
