//! The tests of the banks, as one program.

mod kills;
mod trials;
