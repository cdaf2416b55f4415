// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//! [which store]: quorate_cells#which-store
//! [`quorate-leases`]: quorate_leases
//!
#![doc = include_str!("../README.md")]
//!
//! ## Waiting and releasing
//!
//! By default, a waiting process polls the store about once a second, and a holder writes about
//! every 3 seconds. A lease that is only dropped is released in the background. Release your leases
//! before you close the store's pool, because a closed pool is an outage to the store.
//!
//! To move a lock to another name or store, hold both locks during the change.
//!
//! ## Fairness
//!
//! Within a process, requests get a lease in the order of their arrival. One request polls for all
//! those of a `Leases` and its clones, so a burst of waiters adds no calls to the store.
//!
//! Between processes there is no queue. If one process keeps taking a lease, a waiter in another
//! process asks it for a pause. With the same settings in both, the waiter gets the lease within 12
//! poll times plus three times the longest time that it is held. A slow store adds the time of
//! about 30 calls. If several processes wait, each pause goes to one of them at random. A pause
//! lasts two poll times of the waiter, and at most one time to live. `try_acquire` makes no pause.
//! Only `acquire` asks for one, so a loop in another process can starve a caller that polls with
//! `try_acquire`, and a standby of leader election.
//!
//! The waiter asks by writing the cell `lease-wanted/NAME`, which is kept as long as the lease's
//! own cell. Format 1 is the byte 1, the token that the waiter saw, and the pause in microseconds.
//! Both numbers have 64 bits and are little-endian.
//!
//! If the store refuses that cell, as one that restricts names can, the lease is still safe. But
//! there is no pause, so the waiter can starve for as long as the other process keeps taking the
//! lease. A waiter whose write fails with a permanent error logs a warning, at most once in four
//! poll times. A holder that cannot read the cell logs nothing. So allow every process to read and
//! write the names that begin with `lease-wanted/`.
//!
//! ## Clocks
//!
//! The clocks may show different times, but their speed may be wrong by at most 600 ppm, as with
//! NTP. If the store fails over to a server whose clock is ahead, leases end earlier by that time,
//! and only the fence is safe. If its clock is behind, the lease of a dead holder lasts up to twice
//! as long.
//!
//! A store without a clock, such as etcd, keeps all names. There, [`Leases::try_acquire`] waits for
//! up to one time to live for the lease of a dead holder. `holder` and `list` show dead holders
//! until they are replaced: see [`Holder::may_have_expired`].
//!
//! ## Events and metrics
//!
//! Each row is a `tracing` event with the fields `lease`, `owner` and `token`. The feature
//! `metrics` also counts it in `quorate_lease_events_total{event}`.
//!
//! | `event` | level | when this process |
//! |---|---|---|
//! | `granted` | info | acquires a lease |
//! | `taken_over` | info | acquires a lease that expired without a release; also counts as `granted` |
//! | `released` | info | releases or drops a lease |
//! | `lost` | warn | loses a lease, for example to a revocation or a silent store |
//! | `revoked` | warn | revokes a lease |
//!
//! The feature adds two more metrics. Names of leases are never labels. The exporter must use
//! `metrics` 0.25. Install it before you create `Leases`, which starts the counters and the gauge
//! at 0.
//!
//! - `quorate_leases_held` is the number of leases that this process holds.
//! - `quorate_cell_call_seconds{call,result}` is the duration of each `load`, `swap` and `list` of
//!   the store. The result is `ok`, `conflict`, `error`, or `cancelled` if the caller stopped
//!   waiting.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // A driver reads the clock and starts a thread.

// The page of `Leases` lists its methods in the order of the modules.
mod leases;

mod cell;
mod clock;
mod election;
mod error;
mod events;
mod holders;
mod keeper;
mod lease;
mod lines;
mod renewals;
mod rivals;
mod table;
#[cfg(test)]
mod tests;

pub use election::WorkResult;
pub use error::{LeaseError, Lost};
pub use holders::{Holder, Holders};
pub use lease::{Lease, Term};
pub use leases::Leases;
#[doc(no_inline)]
pub use quorate_leases::{EndReason, FencingToken};
