// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: #when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
#![doc = include_str!("../LOST_WRITES.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod clock;
pub mod contract;
#[doc(hidden)]
pub mod driver;
mod error;
mod faulty;
mod fencing;
mod list;
#[doc(hidden)]
pub mod locks;
mod memory;
#[doc(hidden)]
pub mod rows;
mod settle;
mod store;

pub use clock::CellClock;
pub use error::{CellError, Source};
pub use faulty::{Faults, FaultyCells};
pub use fencing::Fencing;
pub use list::{ListCells, Page};
pub use memory::MemoryCells;
pub use settle::settle;
pub use store::{
    BoxFuture, CellStore, Entry, MAX_KEY_BYTES, Seen, Swap, SwapIn, Swapped, Version, WriteId,
    check_key,
};
