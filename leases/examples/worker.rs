//! A worker keeps a lease, and its threads check whether they may continue.
//!
//! Run it with `cargo run -p quorate-leases --example worker`.

use std::error::Error;
use std::time::Duration;

use quorate_leases::{
    Ask, Fence, HolderConfig, HolderEvent, Incarnation, Instant, LeaseClock, LeaseFlag,
    LeaseHolder, LeaseTable, Limits, random_seed,
};

fn main() -> Result<(), Box<dyn Error>> {
    let mut table = LeaseTable::new(Limits::default());
    // The time is simulated. A real process reads `SystemClock`.
    let clock = LeaseClock::resume(table.now(), Instant::ORIGIN);
    let mut fence = Fence::new();
    let config = HolderConfig::new(Duration::from_secs(10));
    let mut holder = LeaseHolder::new(config, Incarnation(random_seed()), random_seed())?;
    let (mut publisher, flag) = LeaseFlag::new();
    let mut pass = None;

    let mut now = Instant::from_millis(500);
    holder.acquire(now);
    while now < Instant::from_millis(60_000) {
        while let Some(request) = holder.poll_transmit(now) {
            // In a real system the request crosses a network.
            match request.ask {
                Ask::Acquire { request: id, ttl } => {
                    let grant =
                        table.acquire_once(clock.at(now), "disk", "ann", ttl, id.as_u128())?;
                    holder.handle_granted(request.ticket, grant.token, grant.remaining, now);
                }
                Ask::Renew { token, ttl } => {
                    let grant = table.renew(clock.at(now), "disk", token, ttl)?;
                    holder.handle_renewed(request.ticket, grant.remaining, now);
                }
                Ask::Release { token } => {
                    table.release(clock.at(now), "disk", token)?;
                    holder.handle_released(request.ticket, now);
                }
            }
        }
        while let Some(event) = holder.poll_event() {
            println!("{now}: {event:?}");
            if let HolderEvent::Acquired(standing) = event {
                fence.raise(standing.token)?; // before the first read or write
            }
        }
        publisher.publish(holder.standing(now))?;

        // Any thread does this before each write, and sends the token with it.
        let pass = pass.get_or_insert_with(|| flag.pass(now).expect("the lease is held"));
        assert!(flag.allows(pass, now));
        fence.check_and_raise(pass.token())?;

        now = holder.poll_timeout().unwrap_or(now).max(now);
        holder.handle_timeout(now);
    }
    // The holder hangs. Its threads notice without it.
    let pass = pass.expect("the worker has worked");
    assert!(!flag.allows(&pass, now + Duration::from_secs(10)));
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
