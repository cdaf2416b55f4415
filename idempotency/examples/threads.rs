//! Four threads get the same request at once. One of them runs it, and the others wait for its
//! answer.
// This example starts threads.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use quorate_idempotency::{
    Bytes, Class, Fingerprint, Instant, Joined, Key, KeyClock, Limits, Policy, Request,
    SharedClaim, SharedStore, SystemClock, Waiting,
};

/// Waits until the first request is answered, or until its lease has expired. An async program
/// awaits with a timeout instead.
fn wait(waiting: Waiting) -> Option<Joined> {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let deadline = std::time::Instant::now() + waiting.retry_after();
    let mut waiting = pin!(waiting);
    loop {
        if let Poll::Ready(joined) = waiting.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(joined);
        }
        let left = deadline.checked_duration_since(std::time::Instant::now())?;
        thread::park_timeout(left);
    }
}

fn handle(store: &SharedStore, now: impl Fn() -> Instant, key: &Key) -> Bytes {
    loop {
        match store.claim(now(), Request::new(key, Fingerprint(7))) {
            Ok(SharedClaim::Run(running)) => {
                let response = Bytes::from(format!("placed by {}", running.token())); // the work
                let stored = running.complete(now(), Class::Success, response.clone());
                stored.expect("the lease has not expired");
                return response;
            }
            Ok(SharedClaim::Replay(response)) => return response,
            Ok(SharedClaim::InProgress(waiting)) => {
                if let Some(Joined::Replay(response)) = wait(waiting) {
                    return response;
                }
                // The first request failed, or its lease has expired: claim the key again.
            }
            other => panic!("{other:?}"),
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let system = SystemClock::new();
    // A shared store is never saved, so it has no earlier time.
    let clock = KeyClock::resume(Instant::ORIGIN, system.now());
    let now = || clock.at(system.now());
    let store = SharedStore::new(Limits::default(), Policy::default(), 8)?;
    let key = Key::new("tenant-7", "order-4711")?;
    let responses = thread::scope(|scope| {
        let threads = [(); 4].map(|()| scope.spawn(|| handle(&store, now, &key)));
        threads.map(|thread| thread.join().expect("the handler does not panic"))
    });
    assert!(
        responses
            .iter()
            .all(|response| response == "placed by attempt 1")
    );
    println!("four requests, one answer: {:?}", responses[0]);
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
