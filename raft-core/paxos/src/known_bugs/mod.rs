//! Bugs of other implementations, from papers and issue trackers, with one test each.

mod acceptor;
mod cluster;
mod members;
mod proposer;
mod removal;

use cluster::{ALL, Cluster, KEY, LATER, ballot, change};
