//! Checks a history within a time limit and a memory limit.

use std::time::{Duration, Instant};

use quorate_consistency::{
    Checker, Fuel, History, Inconclusive, Linearizability, Model, Progress, Verdict,
};

use super::bar::Bar;
use super::limits::Limits;

/// Steps between two readings of the clock. They take some tens of milliseconds.
const SLICE: u64 = 200_000;
/// Shrinking a violation may take as long as the check took, but at least this time.
const MIN_SHRINK_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(super) enum Undecided {
    #[error(
        "no answer within {seconds} s, after {} of {} operations were put in order. Raise \
         --seconds, or record with fewer concurrent clients, fewer timeouts or more keys",
        progress.placed,
        progress.operations
    )]
    Time { seconds: u64, progress: Progress },
    #[error(
        "no answer within {mib} MiB. Raise --memory, or record with fewer concurrent clients, \
         fewer timeouts or more keys"
    )]
    Memory { mib: u64 },
    /// `option` raises the `limit` that was reached.
    #[error(
        "no answer within {limit}. Each key alone has a valid order, but many operations have \
         equal times, so it is unknown how the clients interleave. Record with a finer clock or \
         unique values, or raise {option}"
    )]
    EqualTimes { limit: String, option: &'static str },
    #[error(
        "no write is known to have had a visible effect, so the history proves nothing. Check why \
         the writes failed"
    )]
    NoWrites,
    #[error("no read was answered, so the history proves nothing. Check why the reads failed")]
    NoReads,
    #[error(
        "the history has no linearizable read, so it proves nothing. Read the set at the end of \
         the test"
    )]
    OnlyConfirmations,
    #[error(
        "no update was acknowledged, so the history proves nothing. Check that the test could \
         reach the store"
    )]
    NoUpdates,
    /// `of` names the key, if the history has keys.
    #[error(
        "there is no final read{of}, so the history proves nothing. After the last update, let \
         the replicas converge, read every replica once more, and mark these reads as final"
    )]
    NoFinalRead { of: String },
    /// `reads` names the clients and lines of the first such reads.
    #[error(
        "{count} of {total} final reads got no answer, so their replicas may not have converged: \
         {reads}. Repair all faults before the final reads"
    )]
    UnansweredFinalReads {
        count: usize,
        total: usize,
        reads: String,
    },
    #[error(
        "the read in line {read} is marked as final, but began before the update in line {update} \
         ended. Stop the updates before the final reads"
    )]
    EarlyFinalRead { read: u64, update: u64 },
    #[error(
        "the read in line {read} is marked as final, but asks for one element. Mark only reads of \
         the whole set"
    )]
    PartialFinalRead { read: u64 },
    #[error(
        "the additions without an answer have too many possible sums. Record with fewer timeouts \
         or smaller amounts"
    )]
    TooManySums,
    #[error(
        "the history is linearizable only if the first value of a key has revision 0, but no \
         answer shows such a value. Say what revision 0 means in this store, with --revision-zero \
         absent, first or never"
    )]
    RevisionZero,
    /// Has the reason why the search under that meaning ended.
    #[error(
        "the history is not linearizable, unless the first value of a key has revision 0. If the \
         store does not count from 0, give --revision-zero absent or never. Otherwise: {0}"
    )]
    CountedFromZero(Box<Self>),
    #[error("{0}")]
    Inconclusive(Inconclusive),
}

/// An order, or a violation that has not been shrunk.
pub(super) struct Searched<M: Model> {
    pub(super) verdict: Linearizability<M::Key, M::Output>,
    took: Duration,
}

impl Limits {
    /// Searches for an order of the operations.
    pub(super) fn search<M: Model>(
        self,
        model: &M,
        history: &History<M::Input, M::Output>,
    ) -> Result<Searched<M>, Undecided> {
        if !history.has_answers() {
            return Err(Undecided::Inconclusive(Inconclusive::NoAnswers));
        }
        let start = Instant::now();
        let mut bar = Bar::new(self.opened, "operations");
        let mut checker = Checker::new(model, history).memory_bytes(self.search_bytes());
        let verdict = loop {
            if let Some(verdict) = checker.run(&mut Fuel::new(SLICE)) {
                break verdict;
            }
            let progress = checker.progress();
            let memory = || format!("{} MiB", progress.memory_bytes >> 20);
            bar.show(progress.placed, progress.operations, memory);
            if self.left().is_zero() {
                if checker.is_merging() {
                    return Err(Undecided::EqualTimes {
                        limit: format!("{} s", self.seconds),
                        option: "--seconds",
                    });
                }
                return Err(Undecided::Time {
                    seconds: self.seconds,
                    progress,
                });
            }
        };
        let took = start.elapsed();
        match verdict {
            Verdict::Unknown(Inconclusive::Memory { .. }) if checker.is_merging() => {
                Err(Undecided::EqualTimes {
                    limit: format!("{} MiB", self.memory_mib()),
                    option: "--memory",
                })
            }
            Verdict::Unknown(Inconclusive::Memory { .. }) => Err(Undecided::Memory {
                mib: self.memory_mib(),
            }),
            Verdict::Unknown(reason) => Err(Undecided::Inconclusive(reason)),
            verdict => Ok(Searched { verdict, took }),
        }
    }

    /// Refuses an order that proves nothing. Shrinks a violation as far as the time allows, and
    /// shows it to `before_shrinking` first.
    pub(super) fn conclude<M: Model>(
        self,
        model: &M,
        history: &History<M::Input, M::Output>,
        Searched { mut verdict, took }: Searched<M>,
        before_shrinking: impl FnOnce(&Linearizability<M::Key, M::Output>),
    ) -> Result<Linearizability<M::Key, M::Output>, Undecided> {
        if verdict.violation().is_some() {
            before_shrinking(&verdict);
        }
        if let Verdict::Violated(violation) = &mut verdict {
            let most = (took * 2).max(MIN_SHRINK_TIME).min(self.left() / 2);
            let found = Instant::now();
            // Each attempt starts again with twice the steps, and takes about as long as all
            // attempts before it. So the last one must start in the first half of the time.
            let mut fuel = SLICE;
            while found.elapsed() < most / 2
                && !violation.shrink(model, history, &mut Fuel::new(fuel))
            {
                fuel = fuel.saturating_mul(2);
            }
        }
        match verdict {
            Verdict::Holds(_) if history.lacks_writes(model) => Err(Undecided::NoWrites),
            Verdict::Holds(_) if history.lacks_reads(model) => Err(Undecided::NoReads),
            verdict => Ok(verdict),
        }
    }
}
