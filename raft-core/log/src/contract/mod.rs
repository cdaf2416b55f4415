//! A test kit: does your [`LogStore`] keep its [rules](LogStore#rules)?
//!
//! | check | what it does | rules |
//! |---|---|---|
//! | [`check`] | makes random calls, and opens the store again without a sync | 1 to 4, 6, 7, 10 |
//! | [`check_kills`] | kills a process that writes | 1, 2, 9 |
//! | [`check_failures`] | lets the disk fail, if your tests can do that | 5 |
//!
//! For more cases, repeat them with other seeds. No check damages files (rule 8).
//!
//! ```
//! use quorate_raft_log::{Log, LogOptions, contract};
//!
//! let directory = tempfile::tempdir()?;
//! contract::check(1, || {
//!     Log::open(directory.path(), LogOptions::default()).map(|(log, _)| log)
//! })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod content;
mod history;
mod kills;
mod step;

use std::path::PathBuf;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_core::Membership;
use thiserror::Error;

use crate::{LogStore, StoreError};
use content::Content;
use history::History;

pub use kills::check_kills;

/// The number of calls of [`check`].
const STEPS: usize = 400;

/// How often [`check_failures`] lets the disk fail.
const FAILURES: usize = 20;

/// Makes 400 random calls that a node could make, and compares the store with a model after each.
/// Often drops the store, with or without a sync, and opens it again.
///
/// `open` opens the same store each time, which is new at first. If it is on a simulated disk,
/// `open` can lose what is not synced.
///
/// # Errors
///
/// The first violation. The same seed finds it again.
pub fn check<S, E>(seed: u64, open: impl FnMut() -> Result<S, E>) -> Result<(), Violation>
where
    S: LogStore,
    E: Into<StoreError>,
{
    let mut random = SplitMix64::new(seed);
    let mut open = opener(open);
    let mut history = begin(&mut open()?)?;
    let mut store = open()?;
    for _ in 0..STEPS {
        history.advance(&mut store, &mut random)?;
        history.check(&mut store, &mut random)?;
        // A lost write is noticed only until another one replaces it.
        let odds = if history.is_synced() { 2 } else { 16 };
        if random.one_in(odds) {
            drop(store);
            store = open()?;
            history.reopened(&mut store)?;
        }
    }
    Ok(())
}

/// Like [`check`], on a disk that fails. `fail(true)` lets all writes to the disk fail, and
/// `fail(false)` lets them succeed again.
///
/// After a failure, no sync may succeed until the store is opened again, although the disk works.
///
/// # Errors
///
/// The first violation. The same seed finds it again.
pub fn check_failures<S, E>(
    seed: u64,
    open: impl FnMut() -> Result<S, E>,
    mut fail: impl FnMut(bool),
) -> Result<(), Violation>
where
    S: LogStore,
    E: Into<StoreError>,
{
    let mut random = SplitMix64::new(seed);
    let mut open = opener(open);
    let mut history = begin(&mut open()?)?;
    for _ in 0..FAILURES {
        let mut store = open()?;
        history.reopened(&mut store)?;
        for _ in 0..random.below(20) {
            history.advance(&mut store, &mut random)?;
        }
        fail(true);
        let failed = (0..STEPS).any(|_| history.advance(&mut store, &mut random).is_err());
        fail(false);
        if !failed {
            return Err(Violation::NeverFailed);
        }
        loop {
            let step = history.begin(&mut random);
            match step.run(&mut store) {
                Ok(()) if step.syncs() => {
                    let what = "a sync succeeded after an earlier call had failed";
                    return Err(history.broken(5, what.to_owned()));
                }
                Err(_) if step.syncs() => break,
                _ => {}
            }
        }
    }
    Ok(())
}

/// How a store breaks the contract.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Violation {
    /// The store breaks one of the [rules](LogStore#rules).
    #[error("step {step} breaks rule {rule} of LogStore: {what}")]
    Rule { rule: u32, step: u64, what: String },
    /// A legal call failed.
    #[error("step {step}: {call} failed, although it is legal: {error}")]
    Failed {
        step: u64,
        call: String,
        error: String,
    },
    /// The store could not be opened.
    #[error("the store could not be opened: {error}")]
    NotOpened { error: String },
    /// In [`check_failures`], no call failed after `fail(true)`.
    #[error("{STEPS} calls succeeded after `fail(true)`. Let all writes to the disk fail then")]
    NeverFailed,
    /// [`check_kills`] could not run this program as another process.
    #[error("{what}")]
    NoProcess { what: String },
    /// A violation that [`check_kills`] has found. The files of the store stay in the directory.
    #[error("{violation}. The store is in {}", directory.display())]
    Killed {
        directory: PathBuf,
        violation: Box<Self>,
    },
}

fn opener<S, E>(mut open: impl FnMut() -> Result<S, E>) -> impl FnMut() -> Result<S, Violation>
where
    E: Into<StoreError>,
{
    move || {
        open().map_err(|error| Violation::NotOpened {
            error: error.into().to_string(),
        })
    }
}

/// Claims a new store for a member, as a node does before it writes anything.
fn begin(store: &mut dyn LogStore) -> Result<History, Violation> {
    let failed = |call: &str, error: String| Violation::Failed {
        step: 0,
        call: call.to_owned(),
        error,
    };
    let claimed = store.claim(NodeId(1), &Membership::default());
    claimed.map_err(|error| failed("claiming a new store", error.to_string()))?;
    let content = Content::read(store);
    let content = content.map_err(|error| failed("reading a new store", error.to_string()))?;
    Ok(History::new(content))
}
