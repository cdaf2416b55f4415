//! The service: payments that run once, and a report behind a fenced lock.

pub mod process;
pub mod protocol;
pub mod replica;
pub mod state;
pub mod udp;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
