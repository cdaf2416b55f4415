#![doc = include_str!("../README.md")]
//!
//! # Which type to use
//!
//! | to | use |
//! |---|---|
//! | grant leases, with queues, sharing and sessions | [`LeaseTable`] |
//! | restart or replicate the lock service | [`LeaseClock`], [`LogClock`] |
//! | keep a lease, and know until when you may act | [`LeaseHolder`], configured by [`HolderConfig`] |
//! | check in any thread whether the lease is still held | [`LeaseFlag`] |
//! | compute a safe deadline in a loop of your own | [`SafeUntil`] |
//! | take over a lease that is only a record in a database | [`Observer`] |
//! | protect data | [`Fence`]; [`fencing`] has recipes for SQL, object stores and logs |
//! | protect data from several threads, without a lock | [`AtomicFence`] |
//! | protect many things by name | [`FenceSet`] |
//! | let the compiler check that a new holder raises the fence first | [`Armed`], [`Fenced`] |
//! | elect a leader | [`Candidate`] |
//! | find the current leader | [`LeaderView`] |
//!
//! # Features
//!
//! - `std` (default): names are hashed with a secret from the operating system. Without it, set a
//!   secret with [`LeaseTable::with_hash_secret`].
//! - `system-clock`: re-exports `SystemClock`.
//! - `serde`: `Serialize` and `Deserialize` for requests, answers, refusals, settings, tables and
//!   fences, also without `std`. Tables and fences use their versioned bytes, and request numbers
//!   of 128 bits are decimal text. [`Acquire`] and [`Lease`] borrow, so read them as `OwnedAcquire`
//!   and `OwnedLease`. For an atomic or a durable fence, save its [`Fence`]. Clocks, holders and
//!   deadlines hold a process's monotonic time, and have no serde.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

extern crate alloc;
#[cfg(any(test, feature = "std"))]
extern crate std;

pub mod election;
pub mod fence;
pub mod holder;
#[cfg(feature = "serde")]
mod serde_forms;
#[cfg(target_has_atomic = "64")]
mod sync;
pub mod table;

#[doc(inline)]
pub use election::{Candidate, LeaderView};
#[cfg(target_has_atomic = "64")]
#[doc(inline)]
pub use fence::AtomicFence;
#[doc(inline)]
pub use fence::{Fence, FenceSet, guide as fencing};
#[cfg(target_has_atomic = "64")]
#[doc(inline)]
pub use holder::LeaseFlag;
#[doc(inline)]
pub use holder::{HolderConfig, LeaseHolder, SafeUntil};
#[doc(inline)]
pub use table::{FencingToken, Grant, LeaseTable, Limits};

#[doc(no_inline)]
pub use election::*;
#[doc(no_inline)]
pub use fence::*;
#[doc(no_inline)]
pub use holder::*;
#[cfg(feature = "system-clock")]
#[doc(no_inline)]
pub use quorate_clocks::SystemClock;
#[cfg(all(feature = "std", any(unix, windows)))]
#[doc(no_inline)]
pub use quorate_clocks::random_seed;
#[doc(no_inline)]
pub use quorate_clocks::{Incarnation, Instant, LogClock};
#[doc(no_inline)]
pub use table::*;
