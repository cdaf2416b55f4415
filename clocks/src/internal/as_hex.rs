//! Serde for numbers of 128 bits, which fit neither a JSON value nor a tagged enum.

use alloc::format;
use alloc::string::String;

use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer, Serializer};

/// Writes 32 hexadecimal digits.
///
/// # Errors
///
/// Returns the serialiser's error.
pub fn serialize<S: Serializer>(number: &u128, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&format!("{number:032x}"))
}

/// Reads what [`serialize`] wrote.
///
/// # Errors
///
/// Refuses any other text, such as the shortened id from a log.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u128, D::Error> {
    let text = String::deserialize(deserializer)?;
    match u128::from_str_radix(&text, 16) {
        Ok(number) if text.len() == 32 && !text.starts_with('+') => Ok(number),
        _ => Err(Error::invalid_value(
            Unexpected::Str(&text),
            &"32 hexadecimal digits",
        )),
    }
}
