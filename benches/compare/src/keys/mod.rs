//! How fast idempotency stores with a million keys run a new key, and replay the response of a
//! known one.
//!
//! Each request begins with the bytes of its header, as in a server. Quorate parses a `Key`, and
//! the rivals build a `String`. No store has its capacity reserved, and each must find its own
//! oldest keys.
//!
//! To run a key, a store claims it, completes it with a response, and removes the oldest key.
//! `DashMap` and moka have no claims. There, a request inserts an entry that says "running" if the
//! key is new, and then replaces it with the response. Unlike Quorate, that does not fence off slow
//! attempts, and runs a request again if its key was evicted.
//!
//! Threads can share each rival, so the ratios are those of Quorate's `SharedStore`.

#[cfg(feature = "idempotent")]
mod idempotent;

use std::collections::VecDeque;
use std::hint::black_box;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use dashmap::DashMap;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use quorate_clocks::Instant;
use quorate_idempotency::{
    Claim, Class, Fingerprint, Key, KeyStore, Limits, Policy, Remember, Request, SharedClaim,
    SharedOptions, SharedStore,
};
use quorate_measure::{Rounds, Row, method};

use crate::measure::nanos_per_unit;
use crate::table::{Arguments, STEP};

const KEYS: u64 = 1_000_000;
const TENANT: &str = "tenant";
const FINGERPRINT: Fingerprint = Fingerprint(7);
const DAY: Duration = Duration::from_secs(86_400);

#[derive(Clone, Copy)]
enum Operation {
    Run,
    Replay,
}

/// A store with [`KEYS`] completed keys. Each call does some operations, and returns how many.
type Full = Box<dyn FnMut(Operation) -> u64>;

type Fill = fn() -> Full;

const SYSTEMS: &[(&str, Fill)] = &[
    ("quorate", || full(shared())),
    ("quorate, one owner", || full(owned())),
    ("dashmap", || full(Map::default())),
    ("moka", || full(moka())),
    #[cfg(feature = "idempotent")]
    ("idempotent", || full(idempotent::store())),
];

pub(crate) fn report(arguments: &Arguments) {
    arguments.output.explain(&format!(
        "Nanoseconds per operation of an idempotency store with 1,000,000 keys.\n{}",
        method(arguments.runs)
    ));
    let mut rows = vec![
        (
            "run a new key from a header, and expire one",
            Operation::Run,
        ),
        ("replay a known key from a header", Operation::Replay),
    ];
    rows.retain(|(title, _)| arguments.wants(title));
    if rows.is_empty() {
        return;
    }
    // Filling a store takes seconds, so each one lasts through all runs.
    let with_control = SYSTEMS.iter().chain(SYSTEMS.first());
    let mut stores: Vec<_> = with_control.map(|(_, fill)| fill()).collect();
    for (title, operation) in rows {
        let rounds = Rounds::new(SYSTEMS.iter().map(|(name, _)| *name), arguments.runs);
        let times = rounds.measure_instances(|at| {
            nanos_per_unit(&mut || stores[at](operation), arguments.span())
        });
        arguments.output.show(&Row::new(title, "ns", times));
    }
}

fn full(mut store: impl Store + 'static) -> Full {
    (0..KEYS).for_each(|number| store.run(&header(number), number));
    store.finish_filling();
    let mut newest = KEYS - 1;
    let mut age = 0;
    Box::new(move |operation| {
        for _ in 0..STEP {
            match operation {
                Operation::Run => {
                    newest += 1;
                    store.run(&header(newest), newest);
                }
                Operation::Replay => {
                    // Jumps through all keys of the newer half.
                    age = (age + 30_907) % (KEYS / 2);
                    black_box(store.replay(&header(newest - age)));
                }
            }
        }
        STEP
    })
}

/// The value of an `Idempotency-Key` header: a UUID that differs for each number.
fn header(number: u64) -> [u8; 36] {
    let mut uuid = *b"00000000-0000-4000-8000-000000000000";
    let mut bits = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    for at in (0..8).chain(28..36) {
        uuid[at] = b"0123456789abcdef"[bits as usize & 15];
        bits >>= 4;
    }
    black_box(uuid)
}

fn key(header: &[u8]) -> Key {
    Key::parse_header(TENANT, header).expect("a valid header")
}

/// The key of a rival. idempotent refuses `:` and `/`.
fn text(header: &[u8]) -> String {
    [TENANT, " ", str::from_utf8(header).expect("a valid header")].concat()
}

fn done() -> Bytes {
    Bytes::from_static(b"done")
}

trait Store {
    type Replay;

    /// Claims and completes a new key at the time `millis`. Keys expire after [`KEYS`] ms.
    fn run(&mut self, header: &[u8], millis: u64);

    /// Returns the response of a key that was completed.
    fn replay(&mut self, header: &[u8]) -> Self::Replay;

    fn finish_filling(&mut self) {}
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

    fn run(&mut self, header: &[u8], millis: u64) {
        let now = Instant::from_millis(millis);
        let key = key(header);
        let request = Request::new(&key, FINGERPRINT);
        let Ok(SharedClaim::Run(running)) = self.claim(now, request) else {
            panic!("the key is new")
        };
        running
            .complete(now, Class::Success, done())
            .expect("the attempt is current");
        // Expiry locks every shard, so programs do it periodically.
        if millis.is_multiple_of(STEP) {
            self.expire(now);
        }
    }

    fn replay(&mut self, header: &[u8]) -> Bytes {
        let key = key(header);
        let request = Request::new(&key, FINGERPRINT);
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

    fn run(&mut self, header: &[u8], millis: u64) {
        let key = &key(header);
        let now = Instant::from_millis(millis);
        let Ok(Claim::Run(attempt)) = self.claim(now, Request::new(key, FINGERPRINT)) else {
            panic!("the key is new")
        };
        self.complete(now, key, attempt.token, Class::Success, done())
            .expect("the token is current");
        self.expire(now);
    }

    fn replay(&mut self, header: &[u8]) -> Bytes {
        match self.claim(self.now(), Request::new(&key(header), FINGERPRINT)) {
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

/// The keys of a rival without expiry, with their deadlines. Threads can share it, like the rival.
struct Deadlines<K>(Mutex<VecDeque<(u64, K)>>);

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K> Deadlines<K> {
    /// Adds a key, and removes the expired keys as often as the [`SharedStore`] does.
    fn add(&self, key: K, millis: u64, mut remove: impl FnMut(K)) {
        let mut queue = self.0.lock().expect("no thread has panicked");
        queue.push_back((millis + KEYS, key));
        if millis.is_multiple_of(STEP) {
            while let Some((_, key)) = queue.pop_front_if(|(deadline, _)| *deadline <= millis) {
                remove(key);
            }
        }
    }
}

#[derive(Default)]
struct Map {
    entries: DashMap<String, Entry>,
    deadlines: Deadlines<String>,
}

impl Store for Map {
    type Replay = Option<Bytes>;

    fn run(&mut self, header: &[u8], millis: u64) {
        let Self { entries, deadlines } = self;
        let key = text(header);
        let mut is_new = false;
        entries.entry(key.clone()).or_insert_with(|| {
            is_new = true;
            RUNNING
        });
        assert!(is_new);
        entries.get_mut(&key).expect("the key is claimed").response = Some(done());
        deadlines.add(key, millis, |expired| drop(entries.remove(&expired)));
    }

    fn replay(&mut self, header: &[u8]) -> Option<Bytes> {
        let entry = self.entries.get(&text(header));
        let entry = entry.expect("the key has a response");
        assert_eq!(entry.fingerprint, FINGERPRINT);
        entry.response.clone()
    }
}

fn moka() -> Cache<String, Entry> {
    Cache::builder()
        .max_capacity(KEYS)
        .eviction_policy(EvictionPolicy::lru())
        .time_to_live(DAY)
        .build()
}

impl Store for Cache<String, Entry> {
    type Replay = Option<Bytes>;

    fn run(&mut self, header: &[u8], _: u64) {
        let key = text(header);
        let entry = self.entry_by_ref(&key).or_insert_with(|| RUNNING);
        assert!(entry.is_fresh());
        self.insert(key, completed());
    }

    fn replay(&mut self, header: &[u8]) -> Option<Bytes> {
        let entry = self.get(&text(header)).expect("the key has a response");
        assert_eq!(entry.fingerprint, FINGERPRINT);
        entry.response
    }

    fn finish_filling(&mut self) {
        self.run_pending_tasks();
    }
}
