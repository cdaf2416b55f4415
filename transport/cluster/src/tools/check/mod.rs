//! `quorate check`: checks whether a recorded history is linearizable or eventually consistent, or
//! which isolation its transactions keep, and shows where it breaks its promise.

mod advice;
pub(crate) mod args;
mod bar;
mod cause;
mod decide;
mod describe;
mod eventual;
mod examples;
pub(crate) mod explain;
mod findings;
mod graph;
mod hint;
mod independent;
mod length;
mod limits;
mod load;
pub(crate) mod name;
mod outcome;
mod picture;
mod report;
mod run;
mod source;
mod transactions;
mod unsupported;
mod values;
mod worker;

pub use run::run;
#[doc(hidden)]
pub use run::run_any;
#[doc(hidden)]
pub use worker::run_in_workers;
