//! Runs a retried request once, and gives every retry the same answer.
//!
//! A client that gets no answer cannot know whether its request ran. If it sends the request again,
//! the customer may be charged twice. So the client gives each request a key and repeats the key in
//! every retry, and the server looks it up here before it does the work.
//!
//! ```
//! use bytes::Bytes;
//! use quorate_clocks::SystemClock;
//! use quorate_idempotency::{Claim, Class, Fingerprint, Key, KeyStore, Limits, Request};
//!
//! let clock = SystemClock::new();
//! let mut store = KeyStore::new(Limits::default());
//! let mut charges = 0;
//!
//! let mut pay = |order: &str, body: &[u8]| -> Result<Bytes, Box<dyn std::error::Error>> {
//!     let key = Key::new("tenant-7", order)?;
//!     let request = Request::new(&key, Fingerprint::of([("body", body)]));
//!     match store.claim(clock.now(), request)? {
//!         Claim::Run(attempt) => {
//!             charges += 1; // the work
//!             let response = Bytes::from(format!("receipt {charges}"));
//!             store.complete(clock.now(), &key, attempt.token, Class::Success, response.clone())?;
//!             Ok(response)
//!         }
//!         Claim::Replay(response) => Ok(response),
//!         other => Err(format!("{other:?}").into()), // for example, the first request still runs
//!     }
//! };
//! assert_eq!(pay("order-4711", b"900 EUR")?, "receipt 1");
//! assert_eq!(pay("order-4711", b"900 EUR")?, "receipt 1"); // a retry
//! assert_eq!(charges, 1);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `SystemClock` needs the feature `system-clock` of `quorate-clocks`.
//!
//! | To | Use |
//! |---|---|
//! | protect the routes of an HTTP or gRPC server | the tower layer of `quorate-idempotency-http` |
//! | recognise retries by a key, in memory or in a row of a database | [`KeyStore`] |
//! | do that on several threads, and let a duplicate wait for the answer | `SharedStore` (feature `shared`) |
//! | recognise retries of clients that number their requests | [`ClientSessions`] |
//! | drop duplicates among the messages of a peer | [`SequenceWindow`] |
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
//! # Limits
//!
//! * The crate does no I/O. A store that lives in one process forgets everything when the process
//!   ends, and a retry then runs again. To survive that, apply the calls from a replicated log, or
//!   write [snapshots](KeyStore::snapshot) in the same transaction as the work.
//! * If an attempt crashes after its work and before [`complete`](KeyStore::complete), nobody can
//!   know whether the work is done. The next request gets [`Claim::TakeOver`].
//! * The store forgets a key after the time in [`Policy::success`], 24 hours by default. Clients
//!   must stop retrying before that. Keys that carry their creation time, such as UUIDs of version
//!   7, do not have this limit: see [`Request::aged`].
//!
//! Without the default feature `std` the crate is `no_std`.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

pub mod clock;
pub mod fingerprint;
mod index;
pub mod key;
mod pages;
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
pub use clock::*;
#[doc(no_inline)]
pub use fingerprint::*;
#[doc(no_inline)]
pub use key::*;
#[doc(no_inline)]
pub use quorate_clocks::{Instant, WallTime};
#[doc(no_inline)]
pub use session::*;
#[cfg(feature = "shared")]
#[doc(no_inline)]
pub use shared::*;
#[doc(no_inline)]
pub use store::*;
#[doc(no_inline)]
pub use window::*;
