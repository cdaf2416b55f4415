// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//! [which store]: quorate_cells#which-store
//!
#![doc = include_str!("../README.md")]
//!
//! ## Crashes and long work
//!
//! An attempt holds its key with a lease of 30 seconds ([`Policy::lease`]), which it renews with
//! one write every 10 seconds. A crash or a cancellation between the claim and the work leaves the
//! key in doubt, although nothing was done.
//!
//! Renewals go on while the work blocks its thread, if the runtime has another free worker. The
//! crate starts one thread for the process, which wakes that worker. Renewals stop while all
//! connections of the store are busy. If they are late, the key is in doubt although the work goes
//! on.
//!
//! Work that hangs keeps its key for up to a year, with a warning after 10, 20, 40 minutes and so
//! on. [`Once::longest_run`] sets a limit.
//!
//! If its doubt can [expire](Once::keep_for), long work rewrites its key after each half of that
//! time: every four days with `repeatable`. A transaction at REPEATABLE READ that is open at that
//! moment cannot record its result. After a crash, the time of the doubt counts from the claim or
//! from the last such write.
//!
//! On a store without a clock, such as etcd, each process measures a lease from its first call for
//! the key. A process that makes a single call must `wait` for more than two leases to take over.
//!
//! ## Inputs and results
//!
//! Of an input, only a hash is stored. The hash is the same in all processes and versions. It
//! ignores the order of fields, of maps and of a `HashSet`, and fields that are `None` (except with
//! `serde(flatten)`). Sort any other collection whose order is random. The feature
//! `arbitrary_precision` of `serde_json` changes the hash of a number in a `Value`. The input `&()`
//! has `Fingerprint(0)`.
//!
//! A result is stored as plain JSON, without the fields that serde skips. The first caller always
//! gets it. Retries get `CallError::ResultLost` if it is too large for the store, if JSON cannot
//! hold it (NaN, `Some(None)`, tuples as the keys of a map), or if its type has changed and cannot
//! read it. The work does not run again. An untagged enum is replayed as its first variant that
//! fits. So that floats stay exact, this crate turns on `float_roundtrip` of `serde_json`, which
//! applies to your whole program.
//!
//! ## Metrics and events
//!
//! The feature `metrics` counts `quorate_once_total{outcome}` through the
//! [`metrics`](https://docs.rs/metrics) facade. With or without the feature, each outcome except
//! `store_error` is an event of `tracing` with the fields `outcome`, `scope` and `key`. The
//! exporter must use `metrics` 0.25. Install it before `Once::new`, which creates each series
//! with 0. A later exporter gets all series with the first outcome.
//!
//! | `outcome` | Level | Meaning |
//! |---|---|---|
//! | `ran` | debug | the work ran, and its outcome is recorded |
//! | `failed` | warn; error if the store failed | the work failed, lost its key, or could not be recorded |
//! | `no_effect` | info | the work failed after `had_no_effect` |
//! | `replayed` | debug | a call got the recorded outcome |
//! | `busy` | debug | another attempt was running |
//! | `in_doubt` | warn | a call found its key in doubt |
//! | `mismatch` | info | the key has another fingerprint |
//! | `marked`, `duplicate` | debug | `admit_in` found a new key, or a marked one |
//! | `store_error` | | the key could not be claimed or marked |
//! | `taken_over` | info | the work started on a key in doubt; it also counts with its outcome when it ends |
//! | `resolved` | info | `resolve` succeeded |
//!
//! A cancelled call has no outcome.
//!
//! Each job of `every` has three more series, whose label `name` is the name of the job:
//!
//! - `quorate_job_last_success_timestamp_seconds` is the time at which its last successful attempt
//!   began, or 0. It comes from the store, so all replicas report it within a minute, also after a
//!   restart. Alert when it is above 0, and older than the period of the job plus its longest run.
//! - `quorate_job_failures_total` counts the attempts that failed in this process.
//! - `quorate_job_abandoned_slots_total` counts the slots that this process has given up, also
//!   after a crash of another one. Alert when it rises, which covers a job that never succeeds.
#![cfg_attr(docsrs, feature(doc_cfg))]

// The page of `Once` lists its methods in the order of the modules.
mod call;
mod once;
mod schedule;

mod admission;
mod attempt;
mod canonical;
mod doubts;
mod drain;
mod error;
mod events;
mod heartbeat;
mod keys;
mod retention;
mod slot;
mod waiting;
mod watchdog;

pub use attempt::Run;
#[doc(no_inline)]
pub use bytes::Bytes;
pub use doubts::{Doubts, Resolution};
pub use error::{BoxError, CallError, OnceError};
pub use once::{Mark, Once};
#[doc(no_inline)]
pub use quorate_idempotency::{AttemptToken, Fingerprint, Key, Policy, PolicyError, Remember};
pub use schedule::{Schedule, Work};

/// Cells are kept this much longer than needed, since the clocks of a store's servers differ.
const MAX_CLOCK_SKEW: std::time::Duration = std::time::Duration::from_secs(5 * 60);

/// The steps of [`Once::call`], for `quorate-idempotency-http`, which answers its client between
/// them. No part of the public API.
#[doc(hidden)]
pub mod shell {
    pub use quorate_clocks::internal::catch_panic;

    pub use crate::admission::{claim, claim_noting, end_of_wait, wait};
    pub use crate::attempt::{Ending, Reported, release, renewing, report, write_in};
    pub use crate::drain::track;
    pub use crate::events::count_store_error;
    pub use crate::keys::PATIENCE;
    pub use crate::once::{is_repeatable, policy};
}
