//! Saves and restores the whole state.
//!
//! ```text
//! version u8 = 2 | now u64 (ns)
//! from version 3 on: bytes u64, leases u32, idempotency keys u32
//! values u32, each: key | revision u64 | length u32, bytes
//! counters u32, each: name | revision u64 | sum i64
//! fences of names that exist u32, each: space u8 (0 value, 1 counter) | name | newest token u64
//! floor of the fences u64
//! fences of deleted names u32, each: as above
//! ended leases u32, each: name | last token u64
//! from version 5 on: jobs u32, each: name of the lease | whether it is released u8
//! length u32, snapshot of the lease table
//! length u32, snapshot of the key store
//! ```
//!
//! A state has version 4 or 5 after a command of that version. Otherwise it has version 3 if its
//! limits are not the default.
//!
//! Numbers are little-endian. Names have their length in front as a `u16`. Each list is sorted and
//! has no duplicates. Equal states have equal bytes, and only such bytes can be restored.

use std::collections::BTreeMap;
use std::io::{self, Write};

use bytes::{BufMut, Bytes, BytesMut};
use imbl::OrdMap;
use quorate_clocks::Instant;
use quorate_clocks::codec::Reader;
use quorate_idempotency::{FrozenKeys, KeyStore};
use quorate_leases::{Fence, FenceSet, FencingToken, LeaseTable, Mode};

use super::codec::{
    CodecError, finish, put_bytes, put_count, put_text, read_bytes, read_flag, read_name,
    read_version,
};
use super::digest::Sum;
use super::ended_leases::EndedLeases;
use super::fencing::{Space, fence_name};
use super::state::{
    BOUNDS, Bounds, Counter, Rules, Service, Value, Values, entry_bytes, fence_limits, key_policy,
};
use super::{Job, Limits};
use crate::api::MAX_VALUE_BYTES;

const VERSION: u8 = 2;
const WITH_LIMITS: u8 = 3;
const WITH_FAIR_RULES: u8 = 4;
const WITH_JOBS: u8 = 5;

/// Bytes that are collected before they are written.
const PIECE_BYTES: usize = 256 << 10;

/// The state at one moment, from [`Service::freeze`].
#[derive(Clone, Debug)]
pub struct FrozenService {
    rules: Rules,
    limits: Limits,
    now: Instant,
    values: Values,
    counters: OrdMap<String, Counter>,
    fences: FenceSet,
    leases: LeaseTable,
    jobs: BTreeMap<String, Job>,
    ended_leases: EndedLeases,
    keys: FrozenKeys,
}

impl FrozenService {
    /// Writes the bytes of [`Service::snapshot`].
    ///
    /// # Errors
    ///
    /// Those of `out`.
    pub fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut piece = BytesMut::with_capacity(2 * PIECE_BYTES);
        let version = match self.rules {
            Rules::WithJobs => WITH_JOBS,
            Rules::Fair => WITH_FAIR_RULES,
            Rules::Plain if self.limits == Limits::default() => VERSION,
            Rules::Plain => WITH_LIMITS,
        };
        piece.put_u8(version);
        piece.put_u64_le(self.now.as_nanos());
        if version >= WITH_LIMITS {
            self.limits.encode(&mut piece);
        }
        put_count(self.values.len(), &mut piece);
        for (key, value) in &self.values {
            put_text(&mut piece, key);
            piece.put_u64_le(value.revision);
            put_bytes(&value.bytes, &mut piece);
            if piece.len() >= PIECE_BYTES {
                out.write_all(&piece)?;
                piece.clear();
            }
        }
        put_count(self.counters.len(), &mut piece);
        for (name, counter) in &self.counters {
            put_text(&mut piece, name);
            piece.put_u64_le(counter.revision);
            piece.put_i64_le(counter.sum);
        }
        let fences = self.fences.iter();
        let (pinned, others): (Vec<_>, Vec<_>) =
            fences.partition(|(name, _)| self.fences.is_pinned(name));
        put_fences(&mut piece, &pinned);
        piece.put_u64_le(self.fences.floor().newest().0);
        put_fences(&mut piece, &others);
        let ended_leases = self.ended_leases.by_name();
        put_count(ended_leases.len(), &mut piece);
        for (name, token) in ended_leases {
            put_text(&mut piece, name);
            piece.put_u64_le(token.0);
        }
        if version >= WITH_JOBS {
            put_count(self.jobs.len(), &mut piece);
            for (name, job) in &self.jobs {
                put_text(&mut piece, name);
                piece.put_u8((*job == Job::Released).into());
            }
        }
        // The table's limits follow from those above, and members of 0.1.4 cannot read them.
        put_bytes(&self.leases.snapshot_without_limits(), &mut piece);
        out.write_all(&piece)?;
        let keys = self.keys.snapshot();
        let length = u32::try_from(keys.len()).unwrap_or(u32::MAX);
        out.write_all(&length.to_le_bytes())?;
        out.write_all(&keys)
    }
}

impl Service {
    /// The state as bytes. Equal states have equal bytes.
    pub fn snapshot(&self) -> Bytes {
        let mut out = Vec::new();
        // A `Vec` accepts everything.
        let _ = self.freeze().write_to(&mut out);
        out.into()
    }

    /// Returns a view of the state that later commands do not change, to write it on another
    /// thread. The keys, the counters and all answers are shared, not copied.
    pub fn freeze(&self) -> FrozenService {
        FrozenService {
            rules: self.rules,
            limits: self.limits,
            now: self.now,
            values: self.values.clone(),
            counters: self.counters.clone(),
            fences: self.fences.clone(),
            leases: self.leases.clone(),
            jobs: self.jobs.clone(),
            ended_leases: self.ended_leases.clone(),
            keys: self.keys.freeze(),
        }
    }

    /// Restores a state from its [`snapshot`](Self::snapshot). The state does not share memory with
    /// `bytes`.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the bytes are not the snapshot of a state.
    pub fn restore(bytes: &Bytes) -> Result<Self, CodecError> {
        Self::restore_within(bytes, BOUNDS)
    }

    pub(super) fn restore_within(bytes: &Bytes, bounds: Bounds) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let version = read_version(&mut reader, VERSION..=WITH_JOBS)?;
        let rules = match version {
            WITH_JOBS => Rules::WithJobs,
            WITH_FAIR_RULES => Rules::Fair,
            _ => Rules::Plain,
        };
        let now = Instant::from_nanos(reader.u64()?);
        let mut limits = Limits::default();
        if version >= WITH_LIMITS {
            limits = Limits::decode(&mut reader)?;
            if version == WITH_LIMITS && limits == Limits::default() {
                return Err(CodecError::invalid("the default limits need no version 3"));
            }
        }
        let mut held_bytes = 0_u64;
        let values = read_list(&mut reader, "keys", |reader| {
            let key = read_name(reader)?;
            let value = Value {
                revision: read_revision(reader)?,
                bytes: Bytes::copy_from_slice(read_bytes(reader, "a value", MAX_VALUE_BYTES)?),
            };
            held_bytes = held_bytes.saturating_add(value.size(&key));
            Ok((key, value))
        })?;
        let counters = read_list(&mut reader, "counters", |reader| {
            let name = read_name(reader)?;
            let counter = Counter {
                revision: read_revision(reader)?,
                sum: reader.u64()?.cast_signed(),
            };
            held_bytes = held_bytes.saturating_add(entry_bytes(&name));
            Ok((name, counter))
        })?;
        let mut read_fence = |reader: &mut Reader<'_>| {
            let space = read_space(reader)?;
            let name = read_name(reader)?;
            held_bytes = held_bytes.saturating_add(entry_bytes(&name));
            Ok((fence_name(space, &name), FencingToken(reader.u64()?)))
        };
        let pinned_fences = read_list(&mut reader, "fences", &mut read_fence)?;
        let floor = FencingToken(reader.u64()?);
        let other_fences = read_list(&mut reader, "fences of deleted names", &mut read_fence)?;
        let ended_leases = read_list(&mut reader, "ended leases", |reader| {
            Ok((read_name(reader)?, FencingToken(reader.u64()?)))
        })?;
        let jobs = if version >= WITH_JOBS {
            read_list(&mut reader, "jobs", read_job)?
        } else {
            BTreeMap::new()
        };
        let leases = read_bytes(&mut reader, "the lease table", usize::MAX)?;
        let keys = read_bytes(&mut reader, "the key store", usize::MAX)?;
        finish(&reader)?;
        if ended_leases.len() > bounds.ended_leases {
            return Err(CodecError::invalid("there are too many ended leases"));
        }
        let leases = LeaseTable::restore_assuming(leases, limits.of_leases(rules))
            .map_err(|error| CodecError::invalid(format!("the lease table: {error}")))?;
        let mut service = Self {
            rules,
            bounds,
            limits,
            now,
            values: values.into_iter().collect(),
            counters: counters.into(),
            fences: restore_fences(bounds, &pinned_fences, floor, &other_fences)
                .ok_or_else(|| CodecError::invalid("the fences contradict each other"))?,
            held_leases: leases
                .leases(now)
                .map(|held| held.name.to_owned())
                .collect(),
            leases,
            jobs,
            ended_leases: EndedLeases::restore(ended_leases),
            keys: KeyStore::restore(&bytes.slice_ref(keys))
                .map_err(|error| CodecError::invalid(format!("the key store: {error}")))?,
            held_bytes,
            sum: Sum::default(),
        };
        service.check_parts()?;
        service.sum = service.sum_of_entries();
        Ok(service)
    }

    /// Checks that the parts belong to one state. Each part is valid by itself.
    fn check_parts(&self) -> Result<(), CodecError> {
        let invalid = |what: &str| Err(CodecError::invalid(what));
        if self.leases.now() != self.now || self.keys.now() != self.now {
            return invalid("the lease table or the key store has another time than the state");
        }
        if *self.keys.limits() != self.limits.of_keys() || *self.keys.policy() != key_policy() {
            return invalid("the key store has other limits or another policy than this program");
        }
        if self.leases.limits() != self.limits.of_leases(self.rules) {
            return invalid("the lease table has other limits than the state");
        }
        if self.keys.running() != 0 {
            return invalid("the key store has a running attempt");
        }
        let newest = self.leases.last_token();
        let mut fences = self.fences.iter();
        if self.fences.floor().newest() > newest
            || !fences.all(|(_, fence)| fence.newest() <= newest)
        {
            return invalid("a fence has seen a token that was never granted");
        }
        let mut fences = self.fences.iter();
        if !fences.all(|(name, _)| self.fences.is_pinned(name) == self.has_fenced(name)) {
            return invalid("a fence is in the wrong list");
        }
        let is_ended = |(name, token): (&String, &FencingToken)| {
            let was_granted = (FencingToken(1)..=newest).contains(token);
            was_granted && self.leases.get(self.now, name).is_none()
        };
        if !self.ended_leases.by_name().iter().all(is_ended) {
            return invalid("an ended lease is held, or was never granted");
        }
        if !self.jobs.keys().all(|name| self.held_leases.contains(name)) {
            return invalid("the lease of a job is not held");
        }
        Ok(())
    }

    /// Whether the key or counter of a fence exists.
    fn has_fenced(&self, fence: &str) -> bool {
        match fence.split_at(1) {
            ("\0", key) => self.values.contains_key(key),
            (_, counter) => self.counters.contains_key(counter),
        }
    }
}

/// Returns `None` if a name is in both lists, a token is zero, or there are too many unpinned
/// fences.
fn restore_fences(
    bounds: Bounds,
    pinned: &BTreeMap<String, FencingToken>,
    floor: FencingToken,
    others: &BTreeMap<String, FencingToken>,
) -> Option<FenceSet> {
    let mut fences = FenceSet::new(fence_limits(bounds));
    for (name, token) in pinned {
        fences.raise_pinned(name, *token, Mode::Exclusive).ok()?;
    }
    for (name, token) in others {
        fences.check_and_raise(name, *token).ok()?;
    }
    fences.raise_floor(&Fence::restore(floor));
    (fences.len() == pinned.len() + others.len()).then_some(fences)
}

fn put_fences(out: &mut BytesMut, fences: &[(&str, &Fence)]) {
    put_count(fences.len(), out);
    for (name, fence) in fences {
        let (space, name) = name.split_at(1);
        out.put_slice(space.as_bytes());
        put_text(out, name);
        out.put_u64_le(fence.newest().0);
    }
}

fn read_job(reader: &mut Reader<'_>) -> Result<(String, Job), CodecError> {
    let lease = read_name(reader)?;
    let is_released = read_flag(reader, "the flag of a job")?;
    Ok((
        lease,
        if is_released {
            Job::Released
        } else {
            Job::Running
        },
    ))
}

fn read_space(reader: &mut Reader<'_>) -> Result<Space, CodecError> {
    match reader.u8()? {
        0 => Ok(Space::Value),
        1 => Ok(Space::Counter),
        other => Err(CodecError::invalid(format!(
            "a fence is of kind {other}; it must be 0 (key) or 1 (counter)"
        ))),
    }
}

/// Reads a list of unique names in ascending order. Allocates only for elements that are there,
/// whatever the length says.
fn read_list<V>(
    reader: &mut Reader<'_>,
    what: &str,
    mut read_element: impl FnMut(&mut Reader<'_>) -> Result<(String, V), CodecError>,
) -> Result<BTreeMap<String, V>, CodecError> {
    let count = reader.u32()?;
    let mut list = BTreeMap::new();
    for _ in 0..count {
        let (name, value) = read_element(reader)?;
        if list.last_key_value().is_some_and(|(last, _)| *last >= name) {
            return Err(CodecError::invalid(format!("the {what} are not in order")));
        }
        list.insert(name, value);
    }
    Ok(list)
}

fn read_revision(reader: &mut Reader<'_>) -> Result<u64, CodecError> {
    match reader.u64()? {
        0 => Err(CodecError::invalid("a revision is 0")),
        revision => Ok(revision),
    }
}
