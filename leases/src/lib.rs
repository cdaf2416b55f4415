//! Locks that expire when their holder dies, and fences that stop a holder that comes back too
//! late.
//!
//! A worker takes a lock, checks that it still holds it, and is about to write. Then it is paused:
//! by a garbage collection, a page fault, or a suspended virtual machine. The lock service cannot
//! tell a paused worker from a dead one, so it gives the lock to another. When the first worker
//! wakes up, it overwrites the work of its successor. No timeout and no check in the worker can
//! prevent that, because the pause may come after the check.
//!
//! A **fence** at the storage prevents it. Every lease has a [`FencingToken`], which is larger than
//! all tokens before. Each write carries its token, and the fence refuses tokens that are older
//! than one it has seen:
//!
//! ```
//! use core::time::Duration;
//! use quorate_leases::{Fence, Instant, LeaseTable, Limits};
//!
//! let mut table = LeaseTable::new(Limits::default()); // in the lock service
//! let mut fence = Fence::new(); // in the storage
//! let ttl = Duration::from_secs(10);
//!
//! let ann = table.acquire(Instant::from_millis(0), "accounts", "ann", ttl)?;
//! // Ann is paused. Her lease expires, and Bob gets the next one.
//! let bob = table.acquire(Instant::from_millis(11_000), "accounts", "bob", ttl)?;
//! fence.raise(bob.token)?; // before Bob reads or writes
//! assert!(fence.check_and_raise(ann.token).is_err(), "Ann's write comes too late");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | to | use |
//! |---|---|
//! | lock something in the database that you already run | `quorate-leases-tokio` |
//! | grant leases, with queues, sharing and sessions | [`LeaseTable`] |
//! | replicate the lock service | [`LeaseTable`] and [`LeaseClock`] |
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
//! # Limits
//!
//! - A lease alone does not keep two holders apart, only a fence does. What cannot be checked where
//!   it happens, such as sending a mail, cannot be fenced.
//! - Fences need no clock. Leases need clocks whose speed is wrong by at most a known bound:
//!   [`Drift`] says how to choose it. The clocks need not show the same time.
//! - Every call takes the time as an [`Instant`]. Use a clock that never jumps and that counts the
//!   time in which the machine sleeps, such as `SystemClock` of `quorate-clocks`.
//! - The crate does no I/O, reads no clock, starts no thread, and is `no_std`. Atomic types need
//!   64-bit atomics.
//!
//! # Features
//!
//! - `std` (default): names are hashed with a secret from the operating system. Without it, set a
//!   secret with [`LeaseTable::with_hash_secret`].
//! - `serde`: `Serialize` and `Deserialize` for [`FencingToken`].
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

extern crate alloc;
#[cfg(any(test, feature = "std"))]
extern crate std;

/// Runs the examples of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

pub mod election;
pub mod fence;
pub mod holder;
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
#[doc(no_inline)]
pub use quorate_clocks::{Incarnation, Instant};
#[doc(no_inline)]
pub use table::*;
