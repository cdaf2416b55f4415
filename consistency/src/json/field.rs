//! The fields of an operation or an answer in JSON, for `#[serde(with = "field")]`.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use quorate_session::base64url;
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Expected;

/// A type that has its own form in JSON.
pub(crate) trait Field: Sized {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
}

pub(crate) fn serialize<T: Field, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    value.write(to)
}

pub(crate) fn deserialize<'de, T: Field, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::read(from)
}

/// Makes a [`Field`] a part of other values.
pub(super) struct Read<T>(pub(super) T);

struct Written<'a, T>(&'a T);

impl<'de, T: Field> Deserialize<'de> for Read<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::read(deserializer).map(Self)
    }
}

impl<T: Field> Serialize for Written<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.write(serializer)
    }
}

impl Field for bool {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.serialize(serializer)
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize(deserializer)
    }
}

/// From here on, a floating-point number may have lost digits.
const INEXACT: f64 = 9_007_199_254_740_992.0;

/// Integers. Some programs write the integer 1 as 1.0.
macro_rules! integer {
    ($($type:ident $deserialize:ident)*) => {$(
        impl Field for $type {
            fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                self.serialize(serializer)
            }

            fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                struct Number;

                impl Visitor<'_> for Number {
                    type Value = $type;

                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str(stringify!($type))
                    }

                    fn visit_u64<E: Error>(self, number: u64) -> Result<$type, E> {
                        let invalid = |_| E::invalid_value(Unexpected::Unsigned(number), &self);
                        number.try_into().map_err(invalid)
                    }

                    fn visit_i64<E: Error>(self, number: i64) -> Result<$type, E> {
                        let invalid = |_| E::invalid_value(Unexpected::Signed(number), &self);
                        number.try_into().map_err(invalid)
                    }

                    fn visit_f64<E: Error>(self, number: f64) -> Result<$type, E> {
                        let is_whole = number % 1.0 == 0.0;
                        if !is_whole {
                            return Err(E::invalid_type(Unexpected::Float(number), &self));
                        }
                        if number.abs() >= INEXACT {
                            return Err(E::custom(format_args!(
                                "{number} may be rounded; write it without a point or exponent"
                            )));
                        }
                        self.visit_i64(number as i64)
                    }
                }

                deserializer.$deserialize(Number)
            }
        }
    )*};
}

integer!(i64 deserialize_i64 u64 deserialize_u64);

/// `null` for `None`.
impl<T: Field> Field for Option<T> {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_ref().map(Written).serialize(serializer)
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Option::<Read<T>>::deserialize(deserializer)?.map(|value| value.0))
    }
}

/// An array without duplicates.
impl Field for BTreeSet<Bytes> {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter().map(Written))
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let values = Vec::<Read<Bytes>>::deserialize(deserializer)?;
        let count = values.len();
        let set: Self = values.into_iter().map(|value| value.0).collect();
        if set.len() < count {
            return Err(D::Error::custom(
                "\"values\" has a value twice, but a set holds each value once",
            ));
        }
        Ok(set)
    }
}

/// `"absent"`, `"present"`, `{"value":V}` or `{"revision":N}`.
impl Field for Expected {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ExpectedForm::serialize(self, serializer)
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        ExpectedForm::deserialize(deserializer)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(remote = "Expected", rename_all = "lowercase")]
enum ExpectedForm {
    Absent,
    Present,
    Value(#[serde(with = "self")] Bytes),
    Revision(#[serde(with = "self")] u64),
}

/// The only field of an object that holds bytes.
const BASE64URL: &str = "base64url";

/// A string when the bytes are UTF-8, else `{"base64url":"..."}`. A number is read as its decimal
/// text.
impl Field for Bytes {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Ok(text) = core::str::from_utf8(self) {
            return serializer.serialize_str(text);
        }
        let mut text = String::new();
        base64url::encode(self, &mut text);
        let mut map = serializer.serialize_map(Some(1))?;
        map.serialize_entry(BASE64URL, &text)?;
        map.end()
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BytesVisitor)
    }
}

pub(super) struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "a string, a number, or {{\"{BASE64URL}\":\"...\"}} for bytes that are not UTF-8"
        )
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(text.as_bytes()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Bytes, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Bytes, E> {
        self.visit_str(&number.to_string())
    }

    /// The parser also passes integers of more than 64 bits here, after it has rounded them.
    fn visit_f64<E: Error>(self, number: f64) -> Result<Bytes, E> {
        if number.abs() >= INEXACT {
            return Err(E::custom(format_args!(
                "{number:e} may be rounded; write it as a string, or as an integer of at most 64 \
                 bits"
            )));
        }
        // Adding zero turns -0 into 0. A whole number is printed without a point.
        self.visit_str(&(number + 0.0).to_string())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Bytes, A::Error> {
        let Some((key, text)) = map.next_entry::<String, String>()? else {
            return Err(A::Error::missing_field(BASE64URL));
        };
        if key != BASE64URL {
            return Err(A::Error::unknown_field(&key, &[BASE64URL]));
        }
        if map.next_key::<String>()?.is_some() {
            return Err(A::Error::custom(
                "an object with \"base64url\" has no other fields",
            ));
        }
        let bytes = base64url::decode(&text).map_err(|position| {
            A::Error::custom(format_args!(
                "\"base64url\" is wrong at character {position}; use the URL-safe alphabet \
                 without padding"
            ))
        })?;
        Ok(Bytes::from(bytes))
    }
}
