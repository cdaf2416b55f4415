//! Runs many seeds on several threads. The result depends only on the seeds, not on the threads.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use indicatif::ProgressBar;
use quorate_raft_sim::real::Report;
use quorate_sim::Failure;

use crate::terminal::progress_bar;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Swept {
    /// Seeds that passed. Without `keep_going`, only those before the first failure.
    pub(super) passed: u64,
    /// The counts of all seeds that passed. Empty if the sweep stopped at a failure: the threads
    /// may also have run some later seeds, and which ones differs between runs.
    pub(super) sum: Report,
    /// By seed. Without `keep_going`, only the first one.
    pub(super) failures: BTreeMap<u64, Failure>,
}

impl Swept {
    fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.sum.add(&other.sum);
        self.failures.extend(other.failures);
    }
}

/// Runs every seed. Without `keep_going`, ignores all seeds after the first failure.
pub(super) fn sweep(
    seeds: &Range<u64>,
    threads: NonZeroUsize,
    keep_going: bool,
    run: impl Fn(u64) -> Result<Report, Failure> + Sync,
) -> Swept {
    let template = "{bar:30} {pos}/{len} seeds  {per_sec}  {eta} left";
    let bar = progress_bar(seeds.end.saturating_sub(seeds.start), template);
    let bar = bar.unwrap_or_else(ProgressBar::hidden);
    // Threads take seeds in order, so every seed below a failed one runs too.
    let next = AtomicU64::new(seeds.start);
    let end = AtomicU64::new(seeds.end);
    let work = || {
        let mut mine = Swept::default();
        let order = Ordering::Relaxed;
        let take = |seed| (seed < end.load(order)).then(|| seed + 1);
        while let Ok(seed) = next.try_update(order, order, take) {
            match run(seed) {
                Ok(report) => {
                    mine.passed += 1;
                    mine.sum.add(&report);
                }
                Err(failure) => {
                    mine.failures.insert(seed, failure);
                    if !keep_going {
                        end.fetch_min(seed, order);
                    }
                }
            }
            bar.inc(1);
        }
        mine
    };
    let mut swept = Swept::default();
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads.get()).map(|_| scope.spawn(work)).collect();
        for thread in threads {
            match thread.join() {
                Ok(mine) => swept.add(mine),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
    });
    bar.finish_and_clear();
    if !keep_going && let Some((seed, failure)) = swept.failures.pop_first() {
        swept = Swept {
            passed: seed - seeds.start,
            sum: Report::default(),
            failures: BTreeMap::from([(seed, failure)]),
        };
    }
    swept
}

#[cfg(test)]
mod tests {
    use quorate_raft_sim::{Plan, Plant, run};
    use quorate_test_kit::bound;

    use super::*;

    fn swept(threads: usize, keep_going: bool, plant: Plant) -> Swept {
        let threads = NonZeroUsize::new(threads).unwrap();
        sweep(&(0..24), threads, keep_going, |seed| {
            let plan = Plan {
                plant,
                safety: std::time::Duration::from_secs(1),
                ..Plan::swarm(seed, 3)
            };
            run(seed, &plan).map(Report::from)
        })
    }

    #[test]
    fn what_comes_of_seeds_does_not_depend_on_the_threads() {
        let alone = swept(1, false, Plant::Nothing);
        assert_eq!((alone.passed, alone.failures.len()), (24, 0));
        assert!(alone.sum.outcome.acknowledged > 0);
        for threads in bound(vec![5], vec![2, 5]) {
            assert_eq!(swept(threads, false, Plant::Nothing), alone);
        }
    }

    #[test]
    fn the_first_failure_is_the_first_by_seed() {
        let plant = Plant::SkipsCommand;
        let all = swept(1, true, plant);
        assert!(
            all.failures.len() > 1 && all.passed > 0,
            "{:?}",
            all.failures.keys()
        );
        let first = *all.failures.keys().next().unwrap();
        for threads in [1, 3] {
            assert_eq!(swept(threads, true, plant), all);
            let stopped = swept(threads, false, plant);
            assert_eq!(stopped.passed, first);
            assert_eq!(
                stopped.failures,
                BTreeMap::from([(first, all.failures[&first].clone())])
            );
        }
    }
}
