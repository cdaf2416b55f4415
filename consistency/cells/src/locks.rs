//! Limits how long a transaction waits for another one that creates the same cell. For the
//! adapters of PostgreSQL and MySQL.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::internal::lock;

use crate::{CellError, Swap, Swapped};

/// Long enough for a healthy transaction to commit.
const LONG_WAIT: Duration = Duration::from_secs(2);
/// Short enough that the retries of many locked keys leave connections for other keys.
pub const SHORT_WAIT: Duration = Duration::from_millis(25);
/// A key that is forgotten costs one more long wait.
const MAX_KEYS: usize = 1_024;

/// The keys whose latest write found them locked. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct LockedKeys(Arc<Mutex<BTreeSet<Bytes>>>);

impl LockedKeys {
    /// How long `swap` may wait for its cell.
    pub fn wait_for(&self, swap: &Swap) -> Duration {
        if lock(&self.0).contains(&swap.key) {
            SHORT_WAIT
        } else {
            LONG_WAIT
        }
    }

    /// Remembers whether `swap` found its cell locked.
    pub fn note(&self, swap: &Swap, answer: &Result<Swapped, CellError>) {
        let mut keys = lock(&self.0);
        keys.remove(&swap.key);
        if answer.as_ref().is_err_and(CellError::is_locked) {
            if keys.len() == MAX_KEYS {
                keys.pop_first();
            }
            keys.insert(swap.key.clone());
        }
    }
}
