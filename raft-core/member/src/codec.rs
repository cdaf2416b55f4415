//! MessagePack with the names of fields and variants. A positional format would misread a type whose parts were reordered.

use std::io::Cursor;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Appends `value` to `out`.
pub(crate) fn write(out: &mut Vec<u8>, value: &impl Serialize) -> Result<(), String> {
    rmp_serde::encode::write_named(out, value).map_err(|error| error.to_string())
}

/// Like [`write`], for the types of this crate, which cannot fail.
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
    let mut reader = rmp_serde::Deserializer::new(Cursor::new(bytes));
    reader.set_max_depth(max_depth);
    let mut unknown = None;
    let value = serde_ignored::deserialize(&mut reader, |path| {
        unknown.get_or_insert_with(|| format!("unknown field `{path}`"));
    });
    let value = value.map_err(|error| error.to_string())?;
    match (unknown, bytes.len() as u64 - reader.position()) {
        (Some(unknown), _) => Err(unknown),
        (None, 0) => Ok(value),
        (None, left) => Err(format!("{left} bytes follow the value")),
    }
}
