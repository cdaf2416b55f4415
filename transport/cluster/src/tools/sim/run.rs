//! Runs `quorate sim`, from the options to the exit code.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use quorate_raft_sim::Plan;
use quorate_raft_sim::real::Report;
use quorate_raft_sim::{
    Shrunk, draw, no_way_back, run_along, run_branches, run_traced, shrink, shrink_faults,
};
use quorate_sim::{Failure, Ladder};

use super::args::{Protocol, SimArgs};
use super::real;
use super::report::{Broken, Passed, brief, never_happened};
use super::scene::Scene;
use super::sweep::{Swept, sweep};
use crate::numbers::grouped;

/// With this many seeds, every event that a cluster must survive happens at least once.
const MANY_SEEDS: u64 = 500;

/// Runs the simulation, and returns the exit code: 0 if all seeds passed, 1 if one broke a
/// guarantee, or if many seeds passed but never caused an event that they must test, 2 if a page
/// could not be written.
pub(crate) fn run(args: &SimArgs) -> ExitCode {
    let mut named = args.faults.0.iter().flatten();
    if args.is_real
        && let Some(fault) = named.find(|fault| real::LEFT_OUT.contains(fault))
    {
        eprintln!(
            "quorate sim: --real does not simulate the fault {fault}. Remove it from --faults, or \
             run without --real"
        );
        return ExitCode::from(2);
    }
    if let Some(scene) = args.scene {
        return play(scene, args.html.as_deref());
    }
    let Protocol::Raft = args.protocol;
    if args.trace
        && let Some(seed) = args.seed
    {
        let plan = args.plan(seed);
        let lines = if args.is_real {
            real::trace(seed, &plan)
        } else {
            run_traced(seed, &plan, &args.branch.0).1
        };
        for line in lines {
            say(format_args!("{line}\n"));
        }
    }
    let begin = Instant::now();
    let swept = sweep(&args.seeds(), threads(args), args.keep_going, |seed| {
        let plan = args.plan(seed);
        match args.branch.0.as_slice() {
            _ if args.is_real => real::run(seed, &plan),
            [] => run_branches(seed, &plan, args.futures).map(Report::from),
            branches => run_along(seed, &plan, branches).map(Report::from),
        }
    });
    match swept.failures.first_key_value() {
        None => report_success(args, &swept, begin.elapsed()),
        Some((_, first)) => {
            report_failures(args, &swept, first);
            ExitCode::from(1)
        }
    }
}

/// Prints a scene, and writes it as a page if there is a path.
fn play(scene: Scene, path: Option<&Path>) -> ExitCode {
    say(scene.to_text());
    let written = path.is_none_or(|path| write_file(path, &scene.to_html()));
    ExitCode::from(if written { 0 } else { 2 })
}

fn report_success(args: &SimArgs, swept: &Swept, took: Duration) -> ExitCode {
    say(Passed { args, swept });
    // These figures differ from run to run, so they go to stderr.
    let rate = |count: u64| grouped((count as f64 / took.as_secs_f64()) as u64);
    let (unit, seconds) = if args.is_real { ("min", 60) } else { ("s", 1) };
    eprintln!(
        "quorate sim: {:.1} s, {} seeds/{unit}, {} steps/s",
        took.as_secs_f64(),
        rate(swept.passed * seconds),
        rate(swept.sum.outcome.stats.steps)
    );
    let mut written = true;
    if args.html.is_some()
        && let Some(seed) = args.seed
    {
        let plan = args.plan(seed);
        let branches = &args.branch.0;
        let ladder = last_events(args, seed, &plan, branches);
        written = write_page(args, &ladder.command(args.command(seed, &plan, branches)));
    }
    if args.is_everything_on() && swept.passed >= MANY_SEEDS {
        let never = if args.is_real {
            swept.sum.never(&real::RARE_PATHS)
        } else {
            swept.sum.outcome.never()
        };
        if !never.is_empty() {
            say(never_happened(&never));
            return ExitCode::from(1);
        }
    }
    ExitCode::from(if written { 0 } else { 2 })
}

/// Explains the first failure, and lists the others.
fn report_failures(args: &SimArgs, swept: &Swept, first: &Failure) {
    for failure in swept.failures.values().skip(1) {
        say(brief(args, failure));
    }
    let seed = first.seed;
    let plan = args.plan(first.seed);
    // The sweep has already printed the message of a panic. The runs below would repeat it.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| ()));
    let shrunk = match (args.is_real, args.shrink) {
        (false, true) => shrink(seed, &plan, first),
        (false, false) => shrink_faults(seed, &plan, first),
        (true, true) => real::shrink(&plan, first),
        (true, false) => Shrunk {
            plan,
            failure: first.clone(),
            runs: 0,
        },
    };
    let small = &shrunk.plan;
    let branches = &shrunk.failure.branches;
    let rows = usize::from(args.rows);
    let lost = if branches.is_empty() && !args.is_real {
        no_way_back(seed, small, rows)
    } else {
        None
    };
    // For a cluster that does not recover, draw the step that caused it. The end of the run shows
    // only that nothing happens.
    let (lost, ladder) = match lost {
        Some((lost, ladder)) => (Some(lost), ladder),
        None => (None, last_events(args, seed, small, branches)),
    };
    let ladder = ladder.command(args.command(seed, small, branches));
    std::panic::set_hook(hook);
    say(Broken {
        args,
        ladder: &ladder,
        passed: swept.passed,
        failure: first,
        shrunk: &shrunk,
        lost: lost.as_ref(),
    });
    write_page(args, &ladder);
}

fn last_events(args: &SimArgs, seed: u64, plan: &Plan, branches: &[(u64, u64)]) -> Ladder {
    let rows = usize::from(args.rows);
    if args.is_real {
        real::draw(seed, plan, rows)
    } else {
        draw(seed, plan, branches, rows).1
    }
}

/// Writes the picture to the file of `--html`, if given. Returns false if it could not.
fn write_page(args: &SimArgs, ladder: &Ladder) -> bool {
    let Some(path) = &args.html else {
        return true;
    };
    let is_svg = path.extension().is_some_and(|extension| extension == "svg");
    let page = if is_svg {
        ladder.to_svg()
    } else {
        ladder.to_html()
    };
    write_file(path, &page)
}

fn write_file(path: &Path, page: &str) -> bool {
    let written = std::fs::write(path, page);
    if let Err(error) = &written {
        eprintln!("quorate sim: cannot write {}: {error}", path.display());
    }
    written.is_ok()
}

fn threads(args: &SimArgs) -> NonZeroUsize {
    let machine = || thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    args.threads.unwrap_or_else(machine)
}

/// Prints to stdout. Ignores a closed pipe: the exit code still tells the result.
fn say(words: impl Display) {
    let _ = write!(io::stdout().lock(), "{words}");
}
