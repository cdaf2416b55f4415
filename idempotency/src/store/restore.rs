//! Reads the bytes that [`snapshot`](super::snapshot) writes, whose documentation has the format.
//!
//! Every rule that a store keeps is checked, so damaged bytes never become a store that breaks one.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_clocks::codec::Reader;

use super::age::{Ages, Offset};
use super::prefetch::prefetched;
use super::record::{Record, State, Time};
use super::snapshot::{VERSION, WITH_OFFSET, WITHOUT_SETTINGS};
use super::tombstones::{KeyDigest, Kind};
use super::{AttemptToken, KeyStore, Limits, RestoreError};
use crate::{Fingerprint, Key, Policy, Pressure, Remember};

/// The smallest record: an empty scope, a name of one byte, stopped.
const MIN_RECORD_BYTES: u64 = 1 + 1 + 1 + 16 + 8 + 4 + 8 + 1 + 8 + 1 + 1;
const MIN_SCOPE_BYTES: u64 = 1 + 8 + 8 + 8;
const TOMBSTONE_BYTES: u64 = 12 + 16 + 8;

/// # Restoring
impl KeyStore {
    /// Reads a store that [`snapshot`](Self::snapshot) wrote, with its limits and its policy.
    ///
    /// **Continue the saved time with a [`KeyClock`](crate::KeyClock).** A new monotonic clock
    /// would stop expiry for as long as the previous process ran.
    ///
    /// ```
    /// use quorate_idempotency::{KeyClock, KeyStore, SystemClock};
    ///
    /// # let saved = KeyStore::new(Default::default()).snapshot();
    /// let system = SystemClock::new();
    /// let mut store = KeyStore::restore(&saved)?;
    /// let clock = KeyClock::resume(store.now(), system.now());
    /// store.expire(clock.at(system.now()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Responses are copied, so the store does not keep the memory of `snapshot`. The memory that
    /// it allocates is proportional to the length of `snapshot`, whatever lengths damaged bytes
    /// claim.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not exactly what a store writes.
    pub fn restore(snapshot: &Bytes) -> Result<Self, RestoreError> {
        Self::read(snapshot, None)
    }

    /// Reads a store that [`snapshot`](Self::snapshot) or
    /// [`snapshot_without_settings`](Self::snapshot_without_settings) wrote, and gives it these
    /// limits and this policy. A replica uses [`restore`](Self::restore) instead, and changes its
    /// settings by a command in the log.
    ///
    /// Continue its time as after [`restore`](Self::restore). The exception is a row that is
    /// restored for each call: a clock that resumes each time would stand still, so pass the
    /// database's time.
    ///
    /// ```
    /// use quorate_idempotency::{KeyStore, Limits, Policy};
    ///
    /// let store = KeyStore::new(Limits::default());
    /// let row = store.snapshot_without_settings();
    /// assert_eq!(KeyStore::restore_with(&row, Limits::default(), Policy::default())?, store);
    /// # Ok::<(), quorate_idempotency::RestoreError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Fails like [`restore`](Self::restore), or if the policy would run a request twice.
    pub fn restore_with(
        snapshot: &Bytes,
        limits: Limits,
        policy: Policy,
    ) -> Result<Self, RestoreError> {
        let mut store = Self::read(snapshot, Some((limits, policy)))?;
        store.set_limits(limits);
        store.set_policy(policy)?;
        Ok(store)
    }

    /// `settings` are for snapshots that have none.
    fn read(snapshot: &Bytes, settings: Option<(Limits, Policy)>) -> Result<Self, RestoreError> {
        let reader = &mut Reader::new(snapshot);
        let mut version = reader.u8()?;
        let mut offset = None;
        if version == WITH_OFFSET {
            offset = Some(Offset {
                nanos: reader.u64()?,
                trusted_from: reader.instant()?,
            });
            version = reader.u8()?;
            if version != VERSION && version != WITHOUT_SETTINGS {
                return Err(invalid(reader, "version 3 or 4 must follow the offset"));
            }
        }
        let mut store = match (version, settings) {
            (VERSION, _) => {
                let mut store = Self::new(limits(reader)?);
                let policy = policy(reader)?;
                if store.set_policy(policy).is_err() {
                    return Err(invalid(reader, "the policy must not run a request twice"));
                }
                store
            }
            (WITHOUT_SETTINGS, Some((limits, policy))) => {
                let mut store = Self::new(limits);
                store.set_policy(policy)?;
                store
            }
            (WITHOUT_SETTINGS, None) => return Err(RestoreError::WithoutSettings),
            _ => {
                return Err(RestoreError::UnknownVersion {
                    version,
                    newest: WITH_OFFSET,
                });
            }
        };
        store.time = Time {
            now: reader.instant()?,
            floor: reader.instant()?,
        };
        let ages = Ages::new(store.policy.key_age, offset);
        store.records.set_ages(ages, store.time);
        let lowest_floor = ages.floor_at(store.time.now);
        if version == VERSION && store.time.floor < lowest_floor {
            return Err(invalid(reader, "the floor is lower than `key_age` allows"));
        }
        if offset.is_none() && store.time.floor > store.time.now {
            return Err(invalid(reader, "the floor must not be after `now`"));
        }
        store.next_token = reader.u64()?;
        if store.next_token == 0 {
            return Err(invalid(reader, "the next token must be at least 1"));
        }
        store.next_order = reader.u64()?;
        store.read_records(reader)?;
        store.read_scopes(reader)?;
        match reader.rest().len() {
            0 => Ok(store),
            left => Err(RestoreError::Trailing { left }),
        }
    }

    fn read_records(&mut self, reader: &mut Reader<'_>) -> Result<(), RestoreError> {
        let mut last: Option<Key> = None;
        let mut tokens = Vec::new();
        // The order and the bytes of each completed record. Whole records would take much more
        // memory, and much longer to sort.
        let mut completed = Vec::new();
        for _ in 0..reader.count(MIN_RECORD_BYTES)? {
            let bytes = reader.rest();
            let key = key(reader)?;
            if last.as_ref().is_some_and(|last| *last >= key) {
                return Err(invalid(reader, "keys must ascend"));
            }
            let record = record(reader, |_| Bytes::new())?;
            if record.token.0 == 0 || record.token.0 >= self.next_token {
                return Err(invalid(
                    reader,
                    "a token must be between 1 and the next token",
                ));
            }
            tokens.push(record.token);
            if !record.is_live(self.time) {
                return Err(invalid(reader, "a record must not be expired"));
            }
            match record.state {
                State::Completed { order, .. } if order >= self.next_order => {
                    return Err(invalid(reader, "an order must be below the next order"));
                }
                State::Completed { order, .. } => completed.push((order, bytes)),
                _ => self.put(&key, record),
            }
            last = Some(key);
        }
        tokens.sort_unstable();
        if !tokens.is_sorted_by(|one, next| one < next) {
            return Err(invalid(reader, "two keys must not share a token"));
        }
        // Completed records make room in the order in which they are put in.
        completed.sort_unstable_by_key(|(order, ..)| *order);
        if !completed.is_sorted_by(|(one, ..), (next, ..)| one < next) {
            return Err(invalid(reader, "two records must not share an order"));
        }
        let touch = |(_, bytes): &(u64, &[u8])| [0, 64, 128].map(|at| bytes.get(at).copied());
        for (_, bytes) in prefetched(&completed, touch) {
            let reader = &mut Reader::new(bytes);
            let key = key(reader)?;
            self.put(&key, record(reader, Bytes::copy_from_slice)?);
        }
        Ok(())
    }

    fn put(&mut self, key: &Key, record: Record) {
        let place = self.records.find(key);
        self.records.put(place, key, record, self.time);
    }

    fn read_scopes(&mut self, reader: &mut Reader<'_>) -> Result<(), RestoreError> {
        let mut last: Option<&[u8]> = None;
        for _ in 0..reader.count(MIN_SCOPE_BYTES)? {
            let scope = text(reader)?;
            if last.is_some_and(|last| last >= scope) {
                return Err(invalid(reader, "scopes must ascend"));
            }
            if !Key::is_scope(scope) {
                return Err(invalid(reader, "a scope must be printable ASCII"));
            }
            last = Some(scope);
            let horizon = reader.instant()?;
            if horizon != Instant::ORIGIN && horizon <= self.time.floor {
                return Err(invalid(reader, "a horizon must be after the floor"));
            }
            let mut tombstones = Vec::new();
            for kind in [Kind::Opaque, Kind::Aged] {
                let mut earlier = Instant::ORIGIN;
                for _ in 0..reader.count(TOMBSTONE_BYTES)? {
                    let digest = KeyDigest([reader.u32()?, reader.u32()?, reader.u32()?]);
                    let fingerprint = Fingerprint(reader.u128()?);
                    let at = reader.instant()?;
                    let is_expired = match kind {
                        Kind::Opaque => at <= self.time.now,
                        Kind::Aged => at < self.time.floor,
                    };
                    if is_expired || at < earlier {
                        return Err(invalid(reader, "tombstones must ascend and not be expired"));
                    }
                    earlier = at;
                    tombstones.push((kind, digest, fingerprint, at));
                }
            }
            if tombstones.is_empty() && horizon == Instant::ORIGIN {
                return Err(invalid(
                    reader,
                    "a scope must have a horizon or a tombstone",
                ));
            }
            let mut is_repeated = false;
            self.records.with_scope(scope, self.time, |scope, all| {
                scope.horizon = horizon;
                for (kind, digest, fingerprint, at) in tombstones {
                    if all.find(digest, self.time).is_some() {
                        is_repeated = true;
                        return;
                    }
                    all.push(scope.queue_mut(kind), kind, digest, fingerprint, at);
                }
            });
            if is_repeated {
                return Err(invalid(reader, "a key must not have two tombstones"));
            }
        }
        Ok(())
    }
}

fn limits(reader: &mut Reader<'_>) -> Result<Limits, RestoreError> {
    Ok(Limits {
        keys: reader.u64()?,
        keys_per_scope: reader.u64()?,
        key_bytes: reader.u64()?,
        response_bytes: reader.u64()?,
        all_response_bytes: reader.u64()?,
        response_bytes_per_scope: reader.u64()?,
        scopes: reader.u64()?,
        tombstones: reader.u64()?,
        tombstones_per_scope: reader.u64()?,
        lease: reader.duration()?,
    })
}

fn policy(reader: &mut Reader<'_>) -> Result<Policy, RestoreError> {
    Ok(Policy {
        success: remember(reader)?,
        rejection: remember(reader)?,
        transient: remember(reader)?,
        indeterminate: remember(reader)?,
        lease: reader.duration()?,
        abandoned: reader.duration()?,
        key_age: reader.duration()?,
        key_skew: reader.duration()?,
        pressure: if flag(reader, "`pressure` must be 0 or 1")? {
            Pressure::DropResponses
        } else {
            Pressure::Refuse
        },
    })
}

fn remember(reader: &mut Reader<'_>) -> Result<Remember, RestoreError> {
    Ok(match reader.u8()? {
        0 => Remember::Replay {
            retain: reader.duration()?,
        },
        1 => Remember::Applied {
            retain: reader.duration()?,
        },
        2 => Remember::Resume,
        3 => Remember::Free,
        4 => Remember::InDoubt,
        _ => return Err(invalid(reader, "the policy for a class must be 0 to 4")),
    })
}

/// Reads a record. `keep` makes its response from the bytes in the snapshot.
fn record(
    reader: &mut Reader<'_>,
    keep: impl FnOnce(&[u8]) -> Bytes,
) -> Result<Record, RestoreError> {
    let fingerprint = Fingerprint(reader.u128()?);
    let token = AttemptToken(reader.u64()?);
    let number = reader.u32()?;
    let reached = reader.u64()?;
    let born_at = if flag(reader, "`has_birth` must be 0 or 1")? {
        Some(reader.instant()?)
    } else {
        None
    };
    let expires_at = reader.instant()?;
    let state = match reader.u8()? {
        0 => State::Running {
            until: reader.instant()?,
            in_doubt: flag(reader, "`in_doubt` must be 0 or 1")?,
        },
        1 => State::Stopped {
            in_doubt: flag(reader, "`in_doubt` must be 0 or 1")?,
        },
        2 => {
            let order = reader.u64()?;
            let len = reader.u64()?;
            State::Completed {
                response: Some(keep(reader.bytes(len)?)),
                order,
            }
        }
        3 => State::Completed {
            response: None,
            order: reader.u64()?,
        },
        _ => return Err(invalid(reader, "the state of a record must be 0 to 3")),
    };
    if number == 0 {
        return Err(invalid(reader, "a record must have had an attempt"));
    }
    Ok(Record {
        fingerprint,
        token,
        number,
        reached,
        born_at,
        state,
        expires_at,
    })
}

fn key(reader: &mut Reader<'_>) -> Result<Key, RestoreError> {
    let scope = text(reader)?;
    let name = text(reader)?;
    Key::from_parts(scope, name)
        .map_err(|_| invalid(reader, "a key must be printable ASCII with a name"))
}

fn text<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], RestoreError> {
    let len = reader.u8()?;
    Ok(reader.bytes(len.into())?)
}

fn flag(reader: &mut Reader<'_>, rule: &'static str) -> Result<bool, RestoreError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(invalid(reader, rule)),
    }
}

fn invalid(reader: &Reader<'_>, rule: &'static str) -> RestoreError {
    RestoreError::Invalid {
        at: reader.position(),
        what: rule,
    }
}
