//! Decides when a key that carries its creation time is too old.
//!
//! Invariant: such a key is remembered until the floor passes its creation time, the floor never
//! goes back, and no unknown key below the floor runs. So the key runs at most once, however the
//! floor moves. The rest of this module keeps the floor near `key_age` before the true time.
//!
//! Creation times count from 1970. The store's time has any origin, and stands still during an
//! outage. So the store learns the offset between the two from its requests.

use core::time::Duration;

use quorate_clocks::Instant;
use quorate_clocks::internal::nanos;

use super::KeyStore;
use crate::{Claim, ClaimError};

/// Maps the store's time to the floor.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Ages {
    /// [`Policy::key_age`](crate::Policy::key_age), in nanoseconds.
    pub(super) key_age: u64,
    pub(super) offset: Option<Offset>,
}

/// How far the wall clock is ahead of the store's time.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Offset {
    pub(super) nanos: u64,
    /// The store's time from which the offset moves the floor. Until then, a wrong offset can be
    /// corrected without harm.
    pub(super) trusted_from: Instant,
}

impl Ages {
    pub(super) fn new(key_age: Duration, offset: Option<Offset>) -> Self {
        Self {
            key_age: nanos(key_age),
            offset,
        }
    }

    /// The lowest floor at `now`.
    pub(super) fn floor_at(&self, now: Instant) -> Instant {
        let wall = match self.offset {
            Some(offset) if now >= offset.trusted_from => {
                now.as_nanos().saturating_add(offset.nanos)
            }
            _ => now.as_nanos(),
        };
        Instant::from_nanos(wall.saturating_sub(self.key_age))
    }

    /// When [`floor_at`](Self::floor_at) reaches `floor`. [`Instant::MAX`] if it never does.
    pub(super) fn reaches(&self, floor: Instant) -> Instant {
        let Some(wall) = floor.as_nanos().checked_add(self.key_age) else {
            return Instant::MAX;
        };
        let without_offset = Instant::from_nanos(wall);
        self.offset.map_or(without_offset, |offset| {
            let with_offset = Instant::from_nanos(wall.saturating_sub(offset.nanos));
            with_offset.max(offset.trusted_from).min(without_offset)
        })
    }
}

impl KeyStore {
    /// Refuses a key that was created too long after `now`.
    pub(super) fn check_birth(&self, born_at: Instant, now: Instant) -> Result<(), ClaimError> {
        let latest = now.saturating_add(self.policy.key_skew);
        if born_at > latest {
            return Err(ClaimError::BornInTheFuture { born_at, latest });
        }
        Ok(())
    }

    /// Judges the age of an unknown key. `None` if it may run.
    pub(super) fn answer_by_age(
        &mut self,
        scope: &[u8],
        born_at: Instant,
        wall: Option<Instant>,
    ) -> Result<Option<Claim>, ClaimError> {
        let mut horizon = self.horizon_of(scope);
        if let Some(wall) = wall {
            // A refusal by the wall clock stores nothing, so it ends when that clock is corrected.
            self.check_birth(born_at, wall)?;
            let oldest = wall.saturating_sub(self.policy.key_age);
            if born_at >= oldest {
                self.learn_offset(born_at, wall);
            }
            horizon = horizon.max(oldest);
        }
        // A key from before the horizon may have run and been forgotten.
        Ok((born_at < horizon).then_some(Claim::TooOld { horizon }))
    }

    /// Moves the offset only as far as both the client's and the server's clock demand.
    fn learn_offset(&mut self, born_at: Instant, wall: Instant) {
        let now = self.time.now;
        let at_least = nanos(born_at.min(wall).since(now));
        let at_most = nanos(born_at.max(wall).since(now));
        let skew = nanos(self.policy.key_skew);
        let known = self.records.ages().offset.unwrap_or(Offset {
            nanos: 0,
            trusted_from: now,
        });
        if at_most.saturating_add(skew) < known.nanos {
            self.records.lower_offset(at_most);
        } else if at_least > known.nanos.saturating_add(skew) && now >= known.trusted_from {
            // Only a trusted offset is raised. Otherwise daily outages would postpone the trust
            // for ever, and no key would expire.
            let trusted_from = now.saturating_add(self.policy.key_age);
            self.set_ages(Some(Offset {
                nanos: at_least,
                trusted_from,
            }));
        }
    }

    /// Applies this offset and the policy's `key_age` at once.
    pub(super) fn set_ages(&mut self, offset: Option<Offset>) {
        let ages = Ages::new(self.policy.key_age, offset);
        self.time.floor = self.time.floor.max(ages.floor_at(self.time.now));
        self.records.set_ages(ages, self.time);
    }
}
