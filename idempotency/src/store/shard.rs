//! The part of a [`KeyStore`] that only [`SharedStore`](crate::SharedStore) uses.

use bytes::Bytes;
use quorate_clocks::Instant;

use super::KeyStore;
use super::record::State;
use super::secret::Secret;
use crate::{AttemptToken, Key, Limits, Policy, PolicyError};

/// The state of an attempt, for the tasks that wait for it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum AttemptState {
    /// The attempt runs, and its lease has not expired.
    Runs,
    /// The attempt has completed. The response is `None` if it is not kept.
    Completed(Option<Bytes>),
    /// The attempt has ended without an outcome, or its lease has expired.
    Ended,
}

impl KeyStore {
    /// Creates one shard. All shards hash keys with the same secret.
    pub(crate) fn part(
        limits: Limits,
        policy: Policy,
        secret: Secret,
    ) -> Result<Self, PolicyError> {
        let mut store = Self::empty(limits, secret);
        store.set_policy(policy)?;
        Ok(store)
    }

    pub(crate) fn standing(&self, key: &Key, token: AttemptToken) -> AttemptState {
        let place = self.records.find_attempt(key, token);
        match self.record_of(place, token).map(|record| &record.state) {
            Ok(State::Running { until, .. }) if self.time.now < *until => AttemptState::Runs,
            Ok(State::Completed { response, .. }) => AttemptState::Completed(response.clone()),
            _ => AttemptState::Ended,
        }
    }

    /// Lets the next request take over at once, in doubt, whatever the policy says. Does nothing if
    /// the attempt does not run.
    pub(crate) fn abandon(&mut self, key: &Key, token: AttemptToken) {
        self.advance(Instant::ORIGIN);
        let place = self.records.find_attempt(key, token);
        if let Ok(running) = self.running_attempt(place, token) {
            self.leave_in_doubt(place, running.in_doubt);
        }
    }
}
