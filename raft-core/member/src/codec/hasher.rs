//! Compares values by what `Serialize` shows of them.
//!
//! Each part of a value has its own hash. Those of a map or a sequence are added, so their order
//! does not matter: serde shows a `HashSet` like a `Vec`. The hash finds accidents, not attacks.

use std::collections::BTreeMap;
use std::mem::take;

use serde::Serialize;

use super::walk::{Done, Name, Plain, Shape, Sink, walk};

/// From this length on, CRC-32 is faster than [`mix`].
const LONG_BYTES: usize = 128;

/// Ignores the order of maps, fields and sequences, the names of types, the widths of numbers, and
/// the payload of a NaN. Members of different releases compare the results, so they never change.
pub(crate) fn hash(value: &impl Serialize) -> Result<u64, String> {
    let mut hasher = Hasher::default();
    walk(&mut hasher, value).map(|()| hasher.state)
}

/// Equal for two values if [`compare`] accepts them.
pub(crate) fn fingerprint(value: &impl Serialize) -> Result<u64, String> {
    let mut hasher = Hasher {
        sees_types: true,
        ..Hasher::default()
    };
    walk(&mut hasher, value).map(|()| hasher.state)
}

/// Walks `value` once, for `sink` and for its [`hash`].
pub(super) fn walk_and_hash(sink: &mut impl Sink, value: &impl Serialize) -> Result<u64, String> {
    let hasher = Hasher::default();
    let mut both = Both { sink, hasher };
    walk(&mut both, value).map(|()| both.hasher.state)
}

/// Walks `value` once, for `sink` and for its [`fingerprint`].
pub(super) fn walk_and_fingerprint(
    sink: &mut impl Sink,
    value: &impl Serialize,
) -> Result<u64, String> {
    let hasher = Hasher {
        sees_types: true,
        ..Hasher::default()
    };
    let mut both = Both { sink, hasher };
    walk(&mut both, value).map(|()| both.hasher.state)
}

fn trace(value: &impl Serialize) -> Result<Trace, String> {
    let mut trace = Trace::default();
    let mut hasher = Hasher {
        state: 0,
        sees_types: true,
        trace: Some(&mut trace),
    };
    // The tuple makes the whole value a part, which has a path.
    walk(&mut hasher, &(value,))?;
    Ok(trace)
}

/// Fails with the path of the deepest part that differs.
pub(super) fn compare<T: Serialize>(value: &T, back: &T) -> Result<(), String> {
    if fingerprint(value)? == fingerprint(back)? {
        return Ok(());
    }
    Err(name_change(&trace(value)?, &trace(back)?))
}

#[cold]
fn name_change(value: &Trace, back: &Trace) -> String {
    let paths = value.sums.keys().chain(back.sums.keys());
    let changed = paths.filter(|path| value.sums.get(*path) != back.sums.get(*path));
    match changed.max_by_key(|path| path.len()) {
        Some(path) if !path.is_empty() => format!("`{}` would come back changed", path.join(".")),
        _ => "the value would come back changed".to_owned(),
    }
}

#[derive(Default)]
struct Hasher<'a> {
    /// The hash of the current part so far.
    state: u64,
    /// Only their types tell the variants of an `untagged` enum apart.
    sees_types: bool,
    trace: Option<&'a mut Trace>,
}

#[derive(Default)]
struct Trace {
    path: Vec<Name>,
    /// The sum of the hashes of all parts at each path.
    sums: BTreeMap<Vec<Name>, u64>,
}

struct Open {
    shape: Shape,
    outer_state: u64,
    path_length: usize,
    parts: u64,
}

/// A folded multiplication. The constants are digits of pi and of the golden ratio.
#[inline]
fn mix(state: u64, word: u64) -> u64 {
    let product = u128::from(state ^ word ^ 0x243f_6a88_85a3_08d3) * 0x9e37_79b9_7f4a_7c15;
    product as u64 ^ (product >> 64) as u64
}

impl Hasher<'_> {
    #[inline]
    fn word(&mut self, kind: u64, word: u64) {
        self.state = mix(mix(self.state, kind), word);
    }

    #[inline]
    fn bytes(&mut self, kind: u64, bytes: &[u8]) {
        // A fingerprint never leaves the process, so it can use the processor's faster checksum.
        if self.sees_types && bytes.len() >= LONG_BYTES {
            let crc = crc32fast::hash(bytes);
            return self.word((bytes.len() as u64) << 8 | kind, crc.into());
        }
        let (words, rest) = bytes.as_chunks();
        let rest = (rest.iter()).fold(0, |word, byte| word << 8 | u64::from(*byte));
        self.word((bytes.len() as u64) << 8 | kind, rest);
        for word in words {
            self.state = mix(self.state, u64::from_le_bytes(*word));
        }
    }
}

impl Trace {
    #[cold]
    fn add(&mut self, part: u64, path_length: usize) {
        let sum = self.sums.entry(self.path.clone()).or_default();
        *sum = sum.wrapping_add(part);
        self.path.truncate(path_length);
    }
}

impl Sink for Hasher<'_> {
    type Open = Open;

    #[inline]
    fn type_name(&mut self, name: Name) {
        if self.sees_types {
            self.bytes(0, name.as_bytes());
        }
    }

    #[inline(always)]
    fn plain(&mut self, value: Plain<'_>) -> Done {
        let bits = |float: f64| if float.is_nan() { !0 } else { float.to_bits() };
        match value {
            Plain::Nil => self.word(1, 0),
            Plain::Bool(value) => self.word(2, value.into()),
            Plain::Unsigned(value) => self.word(3, value),
            Plain::Negative(value) => self.word(4, value as u64),
            Plain::Wide(value) => self.bytes(5, &value.to_le_bytes()),
            Plain::F32(value) => self.word(6, bits(value.into())),
            Plain::F64(value) => self.word(6, bits(value)),
            Plain::Text(value) => self.bytes(7, value.as_bytes()),
            Plain::Bytes(value) => self.bytes(8, value),
        }
        Ok(())
    }

    #[inline]
    fn variant(&mut self, name: Name) -> Done {
        self.state = mix(self.state, 9);
        self.field(name)
    }

    #[inline]
    fn field(&mut self, name: Name) -> Done {
        if let Some(trace) = &mut self.trace {
            trace.path.push(name);
        }
        self.bytes(7, name.as_bytes());
        Ok(())
    }

    #[inline]
    fn open(&mut self, shape: Shape, _: usize) -> Done<Open> {
        Ok(Open {
            shape,
            outer_state: take(&mut self.state),
            path_length: self.trace.as_ref().map_or(0, |trace| trace.path.len()),
            parts: 0,
        })
    }

    #[inline]
    fn end_part(&mut self, open: &mut Open) -> Done {
        // One multiplication is nearly linear: 1 and 4 could have the same sum as 2 and 3.
        let part = mix(mix(take(&mut self.state), 0), 0);
        open.parts = match open.shape {
            Shape::Some | Shape::Tuple => mix(open.parts, part),
            Shape::List | Shape::Map => open.parts.wrapping_add(part),
        };
        if let Some(trace) = &mut self.trace {
            trace.add(part, open.path_length);
        }
        Ok(())
    }

    #[inline]
    fn close(&mut self, open: Open) -> Done {
        self.state = open.outer_state;
        self.word(open.shape as u64, open.parts);
        Ok(())
    }
}

/// Passes each call to a sink and to a hasher.
struct Both<'a, S> {
    sink: &'a mut S,
    hasher: Hasher<'static>,
}

impl<S: Sink> Sink for Both<'_, S> {
    type Open = (S::Open, Open);

    #[inline]
    fn type_name(&mut self, name: Name) {
        self.sink.type_name(name);
        self.hasher.type_name(name);
    }

    #[inline]
    fn plain(&mut self, value: Plain<'_>) -> Done {
        self.sink.plain(value)?;
        self.hasher.plain(value)
    }

    #[inline]
    fn variant(&mut self, name: Name) -> Done {
        self.sink.variant(name)?;
        self.hasher.variant(name)
    }

    #[inline]
    fn field(&mut self, name: Name) -> Done {
        self.sink.field(name)?;
        self.hasher.field(name)
    }

    #[inline]
    fn open(&mut self, shape: Shape, length: usize) -> Done<Self::Open> {
        Ok((
            self.sink.open(shape, length)?,
            self.hasher.open(shape, length)?,
        ))
    }

    #[inline]
    fn end_part(&mut self, (in_sink, in_hasher): &mut Self::Open) -> Done {
        self.sink.end_part(in_sink)?;
        self.hasher.end_part(in_hasher)
    }

    #[inline]
    fn close(&mut self, (in_sink, in_hasher): Self::Open) -> Done {
        self.sink.close(in_sink)?;
        self.hasher.close(in_hasher)
    }
}
