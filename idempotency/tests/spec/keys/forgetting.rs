//! What a full store forgets, in which order, and what later retries get.

use std::time::Duration;

use quorate_idempotency::*;

use super::*;

fn dropping() -> Policy {
    Policy {
        pressure: Pressure::DropResponses,
        ..policy()
    }
}

fn claim_born(store: &mut KeyStore, now: u64, key: &Key, born: u64) -> Result<Claim, ClaimError> {
    let request = Request::new(key, PRINT).lease(LEASE);
    store.claim(at(now), request.born_at(at(born)))
}

fn run_born(store: &mut KeyStore, now: u64, key: &Key, born: u64) -> AttemptToken {
    match claim_born(store, now, key, born) {
        Ok(Claim::Run(attempt)) => attempt.token,
        other => panic!("{other:?}"),
    }
}

fn apply(store: &mut KeyStore, now: u64, key: &Key, text: &'static str) -> AttemptToken {
    let token = run(store, now, key).token;
    complete(store, now, key, token, body(text)).unwrap();
    token
}

fn apply_born(store: &mut KeyStore, now: u64, key: &Key, born: u64) -> AttemptToken {
    let token = run_born(store, now, key, born);
    complete(store, now, key, token, body("x")).unwrap();
    token
}

#[test]
fn responses_are_dropped_first() {
    let limits = Limits {
        response_bytes: 4,
        all_response_bytes: 12,
        ..Limits::default()
    };
    let mut store = start(0, limits, dropping());
    let [a, b, c, d, e] = ["a", "b", "c", "d", "e"].map(key);
    for k in [&a, &b, &c] {
        apply(&mut store, 0, k, "1234");
    }
    // The acknowledged response goes first.
    store.acknowledge(at(1), &b, PRINT).unwrap();
    assert_eq!(begin(&mut store, 1, &b), Claim::AlreadyApplied);
    apply(&mut store, 1, &d, "1234");
    assert_eq!(begin(&mut store, 1, &a), Claim::Replay(body("1234")));
    // Then the oldest one.
    run(&mut store, 2, &e);
    assert_eq!(begin(&mut store, 2, &a), Claim::AlreadyApplied);
    assert_eq!(begin(&mut store, 2, &c), Claim::Replay(body("1234")));
    assert_eq!(store.len(), 5);
    assert_eq!(
        claim(&mut store, 2, &a, OTHER, LEASE),
        Ok(Claim::Mismatch {
            stored: PRINT,
            applied: true
        })
    );
}

#[test]
fn tombstones_say_that_it_was_applied() {
    let limits = Limits {
        keys: 1,
        ..Limits::default()
    };
    let mut store = start(0, limits, dropping());
    let a = key("a");
    let b = key("b");
    let token = apply(&mut store, 0, &a, "x");
    run(&mut store, 10, &b);
    assert_eq!((store.len(), store.tombstones()), (1, 1));
    for mut store in [store.clone(), restore(&store.snapshot())] {
        assert_eq!(begin(&mut store, 11, &a), Claim::AlreadyApplied);
        // A tombstone notices another request too.
        assert_eq!(
            claim(&mut store, 11, &a, OTHER, LEASE),
            Ok(Claim::Mismatch {
                stored: PRINT,
                applied: true
            })
        );
        assert_eq!(
            complete(&mut store, 11, &a, token, body("x")),
            Err(CompleteError::Applied { token })
        );
        assert_eq!(store.acknowledge(at(11), &a, PRINT), Ok(()));
        let mismatch = Err(AcknowledgeError::Mismatch);
        assert_eq!(store.acknowledge(at(11), &a, OTHER), mismatch);
        // The tombstone expires when the record would have.
        assert_eq!(begin(&mut store, 999, &a), Claim::AlreadyApplied);
        assert!(store.expire(at(1_000)) > 0);
        assert_eq!(store.tombstones(), 0);
    }
}

#[test]
fn attempts_that_may_run_are_never_forgotten() {
    let limits = Limits {
        keys: 3,
        ..Limits::default()
    };
    let mut store = start(0, limits, dropping());
    let [running, doubtful, stepped, more] = ["running", "doubtful", "stepped", "more"].map(key);
    run(&mut store, 0, &doubtful);
    let attempt = run(&mut store, 0, &stepped);
    store.step(at(0), &stepped, attempt.token, 7).unwrap();
    store.fail(at(0), &stepped, attempt.token).unwrap();
    run(&mut store, 100, &running);
    assert_eq!(
        claim(&mut store, 100, &more, PRINT, LEASE),
        Err(ClaimError::Full {
            resource: Resource::Keys,
            used: 3,
            limit: 3
        })
    );
    in_progress(&mut store, 100, &running, 200);
    assert!(run(&mut store, 100, &doubtful).takeover);
    assert_eq!(run(&mut store, 100, &stepped).reached, 7);
}

/// Keys without a creation time cannot be forgotten safely, so the store refuses new ones.
#[test]
fn full_of_tombstones() {
    let limits = Limits {
        keys_per_scope: 1,
        tombstones_per_scope: 1,
        ..Limits::default()
    };
    let mut store = start(0, limits, dropping());
    let [a, b, c] = ["a", "b", "c"].map(key);
    apply(&mut store, 0, &a, "x");
    apply(&mut store, 1, &b, "y");
    assert_eq!(
        claim(&mut store, 2, &c, PRINT, LEASE),
        Err(ClaimError::Full {
            resource: Resource::KeysOfScope,
            used: 1,
            limit: 1
        })
    );
    assert_eq!(begin(&mut store, 2, &a), Claim::AlreadyApplied);
    assert_eq!(begin(&mut store, 2, &b), Claim::Replay(body("y")));
    run(&mut store, 1_000, &c);
}

#[test]
fn a_store_without_tombstones_names_the_limit_that_was_reached() {
    let limits = Limits {
        keys_per_scope: 1,
        tombstones: 0,
        ..Limits::default()
    };
    let mut store = start(0, limits, dropping());
    apply(&mut store, 0, &key("a"), "x");
    let error = claim(&mut store, 1, &key("b"), PRINT, LEASE).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the store is full: 1 of 1 keys_per_scope are in use. Retry later, or raise \
         `Limits::keys_per_scope`"
    );
}

/// Keys with a creation time can be forgotten, and never run again.
#[test]
fn the_horizon_refuses_what_is_forgotten() {
    let limits = Limits {
        keys_per_scope: 1,
        tombstones_per_scope: 1,
        ..Limits::default()
    };
    let mut store = start(0, limits, dropping());
    let [a, b, c, d] = ["a", "b", "c", "d"].map(key);
    apply_born(&mut store, 10, &a, 10);
    apply_born(&mut store, 11, &b, 11);
    assert_eq!(
        claim_born(&mut store, 11, &a, 10),
        Ok(Claim::AlreadyApplied)
    );
    apply_born(&mut store, 12, &c, 12);
    let horizon = at(11);
    for mut store in [store.clone(), restore(&store.snapshot())] {
        assert_eq!(store.horizon("tenant"), horizon);
        // `a` is forgotten, `b` is a tombstone, and `c` has its record.
        let too_old = Ok(Claim::TooOld { horizon });
        assert_eq!(claim_born(&mut store, 13, &a, 10), too_old);
        assert_eq!(
            claim_born(&mut store, 13, &b, 11),
            Ok(Claim::AlreadyApplied)
        );
        assert_eq!(
            claim_born(&mut store, 13, &c, 12),
            Ok(Claim::Replay(body("x")))
        );
        // An unknown key that is as old may have run.
        assert_eq!(claim_born(&mut store, 13, &d, 10), too_old);
        // The horizon concerns one scope only.
        let elsewhere = Key::new("elsewhere", "d").unwrap();
        run_born(&mut store, 13, &elsewhere, 10);
        run_born(&mut store, 13, &d, 13);
    }
    // The horizon stays when the scope has no keys.
    let age = store.policy().key_age.as_nanos() as u64;
    store.expire(at(age + 10));
    assert_eq!(store.horizon("tenant"), horizon);
    store.expire(at(age + 100));
    assert!(store.is_empty());
}

#[test]
fn aged_keys_are_known_until_they_are_too_old() {
    let policy = Policy {
        key_age: Duration::from_nanos(50_000),
        ..policy()
    };
    let mut store = start(0, Limits::default(), policy);
    let [done, lost, never] = ["done", "lost", "never"].map(key);
    apply_born(&mut store, 10, &done, 10);
    run_born(&mut store, 10, &lost, 10);
    // After the retention has ended.
    for now in [20_000, 50_010] {
        store.expire(at(now));
        assert_eq!(
            claim_born(&mut store, now, &done, 10),
            Ok(Claim::Replay(body("x")))
        );
        assert!(matches!(
            claim_born(&mut store, now, &lost, 10),
            Ok(Claim::TakeOver(_))
        ));
    }
    let too_old = Ok(Claim::TooOld { horizon: at(11) });
    for k in [&done, &never] {
        assert_eq!(claim_born(&mut store, 50_011, k, 10), too_old);
    }
    run_born(&mut store, 50_011, &never, 11);
}

/// A request that failed can be retried with the same key, even if an unknown key of this age would
/// be refused.
#[test]
fn a_failure_is_not_too_old_to_run_again() {
    let limits = Limits {
        keys_per_scope: 2,
        tombstones_per_scope: 1,
        ..Limits::default()
    };
    let with_age = |nanos| Policy {
        key_age: Duration::from_nanos(nanos),
        ..dropping()
    };
    // While the request ran, the horizon passed it, or it got too old.
    for (limits, policy) in [
        (limits, with_age(50_000)),
        (Limits::default(), with_age(50)),
    ] {
        let mut store = start(0, limits, policy);
        let slow = key("slow");
        let token = run_born(&mut store, 10, &slow, 10);
        for (now, name) in [(20, "a"), (21, "b"), (22, "c"), (90, "d")] {
            apply_born(&mut store, now, &key(name), now);
        }
        assert!(store.horizon("tenant") > at(10));
        store.fail(at(91), &slow, token).unwrap();
        for mut store in [store.clone(), restore(&store.snapshot())] {
            run_born(&mut store, 92, &slow, 10);
        }
        // But not for ever.
        store.expire(at(61_000));
        assert!(matches!(
            claim_born(&mut store, 61_000, &slow, 10),
            Ok(Claim::TooOld { .. })
        ));
    }
}

/// A key that may be forgotten must not run after the policy allows older keys again.
#[test]
fn a_longer_age_takes_nothing_back() {
    let with_age = |nanos| Policy {
        key_age: Duration::from_nanos(nanos),
        ..policy()
    };
    let mut store = start(0, Limits::default(), with_age(100));
    let a = key("a");
    apply_born(&mut store, 10, &a, 10);
    assert_eq!(store.expire(at(10_000)), 1);
    store.set_policy(with_age(1_000_000)).unwrap();
    for mut store in [store.clone(), restore(&store.snapshot())] {
        let horizon = at(9_900);
        assert_eq!(
            claim_born(&mut store, 10_001, &a, 10),
            Ok(Claim::TooOld { horizon })
        );
    }
}

/// Keys from far in the future would never expire.
#[test]
fn a_key_of_the_future() {
    let mut store = store();
    let latest = Instant::ORIGIN + (store.policy().key_skew + Duration::from_nanos(5));
    let born_at = latest + Duration::from_nanos(1);
    let k = key("k");
    let request = Request::new(&k, PRINT);
    assert_eq!(
        store.claim(at(5), request.born_at(born_at)),
        Err(ClaimError::BornInTheFuture { born_at, latest })
    );
    assert!(store.is_empty());
    assert!(matches!(
        store.claim(at(5), request.born_at(latest)),
        Ok(Claim::Run(_))
    ));
}

#[test]
fn acknowledging_again() {
    let mut store = store();
    let k = key("k");
    apply(&mut store, 0, &k, "x");
    let other = store.acknowledge(at(1), &k, OTHER);
    assert_eq!(other, Err(AcknowledgeError::Mismatch));
    assert_eq!(begin(&mut store, 1, &k), Claim::Replay(body("x")));
    for now in [2, 3] {
        assert_eq!(store.acknowledge(at(now), &k, PRINT), Ok(()));
        // A late copy of the request.
        assert_eq!(begin(&mut store, now, &k), Claim::AlreadyApplied);
    }
    assert_eq!(store.response_bytes(), 0);
}

#[test]
fn acknowledged_before_it_completed() {
    let mut store = store();
    let k = key("k");
    let unknown = Err(AcknowledgeError::Unknown);
    assert_eq!(store.acknowledge(at(0), &k, PRINT), unknown);
    let attempt = run(&mut store, 0, &k);
    let not_yet = Err(AcknowledgeError::NotCompleted);
    assert_eq!(store.acknowledge(at(1), &k, PRINT), not_yet);
    assert_eq!(store.running(), 1);
    complete(&mut store, 2, &k, attempt.token, body("x")).unwrap();
    assert_eq!(begin(&mut store, 3, &k), Claim::Replay(body("x")));
}

#[test]
fn room_is_made_in_the_own_scope() {
    let limits = Limits {
        keys: 2,
        ..Limits::default()
    };
    let mut store = start(0, limits, dropping());
    let of = |scope: &str, name: &str| Key::new(scope, name).unwrap();
    let [a, b] = ["a", "b"].map(|scope| of(scope, "1"));
    apply(&mut store, 0, &a, "of a");
    apply(&mut store, 0, &b, "of b");
    assert!(matches!(
        claim(&mut store, 1, &of("c", "1"), PRINT, LEASE),
        Err(ClaimError::Full { .. })
    ));
    run(&mut store, 1, &of("b", "2"));
    assert_eq!(begin(&mut store, 1, &a), Claim::Replay(body("of a")));
    assert_eq!(begin(&mut store, 1, &b), Claim::AlreadyApplied);
}

/// Answers must not depend on whether expired memory is freed, or replicas that call `expire` at
/// other times disagree.
#[test]
fn sweeping_decides_nothing() {
    let limits = Limits {
        keys: 2,
        ..Limits::default()
    };
    let mut lazy = start(0, limits, dropping());
    let [a, b, c] = ["a", "b", "c"].map(key);
    apply(&mut lazy, 0, &a, "x");
    apply(&mut lazy, 500, &b, "y");
    let mut eager = lazy.clone();
    eager.expire(at(1_000));
    for store in [&mut lazy, &mut eager] {
        run(store, 1_000, &c);
        assert_eq!(begin(store, 1_000, &b), Claim::Replay(body("y")));
    }
    assert_eq!(lazy.snapshot(), eager.snapshot());
}
