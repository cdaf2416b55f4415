// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: #when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## When a store loses writes
//!
//! A store that loses acknowledged writes returns to earlier values and versions. A lease can then
//! have two holders, and the work of a lost key runs again. **If that costs money, keep the key and
//! the fence in the database of your data, and in the same backup.** The guide
//! `docs/locks-and-keys.md` lists the events that lose writes in each store, and the guarantees
//! that remain. These are the details:
//!
//! - Two processes can hold a lease for one time to live after the old server's last acknowledged
//!   write. The fence of an SQL store still admits one after the other, if it is in the database
//!   and the backup of the data. That holds whatever the clocks show, because this fence also
//!   compares a random number of the grant.
//! - The old holder of a lease normally stops at its next renewal. After a restore of etcd or
//!   Kubernetes, versions repeat, so that renewal can instead overwrite the new grant.
//! - Fencing tokens still grow if the clock is past the lost tokens, and the request starts after
//!   the loss. A token is at least the time in microseconds: the store's, or else the caller's.
//! - If that clock is behind, tokens can repeat or go back. A fence that survived then refuses the
//!   rightful holder (`FenceError::Stale`) until the clock has caught up. A fence that compares
//!   only tokens can admit both holders.
//! - An attempt whose key is lost records its answer again, if it ends before a retry arrives. If
//!   only the answer is lost, the key is in doubt.
//! - Attempt tokens grow if the clock is past the lost ones.
//! - Work whose key is lost runs again, even while its first attempt still runs. Work in the key's
//!   transaction (`admit_in`, `record_result_in`, `record_in`) is still in the database once. The
//!   work and its key are lost together, and an attempt whose claim is lost cannot commit. A client
//!   that already has its answer does not learn of the loss.
//!
//! A change of leader loses nothing in `quorate serve`, nor does the failure of a minority of
//! `quorate-paxos-node`. For a change of leader in etcd or Kubernetes, Quorate relies on their own
//! promise to lose nothing.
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
