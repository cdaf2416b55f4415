//! Checks for your own clocks: run them to find out whether a clock keeps the laws of cause and
//! effect.
//!
//! A clock that breaks a law can pass every handwritten test and still lose updates in production,
//! for example if two stamps are each after the other, or if the result of a merge depends on the
//! order.
//!
//! - [`check_relation`]: `relate` is reflexive, antisymmetric and transitive.
//! - [`check_merge`]: merging returns the least upper bound, so it is commutative, associative and
//!   idempotent.
//! - [`check_histories`]: in random histories, the stamps agree with the true causes of each event.
//!
//! ```
//! use quorate_clocks::laws::{Plan, Subject, check_histories, check_relation};
//! use quorate_clocks::{LamportClock, LamportStamp, NodeId};
//!
//! struct Lamport(Vec<LamportClock>);
//!
//! impl Subject for Lamport {
//!     type Stamp = LamportStamp;
//!
//!     fn event(&mut self, process: usize) -> LamportStamp {
//!         self.0[process].tick().expect("few events")
//!     }
//!
//!     fn receive(&mut self, process: usize, stamp: &LamportStamp) -> LamportStamp {
//!         self.0[process].receive(*stamp).expect("few events")
//!     }
//! }
//!
//! let plan = Plan { processes: 3, ..Plan::new(42) };
//! let clocks = (0..3).map(|id| LamportClock::new(NodeId(id))).collect();
//! let report = check_histories(plan, Lamport(clocks))?;
//! assert!(report.known > 0 && report.unknown > 0);
//! # Ok::<(), quorate_clocks::laws::Broken>(())
//! ```

mod broken;
mod histories;
mod merge;
mod relation;

pub use broken::Broken;
pub use histories::{Plan, Report, Subject, check_histories};
pub use merge::check_merge;
pub use relation::check_relation;
