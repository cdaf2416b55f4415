//! Hashes values together with their type.
//!
//! A new field changes the [hash](super::hash) of a value, although the value is as right as
//! before. So two members compare their hashes only if their types are equal.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::mem::{replace, take};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::ser::Error as _;

use super::hasher::walk_and_hash;
use super::outline::{Outline, hash_of_field};
use super::walk::{Done, Name, Plain, Shape, Sink};

/// The keys of a map under `flatten` look like fields, and can be many.
const MAX_HIDDEN: usize = 1_024;
/// The time is read after about this many bytes. A value counts as at least `MIN_BYTES`.
const CHECK_EVERY_BYTES: usize = 64 << 10;
const MIN_BYTES: usize = 64;

/// How long the hashing may still take.
pub(crate) type TimeLeft<'a> = &'a dyn Fn() -> Duration;

/// A type, as far as its [`Outline`] and the hashed values show it.
pub(crate) struct Type {
    outline: &'static Outline,
    /// The structs in the values that the outline lacks.
    hidden: BTreeSet<u64>,
}

impl Type {
    pub(crate) fn of<T: DeserializeOwned + 'static>() -> Self {
        Self {
            outline: Outline::of::<T>(),
            hidden: BTreeSet::new(),
        }
    }

    /// The same hash as [`super::hash`].
    #[inline]
    pub(crate) fn hash(&mut self, value: &impl Serialize) -> Result<u64, String> {
        if self.outline.is_partial {
            self.hash_within(value, &|| Duration::MAX)
        } else {
            super::hash(value)
        }
    }

    #[inline(never)]
    fn hash_within(&mut self, value: &impl Serialize, left: TimeLeft<'_>) -> Result<u64, String> {
        let mut watch = Watch {
            of: self,
            left,
            unchecked_bytes: 0,
            open: Fields::default(),
            expects_name: false,
        };
        walk_and_hash(&mut watch, value)
    }

    pub(crate) fn forget_values(&mut self) {
        self.hidden.clear();
    }

    pub(crate) fn id(&self) -> TypeHash {
        let hidden = self.hidden.iter().copied().fold(0, u64::wrapping_add);
        TypeHash {
            outline: self.outline.hash | 1,
            hidden: hidden as u32,
        }
    }
}

/// Names a [`Type`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct TypeHash {
    /// If this differs, the programs have different types. It is never 0.
    pub(crate) outline: u32,
    /// If this differs, either the types or the values do.
    pub(crate) hidden: u32,
}

impl TypeHash {
    pub(crate) const fn short(self) -> u32 {
        self.outline ^ self.hidden
    }
}

impl From<TypeHash> for u64 {
    fn from(hash: TypeHash) -> Self {
        Self::from(hash.outline) << 32 | Self::from(hash.hidden)
    }
}

impl From<u64> for TypeHash {
    fn from(bits: u64) -> Self {
        Self {
            outline: (bits >> 32) as u32,
            hidden: bits as u32,
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Hashed {
    pub(crate) value: u64,
    pub(crate) of_type: TypeHash,
}

/// Fails if the time runs out before the whole state is hashed.
pub(crate) fn hash_state<T: Serialize + DeserializeOwned + 'static>(
    state: &T,
    left: TimeLeft<'_>,
) -> Result<Hashed, String> {
    let mut of_type = Type::of::<T>();
    Ok(Hashed {
        value: of_type.hash_within(state, left)?,
        of_type: of_type.id(),
    })
}

/// Sees each part before the hasher does. It collects the hidden structs, and watches the time.
struct Watch<'a> {
    of: &'a mut Type,
    left: TimeLeft<'a>,
    unchecked_bytes: usize,
    /// Those of the innermost open value.
    open: Fields,
    expects_name: bool,
}

#[derive(Clone, Copy, Default)]
struct Fields {
    /// The sum of their hashes so far.
    sum: u64,
    /// Whether they are the keys of a [flat](Shape::is_flat) map.
    are_keys: bool,
}

impl Watch<'_> {
    fn add_field(&mut self, name: &str) {
        if self.of.outline.is_partial {
            self.open.sum = self.open.sum.wrapping_add(hash_of_field(name));
        }
    }

    /// The hasher cannot stop within a value, and needs less than a nanosecond for a byte.
    #[inline]
    fn admit(&mut self, bytes: usize) -> Done {
        self.unchecked_bytes += bytes.max(MIN_BYTES);
        if self.unchecked_bytes >= CHECK_EVERY_BYTES {
            self.unchecked_bytes = 0;
            if (self.left)() <= Duration::from_nanos(bytes as u64) {
                return Err(rmp_serde::encode::Error::custom(
                    "hashing the state takes longer than a heartbeat. Implement `App::cheap_copy`",
                ));
            }
        }
        Ok(())
    }
}

impl Sink for Watch<'_> {
    /// The fields of the outer value.
    type Open = Fields;

    #[inline]
    fn plain(&mut self, value: Plain<'_>) -> Done {
        if take(&mut self.expects_name)
            && let Plain::Text(name) = value
        {
            self.add_field(name);
        }
        self.admit(match value {
            Plain::Text(text) => text.len(),
            Plain::Bytes(bytes) => bytes.len(),
            _ => 0,
        })
    }

    #[inline]
    fn variant(&mut self, _: Name) -> Done {
        Ok(())
    }

    #[inline]
    fn field(&mut self, name: Name) -> Done {
        self.expects_name = false;
        self.add_field(name);
        Ok(())
    }

    #[inline]
    fn open(&mut self, shape: Shape, length: usize) -> Done<Fields> {
        self.admit(0)?;
        let are_keys = shape.is_flat(length);
        self.expects_name = are_keys;
        Ok(replace(&mut self.open, Fields { sum: 0, are_keys }))
    }

    #[inline]
    fn end_part(&mut self, _: &mut Fields) -> Done {
        self.expects_name = self.open.are_keys;
        Ok(())
    }

    #[inline]
    fn close(&mut self, outer: Fields) -> Done {
        self.expects_name = false;
        let Fields { sum, .. } = replace(&mut self.open, outer);
        let Type { outline, hidden } = &mut *self.of;
        if sum != 0 && hidden.len() < MAX_HIDDEN && !outline.structs.contains(&sum) {
            hidden.insert(sum);
        }
        Ok(())
    }
}
