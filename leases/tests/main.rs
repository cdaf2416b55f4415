//! The tests of `quorate-leases`. They are one program, because each program takes time to compile
//! and to link.

mod known_bugs;
mod spec;
mod world;
