//! Loom explores all interleavings of two threads.

use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::vec::Vec;

use bytes::Bytes;
use loom::thread::{self, Thread};
use quorate_clocks::Instant;

use super::*;
use crate::{AttemptToken, Class, Fingerprint, Key, Limits, Policy, Request};

const LEASE: u64 = 10;

fn store() -> SharedStore {
    let options = SharedOptions {
        shards: 2,
        // Loom needs the same hashes in every run.
        hash_secret: Some([3, 4]),
        ..SharedOptions::default()
    };
    SharedStore::with_options(Limits::default(), Policy::default(), options).unwrap()
}

fn key() -> Key {
    Key::new("tenant", "k").unwrap()
}

fn claim_of(store: &SharedStore, seconds: u64, key: &Key) -> SharedClaim {
    let request = Request::new(key, Fingerprint(7)).lease(Duration::from_secs(LEASE));
    store
        .claim(Instant::from_millis(1_000 * seconds), request)
        .unwrap()
}

fn claim(store: &SharedStore, seconds: u64) -> SharedClaim {
    claim_of(store, seconds, &key())
}

fn run(store: &SharedStore) -> Running {
    match claim(store, 0) {
        SharedClaim::Run(running) => running,
        other => panic!("{other:?}"),
    }
}

fn wait(store: &SharedStore) -> Waiting {
    match claim(store, 0) {
        SharedClaim::InProgress(waiting) => waiting,
        other => panic!("{other:?}"),
    }
}

fn complete(running: Running) {
    let completed = running.complete(Instant::ORIGIN, Class::Success, done());
    completed.unwrap();
}

fn done() -> Bytes {
    Bytes::from_static(b"done")
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

fn poll(waiting: &mut Waiting, waker: &Waker) -> Poll<Joined> {
    Pin::new(waiting).poll(&mut Context::from_waker(waker))
}

/// Loom reports a deadlock if the thread is never woken.
fn block_on(mut waiting: Waiting) -> Joined {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match poll(&mut waiting, &waker) {
            Poll::Ready(joined) => return joined,
            Poll::Pending => thread::park(),
        }
    }
}

fn assert_nobody_is_left(store: &SharedStore) {
    assert_eq!((store.waiting(), store.waited_for()), (0, 0));
}

#[test]
fn of_two_claims_one_runs() {
    loom::model(|| {
        let store = store();
        let answer = |store: &SharedStore| match claim(store, 0) {
            SharedClaim::Run(running) => {
                complete(running);
                true
            }
            SharedClaim::InProgress(waiting) => {
                assert_eq!(block_on(waiting), Joined::Replay(done()));
                false
            }
            SharedClaim::Replay(response) => {
                assert_eq!(response, done());
                false
            }
            other => panic!("{other:?}"),
        };
        let other = {
            let store = store.clone();
            thread::spawn(move || answer(&store))
        };
        let ran = answer(&store);
        assert!(ran != other.join().unwrap());
        assert_nobody_is_left(&store);
    });
}

#[test]
fn a_task_that_starts_to_wait_during_the_completion_is_woken() {
    loom::model(|| {
        let store = store();
        let running = run(&store);
        let waiting = wait(&store);
        let other = thread::spawn(move || complete(running));
        assert_eq!(block_on(waiting), Joined::Replay(done()));
        other.join().unwrap();
        assert_nobody_is_left(&store);
    });
}

/// Checks for a lost waker without sleeping.
#[test]
fn a_waiting_task_gets_the_outcome_or_is_woken_later() {
    loom::model(|| {
        let store = store();
        let running = run(&store);
        let mut waiting = wait(&store);
        let other = thread::spawn(move || complete(running));
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let polled = poll(&mut waiting, &Waker::from(Arc::clone(&woken)));
        other.join().unwrap();
        assert!(polled.is_ready() || woken.0.load(Ordering::Acquire));
    });
}

#[test]
fn both_waiting_tasks_are_woken() {
    loom::model(|| {
        let store = store();
        let running = run(&store);
        let first = wait(&store);
        let second = wait(&store);
        let other = thread::spawn(move || block_on(first));
        complete(running);
        assert_eq!(block_on(second), Joined::Replay(done()));
        assert_eq!(other.join().unwrap(), Joined::Replay(done()));
        assert_nobody_is_left(&store);
    });
}

/// Only the last waker of a future is woken.
#[test]
fn a_waker_that_is_replaced_while_the_attempt_completes_is_woken() {
    loom::model(|| {
        let store = store();
        let running = run(&store);
        let mut waiting = wait(&store);
        assert!(poll(&mut waiting, Waker::noop()).is_pending());
        let other = thread::spawn(move || complete(running));
        assert_eq!(block_on(waiting), Joined::Replay(done()));
        other.join().unwrap();
        assert_nobody_is_left(&store);
    });
}

#[test]
fn a_task_that_stops_waiting_during_the_completion_leaves_no_entry() {
    loom::model(|| {
        let store = store();
        let running = run(&store);
        let mut first = wait(&store);
        let second = wait(&store);
        let unpark = Arc::new(Unpark(thread::current()));
        let waker = Waker::from(Arc::clone(&unpark));
        assert!(poll(&mut first, &waker).is_pending());
        drop(waker);
        let other = thread::spawn(move || complete(running));
        drop(first);
        // The other one is still woken.
        assert_eq!(block_on(second), Joined::Replay(done()));
        other.join().unwrap();
        assert_eq!(Arc::strong_count(&unpark), 1);
        assert_nobody_is_left(&store);
    });
}

/// The lease has expired, and the guard is dropped while another attempt takes over.
#[test]
fn a_dropped_guard_does_not_free_its_successor() {
    for on_drop in [OnDrop::Lease, OnDrop::Free, OnDrop::InDoubt] {
        loom::model(move || {
            let store = store();
            let mut slow = run(&store);
            let first = slow.token();
            slow.on_drop(on_drop);
            let other = thread::spawn(move || drop(slow));
            let second = match claim(&store, LEASE) {
                SharedClaim::TakeOver(in_doubt) => in_doubt.accept(),
                // It was free before.
                SharedClaim::Run(running) if on_drop == OnDrop::Free => running,
                claimed => panic!("{claimed:?}"),
            };
            other.join().unwrap();
            assert!(second.token() > first);
            assert_eq!(store.running(), 1);
            assert!(matches!(
                claim(&store, LEASE),
                SharedClaim::InProgress(waiting) if waiting.token() == second.token()
            ));
            complete(second);
        });
    }
}

#[test]
fn a_waiting_task_learns_of_a_takeover_during_a_late_completion() {
    loom::model(|| {
        let store = store();
        let slow = run(&store);
        let waiting = wait(&store);
        let other = thread::spawn(move || {
            let completed = slow.complete(Instant::ORIGIN, Class::Success, done());
            completed.is_ok()
        });
        let took_over = match claim(&store, LEASE) {
            SharedClaim::TakeOver(in_doubt) => Some(in_doubt.accept()),
            SharedClaim::Replay(_) => None,
            claimed => panic!("{claimed:?}"),
        };
        let told = block_on(waiting);
        assert_eq!(other.join().unwrap(), took_over.is_none());
        match took_over {
            Some(_) => assert_eq!(told, Joined::AskAgain),
            None => assert_eq!(told, Joined::Replay(done())),
        }
        assert_nobody_is_left(&store);
    });
}

/// Each thread claims a key of its own and a shared one. Tokens are unique, and ascend for each key
/// and in each thread.
#[test]
fn tokens_are_unique_and_ordered() {
    fn work(store: &SharedStore, own: &str) -> (AttemptToken, Option<AttemptToken>) {
        let own = Key::new("tenant", own).unwrap();
        let SharedClaim::Run(running) = claim_of(store, 0, &own) else {
            panic!("its own")
        };
        let shared = match claim(store, 0) {
            SharedClaim::Run(running) => {
                let token = running.token();
                running.fail(Instant::ORIGIN).unwrap();
                Some(token)
            }
            SharedClaim::InProgress(_) => None,
            other => panic!("{other:?}"),
        };
        assert!(shared.is_none_or(|shared| shared > running.token()));
        (running.token(), shared)
    }
    loom::model(|| {
        let store = store();
        let other = {
            let store = store.clone();
            thread::spawn(move || work(&store, "a"))
        };
        let (own, shared) = work(&store, "b");
        let (others, by_other) = other.join().unwrap();
        let last = run(&store).token();
        let mut tokens: Vec<_> = [Some(own), shared, Some(others), by_other]
            .into_iter()
            .flatten()
            .collect();
        tokens.sort_unstable();
        assert!(tokens.is_sorted_by(|one, next| one < next));
        assert!(tokens.iter().all(|token| *token < last));
    });
}
