//! The controlling terminal. Only the process group in its foreground may read it, and gets Ctrl-C
//! and Ctrl-Z.

use std::fs::File;
use std::io;

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use nix::unistd::{getpgid, getsid};
use rustix::fs::{FileType, fstat};
use rustix::process::{Pid, getpid};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

pub(super) struct Terminal(File);

impl Terminal {
    /// `None` if this process has no controlling terminal.
    pub(super) fn open() -> Option<Self> {
        File::open("/dev/tty").ok().map(Self)
    }

    /// Passes the foreground on, if this process has it. Returns whether `group` has it.
    pub(super) fn give_to(&self, group: Pid) -> bool {
        if group_of(getpid()).is_some_and(|own| self.is_with(own)) {
            let _ = tcsetpgrp(&self.0, group);
        }
        self.is_with(group)
    }

    /// Passes the foreground from the group `job` to the group `wrapper`. Outside of Linux, a
    /// process of `job` must still exist, at least as a zombie.
    pub(super) fn take_back(&self, job: Pid, wrapper: Pid) {
        // The system stops a process in the background that changes the foreground, unless the
        // process blocks this signal.
        let stop = SigSet::from(Signal::SIGTTOU);
        if self.is_with(job)
            && let Ok(mask) = stop.thread_swap_mask(SigmaskHow::SIG_BLOCK)
        {
            let _ = tcsetpgrp(&self.0, wrapper);
            let _ = mask.thread_set_mask();
        }
    }

    pub(super) fn is_with(&self, group: Pid) -> bool {
        tcgetpgrp(&self.0) == Ok(group)
    }
}

/// Whether this process is a whole job of its shell, and no part of a script or a pipeline.
pub(super) fn is_alone() -> bool {
    let output = fstat(io::stdout()).map(|stat| FileType::from_raw_mode(stat.st_mode));
    group_of(getpid()) == Some(getpid()) && output != Ok(FileType::Fifo)
}

/// Whether a shell would continue this process after a stop. No shell controls the process group
/// that leads the session.
pub(super) fn has_shell() -> bool {
    let group = group_of(getpid());
    group.is_some_and(|group| getsid(None).is_ok_and(|id| id.as_raw() != group.as_raw_pid()))
}

/// `None` if the leader of the group is outside of this container. The system then reports the id
/// 0, on which rustix panics.
pub(super) fn group_of(process: Pid) -> Option<Pid> {
    let process = nix::unistd::Pid::from_raw(process.as_raw_pid());
    Pid::from_raw(getpgid(Some(process)).ok()?.as_raw())
}
