//! The tests of `quorate-raft-sim`. They are one program, because each program takes time to
//! compile and to link.

mod multi;
mod performance;
mod simulation;
mod trial;
