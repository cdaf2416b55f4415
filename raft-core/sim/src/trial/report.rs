//! Runs a seed, and describes its failure.

use core::time::Duration;
use std::path::Path;
use std::{fs, io};

use quorate_consistency::{DebugLabels, Picture};
use quorate_raft_node::Replicated;
use quorate_sim::Faults;

use super::app::{advice, upgrade_advice};
use super::run::Run;
use super::script::Script;
use super::{Specification, Trial};
use crate::shrink::shrink_run;
use crate::simulation::PANIC;
use crate::{Outcome, Plan, Shrunk};

/// The number of inputs without a cluster.
pub(super) const STEPS: u64 = 40;
/// The number of events in a message, and on a page.
const ROWS: usize = 30;
const PAGE_ROWS: usize = 300;

/// Runs a seed. An error is the whole message.
pub(super) fn run<S: Replicated, M: Specification>(
    trial: &Trial<S, M>,
    seed: u64,
) -> Result<Outcome, String> {
    let script = Script::new(trial, seed, STEPS);
    let played = script.play_all();
    let plan = Plan {
        faults: Faults::swarm(seed),
        operated: false,
        // Short runs try many mixes of faults in little time. Long runs reach large states.
        safety: Duration::from_secs(if seed.is_multiple_of(4) { 5 } else { 1 }),
        ..Plan::swarm(seed, 3)
    };
    let snapshot_bytes = played.end.as_ref().map_or(0, |end| end.snapshot.len());
    let begin = |plan: &Plan| Run::new(trial, seed, plan, snapshot_bytes);
    let ran = begin(&plan).run();
    // Most mistakes also show without a cluster, where they are easier to understand. This comes
    // after the run, so that clocks have moved on.
    script
        .examine(&played)
        .map_err(|what| alone(trial, seed, &what))?;
    ran.map_err(|failure| {
        let run = |plan: &Plan| begin(plan).run();
        let small = if failure.kind() == PANIC {
            // Each further run would print the panic again.
            Shrunk {
                plan,
                failure,
                runs: 0,
            }
        } else {
            shrink_run(&plan, &failure, run)
        };
        describe(trial, &small, || begin(&small.plan))
    })
}

/// The message for a mistake that shows without a cluster.
pub(super) fn alone<S: Replicated, M: Specification>(
    trial: &Trial<S, M>,
    seed: u64,
    what: &str,
) -> String {
    let advice = trial.app.as_ref().map_or("", |_| advice(what));
    format!("{what}\n{advice}Seed {seed}, without a cluster. Run it alone with `.seeds([{seed}])`.")
}

/// `begin` begins the small run again.
fn describe<'a, S: Replicated, M: Specification>(
    trial: &'a Trial<S, M>,
    small: &Shrunk,
    begin: impl Fn() -> Run<'a, S, M>,
) -> String {
    let seed = small.failure.seed;
    let draw = |rows| begin().draw(small.failure.at, rows);
    let what = small.failure.what.trim_end();
    let is_upgraded = (trial.app.as_ref()).is_some_and(|app| app.serve_old.is_some());
    let advice = if is_upgraded {
        upgrade_advice(what)
    } else {
        trial.app.as_ref().map_or("", |_| advice(what))
    };
    let nodes = small.plan.nodes;
    let faults = &small.failure.faults;
    let mut text = format!(
        "{what}\n{advice}\nSeed {seed}. Run it alone with `.seeds([{seed}])`.\nNodes: {nodes}. \
         Faults: {faults}. The last events:\n\n{}",
        draw(ROWS)
    );
    if let Some(directory) = &trial.pages {
        let events = draw(PAGE_ROWS).title(format!("Seed {seed}")).verdict(what);
        let mut run = begin();
        // It fails as before.
        let _ = run.run();
        let verdict = run.verdict();
        let history = Picture::new(&trial.model, run.history(), &verdict).title("What clients saw");
        let pages = [
            ("events.html", events.to_html()),
            ("history.html", history.to_html(&DebugLabels)),
        ];
        text.push_str(&match write(directory, pages) {
            Ok(()) => format!(
                "\nSee events.html and history.html in {}.\n",
                directory.display()
            ),
            Err(error) => format!("\ncannot write pages to {}: {error}\n", directory.display()),
        });
    }
    text
}

#[allow(clippy::disallowed_methods, reason = "the user asked for these files")]
fn write(directory: &Path, pages: [(&str, String); 2]) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    pages
        .into_iter()
        .try_for_each(|(name, page)| fs::write(directory.join(name), page))
}
