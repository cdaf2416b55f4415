//! MessagePack with the names of fields and variants. A positional format would misread a type
//! whose parts were reordered.

use std::cell::{Cell, RefCell};

use bytes::{Bytes, BytesMut};
use quorate_clocks::codec::{Reader, Truncated};
use rmp_serde::decode::Error::InvalidMarkerRead;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::skips::Watched;

/// The buffer that short values share. One value can keep all of it in memory, so it is small.
const SHARED_BYTES: usize = 256;
const MAX_SHORT_BYTES: usize = SHARED_BYTES / 4;

/// Like `Bytes::from`, which keeps two allocations for each value. Short values of one thread share
/// theirs.
pub(crate) fn freeze(value: Vec<u8>) -> Bytes {
    thread_local!(static SHARED: RefCell<BytesMut> = RefCell::default());
    if value.len() > MAX_SHORT_BYTES {
        return value.into();
    }
    let copy = SHARED.try_with(|shared| {
        let mut shared = shared.borrow_mut();
        if shared.capacity() < value.len() {
            *shared = BytesMut::with_capacity(SHARED_BYTES);
        }
        shared.extend_from_slice(&value);
        shared.split().freeze()
    });
    copy.unwrap_or_else(|_| value.into())
}

/// Appends `value` to `out`.
pub(crate) fn write(out: &mut Vec<u8>, value: &impl Serialize) -> Result<(), String> {
    rmp_serde::encode::write_named(out, value).map_err(|error| error.to_string())
}

/// Like [`write()`], for the types of this crate, which cannot fail.
pub(crate) fn write_own(mut out: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    write(&mut out, value).expect("a derived type can be written to memory");
    out
}

/// Skips the fields that `T` does not know.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    rmp_serde::from_slice(bytes).map_err(|error| error.to_string())
}

/// Fails unless `T` uses all of the bytes. `max_depth` limits the nesting, and with it the stack.
pub(crate) fn read_all<T: DeserializeOwned>(bytes: &[u8], max_depth: usize) -> Result<T, String> {
    check_depth(bytes, max_depth)?;
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    let has_skipped = Cell::new(false);
    let value = T::deserialize(Watched(&mut reader, &has_skipped));
    let value = value.map_err(|error| error.to_string())?;
    if has_skipped.get() {
        return Err(name_skipped::<T>(bytes));
    }
    // This reader copies nothing, but does not tell its position. Reading a `bool` fails with this
    // error only if no byte is left.
    match bool::deserialize(&mut reader) {
        Err(InvalidMarkerRead(_)) => Ok(value),
        _ => Err("further bytes follow the value".to_owned()),
    }
}

#[cold]
fn name_skipped<T: DeserializeOwned>(bytes: &[u8]) -> String {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    let mut first = None;
    let _: Result<T, _> = serde_ignored::deserialize(&mut reader, |path| {
        first.get_or_insert_with(|| format!("unknown field `{path}`"));
    });
    // `serde_ignored` stops at the first key that is neither text nor a number.
    first.unwrap_or_else(|| "unknown field in or after a map with compound keys".to_owned())
}

/// Needs no recursion. The limit of `rmp-serde` does not count enums, so a long chain of variants
/// would overflow the stack.
fn check_depth(bytes: &[u8], max_depth: usize) -> Result<(), String> {
    // Each level takes at least a byte.
    if bytes.len() <= max_depth {
        return Ok(());
    }
    let mut reader = Reader::new(bytes);
    // How many values each open list or map still has.
    let mut open: Vec<u64> = Vec::new();
    // If the bytes end early, the decoder says so.
    while let Ok(values) = skip_head(&mut reader) {
        if let Some(left) = open.last_mut() {
            *left -= 1;
        }
        if values > 0 {
            open.push(values);
        }
        if open.len() > max_depth {
            return Err(format!("it is nested more than {max_depth} levels deep"));
        }
        while open.pop_if(|left| *left == 0).is_some() {}
    }
    Ok(())
}

/// Skips a plain value, or the head of a list or map. Returns the number of values inside it.
fn skip_head(reader: &mut Reader<'_>) -> Result<u64, Truncated> {
    let marker = reader.u8()?;
    let mut length = |bytes: u64| {
        let digits = reader.bytes(bytes)?.iter();
        Ok(digits.fold(0, |length, digit| length << 8 | u64::from(*digit)))
    };
    let bytes = match marker {
        0x80..=0x8f => return Ok(2 * u64::from(marker - 0x80)), // map
        0x90..=0x9f => return Ok(u64::from(marker - 0x90)),     // list
        0xdc..=0xdd => return length(2 << (marker - 0xdc)),     // list
        0xde..=0xdf => return Ok(2 * length(2 << (marker - 0xde))?), // map
        0xa0..=0xbf => u64::from(marker - 0xa0),                // text
        0xd9..=0xdb => length(1 << (marker - 0xd9))?,           // text
        0xc4..=0xc6 => length(1 << (marker - 0xc4))?,           // bytes
        0xc7..=0xc9 => 1 + length(1 << (marker - 0xc7))?,       // extension
        0xd4..=0xd8 => 1 + (1 << (marker - 0xd4)),              // extension
        0xca..=0xcb => 4 << (marker - 0xca),                    // float
        0xcc..=0xd3 => 1 << (marker & 3),                       // integer
        _ => 0,
    };
    reader.bytes(bytes).map(|_| 0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Debug, Deserialize, Serialize)]
    enum Filter {
        All,
        Not(Box<Self>),
    }

    #[test]
    fn a_chain_of_variants_is_refused_before_it_overflows_the_stack() {
        let chain = |length| [b"\x81\xa3Not".repeat(length), b"\xa3All".to_vec()].concat();
        assert!(read_all::<Filter>(&chain(64), 64).is_ok());
        for length in [65, 200_000] {
            let refused = read_all::<Filter>(&chain(length), 64).unwrap_err();
            assert_eq!(refused, "it is nested more than 64 levels deep");
        }
    }

    #[test]
    fn only_lists_and_maps_count_as_levels() {
        // Their bytes look like the heads of lists.
        let integers = (
            0x91_u8,
            0x9191_u16,
            0x9191_9191_u32,
            u64::MAX / 255 * 0x91,
            -0x6f_i8,
            -0x6e6f_i16,
        );
        let floats = (f32::from_bits(0x9191_9191), f64::from_bits(integers.3));
        let long = [2, 40, 300, 70_000].map(|length| {
            let map = BTreeMap::from_iter((0..length).map(|key| (key, ())));
            let bytes = Bytes::from(vec![0x91; length]);
            ("ё".repeat(length), bytes, vec![true; length], map)
        });
        let bytes = write_own(Vec::new(), &(integers, floats, long, [[[0]]]));
        assert_eq!(check_depth(&bytes, 4), Ok(()));
        assert!(check_depth(&bytes, 3).is_err());
    }

    #[test]
    fn values_that_share_a_buffer_keep_their_bytes() {
        let values = Vec::from_iter((0..=u8::MAX).map(|byte| vec![byte; usize::from(byte) % 80]));
        let frozen = Vec::from_iter(values.iter().cloned().map(freeze));
        assert_eq!(frozen, values);
        assert_eq!(frozen[1].as_ptr_range().end, frozen[2].as_ptr());
    }

    #[test]
    fn an_unknown_field_is_refused_in_every_container() {
        #[derive(Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
        struct Old {
            known: u128,
        }
        #[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd, Serialize)]
        struct New {
            known: u128,
            extra: u8,
        }
        #[derive(Debug, Deserialize, PartialEq, Serialize)]
        struct Newtype<T>(T);
        #[derive(Debug, Deserialize, PartialEq, Serialize)]
        enum Within<T: Ord> {
            List(Vec<Option<Newtype<T>>>),
            Tuple(u8, T),
            Struct { field: T },
            Value(BTreeMap<u8, T>),
            Key(BTreeMap<T, u8>),
        }
        fn all<T: Ord>(value: impl Fn() -> T) -> [Within<T>; 5] {
            [
                Within::List(vec![None, Some(Newtype(value()))]),
                Within::Tuple(0, value()),
                Within::Struct { field: value() },
                Within::Value([(0, value())].into()),
                Within::Key([(value(), 0)].into()),
            ]
        }
        for old in all(|| Old { known: u128::MAX }) {
            assert_eq!(read_all(&write_own(Vec::new(), &old), 64), Ok(old));
        }
        let ends = ["extra`", "extra`", "field.extra`", "0.extra`", "keys"];
        for (new, end) in all(|| New { known: 1, extra: 2 }).iter().zip(ends) {
            let refused = read_all::<Within<Old>>(&write_own(Vec::new(), new), 64).unwrap_err();
            assert!(
                refused.starts_with("unknown field") && refused.ends_with(end),
                "{refused}"
            );
        }
    }

    #[test]
    fn any_byte_after_the_value_is_refused() {
        assert_eq!(read_all(&[7], 1), Ok(7_u8));
        for byte in 0..=u8::MAX {
            assert!(read_all::<u8>(&[7, byte], 1).is_err(), "{byte}");
        }
    }
}
