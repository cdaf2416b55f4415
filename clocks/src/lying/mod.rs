//! Simulated clocks that are wrong in the ways of real ones, for tests of code that reads clocks.
//!
//! Start with [`LyingClocks`].

mod clock;
mod clocks;
mod fault;
mod mischief;
mod oscillator;

pub use clock::{ClockReading, LyingClock};
pub use clocks::{LyingClocks, StruckFault};
pub use fault::{ClockFault, Hands};
pub use mischief::ClockMischief;
