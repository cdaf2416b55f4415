//! Bugs that other implementations of Raft have had. This crate must not have them.
//!
//! Each test has the number of its bug, B-01 to B-84, and names its source. It plays the scenario
//! and asserts the result that the bug would break.
//!
//! | Room | Bugs | About |
//! |---|---|---|
//! | [`votes`] | 01 02 05–07 36 | who can vote, when a vote is sent, and which votes count |
//! | [`elections`] | 08–16 | elections that must succeed, and elections that must not start |
//! | [`transfer`] | 17–19 72 | leadership transfers |
//! | [`replication`] | 20 23–25 28 29 37 38 | logs that differ, and late answers |
//! | [`commits`] | 21 22 35 40–42 | what is committed, and what is applied |
//! | [`flow`] | 26 27 39 | windows and limits, which must become free again |
//! | [`hostile`] | 30–34 | disks that lose data, and messages that no correct member sends |
//! | [`disk`] | 03 04 43–47 49–51 | slow disks: what is durable, and writes that were replaced |
//! | [`snapshots`] | 52–59 | snapshots over different logs, with lost chunks, and with their members |
//! | [`joint`] | 63–66 | joint memberships: who decides, who can lead, and when they end |
//! | [`membership`] | 61 62 68–71 73 | membership changes while leaders change, and nodes crash and return |
//! | [`reads`] | 67 74–77 82–84 | answers that must not confirm a read |
//! | [`leases`] | 78–81 | how long a lease lasts, and what ends it |
//! | `tests/known_bugs.rs` of quorate-raft-log | 48 | what a crash leaves of a write |
//! | `tests/known_bugs.rs` of quorate-raft-node | 60 | what a driver must not forget |
//!
//! [`register`] checks that each number has exactly one test.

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
mod register;
mod replication;
mod snapshots;
mod transfer;
mod votes;
