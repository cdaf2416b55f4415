//! How a [`SharedStore`](crate::SharedStore) is set up, and how its limits are split over its
//! shards.

use super::SharedStoreError;
use crate::{AttemptToken, Key, Limits};

/// The settings of a [`SharedStore`](crate::SharedStore).
///
/// ```
/// use quorate_idempotency::{AttemptToken, Limits, Policy, SharedOptions, SharedStore};
///
/// // The tokens fence a database that outlives this process. Nanoseconds since 1970 are larger than all earlier tokens, as long
/// // as there are fewer than a billion attempts per second.
/// let since_1970 = std::time::UNIX_EPOCH.elapsed()?;
/// let options = SharedOptions {
///     shards: 8,
///     first_token: AttemptToken(since_1970.as_nanos() as u64),
///     ..SharedOptions::default()
/// };
/// let store = SharedStore::with_options(Limits::default(), Policy::default(), options)?;
/// assert_eq!(store.shards(), 8);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct SharedOptions {
    /// Number of shards, rounded up to a power of two from 1 to 1,024. Use eight for each busy
    /// thread. A store with small limits has fewer: see [`SharedStore`](crate::SharedStore#limits).
    /// Default: 16.
    pub shards: usize,
    /// Number of [`Waiting`](crate::Waiting)s that can wait at once. Default: 10,000.
    pub waiting: u64,
    /// The token of the first attempt, at most `u64::MAX / 2`. Default: 1.
    pub first_token: AttemptToken,
    /// The secret with which keys are hashed. Default: one from the operating system.
    pub hash_secret: Option<[u64; 2]>,
}

impl Default for SharedOptions {
    fn default() -> Self {
        Self {
            shards: 16,
            waiting: 10_000,
            first_token: AttemptToken(1),
            hash_secret: None,
        }
    }
}

impl SharedOptions {
    pub(crate) fn check(&self) -> Result<(), SharedStoreError> {
        let first_token = self.first_token;
        if first_token.0 > MAX_FIRST_TOKEN {
            return Err(SharedStoreError::FirstToken {
                first: first_token,
                limit: AttemptToken(MAX_FIRST_TOKEN),
            });
        }
        Ok(())
    }
}

/// The largest [`SharedOptions::first_token`].
const MAX_FIRST_TOKEN: u64 = u64::MAX / 2;
const MAX_SHARDS: usize = 1024;
/// The smallest share of a limit, in keys or in responses of the largest size. Keys fall on the
/// shards by chance, so with smaller shares one shard is full long before the others.
const MIN_SHARE: u64 = 64;

/// The number of shards to use when the caller asks for `wanted`.
pub(super) fn shards(limits: &Limits, wanted: usize) -> usize {
    let mut shards = wanted.clamp(1, MAX_SHARDS).next_power_of_two();
    while shards > 1 && !is_ample(limits, shards) {
        shards /= 2;
    }
    shards
}

/// The limits of one shard.
pub(super) fn share(limits: &Limits, shards: usize) -> Limits {
    let of = |limit: u64| limit.div_ceil(shards.max(1) as u64);
    Limits {
        keys: of(limits.keys),
        keys_per_scope: of(limits.keys_per_scope),
        key_bytes: of(limits.key_bytes),
        all_response_bytes: of(limits.all_response_bytes),
        response_bytes_per_scope: of(limits.response_bytes_per_scope),
        tombstones: of(limits.tombstones),
        tombstones_per_scope: of(limits.tombstones_per_scope),
        // The keys of a scope are in many shards, and each of them must know the scope.
        scopes: limits.scopes,
        response_bytes: limits.response_bytes,
        lease: limits.lease,
    }
}

fn is_ample(limits: &Limits, shards: usize) -> bool {
    let share = share(limits, shards);
    let longest_key = 2 * Key::MAX_PART_BYTES as u64;
    // A limit of zero needs no room in any shard.
    let is_ample = |share: u64, min: u64| share == 0 || share >= min;
    let responses = share.response_bytes.saturating_mul(MIN_SHARE);
    is_ample(share.keys, MIN_SHARE)
        && is_ample(share.keys_per_scope, MIN_SHARE)
        && is_ample(share.key_bytes, MIN_SHARE * longest_key)
        && is_ample(share.all_response_bytes, responses)
        && is_ample(share.response_bytes_per_scope, responses)
        && is_ample(share.tombstones, MIN_SHARE)
        && is_ample(share.tombstones_per_scope, MIN_SHARE)
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn small_limits_are_not_split() {
        let small = Limits {
            keys_per_scope: 100,
            ..Limits::default()
        };
        assert_eq!(shards(&small, 16), 1);
        assert_eq!(share(&small, 1), small);
    }

    #[test]
    fn the_default_limits_are_split_as_wanted() {
        let limits = Limits::default();
        for (wanted, shards_of) in [(0, 1), (1, 1), (3, 4), (16, 16), (64, 16), (1024, 16)] {
            assert_eq!(shards(&limits, wanted), shards_of, "of {wanted}");
        }
    }

    #[test]
    fn the_shares_make_up_the_whole() {
        let limits = Limits {
            keys: 1_000_001,
            ..Limits::default()
        };
        for shards in [1, 2, 16, 64] {
            let whole = share(&limits, shards).keys * shards as u64;
            assert!(whole >= limits.keys && whole < limits.keys + shards as u64);
        }
    }

    #[test]
    fn limits_of_zero_and_of_the_maximum_work() {
        let nothing = Limits {
            tombstones: 0,
            tombstones_per_scope: 0,
            ..Limits::default()
        };
        assert_eq!(shards(&nothing, 16), 16);
        assert_eq!(share(&nothing, 16).tombstones, 0);
        let all = Limits {
            keys: u64::MAX,
            keys_per_scope: u64::MAX,
            key_bytes: u64::MAX,
            response_bytes: u64::MAX,
            all_response_bytes: u64::MAX,
            response_bytes_per_scope: u64::MAX,
            scopes: u64::MAX,
            tombstones: u64::MAX,
            tombstones_per_scope: u64::MAX,
            lease: core::time::Duration::MAX,
        };
        assert_eq!(shards(&all, usize::MAX), 1);
        assert_eq!(share(&all, 0), all);
    }
}
