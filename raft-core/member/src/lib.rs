//! A replicated service from one method.
#![allow(dead_code)]

mod address;
mod calls;
mod codec;
mod error;
mod raft_thread;
mod roster;

pub use error::Error;
pub use roster::Roster;

/// What the simulator and the service `quorate` share with this crate.
#[doc(hidden)]
pub mod seam {
    pub use quorate_tcp::{CallError, Origin};

    pub use crate::address::{cluster_number, host_and_port, within_limit};
    pub use crate::calls::{Boxed, Calls, Link};
    pub use crate::raft_thread::RaftThread;
    pub use crate::roster::{handle, steps};
}
