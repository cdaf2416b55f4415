//! `quorate demo`: starts real nodes, attacks them while clients use them, and checks what the
//! clients saw.
//!
//! The demo starts `quorate serve` processes on loopback, with durable data in a temporary
//! directory. Clients use them over HTTP. Meanwhile the demo kills the leader and damages its log,
//! cuts it off and freezes it, attacks a follower too, replaces one whose disk is lost, and pauses
//! lease holders until their leases expire. Each client records its requests, the answers and the
//! times. The verdict depends only on these records. Nothing is scripted: the nodes and the kernel
//! decide which requests are lost.
//!
//! | module | content |
//! |---|---|
//! | `drive` | the whole run, from the options to the exit code |
//! | `plan` | the phases of a run |
//! | `processes`, `ports`, `observe` | the nodes and their state |
//! | `nemesis` | the attacks |
//! | `workload` | the clients |
//! | `holder` | clients that hold a lease, as processes that can be paused |
//! | `record`, `tally`, `history` | the records of the clients |
//! | `settle` | the last reads, after all attacks |
//! | `verdict` | checks each guarantee |
//! | `report`, `progress`, `outputs` | the output |
//! | `timeline`, `picture` | the pictures |

pub(crate) mod args;
mod drive;
mod history;
mod holder;
mod nemesis;
mod observe;
mod outputs;
mod picture;
mod plan;
mod ports;
mod processes;
mod progress;
mod random;
mod record;
mod report;
mod settle;
mod span;
mod tally;
mod timeline;
mod verdict;
mod workload;

pub(crate) use drive::run;
pub(crate) use holder::hold;

pub(crate) use record::{Action, Addition, Change, GuardedWrite, Op};
pub(crate) use verdict::first_violation;
pub(crate) use workload::{Detail, Records, Session};
