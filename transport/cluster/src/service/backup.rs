//! What a backup has of the state, and the state that a new cluster begins with.

use imbl::OrdMap;
use quorate_idempotency::FrozenKeys;
use quorate_leases::{FencingToken, LeaseTable};

use super::Limits;
use super::backup_keys::IdempotencyEntry;
use super::state::{Counter, Service, Value, Values, entry_bytes};
use crate::api::{CounterEntry, KeyEntry, MAX_NAME_BYTES, MAX_VALUE_BYTES};

/// All keys, counters and idempotency keys at one moment. Later commands do not change them.
pub(crate) struct Contents {
    pub(crate) limits: Limits,
    /// The newest fencing token that was granted.
    pub(crate) last_token: u64,
    values: Values,
    counters: OrdMap<String, Counter>,
    idempotency_keys: FrozenKeys,
}

impl Contents {
    pub(crate) fn keys(&self) -> impl Iterator<Item = KeyEntry> + use<> {
        let values = self.values.clone().into_iter();
        values.map(|(key, value)| KeyEntry {
            key: key.into(),
            revision: value.revision,
            value: Some(value.bytes),
        })
    }

    pub(crate) fn counters(&self) -> impl Iterator<Item = CounterEntry> + use<> {
        let counters = self.counters.clone().into_iter();
        counters.map(|(name, counter)| CounterEntry {
            name,
            value: counter.sum,
            revision: counter.revision,
        })
    }

    pub(super) fn into_idempotency_keys(self) -> impl Iterator<Item = IdempotencyEntry> {
        IdempotencyEntry::all_of(self.idempotency_keys)
    }
}

impl Service {
    pub(crate) fn contents(&self) -> Contents {
        Contents {
            limits: self.limits,
            last_token: self.last_token(),
            values: self.values.clone(),
            counters: self.counters.clone(),
            idempotency_keys: self.keys.freeze(),
        }
    }

    /// For a new state without leases: grants only fencing tokens that are larger than
    /// `last_token`.
    ///
    /// It needs no fences, because it refuses every earlier token: none belongs to a lease.
    pub(crate) fn continue_with(mut self, limits: Limits, last_token: u64) -> Self {
        self.set_limits(limits);
        self.leases =
            LeaseTable::with_tokens_after(limits.of_leases(self.rules), FencingToken(last_token));
        self
    }

    /// Adds a key from a backup. Fails if it is beyond a limit.
    pub(crate) fn add_key(&mut self, entry: KeyEntry) -> Result<(), String> {
        let value = Value {
            revision: entry.revision,
            bytes: entry.value.unwrap_or_default(),
        };
        if value.bytes.len() > MAX_VALUE_BYTES {
            let bytes = value.bytes.len();
            return Err(format!(
                "a value has {bytes} bytes; the limit is {MAX_VALUE_BYTES}"
            ));
        }
        self.add_bytes(&entry.key, value.size(&entry.key))?;
        self.set_value(entry.key, value);
        Ok(())
    }

    /// Adds a counter from a backup. Fails if it is beyond a limit.
    pub(crate) fn add_counter(&mut self, entry: CounterEntry) -> Result<(), String> {
        self.add_bytes(&entry.name, entry_bytes(&entry.name))?;
        let counter = Counter {
            revision: entry.revision,
            sum: entry.value,
        };
        self.set_counter(entry.name, counter);
        Ok(())
    }

    fn add_bytes(&mut self, name: &str, bytes: u64) -> Result<(), String> {
        if name.is_empty() || name.len() > MAX_NAME_BYTES {
            let bytes = name.len();
            return Err(format!(
                "a name has {bytes} bytes; it must have 1 to {MAX_NAME_BYTES}"
            ));
        }
        self.held_bytes += bytes;
        Ok(())
    }
}
