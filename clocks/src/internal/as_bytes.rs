//! Serde through a type's own encoding, so that reading applies the decoder's checks.
//!
//! The form is a sequence of bytes: an array of numbers in JSON, and the length followed by the
//! bytes in postcard. `serde_as_bytes!` implements both traits. Types with type parameters call the
//! two functions instead.

use alloc::vec::Vec;
use core::fmt::Display;

pub use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Writes an encoded value.
///
/// # Errors
///
/// Returns the serialiser's error.
pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    bytes.serialize(serializer)
}

/// Reads what [`serialize`] wrote, and decodes it.
///
/// # Errors
///
/// Fails if the input is not a sequence of bytes, or if `decode` refuses it.
pub fn deserialize<'de, D: Deserializer<'de>, T, E: Display>(
    deserializer: D,
    decode: impl FnOnce(Vec<u8>) -> Result<T, E>,
) -> Result<T, D::Error> {
    decode(Vec::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}
