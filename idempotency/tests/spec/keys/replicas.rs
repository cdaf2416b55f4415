//! Replicas that apply the same commands have equal stores.

use std::time::Duration;
use std::vec::Vec;
use std::{format, vec};

use quorate_clocks::SplitMix64;
use quorate_idempotency::*;
use quorate_test_kit::seeds;

use super::*;

/// nats-server #6415, reverted by #6486: a replica that was down for long expired keys by its own
/// clock, and then disagreed with the others.
#[test]
fn lagging_replica() {
    let mut up = start(0, Limits::default(), policy());
    let mut down = start(1, Limits::default(), policy());
    let log: &[(u64, &str)] = &[(0, "a"), (50, "b"), (100, "a"), (1_000, "b"), (1_150, "b")];
    for (now, name) in log {
        let _ = begin(&mut up, *now, &key(name));
        up.expire(at(*now));
    }
    // The other replica applies the same log much later, with the times in the log.
    for (now, name) in log {
        let _ = begin(&mut down, *now, &key(name));
    }
    assert_eq!(up.snapshot(), down.snapshot());
    assert_eq!(up.digest(), down.digest());
}

/// The place in the log decides about a duplicate that a new leader gets. A duplicate that was lost
/// with the old leader blocks nothing.
#[test]
fn failover() {
    let k = key("k");
    for copies in 1..=3 {
        let mut replicas = [0, 1, 2].map(|number| start(number, Limits::default(), policy()));
        for store in &mut replicas {
            let mut runs = 0;
            for copy in 0..copies {
                if let Claim::Run(attempt) = begin(store, copy, &k) {
                    runs += 1;
                    complete(store, copy, &k, attempt.token, body("x")).unwrap();
                }
            }
            assert_eq!(runs, 1);
        }
        let [one, other, third] = replicas;
        assert_eq!(one.snapshot(), other.snapshot());
        assert_eq!(one.snapshot(), third.snapshot());
    }
}

/// No token is given twice, even if its key was freed before a restart.
#[test]
fn tokens_go_on_after_a_restart() {
    let mut store = store();
    let first = run(&mut store, 0, &key("a"));
    let second = run(&mut store, 0, &key("b"));
    store.fail(at(1), &key("b"), second.token).unwrap();
    let mut store = restore(&store.snapshot());
    let third = run(&mut store, 2, &key("b"));
    assert!(first.token < second.token && second.token < third.token);
}

/// The bytes do not depend on the hash secret or on the order of the keys.
#[test]
fn order_does_not_show() {
    let names: Vec<_> = (0..100).map(|number| format!("key-{number}")).collect();
    let fill = |number, names: &mut dyn Iterator<Item = &std::string::String>| {
        let mut store = start(number, Limits::default(), policy());
        for name in names {
            let request = key(name);
            let request = Request::new(&request, PRINT);
            // All attempts but the last one fail, so that places in memory are reused in different
            // orders.
            if let Ok(Claim::Run(attempt)) = store.claim(at(0), request) {
                store
                    .fail(at(0), request_key(&request), attempt.token)
                    .unwrap();
            }
        }
        store
    };
    let mut one = fill(0, &mut names.iter());
    let mut other = fill(1, &mut names.iter().rev());
    for store in [&mut one, &mut other] {
        for name in &names {
            run(store, 1, &key(name));
        }
    }
    assert_eq!(one.snapshot(), other.snapshot());
    assert_eq!(one.digest(), other.digest());
}

fn request_key<'a>(request: &'a Request<'a>) -> &'a Key {
    request.key()
}

/// After limits were lowered, a key is refused whether a replica has freed its expired record and
/// scope or not.
#[test]
fn expired_keys_do_not_count_after_limits_were_lowered() {
    let none = Limits {
        keys: 0,
        ..Limits::default()
    };
    let few_bytes = Limits {
        all_response_bytes: 0,
        ..Limits::default()
    };
    let one_scope = Limits {
        scopes: 1,
        ..Limits::default()
    };
    for (lowered, name) in [(none, "k"), (few_bytes, "k"), (one_scope, "new")] {
        let mut lazy = store();
        let mut eager = start(1, Limits::default(), policy());
        for store in [&mut lazy, &mut eager] {
            run(store, 0, &key("k"));
            // This lease is longer, so it outlasts the other one.
            let other = Key::new("other", "k").unwrap();
            let lease = Duration::from_nanos(1_000);
            let claim = claim(store, 0, &other, PRINT, lease).unwrap();
            assert!(matches!(claim, Claim::Run(_)));
            store.set_limits(lowered);
        }
        eager.expire(at(10_500));
        assert_eq!((lazy.len(), eager.len()), (2, 1));
        let [one, other] = [&mut lazy, &mut eager].map(|store| {
            let answer = claim(store, 10_500, &key(name), PRINT, LEASE);
            (answer, store.snapshot())
        });
        assert!(matches!(one.0, Err(ClaimError::Full { .. })), "{one:?}");
        assert_eq!(one, other);
    }
}

/// With all limits in use, a replica that restarts at every step, one that frees expired keys at
/// once and one with another hash secret give the same answers and write the same bytes.
#[test]
fn restore_at_every_prefix() {
    let limits = Limits {
        keys: 5,
        keys_per_scope: 3,
        response_bytes: 4,
        all_response_bytes: 12,
        tombstones: 4,
        tombstones_per_scope: 3,
        ..Limits::default()
    };
    let small = Policy {
        abandoned: Duration::from_nanos(60),
        key_age: Duration::from_nanos(150),
        success: Remember::Replay {
            retain: Duration::from_nanos(120),
        },
        pressure: Pressure::DropResponses,
        ..policy()
    };
    for seed in seeds(0..40) {
        let mut random = SplitMix64::new(seed);
        let start = |number| start(number, limits, small);
        let mut replicas = [start(0), start(1), start(2)];
        let mut attempts = vec![(key("x"), AttemptToken(1))];
        let mut now = 1_000;
        for _ in 0..60 {
            now += random.below(12);
            let scope = ["a", "b"][random.below(2) as usize];
            let k = Key::new(scope, &format!("k{}", random.below(5))).unwrap();
            let kind = random.below(12);
            let age = random.below(20);
            let chosen = attempts[random.below(attempts.len() as u64) as usize].clone();
            let policy = Policy {
                key_age: Duration::from_nanos(100 + age * 10),
                ..small
            };
            let answers: Vec<_> = replicas
                .iter_mut()
                .map(|store| {
                    let done = &chosen.0;
                    let token = chosen.1;
                    let request = Request::new(&k, PRINT).lease(Duration::from_nanos(30));
                    match kind {
                        0..3 => format!("{:?}", store.claim(at(now), request)),
                        3..6 => {
                            format!("{:?}", store.claim(at(now), request.born_at(at(now - age))))
                        }
                        6..9 => format!("{:?}", complete(store, now, done, token, body("1234"))),
                        9 => format!("{:?}", store.fail(at(now), done, token)),
                        10 => format!("{:?}", store.acknowledge(at(now), done, PRINT)),
                        _ => format!("{:?}", store.set_policy(policy)),
                    }
                })
                .collect();
            assert!(
                answers.iter().all(|answer| *answer == answers[0]),
                "{answers:?}"
            );
            let token = replicas[0].clone();
            if kind < 6 && answers[0].contains("Attempt {") {
                let newest = newest_token(token);
                attempts.push((k, newest));
            }
            replicas[1] = restore(&replicas[1].snapshot());
            let eager = replicas[2].now();
            replicas[2].expire(eager);
            for store in &replicas[1..] {
                assert_eq!(store.snapshot(), replicas[0].snapshot());
            }
        }
    }
}

fn newest_token(mut store: KeyStore) -> AttemptToken {
    let probe = Key::new("probe", "probe").unwrap();
    let limits = Limits::default();
    store.set_limits(limits);
    let now = store.now();
    match store.claim(now, Request::new(&probe, PRINT)) {
        Ok(Claim::Run(attempt)) => AttemptToken(attempt.token.0 - 1),
        other => panic!("{other:?}"),
    }
}
