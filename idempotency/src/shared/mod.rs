//! A key store for the threads of one process.
//!
//! [`SharedStore`] makes the same decisions as a [`KeyStore`](crate::KeyStore). In addition, an
//! attempt has a guard, [`Running`], and a duplicate can wait for the answer of the first request,
//! [`Waiting`].

mod claim;
mod error;
mod join;
mod options;
mod running;
mod shard;
mod store;
mod waiting;

#[cfg(all(test, loom))]
mod loom_tests;

pub use claim::{SharedClaim, SharedInDoubt};
pub use error::{SharedCompleteError, SharedStoreError};
pub use options::SharedOptions;
pub use running::{OnDrop, Running};
pub use store::SharedStore;
pub use waiting::{Joined, Waiting};
