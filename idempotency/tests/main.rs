//! The tests of `quorate-idempotency`. They are one program, because each program takes time to
//! compile and to link.

mod fuzz;
mod spec;

// The fuzz targets import their shared code from a crate of this name.
extern crate self as quorate_idempotency_fuzz;
use fuzz::shared::*;
