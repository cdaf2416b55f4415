//! Two nodes elect a leader. When it resigns, the other one takes over.
//!
//! Run it with `cargo run -p quorate-leases --example election`.

use std::error::Error;
use std::time::Duration;

use quorate_leases::{
    Ask, Candidate, CandidateConfig, ElectionEvent, Incarnation, Instant, LeaseClock, LeaseTable,
    Limits, random_seed,
};

/// Sends the requests of a candidate to the lock service, and passes the answers back. In a real
/// system they cross a network.
fn exchange(node: &mut Candidate, table: &mut LeaseTable, clock: LeaseClock, now: Instant) {
    while let Some(request) = node.poll_transmit(now) {
        let ticket = request.ticket;
        match request.ask {
            Ask::Acquire { request, ttl } => {
                let id = request.as_u128();
                match table.acquire_once(clock.at(now), "leader", node.name(), ttl, id) {
                    Ok(grant) => node.handle_granted(ticket, grant.token, grant.remaining, now),
                    Err(error) => node.handle_refused(ticket, (&error).into(), now),
                };
            }
            Ask::Renew { token, ttl } => {
                match table.renew(clock.at(now), "leader", token, ttl) {
                    Ok(grant) => node.handle_renewed(ticket, grant.remaining, now),
                    Err(error) => node.handle_refused(ticket, (&error).into(), now),
                };
            }
            Ask::Release { token } => {
                // It fails if the lease has ended, which is as good.
                let _ = table.release(clock.at(now), "leader", token);
                node.handle_released(ticket, now);
            }
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut table = LeaseTable::new(Limits::default());
    // The time is simulated. A real process reads `SystemClock`.
    let clock = LeaseClock::resume(table.now(), Instant::ORIGIN);
    let mut nodes = Vec::new();
    for name in ["ann", "bob"] {
        let config = CandidateConfig::new(name, Duration::from_secs(10));
        let mut node = Candidate::new(config, Incarnation(random_seed()), random_seed())?;
        node.campaign(Instant::ORIGIN);
        nodes.push(node);
    }
    let mut leaders = Vec::new();
    for second in 0..30 {
        let now = Instant::from_millis(1_000 * second);
        if second == 15 {
            nodes[0].resign(now);
        }
        for node in &mut nodes {
            exchange(node, &mut table, clock, now);
            while let Some(event) = node.poll_event() {
                println!("{second:>2} s, {}: {event:?}", node.name());
                match event {
                    ElectionEvent::Elected { .. } => leaders.push(node.name().to_owned()),
                    // Stop the work of this term first.
                    ElectionEvent::Deposed { term, .. } => node.handle_stopped(term, now),
                    _ => {}
                }
            }
        }
    }
    assert_eq!(leaders, ["ann", "bob"]);
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
