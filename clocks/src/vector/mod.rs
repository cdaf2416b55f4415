//! Version vectors, and what is built on them: they tell newer, older and conflicting versions
//! apart with certainty.
//!
//! - [`VersionVector`] compares versions of a replicated value, and [`VectorClock`] counts the
//!   events of a process.
//! - [`DottedSet`] holds the concurrent values of a key.
//! - [`CausalContext`] is a set of events with gaps.
//!
//! D. S. Parker et al., "Detection of Mutual Inconsistency in Distributed Systems" (IEEE TSE 1983);
//! C. Fidge, "Timestamps in Message-Passing Systems That Preserve the Partial Ordering" (ACSC
//! 1988); F. Mattern, "Virtual Time and Global States of Distributed Systems" (1989).

// First, because rustdoc lists the methods of `VersionVector` in the order of the modules.
mod version;

mod clock;
mod context;
mod dot;
mod dotted;
mod dotted_wire;
mod error;
mod merge;
mod range;
mod walk;
mod wire;

pub use clock::{VectorClock, VectorReceiveError};
pub use context::CausalContext;
pub use dot::Dot;
pub use dotted::{DottedPutError, DottedSet, SkewedDots};
pub use error::{Amnesia, Applied, CounterExhausted, Gap};
pub use range::DotRange;
pub use version::VersionVector;
