//! Cells in memory, the contract that every store must keep, and writes under faults.

mod contract;
mod errors;
mod faults;
mod listing;
