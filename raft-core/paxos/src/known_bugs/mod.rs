//! Mistakes of other implementations, each as a short story. The names are those of the traps in
//! the literature and in the issue trackers that they come from.

mod acceptor;
mod cluster;
mod members;
mod proposer;
mod removal;

use cluster::{ALL, Cluster, KEY, LATER, ballot, change};
