//! Serde through a type's own encoding, so that reading applies the decoder's checks.
//!
//! The form is a sequence of bytes: an array of numbers in JSON, and the length followed by the
//! bytes in postcard. `serde_as_bytes!` implements both traits. Types with type parameters call the
//! two functions instead.
//!
//! # Speed
//!
//! Serde passes a sequence byte by byte, and a byte string in one piece. Postcard encodes both
//! alike, so it gets a byte string. Every other format gets the sequence, because a byte string
//! would change what others can read:
//!
//! - MessagePack and CBOR have a type for it, which a reader of sequences refuses inside a tagged
//!   enum.
//! - The hashes that members compare, and stored fingerprints of requests, tell the two apart.
//!
//! Serde does not say whether a format tells them apart, so postcard is recognised by the name of
//! its type. If that name changes, only the speed is lost.

use alloc::vec::Vec;
use core::any::type_name;
use core::fmt::Display;

pub use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Writes an encoded value.
///
/// # Errors
///
/// Returns the serialiser's error.
pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    if is_postcard::<S>() {
        serializer.serialize_bytes(bytes)
    } else {
        bytes.serialize(serializer)
    }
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
    // From a stream, postcard reads a byte string into the caller's buffer, which may be too small.
    let bytes = if is_postcard::<D>() && type_name::<D>().contains("flavors::Slice") {
        <&[u8]>::deserialize(deserializer)?.to_vec()
    } else {
        Vec::deserialize(deserializer)?
    };
    decode(bytes).map_err(serde::de::Error::custom)
}

fn is_postcard<Format>() -> bool {
    type_name::<Format>().starts_with("&mut postcard::")
}
