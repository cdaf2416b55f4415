//! The tests of `quorate-transport`. They are one program, because each program takes time to
//! compile and to link.

mod fuzz;
mod spec;
