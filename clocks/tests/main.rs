//! The tests of `quorate-clocks`. They are one program, because each program takes time to compile
//! and to link.

mod fuzz;
mod known_bugs;
mod laws;
mod lying_clocks;
mod spec;

// The fuzz targets import their shared code from a crate of this name.
extern crate self as quorate_clocks_fuzz;
use fuzz::shared::*;
