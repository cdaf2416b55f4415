//! Checks files in a second process, so that no file exceeds its limits or ends the command.
//!
//! A process cannot survive an allocation that fails, and cannot take memory back from a thread. So
//! the command starts itself again as a *worker*, with the same arguments and the same stdin. The
//! worker checks one file after the other and sends each result through a pipe. Its *watchdog*
//! thread ends it when a file exceeds a limit, or when the command is gone. Whenever a worker ends,
//! the command starts another one for the remaining files.

use std::io::{self, BufRead, BufReader, IsTerminal, PipeReader, Write as _};
use std::path::Path;
use std::process::{self, Child, Command, ExitCode, ExitStatus};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, thread};

use quorate_clocks::internal::lock;
use serde::{Deserialize, Serialize};

use super::args::CheckArgs;
use super::limits::{container_bytes, resident_bytes};
use super::outcome::Checked;
use super::run::{FileResult, answer, run_with};

/// The variable that makes a process a worker. Its value is the number of files to skip.
const SKIP: &str = "QUORATE_CHECK_SKIP";
/// The time between two looks of the watchdog. A process fills a few MiB in this time.
const TICK: Duration = Duration::from_millis(2);
/// The watchdog finds out after this many ticks that the command is gone.
const TICKS_PER_HEARTBEAT: u32 = 50;
/// A search that stops in time may finish its report this long after `--seconds`.
const GRACE: Duration = Duration::from_millis(500);
/// The worker may always grow by this much. A `--memory` that leaves less applies in full only to
/// the search.
const MIN_GROWTH_BYTES: u64 = 32 << 20;
/// A worker that has grown by this much ends after its file, so that the next file has all the
/// memory.
const RETIRE_BYTES: u64 = 16 << 20;

/// A line from the worker to the command.
#[derive(Deserialize, Serialize)]
enum Message {
    Alive,
    FileResult(FileResult),
    /// The verdict on the current file. It counts if the worker ends before the full answer.
    Fallback(FileResult),
    /// The current file exceeded a limit.
    GivenUp(FileResult),
}

/// Why a file was given up.
#[derive(Debug, thiserror::Error)]
enum Exceeded {
    #[error("no answer within {0} s. Raise --seconds, or check a shorter history")]
    Time(u64),
    #[error("no answer within {0} MiB. Raise --memory, or check a shorter history")]
    Memory(u64),
    #[error(
        "no answer within the {0} MiB of this container. Give it more memory, or check a shorter \
         history"
    )]
    Container(u64),
    #[error(
        "the check ended without an answer ({0}), most likely because the system had no more \
         memory for it. Check `ulimit -v` and the free memory, or check a shorter history"
    )]
    Ended(ExitStatus),
}

impl Exceeded {
    fn answer(&self, args: &CheckArgs, path: &Path) -> FileResult {
        let reason = format!("undecided: {self}");
        FileResult::without_verdict(args, path, Checked::Undecided, &reason)
    }
}

/// Checks every file and prints the result of each. Returns exit code 0 if all are linearizable or
/// keep what is expected, 1 if one does not, 2 if one cannot be read or holds nothing to check, 3
/// if one cannot be decided within its time and memory, proves nothing, or does not show what
/// revision 0 means although its verdict depends on that.
pub(crate) fn run(args: &CheckArgs) -> ExitCode {
    if let Some(skip) = env::var(SKIP).ok().and_then(|skip| skip.parse().ok()) {
        work(args, skip);
    }
    let mut worker = None;
    let code = run_with(args, |at, path| {
        loop {
            let Some(running) = worker.take().or_else(|| Worker::start(at)) else {
                // The system allows no second process.
                return answer(args, path, &drop);
            };
            match running.next() {
                Next::FileResult(answer, running) => {
                    worker = Some(running);
                    return answer;
                }
                Next::Retired => {}
                Next::Died(status, fallback) => {
                    return fallback.unwrap_or_else(|| Exceeded::Ended(status).answer(args, path));
                }
            }
        }
    });
    if let Some(worker) = worker {
        worker.next();
    }
    code
}

/// The command's end of a worker.
struct Worker {
    child: Child,
    lines: BufReader<PipeReader>,
    has_answered: bool,
}

enum Next {
    FileResult(FileResult, Worker),
    /// The worker ended between two files.
    Retired,
    /// With the fallback for the current file.
    Died(ExitStatus, Option<FileResult>),
}

impl Worker {
    fn start(skip: usize) -> Option<Self> {
        let (reader, writer) = io::pipe().ok()?;
        let mut command = Command::new(env::current_exe().ok()?);
        command
            .args(env::args_os().skip(1))
            .env(SKIP, skip.to_string());
        // Progress bars need the terminal.
        if !io::stderr().is_terminal() {
            command.stderr(writer.try_clone().ok()?);
        }
        Some(Self {
            child: command.stdout(writer).spawn().ok()?,
            lines: BufReader::new(reader),
            has_answered: false,
        })
    }

    /// Waits for the next answer, or for the end of the worker.
    fn next(mut self) -> Next {
        let mut is_out_of_memory = false;
        let mut fallback = None;
        let mut line = Vec::new();
        while self.lines.read_until(b'\n', &mut line).unwrap_or(0) > 0 {
            match serde_json::from_slice(&line) {
                Ok(Message::Alive) => {}
                Ok(Message::Fallback(answer)) => fallback = Some(answer),
                Ok(Message::GivenUp(answer)) => {
                    self.has_answered = true;
                    return Next::FileResult(fallback.unwrap_or(answer), self);
                }
                Ok(Message::FileResult(answer)) => {
                    self.has_answered = true;
                    return Next::FileResult(answer, self);
                }
                // Any other line is from stderr. What Rust prints before it aborts is replaced with
                // our own message.
                Err(_) => {
                    is_out_of_memory |= line.starts_with(b"memory allocation of");
                    if !is_out_of_memory && !line.trim_ascii().is_empty() {
                        let _ = io::stderr().write_all(&line);
                    }
                }
            }
            line.clear();
        }
        let status = self.child.wait().unwrap_or_default();
        if status.success() && self.has_answered {
            Next::Retired
        } else {
            Next::Died(status, fallback)
        }
    }
}

/// The file that the worker checks, and when it was opened. The watchdog may answer for the file
/// only while it is set.
type Current<'a> = Mutex<Option<(&'a Path, Instant)>>;

/// Checks the files after the first `skip`, and ends the process.
fn work(args: &CheckArgs, skip: usize) -> ! {
    prepare_to_die();
    let current = Current::default();
    let fallback = |answer| {
        // The lock keeps this line from following the watchdog's, where it would count for the next
        // file.
        let _current = lock(&current);
        send(&Message::Fallback(answer));
    };
    let least = resident_bytes() + MIN_GROWTH_BYTES;
    thread::scope(|scope| {
        let watchdog = thread::Builder::new().stack_size(256 << 10);
        // Without a watchdog, the search still keeps to the limits.
        let _ = watchdog.spawn_scoped(scope, || watch(args, least, &current));
        let mut retire_at = None;
        for path in args.files.iter().skip(skip) {
            let resident = resident_bytes();
            if resident > *retire_at.get_or_insert(resident + RETIRE_BYTES) {
                break;
            }
            *lock(&current) = Some((path, Instant::now()));
            // The scope would wait for the watchdog for ever.
            let answer =
                std::panic::catch_unwind(|| answer(args, path, &fallback)).unwrap_or_else(|_| {
                    let reason =
                        "undecided: the checker failed. Please report this history as a bug";
                    FileResult::without_verdict(args, path, Checked::Undecided, reason)
                });
            *lock(&current) = None;
            send(&Message::FileResult(answer));
        }
        process::exit(0)
    })
}

/// Asks the system to end this process first if memory runs out, and to write no core file then.
fn prepare_to_die() {
    #[cfg(target_os = "linux")]
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, setrlimit};
        let current = Some(0);
        let maximum = Some(0);
        let _ = setrlimit(Resource::Core, Rlimit { current, maximum });
    }
}

/// Ends the process when the current file exceeds a limit, or the command is gone. `--memory`
/// counts as at least `least` bytes.
fn watch(args: &CheckArgs, least: u64, current: &Current<'_>) {
    let time = Duration::from_secs(args.seconds).saturating_add(GRACE);
    let container = container_bytes();
    let exceeded = |opened: Instant| {
        let resident = resident_bytes();
        if opened.elapsed() > time {
            Some(Exceeded::Time(args.seconds))
        } else if let Some(mib) = args
            .memory_mib
            .filter(|mib| resident > least.max(mib << 20))
        {
            Some(Exceeded::Memory(mib))
        } else {
            // At the limit itself, the system may kill every process of the container.
            let container = container.filter(|bytes| resident > bytes / 16 * 15);
            container.map(|bytes| Exceeded::Container(bytes >> 20))
        }
    };
    loop {
        for _ in 0..TICKS_PER_HEARTBEAT {
            thread::sleep(TICK);
            // The lock is held until the process ends, so the other thread cannot answer as well.
            let current = lock(current);
            if let Some((path, opened)) = *current
                && let Some(exceeded) = exceeded(opened)
            {
                if io::stderr().is_terminal() {
                    let _ = console::Term::stderr().clear_line();
                }
                send(&Message::GivenUp(exceeded.answer(args, path)));
                process::exit(0);
            }
        }
        send(&Message::Alive);
    }
}

/// Sends a line to the command. Ends the process if the command is gone.
fn send(message: &Message) {
    // Stderr may share the pipe, and may be in the middle of a line.
    let mut line = vec![b'\n'];
    let written = serde_json::to_writer(&mut line, message);
    line.push(b'\n');
    if written.is_err() || io::stdout().write_all(&line).is_err() {
        process::exit(1);
    }
}
