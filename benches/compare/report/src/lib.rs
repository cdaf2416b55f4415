//! Builds and runs the comparisons, and turns their results into tables, a chart and pages.
//!
//! Other programs measure, so this package depends on no rival.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs, and writes files"
)]

mod arguments;
mod chart;
mod command;
mod files;
mod losses;
mod machine;
mod markdown;
mod overview;
mod pages;
mod programs;
mod progress;
mod publish;
mod results;
mod sections;
mod terminal;
mod text;

pub use arguments::Arguments;
pub use command::run;
pub use results::Scope;

/// The root of the workspace that this program was built from.
const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
