//! The rules of the crate: one file for each subject.

mod bulk;
mod contract;
mod frame;
mod hello;
mod memory;
mod pieces;
mod serde_forms;
mod synchroniser;
mod waiter;
mod wrappers;
