//! Historic bugs of other clocks, with one test each.

mod bloom;
mod causal;
mod dotted;
mod hybrid;
mod interval;
mod lamport;
mod lying;
mod pruning;
mod sources;
mod tree;
mod vector;
