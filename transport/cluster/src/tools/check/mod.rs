//! `quorate check`: checks whether a recorded history is linearizable or eventually consistent, or
//! which isolation its transactions keep, and shows where it breaks its promise.
//!
//! The report of a violation marks the operation that fits no valid order. It shows the last
//! changes before that operation, and those that overlap it.
//!
//! With `--eventual`, either of an addition and a removal of one element may win. The report has a
//! note if the earlier one did.
//!
//! # Limits
//!
//! - A file that exceeds `--seconds` (60 by default) or `--memory` stays undecided, or gets a
//!   shorter report if its verdict is known. The other files are still checked. A file with more
//!   than 10 million records or events is refused.
//! - The expected isolation level may use all of `--seconds`. The other levels get about as long as
//!   everything before them took, and at least a twentieth of the limit. If that is too short, they
//!   show `?`, and the report says "keeps at least".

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
mod revision_zero;
mod run;
mod source;
mod transactions;
mod unsupported;
mod values;
mod worker;

pub(crate) use worker::run;
