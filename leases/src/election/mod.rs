//! Leader elections: the leader is the holder of a lease, and its term is the token of the grant.
//!
//! A node that wants to lead is a [`Candidate`]. A node that only wants to know the leader has a
//! [`LeaderView`].

mod candidate;
mod config;
mod event;
mod transitions;
mod view;

pub use candidate::Candidate;
pub use config::CandidateConfig;
pub use event::{DeposedReason, ElectionEvent};
pub use view::{Leader, LeaderEvent, LeaderNameTooLong, LeaderView};
