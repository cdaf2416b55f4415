//! The tests of `quorate-consistency`. They are one program, because each program takes time to
//! compile and to link.

mod common {
    pub(crate) mod coarse;
    pub(crate) mod made;
    pub(crate) mod published;
}
#[cfg(feature = "json")]
mod fuzz;
mod isolation;
mod models;
mod quorums;
mod spec;

// The fuzz targets import their shared code from a crate of this name.
#[cfg(feature = "json")]
extern crate self as quorate_consistency_fuzz;
#[cfg(feature = "json")]
use fuzz::shared::*;
