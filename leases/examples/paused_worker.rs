//! A worker is paused for longer than its lease, and must not overwrite the work of its successor.
//!
//! Run it with `cargo run -p quorate-leases --example paused_worker`.

use std::error::Error;
use std::time::Duration;

use quorate_leases::{
    Drift, Fence, FencingToken, Instant, LeaseClock, LeaseTable, Limits, SafeUntil, Stale,
};

/// The storage keeps the fence with the data, and checks it in the same step as the write.
#[derive(Default)]
struct Storage {
    fence: Fence,
    written: Vec<&'static str>,
}

impl Storage {
    fn write(&mut self, token: FencingToken, text: &'static str) -> Result<(), Stale> {
        self.fence.check_and_raise(token)?;
        self.written.push(text);
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut table = LeaseTable::new(Limits::default());
    // The time is simulated. A real process reads `SystemClock`.
    let clock = LeaseClock::resume(table.now(), Instant::ORIGIN);
    let mut storage = Storage::default();
    let at = Instant::from_millis;
    let ttl = Duration::from_secs(10);

    // Ann gets the lease. Her clock shows something else than that of the lock service, so her
    // deadline counts from when she sent the request.
    let ann = table.acquire(clock.at(at(0)), "accounts", "ann", ttl)?;
    let safe = SafeUntil::new(at(70_000), ann.remaining, Drift::DEFAULT, ttl / 20);
    assert!(safe.is_safe(at(70_500)));
    // She has checked that she may write. Here she is paused for twelve seconds.

    // Bob gets the lease. He raises the fence before he reads or writes.
    let bob = table.acquire(clock.at(at(11_000)), "accounts", "bob", ttl)?;
    storage.fence.raise(bob.token)?;
    storage.write(bob.token, "Bob's work")?;

    // Ann continues after her check, and writes.
    let refused = storage.write(ann.token, "Ann's work").unwrap_err();
    println!("{refused}");
    assert_eq!(storage.written, ["Bob's work"]);
    // A second look at the clock would have told her.
    assert!(!safe.is_safe(at(82_500)));
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
