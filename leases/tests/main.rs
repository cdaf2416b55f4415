//! The tests of `quorate-leases`. They are one program, because each program takes time to compile and to link.

mod rules;
mod traps;
mod world;
