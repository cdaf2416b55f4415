//! Retries that wait for the answer of the first request.
//!
//! One of those who wait for the same answer asks the store, and the others wait for that one. If
//! its client hangs up, the next one goes on.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use quorate_clocks::internal::lock;
use quorate_idempotency::{Claim, Fingerprint, Key, Request};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::keys::Keys;

/// The most requests that wait at once. Further ones are told to retry later.
const MAX_WAITING: usize = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The answer that several requests wait for.
type Awaited = tokio::sync::Mutex<Option<Claim>>;

pub(crate) struct Waiting {
    places: Semaphore,
    awaited: Mutex<BTreeMap<(Key, Fingerprint), Weak<Awaited>>>,
}

impl Default for Waiting {
    fn default() -> Self {
        Self {
            places: Semaphore::new(MAX_WAITING),
            awaited: Mutex::default(),
        }
    }
}

impl Waiting {
    /// Waits until the running attempt at a request has ended. Returns the answer, or `None` if the
    /// request may run again and must claim its key.
    ///
    /// Returns [`Claim::InProgress`] at once if too many requests wait.
    pub(crate) async fn wait(
        &self,
        keys: &Keys,
        key: &Key,
        fingerprint: Fingerprint,
        is_repeatable: bool,
        in_progress: Claim,
    ) -> Option<Claim> {
        let Ok(_place) = self.places.try_acquire() else {
            return Some(in_progress);
        };
        let awaited = self.awaited(key, fingerprint);
        let mut answer = awaited.lock().await;
        loop {
            if answer.is_some() {
                return answer.clone();
            }
            sleep(POLL_INTERVAL).await;
            let found = keys.look(Request::new(key, fingerprint)).await;
            match found.map(|found| found.claim) {
                // The next try may reach the store.
                Err(_) | Ok(Claim::InProgress { .. }) => {}
                Ok(Claim::Run(_)) => return None,
                Ok(in_doubt @ Claim::TakeOver(_)) => {
                    // Share the answer, so that the other waiters need not query the store.
                    if !is_repeatable {
                        *answer = Some(in_doubt);
                    }
                    return None;
                }
                Ok(ended) => *answer = Some(ended),
            }
        }
    }

    fn awaited(&self, key: &Key, fingerprint: Fingerprint) -> Arc<Awaited> {
        let mut all = lock(&self.awaited);
        let awaited = all.get(&(key.clone(), fingerprint));
        awaited.and_then(Weak::upgrade).unwrap_or_else(|| {
            all.retain(|_, awaited| awaited.strong_count() > 0);
            let awaited = Arc::default();
            all.insert((key.clone(), fingerprint), Arc::downgrade(&awaited));
            awaited
        })
    }
}
