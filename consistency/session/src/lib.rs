#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

#[cfg(test)]
extern crate std;

extern crate alloc;

#[cfg(feature = "serde")]
mod as_text;
// Shared with `quorate-consistency`. It can change in any version.
#[doc(hidden)]
pub mod base64url;
pub mod choose;
mod guarantee;
mod level;
pub mod session;

pub use guarantee::Guarantee;
pub use level::{Level, LevelParseError};
#[doc(no_inline)]
pub use quorate_clocks::{Actor, Dot, DotRange, Incarnation, Instant, NodeId, VersionVector};
