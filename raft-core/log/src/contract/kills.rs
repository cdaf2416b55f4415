//! Killing a process that writes.

use std::env;
use std::fmt::Display;
use std::fs;
use std::io::{self, BufRead, BufReader, Lines, Write};
use std::path::{Path, PathBuf};
use std::process::{self, Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_clocks::SplitMix64;

use super::content::Content;
use super::history::History;
use super::{Violation, begin};
use crate::{LogStore, StoreError};

/// How often [`check_kills`] kills a process.
const KILLS: usize = 10;

/// Maximum number of syncs of a process before it is killed.
const SYNCS: u64 = 30;

// The environment of the process that is killed.
const DIRECTORY: &str = "QUORATE_CONTRACT_DIRECTORY";
const SEED: &str = "QUORATE_CONTRACT_SEED";

// Prefixes of the lines that the child process prints.
const SYNCED: &str = "synced after step ";
const FAILED: &str = "failed: ";

/// Starts a process that writes to the store, kills it at a random moment, and checks that the
/// store has everything that was synced. Repeats this ten times. Also checks that the store cannot
/// be opened twice.
///
/// The process is this test program, which runs only the test with the name `test`. So pass the
/// name of the test that calls this function, with its modules. `open` opens the store in a
/// directory, which is empty at first.
///
/// ```no_run
/// use quorate_raft_log::{Log, LogOptions, contract};
///
/// // In the test `kills_lose_nothing`:
/// contract::check_kills(1, "kills_lose_nothing", |directory| {
///     Log::open(directory, LogOptions::default()).map(|(log, _)| log)
/// })?;
/// # Ok::<(), contract::Violation>(())
/// ```
///
/// # Errors
///
/// The first violation. The files of the store stay then.
pub fn check_kills<S, E>(
    seed: u64,
    test: &str,
    mut open: impl FnMut(&Path) -> Result<S, E>,
) -> Result<(), Violation>
where
    S: LogStore,
    E: Into<StoreError>,
{
    let mut open = |directory: &Path| open(directory).map_err(Into::into);
    if let (Some(directory), Ok(seed)) = (env::var_os(DIRECTORY), env::var(SEED)) {
        if let Err(error) = write_until_killed(Path::new(&directory), &seed, &mut open) {
            // Fails if the test has died.
            let _ = print(FAILED, &error);
        }
        process::exit(1);
    }
    let directory = new_directory().map_err(|error| Violation::NoProcess {
        what: format!("cannot create a directory for the store: {error}"),
    })?;
    match kill_repeatedly(seed, test, &directory, &mut open) {
        Ok(()) => {
            // A failure only leaves temporary files behind.
            let _ = fs::remove_dir_all(directory);
            Ok(())
        }
        Err(violation) => Err(Violation::Killed {
            directory,
            violation: Box::new(violation),
        }),
    }
}

type Open<'a, S> = &'a mut dyn FnMut(&Path) -> Result<S, StoreError>;

/// The code of the process that is killed.
fn write_until_killed<S: LogStore>(
    directory: &Path,
    seed: &str,
    open: Open<'_, S>,
) -> Result<(), StoreError> {
    let mut store = open(directory)?;
    let mut random = SplitMix64::new(seed.parse()?);
    let mut history = History::new(Content::read(&mut store)?);
    loop {
        let step = history.begin(&mut random);
        step.run(&mut store)?;
        history.succeeded();
        if step.syncs() {
            print(SYNCED, &history.step)?;
        }
    }
}

/// Prints a line past the test harness, which captures `println!`. One call writes all of it, so
/// that a kill cannot cut it.
fn print(begin: &str, rest: &dyn Display) -> io::Result<()> {
    let line = format!("\n{begin}{rest}\n");
    let mut out = io::stdout();
    out.write_all(line.as_bytes())?;
    out.flush()
}

fn kill_repeatedly<S: LogStore>(
    seed: u64,
    test: &str,
    directory: &Path,
    open: Open<'_, S>,
) -> Result<(), Violation> {
    let mut random = SplitMix64::new(seed);
    let not_opened = |error: StoreError| Violation::NotOpened {
        error: error.to_string(),
    };
    let mut history = begin(&mut open(directory).map_err(not_opened)?)?;
    for _ in 0..KILLS {
        let seed = random.next_u64();
        let mut process = Process::start(test, directory, seed)?;
        for sync in 0..=random.below(SYNCS) {
            if !process.read_sync()? {
                let what = format!(
                    "the process that runs only the test {test} has ended. Pass the full name of \
                     the test that calls check_kills. If that is its name, it has panicked"
                );
                return Err(Violation::NoProcess { what });
            }
            if sync == 0 && open(directory).is_ok() {
                return Err(history.broken(9, "two processes have opened the store".to_owned()));
            }
        }
        let synced = process.kill()?;

        let mut same = SplitMix64::new(seed);
        for _ in 0..synced {
            history.begin(&mut same);
            history.succeeded();
        }
        // The process may have gone on until the next sync, and died before it could report that.
        while !history.begin(&mut same).syncs() {}
        let mut store = open(directory).map_err(not_opened)?;
        history.reopened(&mut store)?;
        if open(directory).is_ok() {
            return Err(history.broken(9, "one process has opened the store twice".to_owned()));
        }
    }
    Ok(())
}

/// The process that is killed. Dropping it kills it, too.
struct Process {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    /// The last step that was synced.
    synced: u64,
}

impl Process {
    fn start(test: &str, directory: &Path, seed: u64) -> Result<Self, Violation> {
        let start = || {
            let mut child = Command::new(env::current_exe()?)
                .args([test, "--exact", "--include-ignored", "--nocapture"])
                .env(DIRECTORY, directory)
                .env(SEED, seed.to_string())
                .stdout(Stdio::piped())
                .spawn()?;
            let out = child.stdout.take();
            Ok((child, out.ok_or(io::ErrorKind::BrokenPipe)?))
        };
        let started: io::Result<_> = start();
        let (child, out) = started.map_err(|error| Violation::NoProcess {
            what: format!("cannot start this program again: {error}"),
        })?;
        Ok(Self {
            child,
            lines: BufReader::new(out).lines(),
            synced: 0,
        })
    }

    /// Waits until the process has synced. Returns `false` if it has ended.
    fn read_sync(&mut self) -> Result<bool, Violation> {
        for line in self.lines.by_ref().map_while(Result::ok) {
            if let Some(step) = line.strip_prefix(SYNCED) {
                self.synced = step.parse().unwrap_or(self.synced);
                return Ok(true);
            }
            if let Some(error) = line.strip_prefix(FAILED) {
                return Err(Violation::Failed {
                    step: self.synced,
                    call: "a call after this step".to_owned(),
                    error: error.to_owned(),
                });
            }
        }
        Ok(false)
    }

    /// Returns the last step that the process has reported.
    fn kill(mut self) -> Result<u64, Violation> {
        self.end();
        while self.read_sync()? {}
        Ok(self.synced)
    }

    fn end(&mut self) {
        // Both fail only if the process has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

/// Creates an empty directory for temporary files.
fn new_directory() -> io::Result<PathBuf> {
    static CREATED: AtomicU64 = AtomicU64::new(0);
    let number = CREATED.fetch_add(1, Ordering::Relaxed);
    let name = format!("quorate-contract-{}-{number}", process::id());
    let directory = env::temp_dir().join(name);
    // An earlier process with the same id may have left it.
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir(&directory)?;
    Ok(directory)
}
