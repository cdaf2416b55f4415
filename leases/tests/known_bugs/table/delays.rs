//! Bugs between an old holder and a new one: lock delays, stealing, and requests to yield.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_leases::{
    Acquire, AcquireError, Acquired, LeaseEvent, LeaseTable, Limits, StealError, StealPolicy,
};

const TTL: Duration = Duration::from_secs(10);
const DELAY: Duration = Duration::from_secs(5);
const NAME: &str = "accounts";

fn at(seconds: u64) -> Instant {
    Instant::from_millis(seconds * 1_000)
}

fn limits(steal: StealPolicy) -> Limits {
    Limits {
        steal,
        ..Limits::default()
    }
}

fn request(owner: &str, request: u128) -> Acquire<'_> {
    Acquire::new(NAME, owner, TTL).request(request)
}

fn delayed(table: &mut LeaseTable, seconds: u64, owner: &str) -> Option<Instant> {
    match table.acquire_with(at(seconds), &request(owner, 100)) {
        Err(AcquireError::Delayed {
            until, remaining, ..
        }) => {
            assert_eq!(until, at(seconds) + remaining);
            Some(until)
        }
        other => {
            let _ = other.unwrap();
            None
        }
    }
}

/// Chubby's lock-delay: only after a crash.
#[test]
fn the_lock_delay_applies_if_the_lease_was_not_released() {
    for is_noticed in [false, true] {
        let mut table = LeaseTable::new(Limits::default());
        let asked = request("ann", 1).lock_delay(DELAY);
        let acquired = table.acquire_with(at(0), &asked).unwrap();
        assert!(matches!(acquired, Acquired::Granted(_)));
        if is_noticed {
            assert_eq!(table.expire(at(10)).len(), 1);
        }
        assert_eq!(delayed(&mut table, 12, "bob"), Some(at(15)));
        // It applies to the same owner too: writes of its former self may be on their way.
        assert_eq!(delayed(&mut table, 14, "ann"), Some(at(15)));
        assert_eq!(delayed(&mut table, 15, "bob"), None);
    }
    let mut table = LeaseTable::new(Limits::default());
    let asked = request("ann", 1).lock_delay(DELAY);
    let ann = table.acquire_with(at(0), &asked).unwrap().grant().unwrap();
    table.revoke(at(1), NAME, ann.token).unwrap();
    assert!(table.revoke(at(1), NAME, ann.token).is_err());
    assert_eq!(delayed(&mut table, 2, "bob"), Some(at(6)));
}

#[test]
fn a_release_causes_no_lock_delay() {
    let mut table = LeaseTable::new(Limits::default());
    let asked = request("ann", 1).lock_delay(DELAY);
    let ann = table.acquire_with(at(0), &asked).unwrap().grant().unwrap();
    table.release(at(1), NAME, ann.token).unwrap();
    assert_eq!(delayed(&mut table, 1, "bob"), None);
}

#[test]
fn a_lock_delay_survives_a_snapshot_and_applies_to_the_queue() {
    let mut table = LeaseTable::new(Limits::default());
    let asked = request("ann", 1).lock_delay(DELAY);
    let ann = table.acquire_with(at(0), &asked).unwrap().grant().unwrap();
    let waits = request("bob", 1).wait(Duration::from_secs(100));
    let acquired = table.acquire_with(at(1), &waits).unwrap();
    assert!(matches!(acquired, Acquired::Queued(_)));
    let mut table = LeaseTable::restore(&table.snapshot()).unwrap();
    assert_eq!(table.expire(at(10)).len(), 1);
    let mut table = LeaseTable::restore(&table.snapshot()).unwrap();
    assert!(table.get(at(14), NAME).is_none());
    assert_eq!(delayed(&mut table, 14, "cid"), Some(at(15)));
    assert_eq!(table.next_expiry(), Some(at(15)));
    assert_eq!(table.expire(at(15)), []);
    let lease = table.get(at(15), NAME).unwrap();
    assert_eq!((lease.owner, lease.expires_at), ("bob", at(25)));
    assert!(lease.token > ann.token);
}

#[test]
fn a_reader_that_crashed_delays_the_writer() {
    let mut table = LeaseTable::new(Limits::default());
    let asked = request("ann", 1).shared().lock_delay(DELAY);
    let acquired = table.acquire_with(at(0), &asked).unwrap();
    assert!(matches!(acquired, Acquired::Granted(_)));
    let bob = table.acquire_with(at(1), &request("bob", 1).shared().lock_delay(DELAY));
    table
        .release(at(2), NAME, bob.unwrap().grant().unwrap().token)
        .unwrap();
    assert_eq!(delayed(&mut table, 11, "wim"), Some(at(15)));
    assert_eq!(delayed(&mut table, 15, "wim"), None);
}

/// One of several readers crashes. The others keep the lease, and more can join them. When the last
/// one has left, the lock delay of the crashed one applies.
#[test]
fn the_lock_delay_of_a_crashed_reader_starts_after_the_last_reader() {
    for is_noticed in [false, true] {
        let mut table = LeaseTable::new(Limits::default());
        let ann = request("ann", 1).shared();
        let ann = table.acquire_with(at(0), &ann).unwrap().grant().unwrap();
        let bob = request("bob", 1).shared();
        let bob = table.acquire_with(at(0), &bob).unwrap().grant().unwrap();
        let cid = request("cid", 1).shared().lock_delay(4 * DELAY);
        let acquired = table.acquire_with(at(0), &cid).unwrap();
        assert!(matches!(acquired, Acquired::Granted(_)));
        for grant in [ann, bob] {
            table.renew(at(9), NAME, grant.token, TTL).unwrap();
        }
        if is_noticed {
            table.expire(at(11));
        }
        let dan = request("dan", 1).shared();
        let dan = table.acquire_with(at(11), &dan).unwrap().grant().unwrap();
        let refused = table.acquire_once(at(12), NAME, "wim", TTL, 1);
        assert!(matches!(refused, Err(AcquireError::Held { .. })));
        for grant in [ann, bob, dan] {
            table.release(at(12), NAME, grant.token).unwrap();
        }
        assert_eq!(delayed(&mut table, 12, "wim"), Some(at(30)));
    }
}

/// A steal takes the grant that was seen, or nothing: somebody else may have got the lease in
/// between.
#[test]
fn a_steal_ends_only_the_grant_that_was_seen() {
    let mut table = LeaseTable::new(limits(StealPolicy::Anybody));
    let ann = table.acquire_once(at(0), NAME, "ann", TTL, 1).unwrap();
    let bob = table.acquire_once(at(10), NAME, "bob", TTL, 1).unwrap();
    let before = table.snapshot();
    let refused = table
        .steal(at(10), ann.token, &request("eve", 1))
        .unwrap_err();
    assert!(
        matches!(&refused, StealError::NotHeldBy { holder: Some(holder), .. } if holder.token == bob.token),
        "{refused}"
    );
    assert_eq!(table.snapshot(), before);
    let stolen = table.steal(at(11), bob.token, &request("eve", 1)).unwrap();
    assert!(stolen.token > bob.token);
    assert!(table.renew(at(11), NAME, bob.token, TTL).is_err());
    // The answer was lost.
    assert_eq!(
        table.steal(at(11), bob.token, &request("eve", 1)),
        Ok(stolen)
    );
    assert_eq!(table.get(at(11), NAME).unwrap().token, stolen.token);
    let free = table.steal(at(21), stolen.token, &request("dan", 1));
    assert!(matches!(
        free,
        Err(StealError::NotHeldBy { holder: None, .. })
    ));
}

#[test]
fn a_steal_needs_permission_from_the_policy() {
    for (policy, same, other) in [
        (StealPolicy::Nobody, false, false),
        (StealPolicy::SameOwner, true, false),
        (StealPolicy::Anybody, true, true),
    ] {
        for (owner, allowed) in [("ann", same), ("eve", other)] {
            let mut table = LeaseTable::new(limits(policy));
            let ann = table.acquire_once(at(0), NAME, "ann", TTL, 1).unwrap();
            let stolen = table.steal(at(1), ann.token, &request(owner, 2));
            assert_eq!(stolen.is_ok(), allowed, "{policy:?}, {owner}: {stolen:?}");
            let held = table.get(at(1), NAME).unwrap().token;
            assert_eq!(held == ann.token, !allowed);
        }
    }
}

/// Expired readers hold nothing beside the thief, even if they were not ended yet.
#[test]
fn a_steal_from_readers_ends_all_of_them() {
    let limits = limits(StealPolicy::Anybody);
    let mut table = LeaseTable::new(limits);
    let [ann, bob, _] = ["ann", "bob", "cid"].map(|owner| {
        let reader = table.acquire_with(at(0), &request(owner, 1).shared());
        reader.unwrap().grant().unwrap()
    });
    // Cid's grant has expired. It comes after two that have not.
    for reader in [ann, bob] {
        table
            .renew(at(5), NAME, reader.token, Duration::from_secs(60))
            .unwrap();
    }
    let eve = table.steal(at(11), ann.token, &request("eve", 1)).unwrap();
    assert_eq!(table.holders(at(11), NAME).count(), 1);
    assert_eq!(LeaseTable::restore(&table.snapshot()), Ok(table.clone()));
    let ended = table.expire(at(21));
    let ended: Vec<_> = ended.iter().map(|lease| lease.token).collect();
    assert_eq!(ended, [eve.token]);
}

/// A waiting request steals, and finds that it was just granted the lease.
#[test]
fn a_steal_by_a_request_that_was_just_granted_clears_the_yield_request() {
    let limits = limits(StealPolicy::Anybody);
    let mut table = LeaseTable::new(limits);
    let ann = table.acquire_once(at(0), NAME, "ann", TTL, 1).unwrap();
    let bob = request("bob", 1).wait(2 * TTL);
    let acquired = table.acquire_with(at(1), &bob).unwrap();
    assert!(matches!(acquired, Acquired::Queued(_)));
    table.request_yield(at(1), NAME);
    assert!(table.steal(at(10), ann.token, &bob).is_ok());
    assert_eq!(LeaseTable::restore(&table.snapshot()), Ok(table));
}

/// A later reader may use the entry that an earlier one has left.
#[test]
fn a_reader_in_a_reused_entry_is_not_taken_for_the_oldest() {
    let mut table = LeaseTable::new(Limits {
        max_leases: 2,
        ..Limits::default()
    });
    let reader = |owner| request(owner, 1).shared();
    let ann = table.acquire_with(at(0), &reader("ann")).unwrap();
    let acquired = table.acquire_with(at(0), &reader("bob")).unwrap();
    assert!(matches!(acquired, Acquired::Granted(_)));
    table.request_yield(at(1), NAME);
    let ann = ann.grant().unwrap().token;
    table.release(at(1), NAME, ann).unwrap();
    let acquired = table.acquire_with(at(1), &reader("cid")).unwrap();
    assert!(matches!(acquired, Acquired::Granted(_)));
    let holders = table.holders(at(1), NAME);
    let holders: Vec<_> = holders.map(|it| (it.owner, it.asked_to_yield)).collect();
    assert_eq!(holders, [("bob", true), ("cid", false)]);
    assert_eq!(table.get(at(1), NAME).unwrap().owner, "bob");
}

/// Kubernetes' coordinated election: the holder is asked to yield, and leaves when it can.
#[test]
fn a_holder_is_asked_to_yield_once_and_keeps_its_lease() {
    let mut table = LeaseTable::new(Limits::default());
    let ann = table.acquire_once(at(0), NAME, "ann", TTL, 1).unwrap();
    core::iter::from_fn(|| table.poll_event()).for_each(drop);
    for _ in 0..2 {
        assert_eq!(table.request_yield(at(1), NAME), Some(ann.token));
    }
    let events: Vec<_> = core::iter::from_fn(|| table.poll_event()).collect();
    assert!(
        matches!(&events[..], [LeaseEvent::YieldRequested { token, .. }] if *token == ann.token),
        "{events:?}"
    );
    assert!(table.get(at(1), NAME).unwrap().asked_to_yield);
    table.renew(at(2), NAME, ann.token, TTL).unwrap();
    table.release(at(3), NAME, ann.token).unwrap();
    table.acquire_once(at(3), NAME, "bob", TTL, 1).unwrap();
    assert!(!table.get(at(3), NAME).unwrap().asked_to_yield);
    assert_eq!(table.request_yield(at(3), "other"), None);
}

/// A log with ticks has other grants than a log with calls of `expire`.
#[test]
fn a_tick_grants_nothing_and_a_log_clock_serves_the_queue() {
    let mut table = LeaseTable::new(Limits::default());
    let ann = table.acquire(at(0), NAME, "ann", TTL).unwrap();
    let waits = request("bob", 1).wait(Duration::from_secs(100));
    let acquired = table.acquire_with(at(1), &waits).unwrap();
    assert!(matches!(acquired, Acquired::Queued(_)));
    table.tick(at(20));
    assert_eq!((table.now(), table.last_token()), (at(20), ann.token));
    assert_eq!(table.waiting(NAME), 1);
    quorate_leases::LogClock::apply(&mut [&mut table], at(20));
    assert_eq!(table.get(at(20), NAME).unwrap().owner, "bob");
}
