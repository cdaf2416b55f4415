//! [`Trial`]: Trial
//! [reference]: #test-your-state-machine
//!
#![doc = include_str!("../README.md")]
//!
//! # Test your state machine
//!
//! You have a [`StateMachine`](quorate_raft_node::StateMachine) for
//! [`quorate-raft-node`](quorate_raft_node). Say what clients request, and what they may see, with
//! a [`Model`] of one key. A [`Trial`] finds out whether that is true.
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use bytes::Bytes;
//! use quorate_raft_node::{Index, RestoreError, StateMachine};
//! use quorate_raft_sim::{Model, Trial};
//!
//! /// `key=value` sets a key, and returns its old value.
//! #[derive(Default)]
//! struct Map(BTreeMap<String, String>);
//!
//! impl StateMachine for Map {
//!     type Response = Option<String>;
//!
//!     fn apply(&mut self, _: Index, command: &Bytes) -> Option<String> {
//!         let (key, value) = std::str::from_utf8(command).ok()?.split_once('=')?;
//!         self.0.insert(key.into(), value.into())
//!     }
//!
//!     fn snapshot(&self) -> Bytes {
//!         let lines = self.0.iter().map(|(key, value)| format!("{key}={value}\n"));
//!         lines.collect::<String>().into()
//!     }
//!
//!     fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
//!         self.0.clear();
//!         for line in data.split(|byte| *byte == b'\n') {
//!             self.apply(Index(0), &Bytes::copy_from_slice(line));
//!         }
//!         Ok(())
//!     }
//! }
//!
//! /// What clients may see of a key.
//! struct Key;
//!
//! impl Model for Key {
//!     type Key = String;
//!     type State = Option<String>;
//!     type Input = (String, Option<String>); // a key, and what to write
//!     type Output = Option<String>; // what was there
//!
//!     fn key(&self, (key, _): &Self::Input) -> String {
//!         key.clone()
//!     }
//!
//!     fn initial(&self) -> Self::State {
//!         None
//!     }
//!
//!     fn step(&self, state: &Self::State, (_, write): &Self::Input, seen: Option<&Self::Output>) -> Option<Self::State> {
//!         let is_possible = seen.is_none_or(|seen| seen == state);
//!         is_possible.then(|| write.clone().or_else(|| state.clone()))
//!     }
//! }
//!
//! // In a test:
//! Trial::new(Map::default, Key)
//!     .input(|random| (format!("k{}", random.below(3)), random.flip().then(|| random.below(99).to_string())))
//!     .command(|(key, value)| Some(format!("{key}={}", value.as_ref()?).into())) // without a value it is a read
//!     .read(|map, (key, _)| map.0.get(key).cloned())
//!     .seeds(0..20);
//! ```
//!
//! # Test Raft
//!
//! ```
//! use quorate_raft_sim::{Plan, Plant, run, shrink};
//!
//! // Each seed has its own mix of faults. Raft stays safe, and recovers when they end.
//! for seed in 0..3 {
//!     run(seed, &Plan::swarm(seed, 3))?;
//! }
//!
//! // Plant a bug: reads that do not ask the other members. An invariant catches it.
//! let plan = |seed| Plan { plant: Plant::ReadsAtOnce, ..Plan::swarm(seed, 3) };
//! let failure = (0..).find_map(|seed| run(seed, &plan(seed)).err()).unwrap();
//! assert_eq!(failure.kind(), "reads");
//!
//! // Find the smallest run that still fails.
//! let small = shrink(failure.seed, &plan(failure.seed), &failure);
//! assert_eq!(run(failure.seed, &small.plan), Err(small.failure));
//! # Ok::<(), quorate_sim::Failure>(())
//! ```
//!
//! 1. For 15 simulated seconds clients propose and read, operators change the members, and faults
//!    hit random nodes and the leader. Lease reads come in bursts, and members restart with other
//!    election timeouts. After each step all [`INVARIANTS`] must hold. Each comes from the Raft
//!    paper or thesis.
//! 2. Then all faults end. Within 30 seconds a new command must be applied on every member.
//!
//! This command runs more seeds:
//!
//! ```console
//! $ QUORATE_SEEDS=0..1000 cargo thorough --profile sweep -p quorate-raft-sim --test raft_sim simulation::
//! ```
//!
//! # What to use
//!
//! | to | use |
//! |---|---|
//! | test your `App` or `Stored` type | [`Trial::app`] |
//! | test your own state machine | [`Trial`], or [`Trial::durable`] if its state is on disk |
//! | run a random cluster | [`run()`] with [`Plan::swarm`] |
//! | see what was tested | [`Outcome`], and [`Outcome::never`] for what was not |
//! | make a failing run smaller | [`shrink()`], or [`shrink_faults`] to keep the run similar |
//! | draw the end of a run | [`draw`] |
//! | find out why a cluster does not recover | [`no_way_back()`] |
//! | find bugs that need several rare events | [`run_branches`] |
//! | see an invariant fail | [`Plant`] |
//! | measure round trips, messages and election times | [`Load`] |
//! | simulate a service of your own around Raft | [`Disk`] and [`label()`] in a [`Process`](quorate_sim::Process) |

mod branches;
mod by_node;
mod churn;
mod client;
mod cluster;
mod disk;
mod hints;
mod identities;
mod invariants;
mod label;
mod leader_faults;
mod leases;
mod no_way_back;
mod operator;
pub mod performance;
mod plan;
mod plant;
#[doc(hidden)]
pub mod real;
mod record;
mod run;
mod shrink;
mod simulation;
mod slips;
mod trial;

/// Parts for a [`Process`](quorate_sim::Process) of your own around Raft.
pub mod parts {
    pub use crate::disk::Disk;
    pub use crate::label::label;
}

pub use branches::run_branches;
pub use invariants::INVARIANTS;
pub use no_way_back::no_way_back;
pub use plan::{Outcome, Plan};
pub use plant::Plant;
pub use run::{draw, run, run_along, run_traced};
pub use shrink::{Shrunk, shrink, shrink_faults};
pub use trial::{AppTrial, Random, Trial};

/// What clients may see, so that you need not depend on `quorate-consistency`.
pub use quorate_consistency::{Model, model};

#[doc(no_inline)]
pub use parts::*;
#[doc(no_inline)]
pub use performance::*;
