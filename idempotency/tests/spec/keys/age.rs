//! Changes of `Policy::key_age`. Replicas must agree whenever they free memory.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_idempotency::{
    Claim, ClaimError, Fingerprint, Key, KeyStore, Limits, Policy, Request, Resource,
};

fn at(nanos: u64) -> Instant {
    Instant::from_nanos(nanos)
}

fn with_key_age(nanos: u64) -> Policy {
    Policy {
        key_age: Duration::from_nanos(nanos),
        abandoned: Duration::from_nanos(1),
        ..Policy::default()
    }
}

fn claim(store: &mut KeyStore, now: u64, name: &str, born_at: u64) -> Result<Claim, ClaimError> {
    let key = Key::new("tenant", name).unwrap();
    let request = Request::new(&key, Fingerprint(1)).lease(Duration::from_nanos(1));
    store.claim(at(now), request.born_at(at(born_at)))
}

/// Found by fuzzing: a replica that called `expire` right after the change had another floor.
#[test]
fn a_shorter_age_holds_at_once() {
    let mut store = KeyStore::new(Limits::default());
    store.expire(at(1_000));
    store.set_policy(with_key_age(10)).unwrap();
    assert_eq!(store.horizon("tenant"), at(990));
    let mut swept = store.clone();
    swept.expire(at(1_000));
    assert_eq!(store.snapshot(), swept.snapshot());
}

/// Found by fuzzing: a longer age kept keys that had expired before. A replica that had not called
/// `expire` then refused a key for which another one had room.
#[test]
fn a_longer_age_does_not_keep_expired_keys() {
    let mut store = KeyStore::new(Limits {
        keys: 1,
        ..Limits::default()
    });
    store.set_policy(with_key_age(5)).unwrap();
    assert!(matches!(claim(&mut store, 1, "a", 1), Ok(Claim::Run(_))));
    store.expire_some(at(7), 0);
    let mut swept = store.clone();
    swept.expire(at(7));
    for store in [&mut store, &mut swept] {
        store.set_policy(with_key_age(1_000)).unwrap();
        // The first key has expired and stays too old.
        let horizon = at(2);
        assert_eq!(claim(store, 8, "a", 1), Ok(Claim::TooOld { horizon }));
        assert!(matches!(claim(store, 8, "b", 8), Ok(Claim::Run(_))));
        // The second key is kept for the longer age.
        let full = ClaimError::Full {
            resource: Resource::Keys,
            used: 1,
            limit: 1,
        };
        assert_eq!(claim(store, 1_008, "c", 1_008), Err(full));
        assert!(matches!(claim(store, 1_009, "c", 1_008), Ok(Claim::Run(_))));
    }
    assert_eq!(store.snapshot(), swept.snapshot());
}
