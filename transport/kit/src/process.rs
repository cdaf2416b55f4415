use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitStatus};
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::{env, thread};

#[cfg(unix)]
pub use rustix::process::Signal;
#[cfg(unix)]
use rustix::process::{Pid, kill_process};

use crate::wait::{PATIENCE, block_for, give_up};

/// A command that runs one test of this test program, also an ignored one, and shows its output.
///
/// `name` is the full name, such as `kills::member`. Mark such a test with `#[ignore = "..."]`, so
/// that it runs only here.
pub fn this_test(name: &str) -> Command {
    let mut command = Command::new(env::current_exe().expect("this test is a program"));
    // Without `--quiet`, the first line that the test prints may begin with its name.
    command.args([
        "--include-ignored",
        "--nocapture",
        "--quiet",
        "--exact",
        name,
    ]);
    command
}

/// Runs [`this_test`] in a process whose files cannot grow beyond a few MiB, as on a full disk.
/// Panics unless the test passes.
///
/// The limit is 2 or 4 MiB, depending on the shell.
#[track_caller]
pub fn run_with_small_files(name: &str) {
    let test = this_test(name);
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"trap "" XFSZ; ulimit -f 4096; exec "$0" "$@""#]);
    assert_passes(shell.arg(test.get_program()).args(test.get_args()));
}

/// Panics unless the command runs exactly one test, and that test passes.
#[track_caller]
pub(crate) fn assert_passes(command: &mut Command) {
    let output = command.output().expect("the command starts");
    let [said, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(said.contains("ok. 1 passed"), "{said}{errors}");
}

/// A running program. Dropping it kills the program.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// The lines of stdout, if it is piped. The mutex makes the type `Sync`.
    lines: Mutex<Receiver<String>>,
}

impl Process {
    /// Starts a program. If its stdout is piped, a thread collects the lines for
    /// [`line`](Self::line).
    #[track_caller]
    pub fn start(command: &mut Command) -> Self {
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => panic!("cannot start {command:?}: {error}"),
        };
        let (said, lines) = mpsc::channel();
        if let Some(stdout) = child.stdout.take() {
            let mut read = BufReader::new(stdout).lines().map_while(Result::ok);
            thread::spawn(move || read.try_for_each(|line| said.send(line)));
        }
        let lines = Mutex::new(lines);
        Self { child, lines }
    }

    /// For the id, stdin and stderr.
    pub fn child(&mut self) -> &mut Child {
        &mut self.child
    }

    /// Waits for the next line of stdout. `None` after the last one.
    #[track_caller]
    pub fn line(&self) -> Option<String> {
        let lines = self.lines.lock().expect("no reader has panicked");
        match lines.recv_timeout(PATIENCE) {
            Ok(line) => Some(line),
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => give_up("the next line of a process"),
        }
    }

    /// The next line of stdout, if it has arrived.
    pub fn try_line(&self) -> Option<String> {
        let lines = self.lines.lock().expect("no reader has panicked");
        lines.try_recv().ok()
    }

    /// How the program ended, or `None` if it runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("the process is a child")
    }

    /// Waits until the program ends by itself.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        block_for("the end of a process", || self.status())
    }

    /// Sends a signal. Panics if the program has ended, because its id may then belong to another
    /// one.
    #[cfg(unix)]
    #[track_caller]
    pub fn signal(&mut self, signal: Signal) {
        assert_eq!(self.status(), None, "the process ended before {signal:?}");
        kill_process(Pid::from_child(&self.child), signal).expect("the process is a child");
    }

    /// Kills the program and waits for its end. Panics if it has ended by itself.
    #[track_caller]
    pub fn kill(&mut self) {
        assert_eq!(self.status(), None, "the process ended before the kill");
        self.child.kill().expect("the process is a child");
        self.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
