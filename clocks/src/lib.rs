// These definitions precede those of the README, whose links lead to files.
#![cfg_attr(
    all(feature = "system-clock", target_has_atomic = "64"),
    doc = "[`NodeClock`]: NodeClock"
)]
#![cfg_attr(
    not(all(feature = "system-clock", target_has_atomic = "64")),
    doc = "[`NodeClock`]: #features"
)]
//!
#![doc = include_str!("../README.md")]
//!
//! # Which clock to use
//!
//! | To | Use | It cannot |
//! |---|---|---|
//! | order the events of all machines, close to wall time | [`NodeClock`]; [`HybridClock`] or [`AtomicHybridClock`] if you pass the time | find conflicts |
//! | do that across crashes | [`DurableHybridClock`], [`AtomicDurableHybridClock`] | start without a disk |
//! | order events without wall clocks | [`LamportClock`] | find conflicts, or say when an event happened |
//! | tell a newer version from a conflict | [`VersionVector`], [`VectorClock`] | stay small with thousands of writers |
//! | store the concurrent values of a key | [`DottedSet`] | merge the values |
//! | find conflicts while members come and go without names | [`TreeStamp`] | survive a copied id |
//! | find conflicts with stamps of a fixed size | [`BloomClock`] | be sure of an order |
//! | find out which events everybody has seen, to forget them | [`MatrixClock`], [`Retired`] for version vectors | continue while a member is silent |
//! | deliver messages after their causes | [`CausalBroadcast`] | order concurrent messages |
//! | know the time and its possible error | [`IntervalClock`], [`TimeSynchroniser`] to synchronise it | order events that are closer than the error |
//! | order events even without messages between them | [`CommitWait`] | answer faster than twice the error |
//! | detect wall clocks that jump, and duplicate node ids | [`ClockWatch`] | repair them |
//! | measure time and set timeouts on one machine | [`Instant`] | be compared with those of other machines |
//! | expire leases and idempotency keys alike on all replicas of a log | [`LogClock`] | count the time without a leader |
//! | show a date to people | [`WallTime`] | order events |
//! | keep many deadlines | [`TimingWheel`] | |
//! | store stamps in JSON or SQL | [`PackedStamp`](PackedStamp#in-json) | |
//! | test code that reads clocks | [`ManualClock`], [`LyingClocks`] | |
//!
//! [`SystemClock`] and [`NodeClock`] read the machine's clocks. All others are told the time, so
//! tests and simulations run the same code as production.
//!
//! # Features
//!
//! - `std` (default): conversions between [`WallTime`] and [`std::time::SystemTime`]. Without it,
//!   the crate is `no_std`.
//! - `alloc` (enabled by `std`): everything that needs a heap. Without it, there are hybrid,
//!   Lamport, Bloom and interval clocks.
//! - `system-clock`: [`SystemClock`] and [`NodeClock`].
//! - `serde`: `Serialize` and `Deserialize` for stamps, identities, messages and the states that
//!   you save. For JSON that a browser reads, use the module `text`.
//!
#![cfg_attr(feature = "system-clock", doc = "[`SystemClock`]: SystemClock")]
#![cfg_attr(not(feature = "system-clock"), doc = "[`SystemClock`]: #features")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

#[cfg(feature = "alloc")]
extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

pub mod bloom;
#[cfg(feature = "alloc")]
pub mod broadcast;
#[doc(hidden)]
pub mod codec;
pub mod hybrid;
mod identity;
mod instant;
#[doc(hidden)]
pub mod internal;
pub mod interval;
pub mod lamport;
mod log_clock;
#[cfg(feature = "alloc")]
pub mod lying;
mod manual;
#[cfg(feature = "alloc")]
pub mod matrix;
mod parse;
#[cfg(feature = "alloc")]
pub mod pruning;
pub mod random;
mod relation;
#[cfg(feature = "alloc")]
mod small;
#[cfg(target_has_atomic = "64")]
mod sync;
#[cfg(feature = "alloc")]
pub mod synchroniser;
#[cfg(feature = "system-clock")]
mod system;
#[cfg(all(feature = "alloc", feature = "serde"))]
pub mod text;
#[cfg(feature = "alloc")]
pub mod tree;
#[cfg(feature = "alloc")]
pub mod vector;
mod wall;
pub mod watch;
#[cfg(feature = "alloc")]
pub mod wheel;
#[cfg(feature = "alloc")]
mod wire;

#[cfg(target_has_atomic = "64")]
#[doc(inline)]
pub use hybrid::AtomicHybridClock;
#[cfg(all(feature = "system-clock", target_has_atomic = "64"))]
#[cfg(not(all(test, loom)))]
#[doc(inline)]
pub use hybrid::NodeClock;
#[doc(inline)]
pub use hybrid::{HybridClock, HybridStamp, NodeStamp};
pub use identity::{Actor, Incarnation, NodeId};
pub use instant::Instant;
#[doc(inline)]
pub use lamport::LamportClock;
pub use log_clock::{Expiring, LogClock};
pub use manual::ManualClock;
pub use parse::ParseTextError;
pub use relation::{Causality, Relation};
#[cfg(feature = "system-clock")]
pub use system::SystemClock;
#[cfg(feature = "alloc")]
#[doc(inline)]
pub use vector::VersionVector;
pub use wall::WallTime;
#[cfg(feature = "alloc")]
pub use wire::DecodeError;

#[doc(no_inline)]
pub use {bloom::*, hybrid::*, interval::*, lamport::*, random::*, watch::*};
#[cfg(feature = "alloc")]
#[doc(no_inline)]
pub use {
    broadcast::*, lying::*, matrix::*, pruning::*, synchroniser::*, tree::*, vector::*, wheel::*,
};
