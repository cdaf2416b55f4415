//! A key store with a million keys: claim and complete a new key, replay a known one, and expire
//! old ones.
#![allow(
    clippy::disallowed_methods,
    reason = "times each batch itself, to leave out its preparation"
)]

use std::time::Duration;

use bytes::Bytes;
use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use quorate_benches::inputs::key;
use quorate_clocks::Instant;
use quorate_idempotency::{
    Attempt, Claim, Class, Fingerprint, Key, KeyStore, Limits, Policy, Remember, Request,
};

const KEYS: u64 = 1_000_000;
/// How many keys are claimed before old ones are expired, which is not measured.
const BATCH: u64 = 10_000;

fn claim(store: &mut KeyStore, now: Instant, key: &Key) -> Attempt {
    match store.claim(now, Request::new(key, Fingerprint(7))) {
        Ok(Claim::Run(attempt)) => attempt,
        other => panic!("the key is new: {other:?}"),
    }
}

fn run(store: &mut KeyStore, now: Instant, key: &Key) {
    let token = claim(store, now, key).token;
    store
        .complete(now, key, token, Class::Success, Bytes::from_static(b"done"))
        .expect("the token is current");
}

fn limits() -> Limits {
    Limits {
        keys: 2 * KEYS,
        keys_per_scope: 2 * KEYS,
        key_bytes: u64::MAX,
        tombstones: 2 * KEYS,
        tombstones_per_scope: 2 * KEYS,
        ..Limits::default()
    }
}

/// A store with a million keys. One is claimed each millisecond, and its response expires a million
/// milliseconds later.
fn full() -> KeyStore {
    let mut store = KeyStore::new(limits());
    let retain = Duration::from_millis(KEYS);
    let policy = Policy {
        success: Remember::Replay { retain },
        ..Policy::default()
    };
    store.set_policy(policy).expect("a valid policy");
    for number in 0..KEYS {
        run(&mut store, Instant::from_millis(number), &key(number));
    }
    store
}

fn store(criterion: &mut Criterion) {
    let store = full();
    let mut group = criterion.benchmark_group("idempotency/1,000,000 keys");
    group.bench_function("claim and complete a new key", |bencher| {
        let mut store = store.clone();
        let mut next = KEYS;
        bencher.iter_custom(|iterations| {
            let mut spent = Duration::ZERO;
            let mut left = iterations;
            while left > 0 {
                let batch = left.min(BATCH);
                let keys: Vec<Key> = (next..next + batch).map(key).collect();
                let now = Instant::from_millis(next + batch);
                store.expire(now);
                assert!(store.len() as u64 + 2 * BATCH >= KEYS);
                let start = std::time::Instant::now();
                for key in &keys {
                    run(&mut store, now, key);
                }
                spent += start.elapsed();
                next += batch;
                left -= batch;
            }
            spent
        });
    });
    group.bench_function("claim, complete and forget", |bencher| {
        let mut store = store.clone();
        let mut numbers = KEYS..;
        bencher.iter_batched(
            || {
                let number = numbers.next().unwrap_or_default();
                (Instant::from_millis(number), key(number))
            },
            |(now, key)| {
                run(&mut store, now, &key);
                store.expire(now)
            },
            BatchSize::SmallInput,
        );
    });
    group.bench_function("replay", |bencher| {
        let mut store = store.clone();
        // When a client retries, its key is no longer in the processor's caches. So visit all keys,
        // far apart. The stride is prime.
        let numbers = (0..KEYS).map(|number| number * 7_919 % KEYS);
        let keys: Vec<Key> = numbers.map(key).collect();
        let mut next = 0;
        let now = store.now();
        bencher.iter(|| {
            next = (next + 1) % keys.len();
            store.claim(now, Request::new(&keys[next], Fingerprint(7)))
        });
    });
    group.bench_function("forget all that is over", |bencher| {
        bencher.iter_batched_ref(
            || store.clone(),
            |store| store.expire(Instant::MAX),
            BatchSize::PerIteration,
        );
    });
    group.bench_function("a slice of 1,000 steps of that", |bencher| {
        let mut left = store.clone();
        bencher.iter_custom(|iterations| {
            let mut spent = Duration::ZERO;
            for _ in 0..iterations {
                if left.is_empty() {
                    left = store.clone();
                }
                let start = std::time::Instant::now();
                left.expire_some(Instant::MAX, 1_000);
                spent += start.elapsed();
            }
            spent
        });
    });
    group.finish();
}

criterion_group!(benches, store);
criterion_main!(benches);
