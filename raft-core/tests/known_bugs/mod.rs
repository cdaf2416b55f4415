//! Bugs that other implementations of Raft have had. This crate must not have them.
//!
//! Each test names the source of its bug in a line `Source:`. It plays the scenario and
//! asserts the result that the bug would break.
//!
//! | File | About |
//! |---|---|
//! | [`votes`] | who can vote, when a vote is sent, and which votes count |
//! | [`elections`] | elections that must succeed, and elections that must not start |
//! | [`transfer`] | leadership transfers |
//! | [`replication`] | logs that differ, and late answers |
//! | [`commits`] | what is committed, and what is applied |
//! | [`flow`] | windows and limits, which must become free again |
//! | [`hostile`] | disks that lose data, and messages that no correct member sends |
//! | [`disk`] | slow disks: what is durable, and writes that were replaced |
//! | [`snapshots`] | snapshots over different logs, with lost chunks, and with their members |
//! | [`joint`] | joint memberships: who decides, who can lead, and when they end |
//! | [`membership`] | membership changes while leaders change, and nodes crash and return |
//! | [`reads`] | answers that must not confirm a read |
//! | [`leases`] | how long a lease lasts, and what ends it |
//! | `tests/known_bugs.rs` of quorate-raft-log | what a crash leaves of a write |
//! | `tests/known_bugs.rs` of quorate-raft-node | what a driver must not forget |

mod kit;

mod commits;
mod disk;
mod elections;
mod flow;
mod hostile;
mod joint;
mod leases;
mod membership;
mod reads;
mod replication;
mod snapshots;
mod sources;
mod transfer;
mod votes;
