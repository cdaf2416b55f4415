//! One random operator and one set of checks for the service, `Member` and `Groups`.
//!
//! Each seed switches on a random subset of the [`Action`]s (swarm testing), and runs a [`Product`]
//! on simulated machines. Clients write and read on all machines without a pause. The operator
//! knows its own actions and what the product prints. Only the checks see the truth.
//!
//! | part | file |
//! |---|---|
//! | what a product must offer | `product` |
//! | machines, volumes and addresses | `site`, `wire` |
//! | the actions, and the repair that follows the advice | `operator` |
//! | the checks of all answers, and the limits that excuse one | `history`, `limits` |
//! | the checks of verdicts and plans | `truth` |
//! | the cause that each exit, condition and recovery needs | `causes`, `copies` |
//! | which states are wrong, and so may count as diverged | `states` |
//! | many seeds, and the pairs of actions that have met | `sweep` |
//!
//! `QUORATE_SEEDS=100..200` chooses the seeds. `QUORATE_TRACE=1` prints the events of a failure.
#![allow(missing_docs, missing_debug_implementations, reason = "only for tests")]

mod action;
mod causes;
mod clients;
mod copies;
mod history;
mod limits;
mod operator;
mod printed;
mod product;
mod site;
mod states;
mod sweep;
mod truth;
mod wall_clock;
mod wire;

pub use action::Action;
pub use causes::{End, Exit};
pub use operator::Script;
pub use product::{
    Applied, Call, Change, Listing, Place, Probe, Product, Recovered, Release, Role, Seat, Status,
    Verdict, Written, padding,
};
pub use site::{Host, NAME, Setup, Site, Witness};
pub use states::{Observer, SOUND};
pub use sweep::{Failed, Passed, run, run_script, sweep};
pub use wire::Wire;
