//! The limits of the state. They are part of it, so that all replicas decide the same about each
//! command.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_idempotency::Limits as KeyLimits;
use quorate_leases::Limits as LeaseLimits;
use serde::{Deserialize, Serialize};

use super::codec::CodecError;
use super::state::Rules;
use super::{MAX_HELD_BYTES, MAX_IDEMPOTENCY_KEYS};
use crate::api::{
    MAX_IDEMPOTENCY_KEY_BYTES, MAX_LEASE_TTL_MS, MAX_NAME_BYTES, MAX_OWNER_BYTES, MIN_LEASE_TTL_MS,
};

pub(crate) const MAX_WAITERS: u32 = 10_000;
const MAX_WAITERS_PER_LEASE: u32 = 1_000;
const KEY_RESPONSE_BYTES: u64 = 2_048;

/// How much the service may hold. An [`Operation::SetLimits`](super::Operation::SetLimits) changes
/// it.
///
/// Nothing is dropped if a limit becomes smaller than what the service holds.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Limits {
    /// The size of all names and values, in bytes. Each entry counts 64 bytes more. Default: 512
    /// MiB.
    pub bytes: u64,
    /// Leases that are held at the same time. Default: 100,000.
    pub leases: u32,
    /// Answers that are kept for idempotency keys. Default: 1,000,000.
    pub idempotency_keys: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bytes: MAX_HELD_BYTES,
            leases: 100_000,
            idempotency_keys: MAX_IDEMPOTENCY_KEYS as u32,
        }
    }
}

impl Limits {
    /// The largest limits. The parts of a snapshot have 32-bit lengths.
    pub const MAX: Self = Self {
        bytes: 128 << 30,
        leases: 4_000_000,
        idempotency_keys: 8_000_000,
    };

    pub(super) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.bytes);
        out.put_u32_le(self.leases);
        out.put_u32_le(self.idempotency_keys);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let limits = Self {
            bytes: reader.u64()?,
            leases: reader.u32()?,
            idempotency_keys: reader.u32()?,
        };
        let max = Self::MAX;
        let is_valid = (1..=max.bytes).contains(&limits.bytes)
            && (1..=max.leases).contains(&limits.leases)
            && (1..=max.idempotency_keys).contains(&limits.idempotency_keys);
        if is_valid {
            Ok(limits)
        } else {
            Err(CodecError::invalid(format!(
                "{limits:?} are not between 1 and {max:?}"
            )))
        }
    }

    pub(super) fn of_leases(self, rules: Rules) -> LeaseLimits {
        // The table counts waiters as leases. They must not take the room of leases.
        let waiters = match rules {
            Rules::Plain => 0,
            Rules::Fair | Rules::WithJobs => MAX_WAITERS,
        };
        LeaseLimits {
            max_leases: self.leases + waiters,
            max_waiting: MAX_WAITERS,
            max_waiting_per_name: MAX_WAITERS_PER_LEASE,
            max_name_bytes: MAX_NAME_BYTES as u16,
            max_owner_bytes: MAX_OWNER_BYTES as u16,
            min_ttl: Duration::from_millis(MIN_LEASE_TTL_MS),
            max_ttl: Duration::from_millis(MAX_LEASE_TTL_MS),
            // The service does not use the events of the table.
            max_events: 0,
            ..LeaseLimits::default()
        }
    }

    /// Like [`of_keys`](Self::of_keys), with room for `reserve` more keys of any size.
    pub(super) fn of_keys_with(self, reserve: u64) -> KeyLimits {
        let usual = self.of_keys();
        KeyLimits {
            keys: usual.keys + reserve,
            keys_per_scope: usual.keys + reserve,
            key_bytes: usual.key_bytes + reserve * MAX_IDEMPOTENCY_KEY_BYTES as u64,
            all_response_bytes: usual.all_response_bytes + reserve * KEY_RESPONSE_BYTES,
            ..usual
        }
    }

    pub(super) fn of_keys(self) -> KeyLimits {
        let keys = self.idempotency_keys.into();
        let default = KeyLimits::default();
        // The default leaves 134 bytes for each of a million keys, and 268 for its answer.
        let millions = u64::div_ceil(keys, 1_000_000);
        KeyLimits {
            keys,
            keys_per_scope: keys,
            key_bytes: default.key_bytes * millions,
            response_bytes: KEY_RESPONSE_BYTES,
            all_response_bytes: default.all_response_bytes * millions,
            // All clients share one scope.
            response_bytes_per_scope: u64::MAX,
            ..default
        }
    }
}
