//! Finds the requests whose outcome is unknown.

use alloc::vec::Vec;

use quorate_clocks::Instant;

use super::KeyStore;
use super::record::{State, Time};
use crate::{AttemptToken, Fingerprint, Key};

/// # Requests in doubt
impl KeyStore {
    /// The requests that a claim at `now` would [take over](crate::Claim::TakeOver), each with its
    /// latest attempt. The oldest attempt comes first.
    ///
    /// Changes nothing, and takes time linear in the number of keys.
    ///
    /// ```
    /// use quorate_clocks::Instant;
    /// use quorate_idempotency::{AttemptToken, Claim, Fingerprint, Key, KeyStore, Limits, Request};
    ///
    /// let mut store = KeyStore::new(Limits::default());
    /// let key = Key::new("tenant-7", "order-4711")?;
    /// let claim = store.claim(Instant::ORIGIN, Request::new(&key, Fingerprint(7)))?;
    /// assert!(matches!(claim, Claim::Run(_)));
    ///
    /// // The attempt crashes, and its lease expires after 30 seconds.
    /// assert_eq!(store.in_doubt(Instant::from_millis(29_999)), []);
    /// assert_eq!(store.in_doubt(Instant::from_millis(30_000)), [(key, Fingerprint(7), AttemptToken(1))]);
    /// assert_eq!(store.in_doubt(store.keep_until()), []);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn in_doubt(&self, now: Instant) -> Vec<(Key, Fingerprint, AttemptToken)> {
        let time = self.time_at(now);
        let mut found: Vec<_> = (self.records.unordered())
            .map(|entry| (&entry.key, &entry.record))
            .filter(|(_, record)| record.is_live(time) && is_in_doubt(&record.state, time))
            .map(|(key, record)| (key.clone(), record.fingerprint, record.token))
            .collect();
        found.sort_unstable_by_key(|(.., token)| *token);
        found
    }
}

fn is_in_doubt(state: &State, time: Time) -> bool {
    match *state {
        State::Running { until, .. } => until <= time.now,
        State::Stopped { in_doubt } => in_doubt,
        State::Completed { .. } => false,
    }
}
