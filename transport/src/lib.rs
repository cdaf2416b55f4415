// The README links to files. These definitions come first, so the documentation links to items
// instead.
//! [`Machine`]: Machine
//! [`Transport`]: Transport
//! [`contract`]: mod@contract
//! [`bulk`]: mod@bulk
//! [`Faulty`]: Faulty
//! [`Recorded`]: Recorded
//! [`Counted`]: Counted
//! [`Wire`]: Wire
//! [`frame`]: mod@frame
//! [`hello`]: mod@hello
//! [`Backoff`]: Backoff
#![cfg_attr(
    feature = "std",
    doc = "[`Memory`]: Memory\n[`Mux`]: Mux\n[`Waiter`]: Waiter\n"
)]
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

mod backoff;
pub mod bulk;
pub mod contract;
pub mod counted;
pub mod faulty;
pub mod frame;
pub mod hello;
mod machine;
#[cfg(feature = "std")]
mod memory;
#[cfg(feature = "std")]
pub mod mux;
#[doc(hidden)]
pub mod phrases;
pub mod recorded;
#[doc(hidden)]
pub mod standalone;
mod transport;
mod trust;
#[cfg(feature = "std")]
mod waiter;
mod wire;
#[doc(hidden)]
pub mod wrap;

pub use backoff::Backoff;
pub use machine::{Machine, Receipt, Transmit, Write};
#[cfg(feature = "std")]
pub use memory::Memory;
pub use transport::{Guarantees, Lane, Received, Refused, Transport};
pub use trust::{TrustedNetwork, UnknownPort};
#[cfg(feature = "std")]
pub use waiter::Waiter;
#[doc(hidden)]
pub use wire::OLD_RELEASE_ADVICE;
pub use wire::{Wire, WireError};

#[doc(no_inline)]
pub use {
    bytes::{Bytes, BytesMut},
    quorate_clocks::{Instant, NodeId},
};

#[doc(no_inline)]
pub use counted::*;
#[doc(no_inline)]
pub use faulty::*;
#[doc(no_inline)]
pub use frame::*;
#[doc(no_inline)]
pub use hello::*;
#[cfg(feature = "std")]
#[doc(no_inline)]
pub use mux::*;
#[doc(no_inline)]
pub use recorded::*;
