//! Checks whether a clock keeps the laws of cause and effect.
//!
//! A clock that breaks a law can pass every handwritten test and still lose updates in production,
//! for example if two stamps are each after the other, or if the result of a merge depends on the
//! order.
//!
//! - [`check_relation`]: `relate` is reflexive, antisymmetric and transitive.
//! - [`check_merge`]: merging returns the least upper bound, so it is commutative, associative and
//!   idempotent.
//! - [`check_histories`]: in random histories, the stamps agree with the true causes of each event.

mod broken;
mod histories;
mod merge;
mod relation;

pub(crate) use broken::Broken;
pub(crate) use histories::{Plan, Subject, check_histories};
pub(crate) use merge::check_merge;
pub(crate) use relation::check_relation;
