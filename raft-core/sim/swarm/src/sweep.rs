//! Runs seeds, and reports their failures, their limits, and the pairs of actions that have met.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::Range;
use std::{env, mem};

use quorate_raft_sim::real::{Lab, Report, plan};
use quorate_test_kit::seeds;

use crate::clients::ACKNOWLEDGED;
use crate::operator::Operator;
use crate::site::Supervisor;
use crate::{Action, Product, Script, Site};

/// With at least this many seeds, each possible pair must have met.
const SEEDS_FOR_ALL_PAIRS: u64 = 4_000;

/// A run that has passed.
pub struct Passed {
    pub report: Report,
    pairs: BTreeSet<(Action, Action)>,
}

pub struct Failed {
    /// Begins with the kind of the failure, and a colon.
    pub what: String,
    pub story: String,
}

pub fn run<P: Product>(seed: u64) -> Result<Passed, Failed> {
    operate::<P>(seed, None)
}

pub fn run_script<P: Product>(seed: u64, script: Script) -> Result<Passed, Failed> {
    operate::<P>(seed, Some(script))
}

#[allow(clippy::disallowed_methods, reason = "reads a variable")]
fn operate<P: Product>(seed: u64, script: Option<Script>) -> Result<Passed, Failed> {
    let plan = plan(seed, [3, 3, 3, 5, 2, 3, 1][(seed % 7) as usize]);
    let mut site = Site::new(seed, plan.has_steady_clocks());
    if let Some(script) = script {
        script.fit(&mut site);
    }
    let product = P::new(site.clone());
    let mut lab = Lab::new(
        seed,
        &plan,
        Supervisor {
            site: site.clone(),
            product,
        },
    );
    site.outside.get_or_init(|| lab.outside());
    if env::var_os("QUORATE_TRACE").is_some() {
        lab.record_trace();
    }
    let mut pairs = BTreeSet::new();
    let result = lab.run(|lab| {
        let mut operator = Operator::new(lab, plan.nodes);
        let result = match script {
            Some(script) => operator.play(script),
            None => operator.run(),
        };
        pairs = operator.pairs;
        result
    });
    let trace = lab.trace();
    drop(lab);
    // The machines hold nodes, which hold the site.
    let state = mem::take(&mut *site.state());
    let mut report = result.map_err(|failure| Failed {
        what: failure.what,
        story: [trace, state.story].concat().join("\n"),
    })?;
    if state.history.has_doubts() {
        report.paths.insert("a peer could not recognise a copy", 1);
    }
    report
        .paths
        .extend(state.history.limits.iter().map(|it| (it.text(), 1)));
    Ok(Passed { report, pairs })
}

/// Fails with the shortest story for each kind of failure.
pub fn sweep<P: Product>(usual: Range<u64>) {
    let seeds = seeds(usual);
    let mut sum = Report::default();
    let mut pairs = BTreeSet::new();
    let mut failures = BTreeMap::<String, Vec<(u64, Failed)>>::new();
    let mut writes = Vec::new();
    for seed in seeds.clone() {
        match run::<P>(seed) {
            Ok(passed) => {
                sum.add(&passed.report);
                writes.push(passed.report.paths.get(ACKNOWLEDGED).map_or(0, |it| *it));
                pairs.extend(passed.pairs);
            }
            Err(failed) => {
                let kind = failed.what.split(':').next().unwrap_or_default();
                failures
                    .entry(kind.to_owned())
                    .or_default()
                    .push((seed, failed));
            }
        }
    }
    let actions = Action::ALL.iter().copied().filter(|it| P::supports(*it));
    let possible = actions
        .clone()
        .flat_map(|one| actions.clone().map(move |other| (one, other)));
    let (met, unmet): (Vec<_>, Vec<_>) = possible
        .filter(|(one, other)| one < other)
        .partition(|it| pairs.contains(it));
    println!(
        "{sum}{} pairs of actions have met. These have not: {unmet:?}",
        met.len()
    );
    writes.sort_unstable();
    if let Some(median) = writes.get(writes.len() / 2) {
        println!("The median of {} runs has {median} writes.", writes.len());
    }
    let mut text = String::new();
    for same in failures.values_mut() {
        same.sort_by_key(|(_, failed)| failed.story.len());
        let (seed, Failed { what, story }) = &same[0];
        let others = Vec::from_iter(same.iter().skip(1).take(12).map(|(seed, _)| seed));
        writeln!(
            text,
            "\nseed {seed}, one of {} like {others:?}:\n{story}\n{what}",
            same.len()
        )
        .unwrap();
    }
    assert!(text.is_empty(), "{text}");
    if seeds.end - seeds.start >= SEEDS_FOR_ALL_PAIRS {
        assert_eq!(unmet, [], "these pairs have never met");
    }
}
