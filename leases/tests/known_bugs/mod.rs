//! Known bugs of leases and locks, one test each.

mod election;
mod fence;
mod holder;
mod table;
