//! Paxos nodes with real files, in one process and in processes that are killed, and on simulated
//! computers.

mod cells;
mod cluster;
mod counter;
mod deadlines;
mod disks;
mod formats;
mod founding;
mod guards;
mod members;
#[cfg(unix)]
mod private;
mod processes;
mod simulation;
mod upgrade;
