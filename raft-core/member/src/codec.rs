//! MessagePack with the names of fields and variants. A positional format would misread a type
//! whose parts were reordered.
//!
//! The first encoding is that of `rmp-serde`. The second one begins with [`MARK`], and differs in
//! these points:
//!
//! * Types such as addresses have their readable form, which serde expects under `tag`, `flatten`
//!   and `untagged`.
//! * A `Some` is preceded by [`MARK`] if its content is nil or begins with [`MARK`].
//! * A unit struct is nil, and an integer of 128 bits is an ordinary integer if it fits.
//! * The `tag` of a struct is not an unknown field.

mod decode;
mod encode;
mod gaps;
mod hasher;
mod outline;
mod shape;
mod stream;
#[cfg(test)]
mod tests;
mod text;
mod typed;
mod walk;

use std::cell::{Cell, RefCell};
use std::io::Write;
use std::thread::LocalKey;

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::decode::{read_stream, without_marks};
use self::encode::Marks;
pub(crate) use self::encode::{WRONG_LENGTH, Written, write_state, write_stream};
pub(crate) use self::gaps::Gaps;
pub(crate) use self::hasher::{fingerprint, hash};
pub(crate) use self::outline::may_hide_fields;
pub(crate) use self::shape::{names, shape};
pub(crate) use self::text::{Parser, Tree};
pub(crate) use self::typed::{Hashed, TimeLeft, Type, TypeHash, hash_state};
use crate::app::Unknown;

/// No value of MessagePack begins with this byte.
const MARK: u8 = 0xc1;
pub(crate) const NIL: u8 = 0xc0;
/// The nesting that [`read`] accepts.
const MAX_DEPTH: usize = 1024;
/// A stream is written and read in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) enum Encoding {
    /// The only one in the data of 0.1.0.
    #[default]
    First,
    Second,
}

impl Encoding {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        match bytes {
            [MARK, ..] => Self::Second,
            _ => Self::First,
        }
    }
}

/// The buffer that short values share. One value can keep all of it in memory, so it is small.
const SHARED_BYTES: usize = 256;
const MAX_SHORT_BYTES: usize = SHARED_BYTES / 4;
/// Likewise for commands.
const COMMANDS_BYTES: usize = 4 << 10;
const MAX_SHORT_COMMAND_BYTES: usize = COMMANDS_BYTES / 4;

thread_local! {
    static SHARED: RefCell<BytesMut> = RefCell::default();
    static COMMANDS: RefCell<BytesMut> = RefCell::default();
    /// The buffer of the last short value.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// An empty buffer for a value that will go to [`freeze`].
#[inline]
pub(crate) fn buffer() -> Vec<u8> {
    let mut buffer = SPARE.try_with(Cell::take).unwrap_or_default();
    buffer.clear();
    buffer.reserve(MAX_SHORT_BYTES);
    buffer
}

/// Like [`freeze`], for an [outcome](crate::answer::Outcome). A response of one byte, such as `()`,
/// `None` or a bool, needs no count of references, which each member would update four times.
#[inline]
pub(crate) fn freeze_outcome(value: Vec<u8>) -> Bytes {
    static SHORTEST: [[u8; 3]; 256] = {
        let mut all = [[0, MARK, 0]; 256];
        let mut byte = 0;
        while byte < all.len() {
            all[byte][2] = byte as u8;
            byte += 1;
        }
        all
    };
    let [0, MARK, byte] = value[..] else {
        return freeze(value);
    };
    let _ = SPARE.try_with(|spare| spare.set(value));
    Bytes::from_static(&SHORTEST[usize::from(byte)])
}

/// Like `Bytes::from`, which keeps two allocations for each value. Short values of one thread share
/// theirs.
pub(crate) fn freeze(value: Vec<u8>) -> Bytes {
    match value.len() {
        ..=MAX_SHORT_BYTES => share(&SHARED, SHARED_BYTES, value),
        // The buffer may have the capacity of a longer command, which this value must not keep.
        length if length <= MAX_SHORT_COMMAND_BYTES => {
            let copy = Bytes::copy_from_slice(&value);
            let _ = SPARE.try_with(|spare| spare.set(value));
            copy
        }
        _ => value.into(),
    }
}

/// Like [`freeze`], for a command. It lives only until its call returns, so more of them can share
/// an allocation.
pub(crate) fn freeze_command(value: Vec<u8>) -> Bytes {
    if value.len() > MAX_SHORT_COMMAND_BYTES {
        return value.into();
    }
    share(&COMMANDS, COMMANDS_BYTES, value)
}

/// Copies the value to the end of a shared buffer, or to a new one with this capacity.
fn share(buffer: &'static LocalKey<RefCell<BytesMut>>, capacity: usize, value: Vec<u8>) -> Bytes {
    let copy = buffer.try_with(|shared| {
        let mut shared = shared.borrow_mut();
        if shared.capacity() < value.len() {
            *shared = BytesMut::with_capacity(capacity);
        }
        shared.extend_from_slice(&value);
        shared.split().freeze()
    });
    let Ok(copy) = copy else {
        return value.into();
    };
    let _ = SPARE.try_with(|spare| spare.set(value));
    copy
}

/// Appends `value` to `out`, in the first encoding.
pub(crate) fn write(out: &mut impl Write, value: &impl Serialize) -> Result<(), String> {
    rmp_serde::encode::write_named(out, value).map_err(|error| error.to_string())
}

/// Like [`write()`], for the types of this crate, which cannot fail.
pub(crate) fn write_own(mut out: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    write(&mut out, value).expect("a derived type can be written to memory");
    out
}

/// Appends `value` to `out`. Returns its [`fingerprint`] if it has a marked `Some`. The caller must
/// then check how the bytes are read.
pub(crate) fn write_unchecked(
    encoding: Encoding,
    out: &mut Vec<u8>,
    value: &impl Serialize,
) -> Result<Option<u64>, String> {
    if encoding == Encoding::First {
        return write(out, value).map(|()| None);
    }
    let marked = encode::write(out, value, Marks::Write)?;
    (marked > 0).then(|| fingerprint(value)).transpose()
}

/// Appends `value` to `out`. Uses [`write_checked`] only if the value has a marked `Some`, which
/// not every type can read.
pub(crate) fn write_readable<T: Serialize + DeserializeOwned>(
    encoding: Encoding,
    out: &mut Vec<u8>,
    value: &T,
) -> Result<(), String> {
    let start = out.len();
    let Some(expected) = write_unchecked(encoding, out, value)? else {
        return Ok(());
    };
    let is_kept = read(&out[start..]).map(|back: T| fingerprint(&back) == Ok(expected));
    if is_kept == Ok(true) {
        return Ok(());
    }
    // A type may change a value on purpose. Then it is enough that it can read the marks.
    let Ok((other, _)) = write_checked(encoding, value, MAX_DEPTH) else {
        return is_kept.map(drop);
    };
    out.truncate(start);
    out.extend(other);
    Ok(())
}

/// Returns the bytes, and the value that they are read as. Fails if that value differs in anything
/// that `Serialize` shows, apart from the order of maps and sequences.
///
/// The bytes have the first encoding if only that one keeps the value.
pub(crate) fn write_checked<T: Serialize + DeserializeOwned>(
    encoding: Encoding,
    value: &T,
    max_depth: usize,
) -> Result<(Vec<u8>, T), String> {
    let attempt = |marks: Option<Marks>| {
        let mut bytes = buffer();
        match marks {
            Some(marks) => encode::write(&mut bytes, value, marks).map(drop)?,
            None => write(&mut bytes, value)?,
        }
        let back = read_all(&bytes, max_depth)?;
        hasher::compare(value, &back).map(|()| (bytes, back))
    };
    match encoding {
        Encoding::First => attempt(None),
        Encoding::Second => attempt(Some(Marks::Write)).or_else(|error| {
            (attempt(Some(Marks::Omit)).or_else(|_| attempt(None))).map_err(|_| error)
        }),
    }
}

/// Skips the fields that `T` does not know.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode::read::<T, false>(bytes, MAX_DEPTH, Unknown::Skip)
}

/// Fails unless `T` uses all of the bytes. `max_depth` limits the nesting, and with it the stack.
pub(crate) fn read_all<T: DeserializeOwned>(bytes: &[u8], max_depth: usize) -> Result<T, String> {
    decode::read::<T, false>(bytes, max_depth, Unknown::Refuse)
}

/// Like [`read`], for the types of this crate.
pub(crate) fn read_own<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode::read::<T, true>(bytes, MAX_DEPTH, Unknown::Skip)
}

/// Like [`read_all`], for the types of this crate.
pub(crate) fn read_all_own<T: DeserializeOwned>(
    bytes: &[u8],
    max_depth: usize,
) -> Result<T, String> {
    decode::read::<T, true>(bytes, max_depth, Unknown::Refuse)
}
