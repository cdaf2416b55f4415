//! Finds out which promises a database kept: read committed, snapshot isolation, serializable and
//! others.
//!
//! Two clients read the same balance at the same time, and each writes a new one. One withdrawal is
//! lost, and no test that checks one operation at a time notices. [`diagnose`] looks at recorded
//! transactions, and returns the strongest [`Promise`]s that the database kept. For each one that
//! it broke, it shows a few transactions that prove it.
//!
//! ```
//! use quorate_consistency::isolation::{Options, Promise, diagnose};
//! use quorate_consistency::{Action, Operation, Seen, Transactions};
//!
//! // Each doctor may leave if another one stays. Both found the other one on call, and left.
//! let leave = |process, other: &'static str, own: &'static str| {
//!     let actions = vec![
//!         Action::Read { key: other.into() },
//!         Action::Write { key: own.into(), value: "away".into() },
//!     ];
//!     Operation::ok(process, actions, vec![Seen::Value(None), Seen::Done], 0, 10)
//! };
//! let history = Transactions::from(vec![leave(1, "Bob", "Ann"), leave(2, "Ann", "Bob")]);
//!
//! let diagnosis = diagnose(&history, &Options::default())?;
//! assert!(diagnosis.verdict(Promise::SNAPSHOT_ISOLATION).holds());
//! let broken = diagnosis.verdict(Promise::SERIALIZABLE);
//! assert_eq!(broken.violation().expect("an anomaly").kind.to_string(), "write skew");
//! # Ok::<(), quorate_consistency::isolation::Unusable>(())
//! ```
//!
//! [`Anomaly::explain`] puts a proof into words, and [`Diagnosis::count_anomalies`] says how often
//! each kind of anomaly occurs at least.
//!
//! [`Monitor`] checks transactions while clients run, for days if you like, and reports the first
//! anomaly.
//!
//! # What to record
//!
//! - **Lists** say the most: append to a key, and read all of it. They show the order of the
//!   writes. Registers, sets and counters work as well.
//! - Write each value once for each key, also when you retry. Add different powers of two to a
//!   counter.
//! - Begin with empty keys, or set [`Options::initial`] to a value that nobody writes. A register
//!   must then always have a value.
//! - Record a transaction that was rolled back as [`Outcome::Failed`](crate::Outcome::Failed), and
//!   one whose commit has no answer as [`Outcome::Unknown`](crate::Outcome::Unknown). A history
//!   keeps a promise if it does so with some outcome of each such transaction.
//!
//! # Limits
//!
//! - A history shows what happened, not what can happen. Record many short transactions on few
//!   keys.
//! - Lists and sets take linear time and memory, apart from reads of sets, which take time for each
//!   element of the set.
//! - Nobody sees the order of the writes to a register, and finding it is NP-complete. Times or
//!   long sessions keep that search short. It may give up after [`Options::budget`] if a history
//!   has neither, if a thousand transactions run at once on a few keys, or if a read is very stale
//!   and the promise allows stale reads.
//! - Predicates, such as `WHERE balance > 0`, are not recorded, so phantoms are not found.

// First, because rustdoc lists the methods of `Diagnosis` in the order of the modules.
mod diagnosis;

mod anomaly;
mod census;
mod checker;
mod cycles;
mod explain;
mod facts;
mod graph;
mod ids;
mod index;
mod kind;
mod meter;
mod monitor;
mod packed;
mod promise;
mod reads;
mod refutation;
mod search;
mod serial;
mod shapes;
mod strict;
mod visible;

pub use anomaly::{Anomaly, AnomalyKind, Because, Edge, Misread, Proof};
pub use census::Tally;
pub use checker::{diagnose, diagnose_while};
pub use diagnosis::{Diagnosis, Options, Unusable};
pub use meter::Effort;
pub use monitor::Monitor;
#[doc(hidden)]
pub use packed::Packed;
pub use promise::{Isolation, Order, Promise, UnknownPromise};
pub(crate) use strict::{Strict, strict_order};
