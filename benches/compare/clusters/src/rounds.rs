//! Runs the stages. The machine's speed changes, so the systems of a round take turns in a random
//! order, and only the samples of one round are compared with each other.

use anyhow::{Error, Result, ensure};
use futures_util::future::join_all;
use quorate_measure::{Row, random_order};

use crate::cluster::{Cluster, MissingWrites, Setup};
use crate::disk::Disk;
use crate::plan::Stage;
use crate::samples::{self, Series};
use crate::steps::{Step, Turn};
use crate::systems::System;

const FAILED: &str = "failed";
const LOST_WRITES: &str = "lost writes";

/// Shows the rows after each stage, and fails at the end if a system has failed.
pub async fn measure(
    stages: &[Stage],
    disk: &Disk,
    show: impl Fn(&Row) -> Result<()>,
) -> Result<()> {
    let steps = stages
        .iter()
        .map(|stage| stage.rounds as usize * stage.steps.len());
    let mut comparison = Comparison {
        disk,
        steps_done: 0,
        steps_planned: steps.sum(),
        failures: Vec::new(),
        disqualified: Vec::new(),
    };
    for stage in stages {
        comparison.stage(stage).await?.iter().try_for_each(&show)?;
    }
    let failures = comparison.failures;
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

struct Comparison<'a> {
    disk: &'a Disk,
    steps_done: usize,
    steps_planned: usize,
    failures: Vec<String>,
    /// The systems that have lost writes.
    disqualified: Vec<&'a System>,
}

/// A system during one stage.
struct Entrant<'a> {
    system: &'a System,
    cluster: Option<Cluster<'a>>,
    /// One for each step.
    series: Vec<Series>,
}

impl Entrant<'_> {
    fn withdraw(&mut self, failure: &'static str) {
        self.cluster = None;
        for series in &mut self.series {
            series.failure = Some(failure);
        }
    }

    fn takes_part(&self) -> bool {
        self.series.iter().any(|series| series.failure.is_none())
    }
}

impl<'a> Comparison<'a> {
    async fn stage(&mut self, stage: &'a Stage) -> Result<Vec<Row>> {
        let mut entrants = Vec::from_iter(stage.systems.iter().map(|it| self.enter(it, stage)));
        let mut load = 0;
        for round in 0..stage.rounds {
            self.start_clusters(stage.setup, &mut entrants).await?;
            if round == 0 {
                load = half_capacity(&entrants);
            }
            let turn = Turn {
                progress: f64::from(round) / f64::from(stage.rounds),
                half_capacity: load,
            };
            for (at, step) in stage.steps.iter().enumerate() {
                eprintln!(
                    "[{}/{}] round {} of {}: {}",
                    self.steps_done,
                    self.steps_planned,
                    round + 1,
                    stage.rounds,
                    step.title(load)
                );
                for next in random_order(entrants.len()) {
                    self.turn(&mut entrants[next], step, at, turn).await;
                }
                self.steps_done += 1;
            }
            for entrant in &mut entrants {
                // Last, because the check enlarges the state.
                if round == 0 && stage.setup == Setup::Small {
                    self.check_wide_loads(entrant).await;
                }
                entrant.cluster = None;
            }
        }
        let rows = stage.steps.iter().enumerate().flat_map(|(at, step)| {
            let all = entrants.iter().map(|it| (it.system, &it.series[at]));
            samples::rows(step, load, &Vec::from_iter(all))
        });
        Ok(rows.collect())
    }

    fn enter(&self, system: &'a System, stage: &Stage) -> Entrant<'a> {
        let mut entrant = Entrant {
            system,
            cluster: None,
            series: vec![Series::default(); stage.steps.len()],
        };
        if self.disqualified.iter().any(|it| it.name == system.name) {
            entrant.withdraw(LOST_WRITES);
        }
        entrant
    }

    /// Starts the clusters together, because that mostly waits for elections. Then warms up one
    /// after the other.
    async fn start_clusters(&mut self, setup: Setup, entrants: &mut [Entrant<'a>]) -> Result<()> {
        let disk = self.disk;
        // A build can precede the first round, and a large round deletes gigabytes.
        if self.steps_done == 0 || setup == Setup::Large {
            disk.await_quick_syncs().await?;
        }
        let mut order = random_order(entrants.len());
        order.retain(|&at| entrants[at].takes_part());
        let starts = order
            .iter()
            .map(|&at| Cluster::start(entrants[at].system, setup, disk));
        for (started, &at) in join_all(starts).await.into_iter().zip(&order) {
            let entrant = &mut entrants[at];
            let warm = async {
                let mut cluster = started?;
                attempt(&mut cluster, &mut 0, async |it| it.warm_up(setup).await).await?;
                Ok(cluster)
            };
            match warm.await {
                Ok(cluster) => entrant.cluster = Some(cluster),
                Err(error) => {
                    entrant.withdraw(FAILED);
                    self.fail(entrant, "its start", &error);
                }
            }
        }
        // The first row is a tail, and the warm-ups have written gigabytes.
        if setup == Setup::Large {
            disk.await_quick_syncs().await?;
        }
        Ok(())
    }

    async fn turn(&mut self, entrant: &mut Entrant<'a>, step: &Step, at: usize, turn: Turn) {
        let series = &mut entrant.series[at];
        let is_wanted = step.includes(entrant.system) && series.failure.is_none();
        let Some(cluster) = entrant.cluster.as_mut().filter(|_| is_wanted) else {
            return;
        };
        match attempt(cluster, &mut series.repeats, async |it| {
            step.run(it, turn).await
        })
        .await
        {
            Ok(samples) => series.rounds.push(samples),
            Err(error) => {
                series.failure = Some(FAILED);
                let title = step.title(turn.half_capacity);
                self.fail(entrant, &format!("\"{title}\""), &error);
            }
        }
    }

    async fn check_wide_loads(&mut self, entrant: &mut Entrant<'a>) {
        if let Some(cluster) = &mut entrant.cluster
            && let Err(error) =
                attempt(cluster, &mut 0, async |it| it.check_wide_loads().await).await
        {
            self.fail(entrant, "the check of its widest loads", &error);
        }
    }

    fn fail(&mut self, entrant: &mut Entrant<'a>, place: &str, error: &Error) {
        let name = &entrant.system.name;
        eprintln!("warning: {name} failed in {place}: {error:#}");
        if error.is::<MissingWrites>() {
            entrant.withdraw(LOST_WRITES);
            self.disqualified.push(entrant.system);
            self.failures
                .push(format!("{name} lost acknowledged writes in {place}"));
        } else {
            self.failures.push(format!("{name} failed in {place}"));
        }
    }
}

/// Repeats a run once if a call fails in a whole cluster, because an election can interrupt it.
async fn attempt<T>(
    cluster: &mut Cluster<'_>,
    repeats: &mut usize,
    run: impl AsyncFn(&mut Cluster<'_>) -> Result<T>,
) -> Result<T> {
    let error = match run(cluster).await {
        Err(error) if !error.is::<MissingWrites>() => error,
        result => return result,
    };
    if let Some(exit) = cluster.exit() {
        return Err(exit.context(error));
    }
    if cluster.nodes.iter().any(|node| node.is_killed) {
        return Err(error);
    }
    eprintln!("warning: {} repeats a run: {error:#}", cluster.system.name);
    *repeats += 1;
    run(cluster).await
}

/// In whole thousands of writes a second.
fn half_capacity(entrants: &[Entrant<'_>]) -> u64 {
    let capacities = entrants
        .iter()
        .filter_map(|it| it.cluster.as_ref()?.capacity);
    let lowest = capacities.reduce(f64::min).unwrap_or(0.0);
    1_000 * (lowest / 2e3).round().max(1.0) as u64
}
