//! Lets some clusters take turns, and prints their rows.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anyhow::{Error, Result};
use serde_json::json;

use crate::Arguments;
use crate::cluster::Cluster;
use crate::faults::MAX_GAP;
use crate::systems::System;

/// The result of each run of each system. `None` if the system has failed.
pub type Runs<T> = Vec<(System, Option<Vec<T>>)>;

pub type Failures = RefCell<BTreeMap<&'static str, String>>;

pub const RATE: &str = "/s";

pub struct Table<'a> {
    pub arguments: &'a Arguments,
    /// The systems without a result, each with its first such row.
    pub failures: &'a Failures,
    /// `None` if the cluster did not start.
    pub clusters: Vec<(System, Option<Cluster>)>,
}

pub fn median(figures: impl Iterator<Item = f64>) -> f64 {
    let mut all: Vec<_> = figures.collect();
    all.sort_unstable_by(f64::total_cmp);
    all[all.len() / 2].midpoint(all[(all.len() - 1) / 2])
}

pub fn warn(system: System, error: &Error) {
    eprintln!("warning: {} failed: {error:#}", system.name());
}

impl Table<'_> {
    /// Measures the wanted systems in turn. A run that fails is repeated once, because an election
    /// can interrupt it.
    pub async fn measure<T>(
        &mut self,
        runs: u32,
        is_wanted: impl Fn(System) -> bool,
        run: impl AsyncFn(&mut Cluster) -> Result<T>,
    ) -> Runs<T> {
        let mut wanted: Vec<_> = self
            .clusters
            .iter_mut()
            .filter(|(system, _)| is_wanted(*system))
            .collect();
        let empty = wanted
            .iter()
            .map(|(system, cluster)| (*system, cluster.as_ref().map(|_| Vec::new())));
        let mut all: Runs<T> = empty.collect();
        for _ in 0..runs {
            for ((_, cluster), (system, results)) in wanted.iter_mut().zip(&mut all) {
                let (Some(running), Some(earlier)) = (&mut *cluster, &mut *results) else {
                    continue;
                };
                let mut result = run(running).await.inspect_err(|error| warn(*system, error));
                if result.is_err() {
                    result = run(running).await.inspect_err(|error| warn(*system, error));
                }
                match result {
                    Ok(result) => earlier.push(result),
                    Err(_) => *results = None,
                }
            }
        }
        all
    }

    pub fn fail(&self, system: System, row: &str) {
        let mut failures = self.failures.borrow_mut();
        failures
            .entry(system.name())
            .or_insert_with(|| row.to_owned());
    }

    /// Prints a row. `figure` summarises some runs, and `at` makes the row a point of the curves.
    pub fn show<T>(
        &self,
        title: &str,
        unit: &str,
        at: Option<u64>,
        runs: &Runs<T>,
        figure: impl Fn(&[T]) -> f64,
    ) {
        let mut systems = Vec::new();
        let mut failed = BTreeMap::new();
        let mut text = format!("{title} ({unit})");
        for (system, runs) in runs {
            let name = system.name();
            match runs
                .as_ref()
                .map(|runs| (figure(runs), runs.chunks(1).map(&figure)))
            {
                Some((all, each)) if all.is_finite() => {
                    let mut each: Vec<_> = each.collect();
                    each.sort_unstable_by(f64::total_cmp);
                    let min = each[0].min(all);
                    let max = each[each.len() - 1].max(all);
                    let median = median(each.into_iter());
                    systems.push(json!({ "name": name, "median": all, "min": min, "max": max }));
                    text += &format!(
                        "\n  {name:<26} {all:>10.2}  {min:.2}-{max:.2}, median {median:.2}"
                    );
                }
                other => {
                    // A rival's long gap is a result.
                    if other.is_none() || system.is_ours() {
                        self.fail(*system, title);
                    }
                    let why = other.map_or_else(
                        || "failed".to_owned(),
                        |_| format!("over {} s", MAX_GAP.as_secs()),
                    );
                    text += &format!("\n  {name:<26} {why:>10}");
                    failed.insert(name, why);
                }
            }
        }
        if self.arguments.json {
            let row = json!({
                "title": title, "unit": unit, "at": at, "is_rate": unit == RATE,
                "systems": systems, "failed": failed,
            });
            text = row.to_string();
        }
        if !runs.is_empty() {
            println!("{text}");
        }
    }
}
