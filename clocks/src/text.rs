//! Text forms of stamps and actors, for JSON.
//!
//! By default, a stamp is a JSON number above 2⁵³. JavaScript rounds such numbers, so most stamps
//! come back from a browser as another, often earlier stamp. A text comes back unchanged. It can
//! also be the key of a map, and texts sort like the stamps.
//!
//! | type | text |
//! |---|---|
//! | [`HybridStamp`](crate::HybridStamp) and other [`PackedStamp`]s | `001700000000000+00007` |
//! | [`NodeStamp`] | `001700000000000+00007@n00000000000000000003` |
//! | [`Actor`] | `n3.1`, in no special order |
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
use core::fmt;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Actor, Incarnation, NodeId, NodeStamp, PackedStamp};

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
    expecting = "neither a text nor the default form of a stamp or actor"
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
    const EXPECTED: &'static str = "a stamp and its node, such as 001700000000000+00007@n3";

    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stamp.write(f)?;
        write!(f, "@n{:0width$}", self.node.0, width = digits(u64::MAX))
    }

    fn read(text: &str) -> Option<Self> {
        let (stamp, node) = text.split_once("@n")?;
        Some(Self {
            stamp: stamp.parse().ok()?,
            node: NodeId(number(node)?),
        })
    }
}

impl Text for Actor {
    const EXPECTED: &'static str = "a node and its incarnation, such as n3.1";

    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }

    fn read(text: &str) -> Option<Self> {
        let (node, incarnation) = text.strip_prefix('n')?.split_once('.')?;
        let node = NodeId(number(node)?);
        Some(Self::new(node, Incarnation(number(incarnation)?)))
    }
}

fn digits(largest: u64) -> usize {
    largest.ilog10() as usize + 1
}

fn number(text: &str) -> Option<u64> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok())?
}
