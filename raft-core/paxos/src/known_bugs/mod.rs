//! Bugs of other implementations, from papers and issue trackers, with one test each.
//!
//! The design excludes other known bugs: a change is data without side effects, every write has a
//! ballot, and both phases and all reads use one `QuorumSet`, whose quorums intersect.

mod acceptor;
pub(crate) mod cluster;
mod members;
mod proposer;
mod removal;

use cluster::{ALL, Cluster, KEY, LATER, ballot, change};
