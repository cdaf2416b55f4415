//! How fast idempotency stores with a million keys run a new key, and replay the response of a
//! known one.
//!
//! To run a key, a store claims it, completes it with a response, and removes the oldest key.
//! `DashMap` and moka have no claims. There, a request inserts an entry that says "running" if the
//! key is new, and then replaces it with the response. Unlike Quorate, that does not fence off slow
//! attempts, and runs a request again if its key was evicted.
//!
//! Threads can share each rival, so the ratios are those of Quorate's `SharedStore`.

#[cfg(feature = "idempotent")]
mod idempotent;

use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use dashmap::DashMap;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use quorate_benches::inputs::key;
use quorate_clocks::Instant;
use quorate_idempotency::{
    Claim, Class, Fingerprint, Key, KeyStore, Limits, Policy, Remember, Request, SharedClaim,
    SharedOptions, SharedStore,
};
use quorate_measure::{Rounds, Row, method};

use crate::measure::nanos_per_unit;
use crate::table::{Arguments, STEP};

const KEYS: u64 = 1_000_000;
const FINGERPRINT: Fingerprint = Fingerprint(7);
const DAY: Duration = Duration::from_secs(86_400);

#[derive(Clone, Copy)]
enum Operation {
    Run,
    Replay,
}

/// A store with [`KEYS`] completed keys. Each call does some operations, and returns how many.
type Full<'a> = Box<dyn FnMut(Operation) -> u64 + 'a>;

type Fill = fn(&[Key]) -> Full<'_>;

const SYSTEMS: &[(&str, Fill)] = &[
    ("quorate", |keys| full(shared(), keys)),
    ("quorate, one owner", |keys| full(owned(), keys)),
    ("dashmap", |keys| full(dashmap(), keys)),
    ("moka", |keys| full(moka(), keys)),
    #[cfg(feature = "idempotent")]
    ("idempotent", |keys| full(idempotent::store(keys), keys)),
];

pub(crate) fn report(arguments: &Arguments) {
    arguments.output.explain(&format!(
        "Nanoseconds per operation of an idempotency store with 1,000,000 keys.\n{}",
        method(arguments.runs)
    ));
    let mut rows = vec![
        ("run a new key and remove the oldest", Operation::Run),
        ("replay the response of a known key", Operation::Replay),
    ];
    rows.retain(|(title, _)| arguments.wants(title));
    if rows.is_empty() {
        return;
    }
    let keys: Vec<_> = (0..2 * KEYS).map(key).collect();
    // Filling a store takes seconds, so each one lasts through all runs.
    let with_control = SYSTEMS.iter().chain(SYSTEMS.first());
    let mut stores: Vec<_> = with_control.map(|(_, fill)| fill(&keys)).collect();
    for (title, operation) in rows {
        let rounds = Rounds::new(SYSTEMS.iter().map(|(name, _)| *name), arguments.runs);
        let times = rounds.measure_instances(|at| {
            nanos_per_unit(&mut || stores[at](operation), arguments.span())
        });
        arguments.output.show(&Row::new(title, "ns", times));
    }
}

fn full<'a>(mut store: impl Store + 'a, keys: &'a [Key]) -> Full<'a> {
    store.fill(keys);
    let mut newest = KEYS - 1;
    let mut age = 0;
    Box::new(move |operation| {
        for _ in 0..STEP {
            match operation {
                Operation::Run => {
                    newest += 1;
                    store.run(keys, newest);
                }
                Operation::Replay => {
                    // Jumps through all keys of the newer half.
                    age = (age + 30_907) % (KEYS / 2);
                    black_box(store.replay(keys, newest - age));
                }
            }
        }
        STEP
    })
}

/// There are twice as many keys as a store holds. A number beyond the last key starts again at the
/// first.
fn at<K>(keys: &[K], number: u64) -> &K {
    &keys[number as usize % keys.len()]
}

fn done() -> Bytes {
    Bytes::from_static(b"done")
}

trait Store {
    type Replay;

    /// Claims and completes the key with this number, and removes the key that is [`KEYS`] older.
    fn run(&mut self, keys: &[Key], number: u64);

    /// Returns the response of a key that was completed.
    fn replay(&mut self, keys: &[Key], number: u64) -> Self::Replay;

    /// Completes the first [`KEYS`] keys.
    fn fill(&mut self, keys: &[Key]) {
        (0..KEYS).for_each(|number| self.run(keys, number));
    }
}

fn limits() -> Limits {
    Limits {
        keys: 2 * KEYS,
        keys_per_scope: 2 * KEYS,
        key_bytes: u64::MAX,
        ..Limits::default()
    }
}

/// A new key arrives each millisecond.
fn policy() -> Policy {
    let retain = Duration::from_millis(KEYS);
    Policy {
        success: Remember::Replay { retain },
        ..Policy::default()
    }
}

fn shared() -> SharedStore {
    SharedStore::with_options(limits(), policy(), SharedOptions::default()).expect("a valid policy")
}

impl Store for SharedStore {
    type Replay = Bytes;

    fn run(&mut self, keys: &[Key], number: u64) {
        let now = Instant::from_millis(number);
        let request = Request::new(at(keys, number), FINGERPRINT);
        let Ok(SharedClaim::Run(running)) = self.claim(now, request) else {
            panic!("the key is new")
        };
        running
            .complete(now, Class::Success, done())
            .expect("the attempt is current");
        // Expiry locks every shard, so programs do it periodically.
        if number.is_multiple_of(STEP) {
            self.expire(now);
        }
    }

    fn replay(&mut self, keys: &[Key], number: u64) -> Bytes {
        let request = Request::new(at(keys, number), FINGERPRINT);
        match self.claim(Instant::from_millis(KEYS), request) {
            Ok(SharedClaim::Replay(response)) => response,
            other => panic!("the key has a response: {other:?}"),
        }
    }
}

fn owned() -> KeyStore {
    let mut store = KeyStore::new(limits());
    store.set_policy(policy()).expect("a valid policy");
    store
}

impl Store for KeyStore {
    type Replay = Bytes;

    fn run(&mut self, keys: &[Key], number: u64) {
        let key = at(keys, number);
        let now = Instant::from_millis(number);
        let Ok(Claim::Run(attempt)) = self.claim(now, Request::new(key, FINGERPRINT)) else {
            panic!("the key is new")
        };
        self.complete(now, key, attempt.token, Class::Success, done())
            .expect("the token is current");
        self.expire(now);
    }

    fn replay(&mut self, keys: &[Key], number: u64) -> Bytes {
        match self.claim(self.now(), Request::new(at(keys, number), FINGERPRINT)) {
            Ok(Claim::Replay(response)) => response,
            other => panic!("the key has a response: {other:?}"),
        }
    }
}

/// The value of a key in dashmap and moka.
#[derive(Clone)]
struct Entry {
    fingerprint: Fingerprint,
    response: Option<Bytes>,
}

const RUNNING: Entry = Entry {
    fingerprint: FINGERPRINT,
    response: None,
};

fn completed() -> Entry {
    Entry {
        fingerprint: FINGERPRINT,
        response: Some(done()),
    }
}

fn dashmap() -> DashMap<Key, Entry> {
    DashMap::with_capacity(KEYS as usize)
}

impl Store for DashMap<Key, Entry> {
    type Replay = Option<Bytes>;

    fn run(&mut self, keys: &[Key], number: u64) {
        let key = at(keys, number);
        let mut is_new = false;
        self.entry(key.clone()).or_insert_with(|| {
            is_new = true;
            RUNNING
        });
        assert!(is_new);
        self.get_mut(key).expect("the key is claimed").response = Some(done());
        if let Some(oldest) = number.checked_sub(KEYS) {
            self.remove(at(keys, oldest));
        }
    }

    fn replay(&mut self, keys: &[Key], number: u64) -> Option<Bytes> {
        let entry = self.get(at(keys, number)).expect("the key has a response");
        assert_eq!(entry.fingerprint, FINGERPRINT);
        entry.response.clone()
    }
}

fn moka() -> Cache<Key, Entry> {
    Cache::builder()
        .initial_capacity(KEYS as usize)
        .max_capacity(KEYS)
        .eviction_policy(EvictionPolicy::lru())
        .time_to_live(DAY)
        .build()
}

impl Store for Cache<Key, Entry> {
    type Replay = Option<Bytes>;

    fn run(&mut self, keys: &[Key], number: u64) {
        let key = at(keys, number);
        let entry = self.entry_by_ref(key).or_insert_with(|| RUNNING);
        assert!(entry.is_fresh());
        self.insert(key.clone(), completed());
    }

    fn replay(&mut self, keys: &[Key], number: u64) -> Option<Bytes> {
        let entry = self.get(at(keys, number)).expect("the key has a response");
        assert_eq!(entry.fingerprint, FINGERPRINT);
        entry.response
    }

    fn fill(&mut self, keys: &[Key]) {
        for key in &keys[..KEYS as usize] {
            self.insert(key.clone(), completed());
        }
        self.run_pending_tasks();
    }
}
