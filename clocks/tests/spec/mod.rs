//! The rules of clocks and stamps, with one file for each topic.

mod bloom_clock;
mod causal_broadcast;
mod causal_membership;
mod causal_restarts;
mod dotted_sets;
mod happens_before;
mod interval_clock;
mod matrix_clock;
mod node_clock;
mod serde_forms;
mod texts;
mod time_synchroniser;
mod tombstones;
mod tree_clock;
mod vector_clock;
