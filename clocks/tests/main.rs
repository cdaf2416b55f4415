//! The tests of `quorate-clocks`. They are one program, because each program takes time to compile and to link.

mod fuzz;
mod lying_clocks;
mod rules;
mod traps;

// The fuzz targets import their shared code from a crate of this name.
extern crate self as quorate_clocks_fuzz;
use fuzz::shared::*;
