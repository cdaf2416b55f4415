#![doc = include_str!("../README.md")]
//!
//! # Which type to use
//!
//! | To | Use |
//! |---|---|
//! | recognise retries by a key, in memory or in a row of a database | [`KeyStore`] |
//! | do that on several threads, and let a duplicate wait for the answer | `SharedStore` (feature `shared`) |
//! | recognise retries of clients that number their requests | [`ClientSessions`] |
//! | drop duplicates among the messages of a peer | [`SequenceWindow`] |
//! | continue the time after a restart, or on a new leader | [`KeyClock`], [`LogClock`] |
//! | read the header `Idempotency-Key` | [`Key::parse_headers`] |
//! | notice that a client uses one key for two requests | [`Fingerprint`] |
//! | choose which outcomes are replayed, and how long | [`Policy`] |
//! | make another service, such as a bank, act once | [`Key::downstream`] |
//! | continue after a crash in the middle of the work | [`KeyStore::step`] |
//! | keep each key in a row of a database | [`KeyStore::snapshot_without_settings`] |
//! | know when such a row may be deleted | [`KeyStore::keep_until`] |
//!
//! The module [`store`] explains what happens after a crash, how long keys are kept, and how to
//! choose the settings.
//!
//! # Features
//!
//! - `std` (default): keys are hashed with a secret from the operating system.
//! - `shared`: `SharedStore`.
//! - `system-clock`: re-exports `SystemClock`.
//! - `serde`: `Serialize` and `Deserialize` for requests, answers, refusals, settings, stores,
//!   sessions and windows, also without `std`. The last three use their versioned bytes.
//!   [`Request`] borrows its key, so read it as `OwnedRequest`. [`KeyClock`] holds a process's
//!   monotonic time, and has no serde.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

pub mod clock;
mod context;
pub mod fingerprint;
mod index;
pub mod key;
mod pages;
#[cfg(feature = "serde")]
mod serde_forms;
pub mod session;
#[cfg(feature = "shared")]
pub mod shared;
pub mod store;
#[cfg(feature = "shared")]
mod sync;
pub mod window;

#[doc(inline)]
pub use clock::KeyClock;
#[doc(inline)]
pub use fingerprint::Fingerprint;
#[doc(inline)]
pub use key::Key;
#[doc(inline)]
pub use session::ClientSessions;
#[cfg(feature = "shared")]
#[doc(inline)]
pub use shared::SharedStore;
#[doc(inline)]
pub use store::{Claim, Class, KeyStore, Limits, Policy, Request};
#[doc(inline)]
pub use window::SequenceWindow;

#[doc(no_inline)]
pub use bytes::Bytes;
#[doc(no_inline)]
pub use fingerprint::*;
#[doc(no_inline)]
pub use key::*;
#[cfg(feature = "system-clock")]
#[doc(no_inline)]
pub use quorate_clocks::SystemClock;
#[doc(no_inline)]
pub use quorate_clocks::{Instant, LogClock, WallTime};
#[doc(no_inline)]
pub use session::*;
#[cfg(feature = "shared")]
#[doc(no_inline)]
pub use shared::*;
#[doc(no_inline)]
pub use store::*;
#[doc(no_inline)]
pub use window::*;
