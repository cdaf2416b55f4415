//! `raft-cores`: compares how fast Raft cores replicate entries.
//!
//! This is a separate program because compilers inline less of a core that has several callers.
//! Here each core has one, as in a program that embeds it.

fn main() {
    quorate_compare::compare_raft_cores();
}
