//! Compiles the state that the writers of `quorate-raft` share, with the locks of loom.
//! `cargo loom` runs the models.

#[cfg(all(test, loom))]
mod loom_tests;
