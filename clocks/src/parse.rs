//! Reads identities, stamps and vectors from the texts that `Display` writes.

use core::str::FromStr;

use crate::{Actor, Incarnation, LamportStamp, NodeId, NodeStamp};
#[cfg(feature = "alloc")]
use crate::{CausalContext, Dot, DotRange, VersionVector};

/// A text is not in the form that `Display` writes for the type.
///
/// ```
/// let refused = "3.1".parse::<quorate_clocks::Actor>().unwrap_err();
/// assert_eq!(refused.to_string(), "expected a node and its incarnation, such as n3.1");
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("expected {0}")]
pub struct ParseTextError(&'static str);

/// Implements `FromStr` and `Text` for a type whose text form is that of `Display`.
macro_rules! parse {
    ($type:ty, $expected:literal, $read:expr) => {
        impl FromStr for $type {
            type Err = ParseTextError;

            fn from_str(text: &str) -> Result<Self, ParseTextError> {
                let read: fn(&str) -> Option<Self> = $read;
                read(text).ok_or(ParseTextError($expected))
            }
        }

        #[cfg(all(feature = "alloc", feature = "serde"))]
        impl crate::text::Text for $type {
            const EXPECTED: &'static str = $expected;

            fn write(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                write!(f, "{self}")
            }

            fn read(text: &str) -> Option<Self> {
                text.parse().ok()
            }
        }
    };
}

// A bare number is the default form of a node that is the key of a map.
parse!(NodeId, "a node, such as n3 or 3", |text| {
    number(text.strip_prefix('n').unwrap_or(text)).map(Self)
});

parse!(Actor, "a node and its incarnation, such as n3.1", |text| {
    let (node, incarnation) = text.strip_prefix('n')?.split_once('.')?;
    let node = NodeId(number(node)?);
    Some(Self::new(node, Incarnation(number(incarnation)?)))
});

parse!(LamportStamp, "a count and a node, such as 7@n3", |text| {
    let (time, node) = text.split_once("@n")?;
    let time = number(time)?;
    let node = NodeId(number(node)?);
    Some(Self { time, node })
});

#[cfg(feature = "alloc")]
parse!(Dot, "an event, such as n3.1#7", |text| dot(text, "#"));

#[cfg(feature = "alloc")]
parse!(DotRange, "events, such as n3.1: 5 to 7", |text| {
    let (first, last) = text.split_once(" to ")?;
    let first = dot(first, ": ")?;
    Self::new(first.actor, first.counter, number(last)?)
});

#[cfg(feature = "alloc")]
parse!(
    VersionVector,
    "a version vector with ascending actors, such as {n1.1: 4, n3.1: 7}",
    |text| list(text, |all: &mut Self, it| all.append(dot(it, ": ")?).ok())
);

#[cfg(feature = "alloc")]
parse!(
    CausalContext,
    "ascending runs of events, such as {n3.1: 1 to 2, n3.1: 5 to 7}",
    |text| list(text, |all: &mut Self, it| all.append(it.parse().ok()?).ok())
);

pub(crate) const NODE_STAMP: &str = "a stamp and its node, such as 001700000000000+00007@n3";

impl<const COUNTER_BITS: u32> FromStr for NodeStamp<COUNTER_BITS> {
    type Err = ParseTextError;

    fn from_str(text: &str) -> Result<Self, ParseTextError> {
        let error = ParseTextError(NODE_STAMP);
        let (stamp, node) = text.split_once("@n").ok_or(error)?;
        Ok(Self {
            stamp: stamp.parse().map_err(|_| error)?,
            node: NodeId(number(node).ok_or(error)?),
        })
    }
}

/// Reads digits. Unlike `parse`, it refuses a sign.
pub(crate) fn number(text: &str) -> Option<u64> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok())?
}

#[cfg(feature = "alloc")]
fn dot(text: &str, separator: &str) -> Option<Dot> {
    let (actor, counter) = text.split_once(separator)?;
    let counter = number(counter).filter(|counter| *counter > 0)?;
    Some(Dot::new(actor.parse().ok()?, counter))
}

/// Reads `{a, b}`.
#[cfg(feature = "alloc")]
fn list<T: Default>(text: &str, append: fn(&mut T, &str) -> Option<()>) -> Option<T> {
    let mut all = T::default();
    let items = text.strip_prefix('{')?.strip_suffix('}')?;
    for item in items.split_terminator(", ") {
        append(&mut all, item)?;
    }
    Some(all)
}
