//! The first program of the repository's README: a fence refuses a holder that comes back too late.
//!
//! Run it with `cargo run -p quorate-leases --example fenced_lock`.

use std::time::Duration;

use quorate_leases::{Fence, Instant, LeaseTable, Limits};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut locks = LeaseTable::new(Limits::default());
    let mut fence = Fence::new(); // kept beside the data that the lock protects
    let ttl = Duration::from_secs(10);
    let start = Instant::ORIGIN;

    let ann = locks.acquire(start, "accounts", "ann", ttl)?;
    // Ann's process hangs. Her lease expires, and Bob gets the lock with a larger token.
    let bob = locks.acquire(start + ttl * 2, "accounts", "bob", ttl)?;
    fence.raise(bob.token)?;

    // Ann wakes up and tries to write. The fence refuses her old token.
    assert!(fence.check_and_raise(ann.token).is_err());
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
