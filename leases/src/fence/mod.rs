//! The protected resource: fences that refuse old holders.
//!
//! [`Fence`] is the basic one. The [`guide`] says which fence fits which storage, and what a fence
//! needs to work.

// The reference shows the methods in the order of these modules.
mod mark;

mod strict;

mod armed;

#[cfg(target_has_atomic = "64")]
mod atomic;
mod bytes;
mod durable;
mod fenced;
pub mod guide;
mod set;

pub use armed::{Armed, HasToken, NotArmed, Raised, ResourceId, WrongResource};
#[cfg(target_has_atomic = "64")]
pub use atomic::AtomicFence;
pub use bytes::FenceBytesError;
pub use durable::{DurableFence, DurableFenceError};
pub use fenced::{Fenced, UseError};
pub use mark::{Fence, Stale};
pub use set::{FenceSet, FenceSetError, FenceSetLimits};
pub use strict::{Operation, StrictError, StrictFence};
