//! The text about seeds that passed, and about seeds that failed.

use std::fmt::{self, Display};

use quorate_raft_sim::{INVARIANTS, Outcome, Shrunk};
use quorate_sim::{Failure, Ladder};

use super::args::{SimArgs, names};
use super::real;
use super::sweep::Swept;
use crate::numbers::grouped;

/// The counters of the simulation, by the line that shows them.
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "messages",
        &[
            "sent",
            "sent_bytes",
            "delivered",
            "reordered",
            "duplicated",
            "lost",
            "lost_in_bursts",
            "overflowed",
            "slowed",
            "cut",
            "undeliverable",
            "corrupt",
            "rejected_corrupt",
            "misdelivered",
            "rejected_misdelivered",
            "hints",
        ],
    ),
    (
        "partitions",
        &[
            "partitions",
            "one_way_partitions",
            "lone_partitions",
            "minority_partitions",
            "bridge_partitions",
            "ring_partitions",
        ],
    ),
    (
        "nodes",
        &[
            "crashes",
            "restarts",
            "pauses",
            "resumes",
            "mixed_lives",
            "leaves",
            "joins",
        ],
    ),
    (
        "disks",
        &[
            "writes",
            "syncs",
            "failed_syncs",
            "lying_syncs",
            "full_disks",
            "lost_writes",
            "kept_writes",
            "torn_writes",
            "rotten_disks",
            "misdirected_writes",
            "refused_disks",
            "wiped_disks",
        ],
    ),
    (
        "time",
        &[
            "steps",
            "calls",
            "timeouts",
            "clock_steps",
            "clock_steps_back",
            "clock_freezes",
        ],
    ),
];

/// The lines about seeds that passed.
pub(super) struct Passed<'a> {
    pub(super) args: &'a SimArgs,
    pub(super) swept: &'a Swept,
}

impl Display for Passed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { args, swept } = self;
        let sum = &swept.sum.outcome;
        let seeds = args.seeds();
        writeln!(
            f,
            "{} passed, seeds {}..{}, {}",
            plural(swept.passed, "run"),
            seeds.start,
            seeds.end,
            args.nodes
        )?;
        let (when, checks) = if args.is_real {
            ("in", &real::CHECKS[..])
        } else {
            ("after each of", &INVARIANTS[..])
        };
        writeln!(
            f,
            "checked {when} {} steps: {}; after the faults, every cluster recovered",
            grouped(sum.stats.steps),
            checks.join(", ")
        )?;
        counts(f, sum)?;
        if args.is_real {
            write!(f, "rare paths\n{}", swept.sum)?;
            for path in swept.sum.never(&real::RARE_PATHS) {
                writeln!(f, "{:>9}  {path}", 0)?;
            }
        }
        writeln!(f, "fingerprint {:016x}", sum.trace_hash)
    }
}

/// The line about events that many seeds must cause, but did not.
pub(super) fn never_happened(events: &[&str]) -> String {
    let names = events.join(", ").replace('_', " ");
    format!(
        "NEVER       {names}: no seed caused this, so it is not tested; run more seeds or nodes\n"
    )
}

fn plural(count: u64, what: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{} {what}{ending}", grouped(count))
}

fn counts(f: &mut fmt::Formatter<'_>, sum: &Outcome) -> fmt::Result {
    for (title, names) in GROUPS {
        let of_group = sum.stats.iter().filter(|(name, _)| names.contains(name));
        line(f, title, of_group)?;
    }
    let has_group = |name: &str| GROUPS.iter().any(|(_, names)| names.contains(&name));
    let others = sum.stats.iter().filter(|(name, _)| !has_group(name));
    line(f, "others", others)?;
    line(f, "raft", sum.iter())
}

/// Writes the counts that are not zero.
fn line<'a>(
    f: &mut fmt::Formatter<'_>,
    title: &str,
    counts: impl Iterator<Item = (&'a str, u64)>,
) -> fmt::Result {
    let words: Vec<String> = counts
        .filter(|(_, count)| *count > 0)
        .map(|(name, count)| format!("{} {}", name.replace('_', " "), grouped(count)))
        .collect();
    if words.is_empty() {
        return Ok(());
    }
    writeln!(f, "{title:<11} {}", words.join(", "))
}

/// The lines about a seed that failed.
pub(super) struct Broken<'a> {
    pub(super) args: &'a SimArgs,
    /// Seeds that passed before this one.
    pub(super) passed: u64,
    pub(super) failure: &'a Failure,
    pub(super) shrunk: &'a Shrunk,
    /// The step from which the cluster could not recover.
    pub(super) lost: Option<&'a Failure>,
    pub(super) ladder: &'a Ladder,
}

impl Display for Broken<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let args = self.args;
        let failure = self.failure;
        let shrunk = self.shrunk;
        let plan = &shrunk.plan;
        let seed = failure.seed;
        writeln!(f, "BROKEN      {}", failure.what)?;
        let future = match failure.branches.last() {
            None => String::new(),
            Some((step, _)) => format!(" with another future after step {}", grouped(step)),
        };
        writeln!(
            f,
            "            seed {seed}{future}, {}, step {}, {}; {} passed before",
            plural(args.nodes.of(seed), "node"),
            grouped(failure.step),
            failure.at,
            plural(self.passed, "seed")
        )?;
        writeln!(f, "faults      {}", names(&failure.faults))?;
        if args.shrink || !args.is_real {
            writeln!(
                f,
                "needs       {}; found in {}",
                names(&plan.faults),
                plural(shrunk.runs, "run")
            )?;
        }
        if args.shrink {
            let (first, last) = plan.operations;
            let last = match last {
                u64::MAX => "the last".to_owned(),
                last => last.to_string(),
            };
            let no = if plan.operated { "" } else { "no " };
            writeln!(
                f,
                "            {}, {:?}, operations {first} to {last}, {no}operators",
                plural(plan.nodes, "node"),
                plan.safety
            )?;
            writeln!(f, "            {}", shrunk.failure.what)?;
        }
        if let Some(lost) = self.lost {
            writeln!(
                f,
                "too late    step {}, {}: if the faults had ended before it, the cluster would \
                 have recovered",
                grouped(lost.step),
                lost.at
            )?;
        }
        let branches = &shrunk.failure.branches;
        writeln!(f, "reproduce   {}", args.command(seed, plan, branches))?;
        write!(f, "\n{}", self.ladder)
    }
}

/// The lines about one of several seeds that failed.
pub(super) fn brief(args: &SimArgs, failure: &Failure) -> String {
    let command = args.command(failure.seed, &args.plan(failure.seed), &failure.branches);
    format!("BROKEN      {:.100}\n            {command}\n", failure.what)
}
