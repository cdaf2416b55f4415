//! Tests of `PaxosLease`: its rules one by one, its messages as bytes, and three nodes in the
//! simulator.
// The environment sets the number of seeds.
#![allow(clippy::disallowed_methods)]

mod simulation;
mod spec;
mod wire;
