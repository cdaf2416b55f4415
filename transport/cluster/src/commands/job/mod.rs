//! A command that ends before a deadline, whatever happens to the process that started it.
//!
//! ```text
//! wrapper (`quorate lease run`)    sends each new deadline
//! └─ watchdog                      in a process group of its own; ends the job at the deadline, or when the wrapper has ended
//!    └─ command                    in a third process group
//!       └─ its children
//! ```
//!
//! The job is the command with all its descendants. The watchdog starts the command, so the job
//! never runs without it. If the watchdog dies, the wrapper kills the job.
//!
//! The watchdog is this program with another name.

mod family;
mod foreground;
mod link;
mod watchdog;

use std::ffi::OsString;
use std::io;
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::time::Duration;

use quorate_clocks::Instant;
use rustix::process::{Pid, Signal, getpid, kill_process};
use rustix::time::{ClockId, clock_gettime};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::sleep;

use self::family::Family;
use self::foreground::Terminal;
pub(crate) use self::link::End;
use self::link::{Link, Order, Report};
pub(crate) use self::watchdog::enter_watchdog;
use crate::interrupts::end_like_child;
use crate::terminal::say;

/// Processes that outlive the command by this long are named on stderr.
const NAME_AFTER: Duration = Duration::from_secs(2);

/// The longest time between two looks at the clock. The timers of tokio stand still while the
/// machine sleeps.
pub(crate) const TICK: Duration = Duration::from_millis(50);

/// The clock of the deadlines. All processes share it, and it runs while the machine sleeps.
pub(crate) fn now() -> Instant {
    #[cfg(target_os = "linux")]
    let time = clock_gettime(ClockId::Boottime);
    #[cfg(not(target_os = "linux"))]
    let time = clock_gettime(ClockId::Monotonic);
    Instant::ORIGIN + Duration::try_from(time).unwrap_or_default()
}

/// The wrapper's view of a job. Dropping it ends the job.
pub(crate) struct Job {
    link: Link,
    watchdog: Watchdog,
    /// Leads the process group of the job.
    command: Option<Pid>,
    grace: Duration,
    /// How long processes may outlive the command. `None` for no limit.
    linger: Option<Duration>,
    /// When the command has ended.
    exited: Option<Instant>,
    /// Whether the remaining processes were named, or got SIGTERM.
    has_warned: bool,
    is_stopped: bool,
    /// Whether the wrapper has passed on a SIGTSTP, and stops when the job has stopped.
    is_suspending: bool,
}

/// The process of the watchdog, and what the wrapper needs beside it.
struct Watchdog {
    process: Child,
    /// Whether the job's processes become children of the wrapper if the watchdog dies.
    is_adopting: bool,
    terminal: Option<Terminal>,
    suspensions: unix::Signal,
}

impl Job {
    /// Starts `command` with `lease` in its environment. The job gets SIGTERM at `deadline`, and
    /// SIGKILL `grace` later.
    pub(crate) fn start(
        command: &[OsString],
        lease: String,
        deadline: Instant,
        grace: Duration,
        linger: Option<Duration>,
    ) -> io::Result<Self> {
        let (here, there) = UnixStream::pair()?;
        link::send_stdin(&here)?;
        let watchdog = Watchdog {
            is_adopting: family::adopt_orphans(),
            terminal: Terminal::open(),
            suspensions: unix::signal(SignalKind::from_raw(Signal::TSTP.as_raw()))?,
            process: watchdog::spawn(there, command)?,
        };
        let mut link = Link::new(here)?;
        let deadline = deadline.as_nanos();
        link.send(&Order::Start {
            lease,
            deadline,
            grace,
        });
        Ok(Self {
            link,
            watchdog,
            command: None,
            grace,
            linger,
            exited: None,
            has_warned: false,
            is_stopped: false,
            is_suspending: false,
        })
    }

    /// Has no effect after a deadline has passed.
    pub(crate) fn set_deadline(&mut self, deadline: Instant) {
        self.link.send(&Order::Deadline(deadline.as_nanos()));
    }

    /// Passes the signal with this number on. The watchdog chooses the processes.
    pub(crate) fn signal(&mut self, number: i32) {
        self.link.send(&Order::Signal(number));
    }

    /// Whether a signal has stopped the command.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Returns the end of the job, or `None` after at most a [`TICK`]. It may be cancelled.
    pub(crate) async fn step(&mut self) -> Option<End> {
        self.handle_leftovers();
        // Somebody may have stopped the watchdog.
        let _ = kill_process(Pid::from_child(&self.watchdog.process), Signal::CONT);
        tokio::select! {
            report = self.link.receive() => match report {
                Some(Report::Started(command)) => {
                    self.command = Pid::from_raw(command);
                    self.offer_terminal();
                }
                Some(Report::Stopped(signal)) => self.handle_stop(signal),
                Some(Report::Continued) => self.is_stopped = false,
                Some(Report::Exited(signal, had_terminal)) => {
                    self.exited = Some(now());
                    end_like_child(signal, had_terminal);
                }
                Some(Report::Ended(end)) => {
                    // The first process of a container may never reap it.
                    let _ = self.watchdog.process.wait();
                    self.take_terminal_back();
                    return Some(end);
                }
                None => {
                    self.kill();
                    self.take_terminal_back();
                    return Some(End::Unwatched);
                }
            },
            Some(()) = self.watchdog.suspensions.recv() => {
                self.is_suspending = true;
                self.signal(Signal::TSTP.as_raw());
            }
            () = sleep(TICK) => {}
        }
        None
    }

    /// Ends or names the processes that outlive the command.
    fn handle_leftovers(&mut self) {
        let patience = self.linger.unwrap_or(NAME_AFTER);
        let Some(late) = self
            .exited
            .and_then(|at| now().since(at).checked_sub(patience))
        else {
            return;
        };
        match (self.linger, std::mem::replace(&mut self.has_warned, true)) {
            (Some(_), false) => self.signal(Signal::TERM.as_raw()),
            (Some(_), true) if late >= self.grace => self.signal(Signal::KILL.as_raw()),
            (None, false) => {
                let labels = family::labels(Pid::from_child(&self.watchdog.process));
                let message = format!(
                    "the command has ended, but its remaining processes keep the lease [{}]. To \
                     end them, use --linger",
                    labels.join(", ")
                );
                // A full stderr must not delay the renewals.
                let _ = std::thread::Builder::new().spawn(|| say("lease", message));
            }
            _ => {}
        }
    }

    fn terminal(&self) -> Option<(&Terminal, Pid)> {
        Some((self.watchdog.terminal.as_ref()?, self.command?))
    }

    /// A script or a pipeline around the wrapper keeps the terminal until the job needs it.
    fn offer_terminal(&self) {
        if let Some((terminal, job)) = self.terminal()
            && foreground::is_alone()
        {
            terminal.give_to(job);
        }
    }

    /// The watchdog may have died, or the job may have got the terminal while it ended.
    fn take_terminal_back(&self) {
        if let Some(((terminal, job), own)) = self.terminal().zip(foreground::group_of(getpid())) {
            terminal.take_back(job, own);
        }
    }

    fn handle_stop(&mut self, signal: i32) {
        let is = |named: Signal| named.as_raw() == signal;
        let needs_terminal = is(Signal::TTIN) || is(Signal::TTOU);
        let is_suspended = std::mem::take(&mut self.is_suspending) || is(Signal::TSTP);
        if needs_terminal
            && self
                .terminal()
                .is_some_and(|(terminal, job)| terminal.give_to(job))
        {
            return self.signal(Signal::CONT.as_raw());
        }
        let is_by_terminal = is_suspended || needs_terminal;
        if is_by_terminal && foreground::has_shell() {
            // The shell sees only the wrapper. This call returns after `fg` or `bg`.
            let _ = kill_process(getpid(), Signal::STOP);
        } else if !is_suspended {
            self.is_stopped = true;
            return;
        }
        self.offer_terminal();
        self.signal(Signal::CONT.as_raw());
    }

    /// Kills the job in place of the watchdog. Blocks, so that nothing can cancel it.
    fn kill(&self) {
        let family = match self.command {
            group if self.watchdog.is_adopting => Family::Descendants { group },
            Some(group) => Family::Group(group),
            None => return,
        };
        let given_up = now() + self.grace;
        while now() < given_up {
            family.signal(Signal::KILL);
            while family.next_change().is_some() {}
            if family.is_gone() {
                break;
            }
            std::thread::sleep(TICK);
        }
    }
}
