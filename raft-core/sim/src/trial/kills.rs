//! Kills processes while they apply commands, to find states that are saved in several steps.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "it starts processes, and kills them at random times"
)]

use std::io::{self, BufRead, BufReader, Write};
use std::process::{self, Child, Command, Stdio};
use std::time::Instant;
use std::{env, fs, thread};

use quorate_raft_node::Replicated;
use quorate_sim::{Draws, Knob};

use super::files::Files;
use super::on_disk::{PLACE, new_directory};
use super::script::{Played, Script, Way};
use super::{Specification, Trial};

const KILL: Knob = Knob::named("kill");

const KILLS: u64 = 20;
/// The number of inputs of a process.
const STEPS: u64 = 300;
/// A process is killed after at most this many batches.
const MAX_BATCHES: u64 = 60;
/// The number of inputs after a kill.
const CHECKED: usize = 40;

/// Tells a process that it is one of those that are killed.
const SEED: &str = "QUORATE_TRIAL_SEED";
const APPLIED: &str = "applied a batch";

/// Does the work of a process that is killed. Returns at once in all others.
pub(super) fn serve<S: Replicated, M: Specification>(trial: &Trial<S, M>) {
    let seed = env::var(SEED).ok().and_then(|seed| seed.parse().ok());
    let Some(seed) = seed.filter(|_| trial.reopen.is_some()) else {
        return;
    };
    if let Err(error) = apply(trial, seed) {
        eprintln!("{error}");
    }
    process::exit(1);
}

fn apply<S: Replicated, M: Specification>(trial: &Trial<S, M>, seed: u64) -> Result<(), String> {
    let script = Script::new(trial, seed, STEPS);
    let mut machine = (trial.create)()?;
    for batch in script.batches(&script.all()) {
        script.apply(&mut machine, Way::Batches, batch, &mut Vec::new())?;
        // The test harness captures `println!`.
        let mut out = io::stdout();
        let written = writeln!(out, "\n{APPLIED}").and_then(|()| out.flush());
        written.map_err(|error| error.to_string())?;
    }
    // It ends when it is killed, or when the process that started it has ended.
    io::copy(&mut io::stdin(), &mut io::sink())
        .map_or_else(|error| Err(error.to_string()), |_| Ok(()))
}

/// Runs this program again and again, kills it while it applies commands, and checks the state that
/// it left.
pub(super) fn check<S: Replicated, M: Specification>(
    trial: &Trial<S, M>,
    seed: u64,
) -> Result<(), String> {
    let Some(reopen) = &trial.reopen else {
        return Ok(());
    };
    let script = Script::new(trial, seed, STEPS);
    let Played { outputs, end } = script.play_all();
    end?;
    let expected = outputs;
    for kill in 0..KILLS {
        let left = killed(seed, kill).map_err(|error| format!("kills: {error}"))?;
        let (mut machine, applied) = reopen(left)?;
        let next = applied.index.0 as usize;
        let steps: Vec<usize> = script.all().into_iter().skip(next).take(CHECKED).collect();
        let mut outputs = Vec::new();
        script.apply(&mut machine, Way::Plain, &steps, &mut outputs)?;
        let mut both = steps.iter().zip(&outputs);
        if let Some((step, found)) = both.find(|(step, found)| expected[**step] != **found) {
            let mistake = Way::Crashed.mistake(false, false);
            let input = &script.steps[*step].input;
            let expected = &expected[*step];
            return Err(format!(
                "{mistake}\n\n  a process was killed, and its state says that it ends at \
                 {applied}\n    entry {}: {input:?} -> {found:?}, expected {expected:?}\n",
                step + 1
            ));
        }
    }
    Ok(())
}

/// Kills a process at a random moment. Returns the files of its state.
fn killed(seed: u64, kill: u64) -> io::Result<Files> {
    let directory = new_directory().map_err(io::Error::other)?;
    let mut command = Command::new(env::current_exe()?);
    // The test harness gives the thread of a test its name.
    if let Some(test) = thread::current().name().filter(|name| *name != "main") {
        command.args([test, "--exact", "--include-ignored", "--nocapture"]);
    }
    command.env(SEED, seed.to_string());
    command.env(PLACE, directory.path());
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = Killed(command.spawn()?);
    let output = process.0.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let lines = BufReader::new(output).lines().map_while(Result::ok);
    let mut applied = lines.filter(|line| line == APPLIED);
    let mut wait = || {
        applied.next().ok_or_else(|| {
            io::Error::other(
                "a process that repeats this test has ended too early. For a state on disk, call \
                 `Trial::seeds` on the thread of the test, and only once",
            )
        })
    };
    wait()?;
    let draws = Draws::new(seed);
    let begin = Instant::now();
    let batches = 1 + draws.below(KILL, 0, 0, kill, MAX_BATCHES) as u32;
    for _ in 0..batches {
        wait()?;
    }
    // Somewhere within the next two batches.
    let thousandths = draws.below(KILL, 1, 0, kill, 2_000) as u32;
    thread::sleep(begin.elapsed() / batches * thousandths / 1_000);
    drop(process);
    // The process has only one state.
    let state = fs::read_dir(&directory)?
        .next()
        .ok_or(io::ErrorKind::NotFound)??;
    Files::read(&state.path())
}

/// A process that is killed when this is dropped.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
