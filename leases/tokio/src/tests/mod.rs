//! Known bugs of other lock clients, and simulations of many clients.

mod bursts;
mod clocks;
mod crashes;
mod elections;
mod events;
mod fairness;
mod formats;
mod holders;
mod known_bugs;
mod listing;
mod losses;
mod short_locks;
mod simulation;
mod store;
mod threads;
