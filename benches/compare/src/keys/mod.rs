//! How fast idempotency stores with a million keys run a new key, and replay the response of a
//! known one.
//!
//! To run a key, a store claims it, completes it with a response, and removes the oldest key.
//! `DashMap` and moka have no claims. There, a request inserts an entry that says "running" if the
//! key is new, and then replaces it with the response. Unlike Quorate, that does not fence off slow
//! attempts, and runs a request again if its key was evicted.

#[cfg(feature = "idempotent")]
mod idempotent;

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use dashmap::DashMap;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use quorate_benches::inputs::key;
use quorate_clocks::Instant;
use quorate_idempotency::{
    Claim, Class, Fingerprint, Key, KeyStore, Limits, Policy, Remember, Request,
};

use crate::table::{self, Arguments, Table, system};

const KEYS: u64 = 1_000_000;
const FINGERPRINT: Fingerprint = Fingerprint(7);
const DAY: Duration = Duration::from_secs(86_400);

pub(crate) fn report(arguments: &Arguments) {
    table::report(
        "Nanoseconds per operation of an idempotency store with 1,000,000 keys.",
        tables(),
        arguments,
    );
}

fn tables() -> Vec<Table> {
    let keys: Keys = Rc::new((0..2 * KEYS).map(key).collect());
    let run = Table {
        title: "run a new key and remove the oldest".to_owned(),
        systems: vec![
            system("quorate", full(&keys, quorate), Full::run),
            system("dashmap", full(&keys, DashMap::new), Full::run),
            system("moka", full(&keys, moka), Full::run),
            #[cfg(feature = "idempotent")]
            system("idempotent", full(&keys, idempotent::store), Full::run),
        ],
    };
    let replay = Table {
        title: "replay the response of a known key".to_owned(),
        systems: vec![
            system("quorate", full(&keys, quorate), Full::replay),
            system("dashmap", full(&keys, DashMap::new), Full::replay),
            system("moka", full(&keys, moka), Full::replay),
            #[cfg(feature = "idempotent")]
            system("idempotent", full(&keys, idempotent::store), Full::replay),
        ],
    };
    vec![run, replay]
}

/// Twice as many keys as a store holds. A number beyond the last key starts again at the first.
type Keys = Rc<Vec<Key>>;

fn at(keys: &[Key], number: u64) -> &Key {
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
    fn replay(&mut self, key: &Key) -> Self::Replay;
}

/// A store that holds [`KEYS`] completed keys.
struct Full<S> {
    keys: Keys,
    store: S,
    next: u64,
}

/// Returns a function that creates and fills a store.
fn full<S: Store + 'static>(keys: &Keys, make: fn() -> S) -> impl Fn() -> Full<S> + use<S> {
    let keys = keys.clone();
    move || {
        let mut full = Full {
            keys: keys.clone(),
            store: make(),
            next: 0,
        };
        (0..KEYS).for_each(|_| full.run());
        full
    }
}

impl<S: Store> Full<S> {
    fn run(&mut self) {
        let number = self.next;
        self.next += 1;
        self.store.run(&self.keys, number);
    }

    /// Replays a different key each time.
    fn replay(&mut self) -> S::Replay {
        self.next += 1;
        let number = KEYS / 2 + self.next.wrapping_mul(30_907) % (KEYS / 2);
        self.store.replay(at(&self.keys, number))
    }
}

fn quorate() -> KeyStore {
    let mut store = KeyStore::new(Limits {
        keys: 2 * KEYS,
        keys_per_scope: 2 * KEYS,
        key_bytes: u64::MAX,
        ..Limits::default()
    });
    let retain = Duration::from_millis(KEYS);
    let success = Remember::Replay { retain };
    let policy = Policy {
        success,
        ..Policy::default()
    };
    store.set_policy(policy).expect("a valid policy");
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

    fn replay(&mut self, key: &Key) -> Bytes {
        match self.claim(self.now(), Request::new(key, FINGERPRINT)) {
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
        self.insert(key.clone(), completed());
        if let Some(oldest) = number.checked_sub(KEYS) {
            self.remove(at(keys, oldest));
        }
    }

    fn replay(&mut self, key: &Key) -> Option<Bytes> {
        let entry = self.get(key).expect("the key has a response");
        assert_eq!(entry.fingerprint, FINGERPRINT);
        entry.response.clone()
    }
}

fn moka() -> Cache<Key, Entry> {
    Cache::builder()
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

    fn replay(&mut self, key: &Key) -> Option<Bytes> {
        let entry = self.get(key).expect("the key has a response");
        assert_eq!(entry.fingerprint, FINGERPRINT);
        entry.response
    }
}
