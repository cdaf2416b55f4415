//! The tests of `quorate-raft-core`. They are one program, because each program takes time to
//! compile and to link.

mod common;
mod fuzz;
mod known_bugs;
mod multi;
mod scripts;
mod spec;

// The fuzz targets import their shared code from a crate of this name.
extern crate self as quorate_raft_core_fuzz;
use fuzz::shared::*;
