//! `Once` on stores in memory, with paused time.

mod crashes;
mod doubts;
mod events;
mod formats;
mod million;
mod must_use;
mod runs;
mod transactions;
mod world;
