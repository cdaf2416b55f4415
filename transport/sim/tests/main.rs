//! The tests of `quorate-sim`. They are one program, because each program takes time to compile and
//! to link.

mod spec;
