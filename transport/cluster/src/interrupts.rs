//! The signals that end a process, for commands that must clean up first.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);
/// Whether only a child got Ctrl-C, so that a script around this process has missed it.
static OWES_GROUP: AtomicBool = AtomicBool::new(false);

/// Sets whether SIGINT is the reason why this process ends. [`Interrupts::next`] sets it, too.
pub(crate) fn set_interrupted(is_interrupted: bool) {
    IS_INTERRUPTED.store(is_interrupted, Ordering::Relaxed);
}

/// Takes over the reason for the end of a child. `signal` has killed it.
pub(crate) fn end_like_child(signal: Option<i32>, had_terminal: bool) {
    let is_interrupted = signal == Some(Signal::INT.as_raw());
    let was_forwarded = IS_INTERRUPTED.swap(is_interrupted, Ordering::Relaxed);
    OWES_GROUP.store(
        is_interrupted && had_terminal && !was_forwarded,
        Ordering::Relaxed,
    );
}

/// Call this after the cleanup. After Ctrl-C, a shell ends its script only if the command has died
/// of SIGINT. An exit code, even 130, means that the command has handled the signal.
pub(crate) fn die_if_interrupted() {
    if IS_INTERRUPTED.load(Ordering::Relaxed) {
        // tokio cannot remove its handler, but `exec` does. The first process of a container
        // survives the signal.
        let script = if OWES_GROUP.load(Ordering::Relaxed) {
            "kill -INT 0; exit 130"
        } else {
            "kill -INT $$; exit 130"
        };
        let _ = Command::new("/bin/sh").args(["-c", script]).exec();
    }
}

/// Catches the signals that would end this process, except for those that report a crash. They stay
/// caught after a drop.
///
/// A SIGHUP that was ignored at the start, as under `nohup`, stays ignored.
pub(crate) struct Interrupts {
    signals: Vec<(i32, unix::Signal)>,
}

impl Interrupts {
    pub(crate) fn new() -> io::Result<Self> {
        Self::except_ignored(&[Signal::HUP])
    }

    /// Also leaves an ignored SIGINT or SIGQUIT as it is, so that children inherit it. A shell
    /// ignores both for background commands.
    pub(crate) fn unless_ignored() -> io::Result<Self> {
        Self::except_ignored(&[Signal::HUP, Signal::INT, Signal::QUIT])
    }

    fn except_ignored(respected: &[Signal]) -> io::Result<Self> {
        let catch = |number| Ok((number, unix::signal(SignalKind::from_raw(number))?));
        let everywhere = [
            Signal::HUP,
            Signal::INT,
            Signal::TERM,
            Signal::QUIT,
            Signal::ABORT,
            Signal::USR1,
            Signal::USR2,
            Signal::ALARM,
            Signal::VTALARM,
            Signal::PROF,
            Signal::XCPU,
            Signal::XFSZ,
        ];
        let is_caught = |signal: &Signal| !(respected.contains(signal) && is_ignored(*signal));
        let numbers = everywhere.into_iter().filter(is_caught).map(Signal::as_raw);
        let mut signals = numbers.map(catch).collect::<io::Result<Vec<_>>>()?;
        // The C library may reserve some of the real-time signals.
        signals.extend(only_on_linux().into_iter().flat_map(catch));
        Ok(Self { signals })
    }

    /// Waits for the next signal, and returns its number.
    pub(crate) async fn next(&mut self) -> i32 {
        std::future::poll_fn(|cx| {
            for (number, signal) in &mut self.signals {
                if signal.poll_recv(cx).is_ready() {
                    if *number == Signal::INT.as_raw() {
                        set_interrupted(true);
                    }
                    return Poll::Ready(*number);
                }
            }
            Poll::Pending
        })
        .await
    }
}

#[cfg(target_os = "linux")]
fn only_on_linux() -> Vec<i32> {
    let named = [Signal::IO, Signal::POWER].map(Signal::as_raw);
    let real_time = 34..=64;
    named.into_iter().chain(real_time).collect()
}

#[cfg(not(target_os = "linux"))]
fn only_on_linux() -> Vec<i32> {
    Vec::new()
}

fn is_ignored(signal: Signal) -> bool {
    let number = signal.as_raw();
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    if let Some(mask) = status.lines().find_map(|line| line.strip_prefix("SigIgn:")) {
        return u128::from_str_radix(mask.trim(), 16)
            .is_ok_and(|mask| (mask >> (number - 1)) & 1 == 1);
    }
    // A child inherits ignored signals, so it survives its own.
    let mut shell = Command::new("/bin/sh");
    let ended = shell
        .args(["-c", &format!("ulimit -c 0; kill -{number} $$")])
        .status();
    ended.is_ok_and(|ended| ended.success())
}

#[cfg(test)]
mod tests {
    use quorate_test_kit::{soon, this_test};
    use rustix::process::{getpid, kill_process};

    use super::*;

    const IS_CHILD: &str = "QUORATE_TEST_UNDER_NOHUP";

    #[tokio::test]
    async fn signals_are_caught_but_an_ignored_hangup_stays_ignored() {
        if std::env::var_os(IS_CHILD).is_none() {
            let test = this_test(
                "interrupts::tests::signals_are_caught_but_an_ignored_hangup_stays_ignored",
            );
            let mut nohup = Command::new("nohup");
            nohup.arg(test.get_program()).args(test.get_args());
            let output = nohup.env(IS_CHILD, "1").output().unwrap();
            assert!(
                String::from_utf8_lossy(&output.stdout).contains("1 passed"),
                "{output:?}"
            );
            return;
        }
        let mut interrupts = Interrupts::new().unwrap();
        for signal in [Signal::TERM, Signal::QUIT, Signal::USR1, Signal::ALARM] {
            kill_process(getpid(), Signal::HUP).unwrap();
            kill_process(getpid(), signal).unwrap();
            assert_eq!(soon("a signal", interrupts.next()).await, signal.as_raw());
        }
        assert!(is_ignored(Signal::HUP));
    }
}
