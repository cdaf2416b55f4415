//! What must hold of the key store.

mod age;
mod attempts;
mod forgetting;
mod model;
mod outcomes;
mod replicas;
mod room;
mod snapshots;

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_idempotency::{
    Attempt, AttemptToken, Claim, ClaimError, Class, CompleteError, Completion, Fingerprint, Key,
    KeyStore, Limits, Policy, Pressure, Remember, Request,
};

const LEASE: Duration = Duration::from_nanos(100);
const RETAIN: Duration = Duration::from_nanos(1_000);
const PRINT: Fingerprint = Fingerprint(7);
const OTHER: Fingerprint = Fingerprint(8);

fn at(nanos: u64) -> Instant {
    Instant::from_nanos(nanos)
}

fn key(name: &str) -> Key {
    Key::new("tenant", name).unwrap()
}

fn body(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn policy() -> Policy {
    Policy {
        success: Remember::Replay { retain: RETAIN },
        abandoned: Duration::from_nanos(10_000),
        pressure: Pressure::Refuse,
        ..Policy::default()
    }
}

/// `number` is the number of a replica. Each has its own hash secret.
fn start(number: u64, limits: Limits, policy: Policy) -> KeyStore {
    let mut store = KeyStore::with_hash_secret(limits, [number, 7]);
    store.set_policy(policy).unwrap();
    store
}

fn restore(snapshot: &Bytes) -> KeyStore {
    KeyStore::restore(snapshot).unwrap()
}

fn with_limits(limits: Limits) -> KeyStore {
    start(0, limits, policy())
}

fn store() -> KeyStore {
    with_limits(Limits::default())
}

/// An attempt, and whether it is in doubt.
#[derive(Clone, Copy, Debug)]
struct Ran {
    token: AttemptToken,
    number: u32,
    takeover: bool,
    reached: u64,
}

fn run(store: &mut KeyStore, now: u64, key: &Key) -> Ran {
    let (attempt, takeover) = match begin(store, now, key) {
        Claim::Run(attempt) => (attempt, false),
        Claim::TakeOver(in_doubt) => (in_doubt.accept(), true),
        other => panic!("{other:?}"),
    };
    let Attempt {
        token,
        number,
        reached,
        ..
    } = attempt;
    Ran {
        token,
        number,
        takeover,
        reached,
    }
}

fn claim(
    store: &mut KeyStore,
    now: u64,
    key: &Key,
    fingerprint: Fingerprint,
    lease: Duration,
) -> Result<Claim, ClaimError> {
    store.claim(at(now), Request::new(key, fingerprint).lease(lease))
}

fn begin(store: &mut KeyStore, now: u64, key: &Key) -> Claim {
    claim(store, now, key, PRINT, LEASE).unwrap()
}

fn in_progress(store: &mut KeyStore, now: u64, key: &Key, expected: u64) {
    match begin(store, now, key) {
        Claim::InProgress { until, .. } => assert_eq!(until, at(expected)),
        other => panic!("{other:?}"),
    }
}

fn complete(
    store: &mut KeyStore,
    now: u64,
    key: &Key,
    token: AttemptToken,
    response: Bytes,
) -> Result<Completion, CompleteError> {
    store.complete(at(now), key, token, Class::Success, response)
}
