//! The tests of the banks, as one program.

mod kills;
mod pods;
mod trials;
