//! `Once` on stores in memory, with paused time.

mod calls;
mod crashes;
mod doubts;
mod drain;
mod events;
mod formats;
mod guide;
mod jobs;
mod locks;
mod million;
mod must_use;
mod outages;
mod restarts;
mod retention;
mod runs;
mod scopes;
mod transactions;
mod values;
mod world;
mod zones;
