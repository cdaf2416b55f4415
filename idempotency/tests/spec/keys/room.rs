//! Limits of the store and of a scope.

use quorate_idempotency::*;

use super::*;

#[test]
fn a_full_store_refuses_new_keys() {
    let mut store = with_limits(Limits {
        keys: 3,
        ..Limits::default()
    });
    let keys = [key("a"), key("b"), key("c")];
    let attempts = keys.each_ref().map(|k| run(&mut store, 0, k));
    let full = Err(ClaimError::Full {
        resource: Resource::Keys,
        used: 3,
        limit: 3,
    });
    assert_eq!(claim(&mut store, 1, &key("d"), PRINT, LEASE), full);
    for (k, attempt) in keys.iter().zip(attempts) {
        in_progress(&mut store, 1, k, 100);
        complete(&mut store, 1, k, attempt.token, body("x")).unwrap();
    }
    // A completed request is not forgotten either: its retry would run again.
    assert_eq!(claim(&mut store, 2, &key("d"), PRINT, LEASE), full);
    for k in &keys {
        assert_eq!(begin(&mut store, 2, k), Claim::Replay(body("x")));
    }
    // Expired keys make room without a call of `expire`.
    run(&mut store, 1_001, &key("d"));
    assert!(store.len() <= 3);
}

#[test]
fn room_for_the_response_is_reserved() {
    let mut store = with_limits(Limits {
        response_bytes: 4,
        all_response_bytes: 10,
        ..Limits::default()
    });
    let a = key("a");
    let b = key("b");
    let c = key("c");
    let first = run(&mut store, 0, &a);
    let second = run(&mut store, 0, &b);
    assert_eq!(
        claim(&mut store, 0, &c, PRINT, LEASE),
        Err(ClaimError::Full {
            resource: Resource::ResponseBytes,
            used: 8,
            limit: 10,
        })
    );
    let long = body("12345");
    assert_eq!(
        complete(&mut store, 1, &a, first.token, long.clone()),
        Err(CompleteError::ResponseTooLarge {
            limit: 4,
            response: long
        })
    );
    complete(&mut store, 1, &a, first.token, body("1234")).unwrap();
    complete(&mut store, 1, &b, second.token, body("12")).unwrap();
    assert_eq!(store.response_bytes(), 6);
    let third = run(&mut store, 2, &c);
    complete(&mut store, 3, &c, third.token, body("1234")).unwrap();
    assert_eq!(store.response_bytes(), 10);
    assert_eq!(begin(&mut store, 4, &b), Claim::Replay(body("12")));
}

#[test]
fn key_bytes_are_bounded() {
    let mut store = with_limits(Limits {
        key_bytes: 20,
        ..Limits::default()
    });
    run(&mut store, 0, &key("1234"));
    assert_eq!(store.key_bytes(), 10);
    assert!(matches!(
        claim(&mut store, 0, &key("12345"), PRINT, LEASE),
        Err(ClaimError::Full {
            resource: Resource::KeyBytes,
            used: 10,
            limit: 20,
            ..
        })
    ));
    run(&mut store, 0, &key("4321"));
}

#[test]
fn a_tenant_at_its_quota() {
    let mut store = with_limits(Limits {
        keys_per_scope: 2,
        ..Limits::default()
    });
    let of = |scope: &str, name: &str| Key::new(scope, name).unwrap();
    run(&mut store, 0, &of("a", "1"));
    let second = run(&mut store, 0, &of("a", "2"));
    assert!(matches!(
        claim(&mut store, 0, &of("a", "3"), PRINT, LEASE),
        Err(ClaimError::Full {
            resource: Resource::KeysOfScope,
            used: 2,
            limit: 2,
            ..
        })
    ));
    // The same name in another scope is another key, and "a" + "2x" is not "a2" + "x".
    run(&mut store, 0, &of("b", "1"));
    run(&mut store, 0, &of("a2", "x"));
    store.fail(at(1), &of("a", "2"), second.token).unwrap();
    run(&mut store, 1, &of("a", "2x"));
}

/// A store with room for two responses.
fn room_for_two() -> KeyStore {
    with_limits(Limits {
        response_bytes: 4,
        all_response_bytes: 8,
        ..Limits::default()
    })
}

/// Crashed attempts must not keep others from running.
#[test]
fn a_request_in_doubt_reserves_no_room() {
    let mut store = room_for_two();
    let names = ["0", "1", "2", "3", "4", "5", "6", "7", "8"].map(key);
    for k in &names {
        let attempt = run(&mut store, 0, k);
        let doubt = store.complete(at(0), k, attempt.token, Class::Indeterminate, body(""));
        assert_eq!(doubt, Ok(Completion::InDoubt));
    }
    assert_eq!((store.running(), store.response_bytes()), (9, 0));
    // These attempts crash.
    let lost = [key("a"), key("b")];
    for k in &lost {
        run(&mut store, 0, k);
    }
    let full = Err(ClaimError::Full {
        resource: Resource::ResponseBytes,
        used: 8,
        limit: 8,
    });
    for mut store in [store.clone(), restore(&store.snapshot())] {
        assert_eq!(claim(&mut store, 99, &key("c"), PRINT, LEASE), full);
        // A takeover needs room too.
        assert_eq!(claim(&mut store, 99, &names[0], PRINT, LEASE), full);
        assert!(!run(&mut store, 100, &key("c")).takeover);
        assert!(run(&mut store, 100, &lost[0]).takeover);
        assert_eq!(claim(&mut store, 199, &lost[1], PRINT, LEASE), full);
        assert!(run(&mut store, 200, &lost[1]).takeover);
    }
}

#[test]
fn a_late_completion_without_room_is_kept_as_applied() {
    let mut store = room_for_two();
    let [slow, slower, other, another] = ["slow", "slower", "other", "another"].map(key);
    let first = run(&mut store, 0, &slow);
    let second = run(&mut store, 0, &slower);
    run(&mut store, 100, &other);
    complete(&mut store, 101, &slow, first.token, body("1234")).unwrap();
    assert_eq!(begin(&mut store, 101, &slow), Claim::Replay(body("1234")));
    let kept = complete(&mut store, 102, &slower, second.token, body("1234"));
    assert_eq!(kept, Ok(Completion::Kept { until: at(1_102) }));
    assert_eq!(begin(&mut store, 102, &slower), Claim::AlreadyApplied);
    assert_eq!(store.response_bytes(), 8);
    // If the policy drops responses, the latest one stays.
    let dropping = Policy {
        pressure: Pressure::DropResponses,
        ..policy()
    };
    store.set_policy(dropping).unwrap();
    let late = run(&mut store, 300, &another);
    let fresh = [key("c"), key("d")].map(|k| (run(&mut store, 400, &k), k));
    let [(of_c, c), _] = fresh;
    complete(&mut store, 401, &c, of_c.token, body("1234")).unwrap();
    complete(&mut store, 402, &another, late.token, body("4321")).unwrap();
    assert_eq!(begin(&mut store, 403, &c), Claim::AlreadyApplied);
    let latest = Claim::Replay(body("4321"));
    assert_eq!(begin(&mut store, 403, &another), latest);
}

#[test]
fn room_is_given_back_when_the_lease_expires() {
    let mut store = room_for_two();
    let [slow, other, another] = ["slow", "other", "another"].map(key);
    let attempt = run(&mut store, 0, &slow);
    run(&mut store, 100, &other);
    run(&mut store, 100, &another);
    complete(&mut store, 100, &slow, attempt.token, body("1234")).unwrap();
    assert_eq!(begin(&mut store, 100, &slow), Claim::AlreadyApplied);
    assert_eq!(store.response_bytes(), 8);
}

#[test]
fn a_late_extension_reserves_room_again() {
    let mut store = room_for_two();
    let [slow, other, another] = ["slow", "other", "another"].map(key);
    let attempt = run(&mut store, 0, &slow);
    run(&mut store, 100, &other);
    let third = run(&mut store, 100, &another);
    assert_eq!(
        store.extend(at(101), &slow, attempt.token, LEASE),
        Err(ExtendError::Full {
            resource: Resource::ResponseBytes,
            used: 8,
            limit: 8,
        })
    );
    store.fail(at(102), &another, third.token).unwrap();
    let extended = store.extend(at(102), &slow, attempt.token, LEASE);
    assert_eq!(extended, Ok(at(202)));
    assert_eq!(store.response_bytes(), 8);
    assert!(claim(&mut store, 103, &another, PRINT, LEASE).is_err());
    complete(&mut store, 150, &slow, attempt.token, body("1234")).unwrap();
    assert_eq!(begin(&mut store, 150, &slow), Claim::Replay(body("1234")));
}

/// One tenant's responses and attempts do not keep another tenant from running.
#[test]
fn large_responses_of_a_tenant() {
    let limits = Limits {
        response_bytes: 4,
        all_response_bytes: 16,
        response_bytes_per_scope: 8,
        ..Limits::default()
    };
    let dropping = Policy {
        pressure: Pressure::DropResponses,
        ..policy()
    };
    let mut store = start(0, limits, dropping);
    let names = ["0", "1", "2", "3", "4", "5", "6", "7", "8"].map(key);
    for k in &names {
        let attempt = run(&mut store, 0, k);
        complete(&mut store, 0, k, attempt.token, body("1234")).unwrap();
    }
    assert_eq!(store.response_bytes(), 8);
    assert_eq!(begin(&mut store, 1, &names[0]), Claim::AlreadyApplied);
    assert_eq!(begin(&mut store, 1, &names[8]), Claim::Replay(body("1234")));
    // Running attempts count too.
    run(&mut store, 1, &key("a"));
    run(&mut store, 1, &key("b"));
    assert_eq!(
        claim(&mut store, 1, &key("c"), PRINT, LEASE),
        Err(ClaimError::Full {
            resource: Resource::ResponseBytesOfScope,
            used: 8,
            limit: 8,
        })
    );
    for name in ["1", "2"] {
        run(&mut store, 1, &Key::new("another", name).unwrap());
    }
}
