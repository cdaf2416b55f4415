//! What must hold of the store that threads share. How threads can meet is explored by loom, in the
//! crate's unit tests.
// These tests start threads.
#![allow(clippy::disallowed_methods)]

mod guards;
mod parts;
mod threads;
mod waiting;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_idempotency::{
    AttemptToken, ClaimError, Class, CompleteError, Completion, Fingerprint, Joined, Key, Limits,
    OnDrop, Policy, Remember, Request, Resource, Running, SharedClaim, SharedCompleteError,
    SharedOptions, SharedStore, SharedStoreError, StepError, Waiting,
};

const LEASE: Duration = Duration::from_secs(10);

fn shards(shards: usize) -> SharedOptions {
    SharedOptions {
        shards,
        hash_secret: Some([1, 2]),
        ..SharedOptions::default()
    }
}

fn start(limits: Limits, policy: Policy, options: SharedOptions) -> SharedStore {
    SharedStore::with_options(limits, policy, options).unwrap()
}

fn store() -> SharedStore {
    start(Limits::default(), Policy::default(), shards(8))
}

fn key(name: &str) -> Key {
    Key::new("tenant", name).unwrap()
}

fn at(seconds: u64) -> Instant {
    Instant::from_millis(1_000 * seconds)
}

fn claim(store: &SharedStore, seconds: u64, key: &Key) -> SharedClaim {
    let request = Request::new(key, Fingerprint(7)).lease(LEASE);
    store.claim(at(seconds), request).unwrap()
}

fn run(store: &SharedStore, seconds: u64, key: &Key) -> Running {
    match claim(store, seconds, key) {
        SharedClaim::Run(running) => running,
        other => panic!("{other:?}"),
    }
}

fn take_over(store: &SharedStore, seconds: u64, key: &Key) -> Running {
    match claim(store, seconds, key) {
        SharedClaim::TakeOver(in_doubt) => in_doubt.accept(),
        other => panic!("{other:?}"),
    }
}

fn wait(store: &SharedStore, seconds: u64, key: &Key) -> Waiting {
    match claim(store, seconds, key) {
        SharedClaim::InProgress(waiting) => waiting,
        other => panic!("{other:?}"),
    }
}

fn done() -> Bytes {
    Bytes::from_static(b"done")
}

#[derive(Default)]
struct Count(AtomicU64);

impl Wake for Count {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::AcqRel);
    }
}

struct Task {
    waiting: Waiting,
    count: Arc<Count>,
}

impl Task {
    /// Polls the future once.
    fn new(waiting: Waiting) -> Self {
        let mut task = Self {
            waiting,
            count: Arc::default(),
        };
        assert_eq!(task.poll(), Poll::Pending);
        task
    }

    fn poll(&mut self) -> Poll<Joined> {
        let waker = Waker::from(Arc::clone(&self.count));
        Pin::new(&mut self.waiting).poll(&mut Context::from_waker(&waker))
    }

    fn wakes(&self) -> u64 {
        self.count.0.load(Ordering::Acquire)
    }
}
