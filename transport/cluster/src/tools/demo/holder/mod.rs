//! Lease holders that run as separate processes, so that they can be paused.
//!
//! A garbage collector, a hypervisor or SIGSTOP may pause a holder until its lease has ended. The
//! holder does not notice, and sends its next write as if it still had the lease. To test this
//! write, the demo needs holders whose code and connections all stop at once, and only a separate
//! process can do that. [`hold()`] runs in such a process. [`Holder`] starts, pauses and resumes
//! it, and records what it did.

mod hold;
mod lines;
mod process;

pub(crate) use hold::hold;
pub(super) use process::{Holder, HolderOptions};
