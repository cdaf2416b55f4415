//! Known bugs of leases and locks, one test each. The numbers group tests of the same kind of bug.

mod election;
mod fence;
mod holder;
mod table;
