//! Fences by name.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_clocks::codec::Reader;
use thiserror::Error;

use super::bytes::{finish, impossible, read_fence, read_version};
use super::{Fence, FenceBytesError, Raised, ResourceId, Stale};
use crate::{FencingToken, Mode};

/// The version that puts the limits before one of the other two.
const VERSION: u8 = 3;
/// The version of a set in which fences may be pinned. Sets without pinned fences have version 1.
const WITH_PINS: u8 = 2;

/// The limits of a [`FenceSet`]. They are part of its state: a snapshot contains them, and
/// [`FenceSet::set_limits`] changes them.
///
/// ```
/// use quorate_leases::FenceSetLimits;
///
/// let limits = FenceSetLimits { max_fences: 1_000_000, ..FenceSetLimits::default() };
/// assert_eq!(limits.max_name_bytes, 255);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(default, deny_unknown_fields)
)]
pub struct FenceSetLimits {
    /// Maximum number of fences that are not pinned. Default: 10,000. Beyond it the set forgets the
    /// fence with the oldest token.
    pub max_fences: u32,
    /// Maximum length of a name in bytes. Default: 255.
    pub max_name_bytes: u16,
}

impl Default for FenceSetLimits {
    fn default() -> Self {
        Self {
            max_fences: 10_000,
            max_name_bytes: 255,
        }
    }
}

/// A fence for each name, in bounded memory.
///
/// A fence never becomes useless: a paused holder may come back after a year. So a service with
/// many resources cannot just delete old fences. This set forgets the fences with the oldest
/// tokens, and keeps the newest forgotten token as its **floor**. A name without a fence of its own
/// is protected by the floor.
///
/// Forgetting never lets an old holder in. It can refuse a valid one: the holder of an old lease on
/// a name whose fence was forgotten or never existed. That holder acquires a new lease, whose token
/// is above the floor.
///
/// The tokens of all names must come from **one** counter, like those of a
/// [`LeaseTable`](crate::LeaseTable), revisions of etcd or indexes of a log. With a counter for
/// each name, busy names would raise the floor above all tokens of quiet names.
///
/// ```
/// use quorate_leases::{FenceSet, FenceSetLimits, FencingToken};
///
/// let mut fences = FenceSet::new(FenceSetLimits { max_fences: 2, ..FenceSetLimits::default() });
/// fences.check_and_raise("a", FencingToken(31))?;
/// fences.check_and_raise("b", FencingToken(35))?;
/// fences.check_and_raise("c", FencingToken(33))?; // forgets the fence of `a`
/// assert_eq!(fences.floor().newest(), FencingToken(31));
///
/// assert!(fences.check_and_raise("a", FencingToken(30)).is_err()); // stale, as before
/// assert!(fences.check_and_raise("z", FencingToken(30)).is_err()); // perhaps valid, but below the floor
/// fences.check_and_raise("a", FencingToken(31))?; // the holder of `a` continues
/// # Ok::<(), quorate_leases::FenceSetError>(())
/// ```
///
/// # Resources that exist for long
///
/// The holder of a long lease should not be refused because many other names are busy.
/// [Pin](Self::raise_pinned) the fence of a resource while the resource exists, and
/// [unpin](Self::unpin) it when the resource is deleted. A pinned fence is never forgotten and does
/// not count for [`max_fences`](FenceSetLimits::max_fences), so limit the number of resources.
///
/// ```
/// use quorate_leases::{FenceSet, FenceSetLimits, FencingToken, Mode};
///
/// let mut fences = FenceSet::new(FenceSetLimits { max_fences: 1, ..FenceSetLimits::default() });
/// fences.raise_pinned("disk", FencingToken(31), Mode::Exclusive)?;
/// for token in 32..40 {
///     fences.check_and_raise(&format!("job {token}"), FencingToken(token))?;
/// }
/// fences.check_and_raise("disk", FencingToken(31))?; // still the holder
///
/// // The disk is deleted. Its fence is the oldest, and is forgotten immediately.
/// assert_eq!(fences.unpin("disk").as_deref(), Some("disk"));
/// assert!(fences.check_and_raise("disk", FencingToken(31)).is_err());
/// # Ok::<(), quorate_leases::FenceSetError>(())
/// ```
#[derive(Clone, Debug)]
pub struct FenceSet {
    limits: FenceSetLimits,
    fences: BTreeMap<Arc<str>, Entry>,
    /// Fences that are not pinned, by their newest token.
    by_age: BTreeSet<(FencingToken, Arc<str>)>,
    floor: Fence,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Entry {
    fence: Fence,
    is_pinned: bool,
}

/// Equal sets have the same limits, and decide the same about every token.
impl PartialEq for FenceSet {
    fn eq(&self, other: &Self) -> bool {
        (self.limits, &self.fences, &self.floor) == (other.limits, &other.fences, &other.floor)
    }
}

impl Eq for FenceSet {}

/// # Creating a set, and checking tokens
impl FenceSet {
    /// A set that has seen no token. Use it only for new resources.
    pub const fn new(limits: FenceSetLimits) -> Self {
        Self::with_floor(limits, Fence::new())
    }

    /// A set that has forgotten everything up to this floor.
    ///
    /// If a set was lost, use the newest token that the lock service has ever granted. All current
    /// holders then have to acquire their leases again.
    pub const fn with_floor(limits: FenceSetLimits, floor: Fence) -> Self {
        Self {
            limits,
            fences: BTreeMap::new(),
            by_age: BTreeSet::new(),
            floor,
        }
    }

    /// Like [`Fence::check_and_raise`], for the fence of `name`.
    ///
    /// # Errors
    ///
    /// [`FenceSetError`]. The set is unchanged.
    pub fn check_and_raise(
        &mut self,
        name: &str,
        token: FencingToken,
    ) -> Result<(), FenceSetError> {
        self.raise_as(name, token, Mode::Exclusive).map(|_| ())
    }

    /// Like [`Fence::raise_as`], for the fence of `name`. If there was none, it returns the newest
    /// token of the floor.
    ///
    /// # Errors
    ///
    /// [`FenceSetError`]. The set is unchanged.
    pub fn raise_as(
        &mut self,
        name: &str,
        token: FencingToken,
        mode: Mode,
    ) -> Result<FencingToken, FenceSetError> {
        self.raise_and_pin(name, token, mode, false)
    }

    /// Like [`raise_as`](Self::raise_as), and keeps the fence until [`unpin`](Self::unpin) or
    /// [`forget`](Self::forget).
    ///
    /// # Errors
    ///
    /// [`FenceSetError`]. The set is unchanged.
    pub fn raise_pinned(
        &mut self,
        name: &str,
        token: FencingToken,
        mode: Mode,
    ) -> Result<FencingToken, FenceSetError> {
        self.raise_and_pin(name, token, mode, true)
    }

    /// Raises the fence of `name`, and pins it if `pin` is true. A pinned fence stays pinned.
    ///
    /// Invariant: the set refuses every token that a set without a limit would refuse. The floor
    /// absorbs each forgotten fence, and each new fence starts from the floor.
    #[inline(always)]
    fn raise_and_pin(
        &mut self,
        name: &str,
        token: FencingToken,
        mode: Mode,
        pin: bool,
    ) -> Result<FencingToken, FenceSetError> {
        // A name's own fence covers all its history, so the floor does not apply. It would only
        // refuse valid holders.
        if let Some(entry) = self.fences.get_mut(name) {
            let before = entry.fence.raise_as(token, mode);
            let before = before.map_err(|stale| FenceSetError::Stale {
                name: name.into(),
                stale,
            })?;
            let newest = entry.fence.newest();
            let was_pinned = entry.is_pinned;
            entry.is_pinned |= pin;
            if !was_pinned && (pin || newest != before) {
                self.move_by_age(name, before, (!pin).then_some(newest));
            }
            return Ok(before);
        }
        let length = name.len();
        let max = usize::from(self.limits.max_name_bytes);
        if length > max {
            return Err(FenceSetError::NameTooLong { length, max });
        }
        // The name may be new or forgotten, and the set cannot tell which. Raise a copy, so that a
        // refusal changes nothing.
        let mut fence = self.floor.clone();
        let before = fence.raise_as(token, mode);
        let before = before.map_err(|stale| FenceSetError::BelowFloor {
            name: name.into(),
            token,
            floor: stale.newest,
        })?;
        // Insert before making room: the new fence may itself be the oldest.
        self.insert(Arc::from(name), fence, pin);
        self.make_room();
        Ok(before)
    }

    /// Like [`Fence::raise_at`], for the fence of `name`. `resource` is the id of what has this
    /// name.
    ///
    /// # Errors
    ///
    /// [`FenceSetError`]. The set is unchanged.
    pub fn raise_at(
        &mut self,
        name: &str,
        resource: ResourceId,
        token: FencingToken,
        mode: Mode,
    ) -> Result<Raised, FenceSetError> {
        let before = self.raise_as(name, token, mode)?;
        Ok(Raised::new(resource, token, mode, before))
    }

    /// Allows the set to forget the fence of `name`. Does nothing if the fence is not pinned.
    ///
    /// If there are too many fences now, the set forgets the oldest, and returns its name.
    pub fn unpin(&mut self, name: &str) -> Option<Arc<str>> {
        let entry = self.fences.get_mut(name)?;
        if core::mem::replace(&mut entry.is_pinned, false) {
            let newest = entry.fence.newest();
            let (name, _) = self.fences.get_key_value(name)?;
            self.by_age.insert((newest, Arc::clone(name)));
        }
        self.make_room()
    }
}

/// # Inspecting and forgetting
impl FenceSet {
    /// The fence that protects `name`: its own, or the floor.
    pub fn fence(&self, name: &str) -> &Fence {
        self.get(name).unwrap_or(&self.floor)
    }

    /// The fence of `name`, if the set has one.
    pub fn get(&self, name: &str) -> Option<&Fence> {
        self.fences.get(name).map(|entry| &entry.fence)
    }

    /// Whether the fence of `name` is [pinned](Self::raise_pinned).
    pub fn is_pinned(&self, name: &str) -> bool {
        self.fences.get(name).is_some_and(|entry| entry.is_pinned)
    }

    /// Forgets the fence of `name`, pinned or not, and raises the floor to its tokens. Returns
    /// whether there was a fence.
    ///
    /// The floor has no effect on names that have a fence.
    pub fn forget(&mut self, name: &str) -> bool {
        let Some((name, entry)) = self.fences.remove_entry(name) else {
            return false;
        };
        self.by_age.remove(&(entry.fence.newest(), name));
        self.raise_floor(&entry.fence);
        true
    }

    /// The fence of all names that have none of their own.
    pub const fn floor(&self) -> &Fence {
        &self.floor
    }

    /// Raises the floor to the tokens that `seen` has seen. The fences in the set do not change.
    ///
    /// With this a set can be rebuilt from its parts: first [raise](Self::raise_pinned) each fence,
    /// and then the floor.
    pub fn raise_floor(&mut self, seen: &Fence) {
        self.floor = self.floor.join(seen);
    }

    #[allow(missing_docs)]
    pub const fn limits(&self) -> FenceSetLimits {
        self.limits
    }

    /// Changes the limits, and forgets the oldest fences beyond them. Replicas must make this call
    /// at the same place in their log.
    pub fn set_limits(&mut self, limits: FenceSetLimits) {
        self.limits = limits;
        self.make_room();
    }

    /// The number of fences, including pinned ones.
    pub fn len(&self) -> usize {
        self.fences.len()
    }

    /// Whether the set has no fences. It may still have a floor.
    pub fn is_empty(&self) -> bool {
        self.fences.is_empty()
    }

    /// All fences, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Fence)> {
        let fences = self.fences.iter();
        fences.map(|(name, entry)| (&**name, &entry.fence))
    }
}

/// # Saving and restoring
impl FenceSet {
    /// The state of the set as bytes, with its limits. Equal sets have equal bytes, on every
    /// machine. The layout is stable within its version.
    ///
    /// ```text
    /// 3u8 | max_fences u32 | max_name_bytes u16
    /// version u8 = 1, or 2 if a fence is pinned | floor | fences u32, by the bytes of their names:
    ///   name: length u16, bytes | fence | in version 2: pinned u8
    /// a fence or floor: newest writer u64 | newest reader u64, 0 unless newer
    /// ```
    ///
    /// All numbers are little-endian.
    pub fn snapshot(&self) -> Vec<u8> {
        let mut out = alloc::vec![VERSION];
        out.extend(self.limits.max_fences.to_le_bytes());
        out.extend(self.limits.max_name_bytes.to_le_bytes());
        self.append_fences(out)
    }

    /// Like [`snapshot`](Self::snapshot), but without the first line of its layout. Read it with
    /// [`restore_assuming`](Self::restore_assuming).
    ///
    /// Use this if the limits follow from other saved state, or while release 0.1.4 must read the
    /// bytes.
    pub fn snapshot_without_limits(&self) -> Vec<u8> {
        self.append_fences(Vec::new())
    }

    fn append_fences(&self, mut out: Vec<u8>) -> Vec<u8> {
        let has_pins = self.by_age.len() < self.fences.len();
        let names: usize = self.fences.keys().map(|name| name.len()).sum();
        out.reserve(names + 19 * self.fences.len() + 21);
        out.push(if has_pins { WITH_PINS } else { 1 });
        push(&mut out, &self.floor);
        let count = u32::try_from(self.fences.len()).unwrap_or(u32::MAX);
        out.extend(count.to_le_bytes());
        for (name, entry) in &self.fences {
            // The limits keep names below 2¹⁶ bytes.
            let length = u16::try_from(name.len()).unwrap_or(u16::MAX);
            out.extend(length.to_le_bytes());
            out.extend(name.as_bytes());
            push(&mut out, &entry.fence);
            if has_pins {
                out.push(entry.is_pinned.into());
            }
        }
        out
    }

    /// Restores a set from its [`snapshot`](Self::snapshot), with its limits.
    ///
    /// Memory use is proportional to the length of `bytes`, whatever they contain.
    ///
    /// # Errors
    ///
    /// [`FenceBytesError`] if the bytes are not the snapshot of a set, or have no limits.
    pub fn restore(bytes: &[u8]) -> Result<Self, FenceBytesError> {
        Self::read(bytes, None)
    }

    /// Like [`restore`](Self::restore), and also reads a snapshot without limits: one of release
    /// 0.1.4 or older, or of [`snapshot_without_limits`](Self::snapshot_without_limits).
    ///
    /// Only such a snapshot gets `limits`, and forgets the oldest fences beyond them. They must be
    /// those that it was written with, or replicas decide differently.
    ///
    /// # Errors
    ///
    /// [`FenceBytesError`] if the bytes are not the snapshot of a set.
    pub fn restore_assuming(bytes: &[u8], limits: FenceSetLimits) -> Result<Self, FenceBytesError> {
        Self::read(bytes, Some(limits))
    }

    fn read(bytes: &[u8], assumed: Option<FenceSetLimits>) -> Result<Self, FenceBytesError> {
        let mut reader = Reader::new(bytes);
        let mut version = read_version(&mut reader, VERSION)?;
        let mut saved = None;
        if version == VERSION {
            saved = Some(FenceSetLimits {
                max_fences: reader.u32()?,
                max_name_bytes: reader.u16()?,
            });
            version = read_version(&mut reader, WITH_PINS)?;
        }
        let limits = saved.or(assumed).ok_or(FenceBytesError::NoLimits)?;
        let mut set = Self::with_floor(limits, read_fence(&mut reader)?);
        let count = reader.u32()?;
        let mut last = None;
        for _ in 0..count {
            let length = reader.u16()?;
            let Ok(name) = core::str::from_utf8(reader.bytes(length.into())?) else {
                return impossible("a name that is not UTF-8");
            };
            if last.is_some_and(|last| last >= name) {
                return impossible("names that are not in order");
            }
            last = Some(name);
            let fence = read_fence(&mut reader)?;
            if fence.newest() == FencingToken::NONE {
                return impossible("a fence that has seen no token");
            }
            let is_pinned = match version {
                1 => 0,
                _ => reader.u8()?,
            };
            if is_pinned > 1 {
                return impossible("a fence that is neither pinned nor not");
            }
            set.insert(Arc::from(name), fence, is_pinned == 1);
        }
        finish(&reader)?;
        if version == WITH_PINS && set.by_age.len() == set.fences.len() {
            return impossible("no pinned fence, although its version is for them");
        }
        if set.make_room().is_some() && saved.is_some() {
            return impossible("more fences than their limit allows");
        }
        Ok(set)
    }

    fn insert(&mut self, name: Arc<str>, fence: Fence, is_pinned: bool) {
        debug_assert!(!self.fences.contains_key(&name));
        if !is_pinned {
            self.by_age.insert((fence.newest(), Arc::clone(&name)));
        }
        self.fences.insert(name, Entry { fence, is_pinned });
    }

    /// Moves a fence to its new place in `by_age`, or removes it from there.
    fn move_by_age(&mut self, name: &str, before: FencingToken, newest: Option<FencingToken>) {
        if let Some((name, _)) = self.fences.get_key_value(name) {
            debug_assert!(self.by_age.contains(&(before, Arc::clone(name))));
            self.by_age.remove(&(before, Arc::clone(name)));
            if let Some(newest) = newest {
                self.by_age.insert((newest, Arc::clone(name)));
            }
        }
    }

    /// Forgets the oldest fences beyond the limit. Returns the last name that was forgotten.
    fn make_room(&mut self) -> Option<Arc<str>> {
        let mut forgotten = None;
        while self.by_age.len() > self.limits.max_fences as usize {
            let (_, name) = self.by_age.pop_first()?;
            let entry = self.fences.remove(&name)?;
            self.raise_floor(&entry.fence);
            forgotten = Some(name);
        }
        forgotten
    }
}

fn push(out: &mut Vec<u8>, fence: &Fence) {
    out.extend(fence.newest_writer.0.to_le_bytes());
    out.extend(fence.newest_reader.0.to_le_bytes());
}

/// Why a [`FenceSet`] refuses a token.
///
/// ```
/// use quorate_leases::{Fence, FenceSet, FenceSetLimits, FencingToken};
///
/// let floor = Fence::restore(FencingToken(40));
/// let mut fences = FenceSet::with_floor(FenceSetLimits::default(), floor);
/// assert_eq!(
///     fences.check_and_raise("disk", FencingToken(33)).unwrap_err().to_string(),
///     "token #33 for \"disk\" is below the floor, #40: older fences were forgotten. Acquire the lease again",
/// );
/// ```
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FenceSetError {
    /// The fence of this name has seen a newer holder. Stop; do not retry.
    #[error("at {name:?}: {stale}")]
    Stale { name: String, stale: Stale },
    /// The name has no fence of its own, and the token is below the floor. The lease may still be
    /// valid; acquire it again to get a newer token.
    #[error(
        "token {token} for {name:?} is below the floor, {floor}: older fences were forgotten. \
         Acquire the lease again"
    )]
    BelowFloor {
        name: String,
        token: FencingToken,
        /// The newest forgotten token that excludes this one.
        floor: FencingToken,
    },
    /// The name is too long.
    #[error(
        "a name of {length} bytes is too long: the limit is {max}. Shorten it, or raise \
         `max_name_bytes`"
    )]
    NameTooLong { length: usize, max: usize },
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::string::ToString;

    const SMALL: FenceSetLimits = FenceSetLimits {
        max_fences: 2,
        max_name_bytes: 3,
    };

    #[track_caller]
    fn assert_bytes(set: &FenceSet, without_limits: &[u8]) {
        assert_eq!(set.snapshot_without_limits(), without_limits);
        let assumed = FenceSet::restore_assuming(without_limits, SMALL);
        assert_eq!(assumed.as_ref(), Ok(set));
        let with_limits = [b"\x03\x02\0\0\0\x03\0", without_limits].concat();
        assert_eq!(set.snapshot(), with_limits);
        assert_eq!(FenceSet::restore(&with_limits).as_ref(), Ok(set));
    }

    #[test]
    fn golden_bytes() {
        let mut set = FenceSet::new(SMALL);
        set.check_and_raise("b", FencingToken(3)).unwrap();
        set.raise_as("ab", FencingToken(2), Mode::Shared).unwrap();
        set.check_and_raise("c", FencingToken(1)).unwrap();
        let mut expected = b"\x01\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0".to_vec();
        expected.extend(b"\x02\0\0\0");
        expected.extend(b"\x02\0ab\0\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0");
        expected.extend(b"\x01\0b\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0");
        assert_bytes(&set, &expected);
    }

    #[test]
    fn a_name_that_is_too_long_is_refused_with_the_bound() {
        let mut set = FenceSet::new(SMALL);
        assert_eq!(
            set.check_and_raise("long", FencingToken(3)),
            Err(FenceSetError::NameTooLong { length: 4, max: 3 })
        );
        assert!(set.is_empty());
    }

    #[test]
    fn a_set_without_room_is_one_fence() {
        let mut set = FenceSet::new(FenceSetLimits {
            max_fences: 0,
            ..SMALL
        });
        set.check_and_raise("a", FencingToken(3)).unwrap();
        assert!(set.check_and_raise("b", FencingToken(2)).is_err());
        assert_eq!((set.len(), set.floor().newest()), (0, FencingToken(3)));
    }

    #[test]
    fn a_pinned_fence_is_kept_and_an_unpinned_one_is_forgotten_in_its_turn() {
        let mut set = FenceSet::new(SMALL);
        set.raise_pinned("p", FencingToken(1), Mode::Exclusive)
            .unwrap();
        for (name, token) in [("a", 2), ("b", 3), ("c", 4)] {
            set.check_and_raise(name, FencingToken(token)).unwrap();
        }
        assert_eq!((set.len(), set.floor().newest()), (3, FencingToken(2)));
        assert!(set.is_pinned("p") && !set.is_pinned("b"));
        // Raising a pinned fence does not unpin it.
        set.check_and_raise("p", FencingToken(5)).unwrap();
        assert_eq!(set.unpin("p").as_deref(), Some("b"));
        assert_eq!(set.floor().newest(), FencingToken(3));
        assert_eq!(set.unpin("p"), None);
        assert!(!set.is_pinned("p") && set.get("b").is_none());
        // An existing fence can be pinned, and a pinned one can be forgotten.
        set.raise_pinned("c", FencingToken(4), Mode::Exclusive)
            .unwrap();
        set.check_and_raise("d", FencingToken(6)).unwrap();
        assert_eq!(set.len(), 3);
        assert!(set.forget("c"));
        assert_eq!(set.floor().newest(), FencingToken(4));
        assert_eq!(set.by_age.len(), set.len());
    }

    /// A service with its own snapshot format reads the parts of a set, and restores the set from
    /// them.
    #[test]
    fn a_set_can_be_rebuilt_from_its_parts() {
        let mut set = FenceSet::with_floor(SMALL, Fence::restore(FencingToken(1)));
        set.raise_pinned("p", FencingToken(2), Mode::Exclusive)
            .unwrap();
        for (name, token) in [("a", 3), ("b", 4), ("c", 5)] {
            set.check_and_raise(name, FencingToken(token)).unwrap();
        }
        let mut rebuilt = FenceSet::new(SMALL);
        for (name, fence) in set.iter() {
            let token = fence.newest();
            if set.is_pinned(name) {
                rebuilt.raise_pinned(name, token, Mode::Exclusive).unwrap();
            } else {
                rebuilt.check_and_raise(name, token).unwrap();
            }
        }
        rebuilt.raise_floor(set.floor());
        assert_eq!(rebuilt, set);
        // The pinned fence is below the floor, and its holder still passes.
        assert!(rebuilt.floor().newest() > FencingToken(2));
        rebuilt.check_and_raise("p", FencingToken(2)).unwrap();
    }

    #[test]
    fn golden_bytes_of_pinned_fences() {
        let mut set = FenceSet::new(SMALL);
        set.raise_pinned("b", FencingToken(3), Mode::Exclusive)
            .unwrap();
        set.raise_as("ab", FencingToken(2), Mode::Shared).unwrap();
        let mut expected = b"\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0".to_vec();
        expected.extend(b"\x02\0\0\0");
        expected.extend(b"\x02\0ab\0\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0");
        expected.extend(b"\x01\0b\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01");
        assert_bytes(&set, &expected);
    }

    proptest! {
        /// Whatever is forgotten or restored, no token passes that an unlimited set would refuse.
        #[test]
        fn no_token_passes_because_a_fence_was_forgotten(
            steps in prop::collection::vec((0..5_u8, 0..12_u64, 0..12_u8), 0..80),
            room in 0..4_u32,
        ) {
            let limits = FenceSetLimits { max_fences: room, ..SMALL };
            let mut set = FenceSet::new(limits);
            let mut all: BTreeMap<u8, Fence> = BTreeMap::new();
            for (name, token, other) in steps {
                // Tokens come from one counter, so each has one mode.
                let mode = if token % 2 == 0 { Mode::Shared } else { Mode::Exclusive };
                let text = char::from(b'a' + name).to_string();
                match other {
                    0 => {
                        set.forget(&text);
                    }
                    1 => set = FenceSet::restore(&set.snapshot()).unwrap(),
                    3 => {
                        set.unpin(&text);
                    }
                    _ => {}
                }
                let before = set.clone();
                let passed = if other == 2 {
                    set.raise_pinned(&text, FencingToken(token), mode).is_ok()
                } else {
                    set.raise_as(&text, FencingToken(token), mode).is_ok()
                };
                let unbounded = all.entry(name).or_default();
                let mut next = unbounded.clone();
                let allowed = next.raise_as(FencingToken(token), mode).is_ok();
                prop_assert!(!passed || allowed);
                if passed {
                    *unbounded = next;
                } else {
                    prop_assert_eq!(&set, &before);
                }
                let pinned = set.fences.values().filter(|entry| entry.is_pinned).count();
                prop_assert!(set.by_age.len() <= room as usize);
                prop_assert_eq!(set.by_age.len() + pinned, set.len());
                // A token above the floor passes as if nothing had been forgotten.
                if allowed && FencingToken(token) > set.floor().newest() {
                    prop_assert!(passed);
                }
            }
        }

        /// Damaged bytes are refused, or are the encoding of another set.
        #[test]
        fn bytes_are_canonical(
            steps in prop::collection::vec((0..3_u8, 1..6_u64, any::<bool>(), any::<bool>()), 0..12),
            at in any::<prop::sample::Index>(), byte in 0..4_u8,
        ) {
            let limits = FenceSetLimits { max_fences: 10, ..SMALL };
            let mut set = FenceSet::new(limits);
            for (name, token, shared, pin) in steps {
                let mode = if shared { Mode::Shared } else { Mode::Exclusive };
                let name = char::from(b'a' + name).to_string();
                let _ = set.raise_and_pin(&name, FencingToken(token), mode, pin);
            }
            let mut bytes = set.snapshot();
            prop_assert_eq!(FenceSet::restore(&bytes), Ok(set));
            let at = at.index(bytes.len());
            bytes[at] = byte;
            if let Ok(other) = FenceSet::restore(&bytes) {
                prop_assert_eq!(other.snapshot(), bytes);
            }
        }
    }
}
