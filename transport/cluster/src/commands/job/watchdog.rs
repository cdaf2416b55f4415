//! Starts the command, and ends the job at its deadline. Nothing here blocks or writes to stderr.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use quorate_clocks::Instant;
use rustix::process::{Pid, Signal, WaitIdStatus, getppid};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::family::{Family, adopt_orphans};
use super::foreground::{Terminal, group_of};
use super::link::{End, Link, Order, Report, receive_stdin};
use super::{TICK, now};
use crate::interrupts::Interrupts;

/// The name of the process. It is not that of the wrapper, so that `killall quorate` does not hit
/// both.
const NAME: &str = "lease-watchdog";

/// These end, stop or continue the whole job. Other signals often ask a server for a reload, and
/// would kill its workers.
const FOR_ALL: [Signal; 5] = [
    Signal::INT,
    Signal::TERM,
    Signal::QUIT,
    Signal::TSTP,
    Signal::CONT,
];

/// Runs the watchdog of `quorate lease run`, if this process was started as one. Call this first in
/// `main`.
pub(crate) fn enter_watchdog() -> Option<ExitCode> {
    let command = (0..).map_while(|at| std::env::var_os(word(at)));
    (std::env::args_os().next()? == NAME)
        .then(|| run(command.collect()).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

/// The variable with one word of the command. With the command in its arguments, `pkill -f COMMAND`
/// would kill the watchdog, too.
fn word(at: usize) -> String {
    format!("QUORATE_JOB_WORD_{at}")
}

pub(super) fn spawn(socket: UnixStream, command: &[OsString]) -> io::Result<Child> {
    // An upgrade may have replaced the file of this program while it waited for the lease.
    let running = std::path::Path::new("/proc/self/exe");
    let mut watchdog = if running.exists() {
        Command::new(running)
    } else {
        Command::new(std::env::current_exe()?)
    };
    watchdog
        .arg0(NAME)
        .envs((0..).map(word).zip(command))
        .env_remove(word(command.len()))
        .stdin(OwnedFd::from(socket))
        .process_group(0)
        .spawn()
}

fn run(command: Vec<OsString>) -> io::Result<()> {
    let _ = std::fs::write("/proc/self/comm", NAME);
    // The allocator of this program disables transparent huge pages with a flag of the process,
    // which the job would inherit.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(false);
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let stdin = receive_stdin(&socket)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        // A service manager signals all processes of a service. The watchdog must outlive the job,
        // so it catches and ignores signals.
        Interrupts::unless_ignored()?;
        for stop in [Signal::TSTP, Signal::TTIN] {
            drop(signal(SignalKind::from_raw(stop.as_raw()))?);
        }
        watch(Link::new(socket)?, command, stdin.into()).await
    })
}

/// Runs until the whole job has ended.
async fn watch(mut link: Link, command: Vec<OsString>, stdin: Stdio) -> io::Result<()> {
    let mut changes = signal(SignalKind::child())?;
    let Some(Order::Start {
        lease,
        deadline,
        grace,
    }) = link.receive().await
    else {
        return Ok(());
    };
    let deadline = Instant::from_nanos(deadline);
    let mut watched = match Watched::start(&command, &lease, stdin, deadline, grace) {
        Ok(watched) => watched,
        Err(end) => {
            link.send(&Report::Ended(end));
            return Ok(());
        }
    };
    link.send(&Report::Started(watched.command.as_raw_pid()));
    let mut has_wrapper = true;
    loop {
        watched.reap(&mut link);
        if watched.family.is_gone() {
            break;
        }
        let pause = watched.enforce_deadline();
        tokio::select! {
            order = link.receive(), if has_wrapper => match order {
                Some(Order::Deadline(deadline)) => watched.set_deadline(Instant::from_nanos(deadline)),
                Some(Order::Signal(number)) => watched.forward(number),
                Some(Order::Start { .. }) | None => {
                    has_wrapper = false;
                    watched.set_deadline(now());
                }
            },
            _ = changes.recv() => {}
            () = sleep(pause) => {}
        }
    }
    let end = if watched.is_overdue {
        End::Overdue
    } else {
        End::Exited(watched.code.unwrap_or(u8::MAX))
    };
    link.send(&Report::Ended(end));
    Ok(())
}

struct Watched {
    command: Pid,
    family: Family,
    /// With the process group of the wrapper.
    terminal: Option<(Terminal, Pid)>,
    deadline: Instant,
    grace: Duration,
    /// Whether the job got the SIGTERM of its deadline.
    is_overdue: bool,
    is_stopped: bool,
    /// The exit code of the command, once it has ended.
    code: Option<u8>,
    /// The signals that only the command has got.
    forwarded: BTreeSet<i32>,
}

impl Watched {
    fn start(
        command: &[OsString],
        lease: &str,
        stdin: Stdio,
        deadline: Instant,
        grace: Duration,
    ) -> Result<Self, End> {
        let is_adopting = adopt_orphans();
        let terminal = Terminal::open().zip(getppid().and_then(group_of));
        let program = command.first().cloned().unwrap_or_default();
        let mut process = Command::new(&program);
        process
            .args(command.iter().skip(1))
            .env("QUORATE_LEASE", lease)
            .stdin(stdin)
            .process_group(0);
        for at in 0..command.len() {
            process.env_remove(word(at));
        }
        if now() >= deadline {
            return Err(End::Overdue);
        }
        let command = process.spawn().map(|child| Pid::from_child(&child));
        let command = command.map_err(|error| End::NotStarted {
            code: if error.kind() == ErrorKind::NotFound {
                127
            } else {
                126
            },
            why: format!("cannot start {}: {error}", program.display()),
        })?;
        let family = if is_adopting {
            Family::Descendants {
                group: Some(command),
            }
        } else {
            Family::Group(command)
        };
        Ok(Self {
            command,
            family,
            terminal,
            deadline,
            grace,
            is_overdue: false,
            is_stopped: false,
            code: None,
            forwarded: BTreeSet::new(),
        })
    }

    /// If the deadline moves to an earlier time, the job still gets its whole grace period.
    fn set_deadline(&mut self, deadline: Instant) {
        let now = now();
        if now < self.deadline {
            self.deadline = deadline.max(now);
        }
    }

    /// Returns the time until the next call.
    fn enforce_deadline(&mut self) -> Duration {
        let now = now();
        let last = self.deadline + self.grace;
        if now >= last {
            self.is_overdue = true;
            // This is repeated, because a process may have forked meanwhile.
            self.family.signal(Signal::KILL);
            return TICK;
        }
        if now >= self.deadline && !self.is_overdue {
            self.is_overdue = true;
            self.signal(Signal::TERM);
        }
        let next = if self.is_overdue { last } else { self.deadline };
        next.since(super::now()).min(TICK)
    }

    /// Passes on a signal that the wrapper has got.
    fn forward(&mut self, number: i32) {
        let named = Signal::from_named_raw(number);
        if self.code.is_some() || named.is_some_and(|signal| FOR_ALL.contains(&signal)) {
            return self.signal(named.unwrap_or(Signal::TERM));
        }
        self.forwarded.insert(number);
        if let Some(signal) = named {
            Family::Process(self.command).signal(signal);
        } else {
            // rustix has no safe way to send a real-time signal.
            let script = format!("kill -{number} {}", self.command.as_raw_pid());
            let kill = move || Command::new("/bin/sh").args(["-c", &script]).output();
            let _ = std::thread::Builder::new().spawn(kill);
        }
        self.family.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        self.family.signal(signal);
        // A stopped process handles no signal.
        if ![Signal::TSTP, Signal::CONT].contains(&signal) {
            self.family.signal(Signal::CONT);
        }
    }

    fn reap(&mut self, link: &mut Link) {
        while let Ok(Some(_)) = self.family.peek() {
            // Orphans count when the command has ended.
            let watched = if self.code.is_none() {
                Family::Process(self.command)
            } else {
                self.family
            };
            let Ok(Some(change)) = watched.peek() else {
                return self.family.reap_except(self.command);
            };
            let had_terminal = self
                .terminal
                .iter()
                .any(|(terminal, _)| terminal.is_with(self.command));
            // This must happen before the last process of the job is reaped. A job that still needs
            // the terminal gets it again.
            if let Some((terminal, wrapper)) = &self.terminal
                && !change.continued()
            {
                terminal.take_back(self.command, *wrapper);
            }
            let Some(status) = watched.take(&change) else {
                return;
            };
            if let (None, Some(code)) = (self.code, exit_code(&status)) {
                self.code = Some(code);
                link.send(&Report::Exited(status.terminating_signal(), had_terminal));
                // The command has died of a signal, or says so. So that was meant to end the job.
                let signal = i32::from(code) - 128;
                if self.forwarded.contains(&signal) && !self.family.is_gone() {
                    self.forward(signal);
                }
            }
            let stop = status.stopping_signal();
            // The system forgets that a process has continued when it stops again, so each stop is
            // reported.
            if stop.is_some() || self.is_stopped {
                self.is_stopped = stop.is_some();
                link.send(&stop.map_or(Report::Continued, Report::Stopped));
            }
        }
    }
}

/// The exit code of the process, or 128 plus the number of the signal that ended it, as shells do.
/// `None` if it has not ended.
fn exit_code(status: &WaitIdStatus) -> Option<u8> {
    let code = status
        .exit_status()
        .or_else(|| Some(128 + status.terminating_signal()?));
    // macOS reports more than the eight bits that a shell sees.
    (code? & 0xff).try_into().ok()
}
