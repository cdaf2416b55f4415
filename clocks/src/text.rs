//! Text forms of stamps, identities and vectors, for JSON.
//!
//! By default, a stamp or a random id is a JSON number above 2⁵³. JavaScript rounds such numbers,
//! so a stamp comes back from a browser as another one, and a vector conflicts with itself. A text
//! comes back unchanged. It can also be the key of a map, and texts of hybrid stamps sort like the
//! stamps.
//!
//! | type | text |
//! |---|---|
//! | [`HybridStamp`](crate::HybridStamp) and other [`PackedStamp`]s | `001700000000000+00007` |
//! | [`NodeStamp`] | `001700000000000+00007@n00000000000000000003` |
//! | `NodeId`, `Actor`, `Dot`, `LamportStamp` | `n3`, `n3.1`, `n3.1#7`, `7@n3` |
//! | `VersionVector` | `{n1.1: 4, n3.1: 7}` |
//! | `DotRange`, `CausalContext` | `n3.1: 5 to 7`, `{n3.1: 1 to 2, n3.1: 5 to 7}` |
//! | [`PrunedVector`], [`Retired`], [`MatrixClock`] | the canonical bytes in hexadecimal |
//!
//! Without serde, `to_string` and `parse` work for all but the last row. Types with your own values
//! have no text form: of a `DottedSet` or a `BroadcastMessage`, send the parts.
//!
//! Use this module with `#[serde(with = …)]` for a field, and [`AsText`] for the keys of a map, in
//! an `Option` or in a list. Both also read the default form, so old data stays readable. In binary
//! formats they write it, too.
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use quorate_clocks::text::AsText;
//! use quorate_clocks::{Actor, HybridStamp, Incarnation, NodeId};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Debug, Deserialize, PartialEq, Serialize)]
//! struct Document {
//!     #[serde(with = "quorate_clocks::text")]
//!     written: HybridStamp,
//!     edits: BTreeMap<AsText<Actor>, u32>,
//! }
//!
//! let ann = Actor::new(NodeId(3), Incarnation(1));
//! let document = Document {
//!     written: HybridStamp::new(1_700_000_000_000, 7).expect("it fits"),
//!     edits: BTreeMap::from([(AsText(ann), 12)]),
//! };
//! let json = r#"{"written":"001700000000000+00007","edits":{"n3.1":12}}"#;
//! assert_eq!(serde_json::to_string(&document)?, json);
//! assert_eq!(serde_json::from_str::<Document>(json)?, document);
//! // The default form.
//! let json = r#"{"written":111411200000000007,"edits":{"n3.1":12}}"#;
//! assert_eq!(serde_json::from_str::<Document>(json)?, document);
//! # Ok::<(), serde_json::Error>(())
//! ```

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::parse::{NODE_STAMP, number};
use crate::{MatrixClock, NodeStamp, PackedStamp, PrunedVector, Retired};

/// Writes a value as text. For `#[serde(with = "quorate_clocks::text")]`.
///
/// # Errors
///
/// Those of the serializer.
pub fn serialize<T: Text, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        serializer.collect_str(&Written(value))
    } else {
        value.serialize(serializer)
    }
}

/// Reads a value from its text or its default form. For `#[serde(with = "quorate_clocks::text")]`.
///
/// # Errors
///
/// Those of the deserializer, and one that names the expected form.
pub fn deserialize<'de, T: Text, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    if !deserializer.is_human_readable() {
        return T::deserialize(deserializer);
    }
    match Form::deserialize(deserializer)? {
        Form::Default(value) => Ok(value),
        Form::Text(text) => T::read(&text).ok_or_else(|| {
            D::Error::custom(format_args!("expected {}, found {text:?}", T::EXPECTED))
        }),
    }
}

/// A value that serde writes as text. For the keys of maps, and for values in an `Option` or a
/// list.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct AsText<T>(pub T);

impl<T: Text> Serialize for AsText<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, serializer)
    }
}

impl<'de, T: Text> Deserialize<'de> for AsText<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(Self)
    }
}

/// A type that has a text form.
pub trait Text: Serialize + for<'de> Deserialize<'de> {
    /// What a text should be, for errors.
    const EXPECTED: &'static str;
    /// Writes the text.
    #[allow(clippy::missing_errors_doc, reason = "those of the formatter")]
    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result;
    /// Reads the text. `None` if it is something else.
    fn read(text: &str) -> Option<Self>;
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "neither a text nor the default form of a stamp or actor, or of a vector"
)]
enum Form<T> {
    Text(String),
    Default(T),
}

struct Written<'a, T>(&'a T);

impl<T: Text> fmt::Display for Written<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.write(f)
    }
}

impl<const COUNTER_BITS: u32> Text for PackedStamp<COUNTER_BITS> {
    const EXPECTED: &'static str = "a hybrid stamp, such as 001700000000000+00007";

    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = digits(Self::MAX_MILLIS);
        let counter = digits(Self::MAX_COUNTER.into());
        write!(f, "{:0millis$}+{:0counter$}", self.millis(), self.counter())
    }

    fn read(text: &str) -> Option<Self> {
        // The default form of a stamp that is the key of a map.
        let number = number(text).map(Self::from_u64);
        number.or_else(|| text.parse().ok())
    }
}

impl<const COUNTER_BITS: u32> Text for NodeStamp<COUNTER_BITS> {
    const EXPECTED: &'static str = NODE_STAMP;

    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stamp.write(f)?;
        write!(f, "@n{:0width$}", self.node.0, width = digits(u64::MAX))
    }

    fn read(text: &str) -> Option<Self> {
        text.parse().ok()
    }
}

macro_rules! hexadecimal {
    ($($type:ident),*) => {$(
        impl Text for $type {
            const EXPECTED: &'static str = concat!("a ", stringify!($type), " in hexadecimal");

            fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.to_bytes().iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }

            fn read(text: &str) -> Option<Self> {
                Self::from_bytes(&bytes(text)?).ok()
            }
        }
    )*};
}

hexadecimal!(MatrixClock, PrunedVector, Retired);

fn bytes(hexadecimal: &str) -> Option<Vec<u8>> {
    let digit = |digit: Option<&u8>| char::from(*digit?).to_digit(16);
    let byte = |pair: &[u8]| Some((digit(pair.first())? * 16 + digit(pair.get(1))?) as u8);
    hexadecimal.as_bytes().chunks(2).map(byte).collect()
}

fn digits(largest: u64) -> usize {
    largest.ilog10() as usize + 1
}
