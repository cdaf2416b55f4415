//! What the clocks guarantee on faulty machine clocks. For hybrid clocks, see
//! `tests/known_bugs/lying.rs`.

pub(crate) mod hybrid;
mod interval;
pub(crate) mod network;
mod simulator;
mod synchroniser;
mod watch;
