//! The controlling terminal. Only the process group in its foreground may read it, and gets Ctrl-C and Ctrl-Z.

use std::fs::File;
use std::io;

use rustix::fs::{FileType, fstat};
use rustix::process::{Pid, getpgrp, getpid, setpgid};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

pub(super) struct Terminal(File);

impl Terminal {
    /// `None` if this process has no controlling terminal.
    pub(super) fn open() -> Option<Self> {
        File::open("/dev/tty").ok().map(Self)
    }

    /// Passes the foreground on, if this process has it. Returns whether `group` has it.
    pub(super) fn give_to(&self, group: Pid) -> bool {
        if self.is_with(getpgrp()) {
            let _ = tcsetpgrp(&self.0, group);
        }
        self.is_with(group)
    }

    /// Passes the foreground from the group `job` to the group `wrapper`. For the watchdog, which leads a group of its own.
    ///
    /// The system stops a process in the background that changes the foreground, so the watchdog joins `job` for a moment. A process of
    /// `job` must still exist, at least as a zombie.
    pub(super) fn take_back(&self, job: Pid, wrapper: Pid) {
        if self.is_with(job) && setpgid(None, Some(job)).is_ok() {
            self.give_to(wrapper);
            let _ = setpgid(None, None);
        }
    }

    fn is_with(&self, group: Pid) -> bool {
        tcgetpgrp(&self.0) == Ok(group)
    }
}

/// Whether this process is a whole job of its shell, and no part of a script or a pipeline.
pub(super) fn is_alone() -> bool {
    let output = fstat(io::stdout()).map(|stat| FileType::from_raw_mode(stat.st_mode));
    getpgrp() == getpid() && output != Ok(FileType::Fifo)
}
