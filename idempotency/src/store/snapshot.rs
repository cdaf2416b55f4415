//! Writes a store as bytes. [`restore`](super::restore) reads them.
//!
//! All numbers are little-endian. Durations and instants are nanoseconds in a `u64`.
//!
//! ```text
//! only if the store has learned an offset to the wall clock: 5u8, offset u64, trusted_from u64
//! version u8 = 3, or 4 without limits and policy
//! limits: keys u64, keys_per_scope u64, key_bytes u64, response_bytes u64, all_response_bytes u64,
//!         response_bytes_per_scope u64, scopes u64, tombstones u64, tombstones_per_scope u64, lease u64
//! policy: for success, rejection, transient, indeterminate:
//!           0u8 replay: retain u64 | 1u8 applied: retain u64 | 2u8 resume | 3u8 free | 4u8 in doubt
//!         lease u64, abandoned u64, key_age u64, key_skew u64, pressure u8 (0 refuse, 1 drop responses)
//! now u64, floor u64, next_token u64, next_order u64
//! record_count u64, then the records, strictly ascending by (scope, name):
//!   scope_len u8, scope, name_len u8, name, fingerprint u128, token u64, number u32, reached u64,
//!   has_birth u8 (0 or 1), if 1: born_at u64
//!   expires_at u64
//!   0u8 running: until u64, in_doubt u8 (0 or 1)
//!   1u8 stopped: in_doubt u8 (0 or 1)
//!   2u8 completed with a response: order u64, len u64, response
//!   3u8 completed without a response: order u64
//! scope_count u64, then each scope with a horizon or tombstones, strictly ascending:
//!   scope_len u8, scope, horizon u64 (0, or after floor)
//!   count u64, then the tombstones that expire at a time, ascending by time
//!   count u64, then the tombstones of keys with a creation time, ascending by it
//!     tombstone: key digest 12 bytes, fingerprint u128, time u64
//! ```
//!
//! Expired records and tombstones are left out, so the bytes do not depend on when their memory is
//! freed.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::{BufMut, Bytes};
use quorate_clocks::internal::nanos;

use super::entry::Entry;
use super::prefetch::prefetched;
use super::record::{Record, State};
use super::{KeyStore, SnapshotDigest};
use crate::{Class, Fingerprint, Key, Pressure, Remember};

pub(super) const VERSION: u8 = 3;
/// The version without limits and policy.
pub(super) const WITHOUT_SETTINGS: u8 = 4;
/// The version that puts an offset to the wall clock before one of the other two.
pub(super) const WITH_OFFSET: u8 = 5;
/// The order in which the policy names the classes.
pub(super) const CLASSES: [Class; 4] = [
    Class::Success,
    Class::Rejection,
    Class::Transient,
    Class::Indeterminate,
];

/// The content of a [`KeyStore`] at one moment, from [`KeyStore::freeze`].
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{Claim, Class, Fingerprint, Key, KeyStore, Limits, Request};
///
/// let mut store = KeyStore::new(Limits::default());
/// let before = store.snapshot();
/// let frozen = store.freeze();
/// let key = Key::new("tenant-7", "pay-rent")?;
/// let request = Request::new(&key, Fingerprint::of([("body", &b"1"[..])]));
/// let claim = store.claim(Instant::ORIGIN, request)?;
/// assert!(matches!(claim, Claim::Run(_)));
/// assert_eq!(frozen.snapshot(), before);
/// assert_ne!(store.snapshot(), before);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct FrozenKeys(KeyStore);

impl FrozenKeys {
    /// Like [`KeyStore::snapshot`], on any thread.
    pub fn snapshot(&self) -> Bytes {
        self.0.snapshot()
    }

    /// The keys whose retries get a response, in no order, each with the time until it expires.
    /// It serves the backups of the service, and can change in any version.
    #[doc(hidden)]
    pub fn into_responses(self) -> impl Iterator<Item = (Key, Fingerprint, Bytes, Duration)> {
        let time = self.0.time;
        let records = self.0.records.into_unordered();
        let live = records.filter(move |(_, record)| record.is_live(time));
        live.filter_map(move |(key, record)| {
            let State::Completed { response, .. } = record.state else {
                return None;
            };
            let remaining = record.expires_at.since(time.now);
            Some((key, record.fingerprint, response?, remaining))
        })
    }
}

/// # Saving
impl KeyStore {
    /// Returns a view of the store that later calls do not change. Its
    /// [`snapshot`](FrozenKeys::snapshot) can be made on another thread, while the store goes on.
    ///
    /// The view shares the records, the scopes and the tombstones. With a million keys, it takes
    /// less than a millisecond, whatever the number of scopes and tombstones. While it exists, the
    /// first write to a page of 256 of these items copies that page. The first write to any scope
    /// or tombstone also copies the list of their pages.
    pub fn freeze(&self) -> FrozenKeys {
        FrozenKeys(Self {
            records: self.records.freeze(),
            ..*self
        })
    }

    /// Writes the store as bytes: limits, policy, time, and all that has not expired.
    ///
    /// Stores that answer every future call alike write the same bytes.
    pub fn snapshot(&self) -> Bytes {
        let mut out = Vec::new();
        self.put_offset(&mut out);
        out.push(VERSION);
        self.put_limits(&mut out);
        self.put_policy(&mut out);
        self.put_contents(&mut out);
        out.into()
    }

    /// Like [`snapshot`](Self::snapshot), but without limits and policy, which saves about 180
    /// bytes.
    ///
    /// Use this for many small stores, such as one for each row of a database. Read it with
    /// [`restore_with`](Self::restore_with).
    pub fn snapshot_without_settings(&self) -> Bytes {
        // Enough for a row with one key and a short response.
        let mut out = Vec::with_capacity(512);
        self.put_offset(&mut out);
        out.push(WITHOUT_SETTINGS);
        self.put_contents(&mut out);
        out.into()
    }

    fn put_offset(&self, out: &mut Vec<u8>) {
        if let Some(offset) = self.records.ages().offset {
            out.push(WITH_OFFSET);
            out.put_u64_le(offset.nanos);
            out.put_u64_le(offset.trusted_from.as_nanos());
        }
    }

    fn put_contents(&self, out: &mut Vec<u8>) {
        let live = self.live();
        for number in [
            self.time.now.as_nanos(),
            self.time.floor.as_nanos(),
            self.next_token,
            self.next_order,
            live.len() as u64,
        ] {
            out.put_u64_le(number);
        }
        for entry in prefetched(&live, |entry| touch(entry)) {
            put_record(out, &entry.key, &entry.record);
        }
        let remains = self.remains();
        out.put_u64_le(remains.len() as u64);
        for remains in remains {
            put_text(out, remains.scope);
            out.put_u64_le(remains.horizon.as_nanos());
            for tombstones in [remains.opaque, remains.aged] {
                out.put_u64_le(tombstones.len() as u64);
                for stone in tombstones {
                    for word in stone.digest.0 {
                        out.extend_from_slice(&word.to_le_bytes());
                    }
                    out.extend_from_slice(&stone.fingerprint.0.to_le_bytes());
                    out.put_u64_le(stone.at.as_nanos());
                }
            }
        }
    }

    /// A short hash of the [`snapshot`](Self::snapshot). Replicas compare it to notice early that
    /// they disagree.
    pub fn digest(&self) -> SnapshotDigest {
        SnapshotDigest::of(&self.snapshot())
    }

    fn put_limits(&self, out: &mut Vec<u8>) {
        let limits = &self.limits;
        for number in [
            limits.keys,
            limits.keys_per_scope,
            limits.key_bytes,
            limits.response_bytes,
            limits.all_response_bytes,
            limits.response_bytes_per_scope,
            limits.scopes,
            limits.tombstones,
            limits.tombstones_per_scope,
            nanos(limits.lease),
        ] {
            out.put_u64_le(number);
        }
    }

    fn put_policy(&self, out: &mut Vec<u8>) {
        let policy = &self.policy;
        for class in CLASSES {
            match policy.of(class) {
                Remember::Replay { retain } => {
                    out.push(0);
                    out.put_u64_le(nanos(retain));
                }
                Remember::Applied { retain } => {
                    out.push(1);
                    out.put_u64_le(nanos(retain));
                }
                Remember::Resume => out.push(2),
                Remember::Free => out.push(3),
                Remember::InDoubt => out.push(4),
            }
        }
        for duration in [
            policy.lease,
            policy.abandoned,
            policy.key_age,
            policy.key_skew,
        ] {
            out.put_u64_le(nanos(duration));
        }
        out.push(match policy.pressure {
            Pressure::Refuse => 0,
            Pressure::DropResponses => 1,
        });
    }
}

/// Reads values from all over an entry.
fn touch(Entry { key, record }: &Entry) -> impl Sized + use<> {
    let (text, _) = key.text_and_scope_len();
    (
        text.last().copied(),
        record.token,
        record.response_bytes(),
        record.born_at.is_some(),
    )
}

fn put_record(out: &mut Vec<u8>, key: &Key, record: &Record) {
    for part in key.parts() {
        put_text(out, part);
    }
    out.extend_from_slice(&record.fingerprint.0.to_le_bytes());
    out.put_u64_le(record.token.0);
    out.extend_from_slice(&record.number.to_le_bytes());
    out.put_u64_le(record.reached);
    out.push(u8::from(record.born_at.is_some()));
    if let Some(born_at) = record.born_at {
        out.put_u64_le(born_at.as_nanos());
    }
    out.put_u64_le(record.expires_at.as_nanos());
    match &record.state {
        State::Running { until, in_doubt } => {
            out.push(0);
            out.put_u64_le(until.as_nanos());
            out.push(u8::from(*in_doubt));
        }
        State::Stopped { in_doubt } => out.extend([1, u8::from(*in_doubt)]),
        State::Completed {
            response: Some(response),
            order,
        } => {
            out.push(2);
            out.put_u64_le(*order);
            out.put_u64_le(response.len() as u64);
            out.extend_from_slice(response);
        }
        State::Completed {
            response: None,
            order,
        } => {
            out.push(3);
            out.put_u64_le(*order);
        }
    }
}

fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    // `Key` limits both of its parts to 255 bytes.
    out.push(text.len() as u8);
    out.extend_from_slice(text);
}
