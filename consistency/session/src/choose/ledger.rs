//! Statistics of decisions.

use alloc::collections::BTreeMap;
use core::fmt;
use core::time::Duration;

use quorate_clocks::Instant;

use super::{ConsistencyModel, Decision, Percentiles, Rules, View};

/// How a request ended on the replica that decided about it.
///
/// ```
/// use quorate_session::choose::{ConsistencyModel::*, Ending};
///
/// assert_eq!(Ending::Lowered(Eventual).to_string(), "lowered to eventual");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[allow(missing_docs)]
pub enum Ending {
    /// Served with the declared model.
    Kept,
    /// Served with this weaker model.
    Lowered(ConsistencyModel),
    Redirected,
    Refused,
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kept => f.write_str("kept"),
            Self::Lowered(to) => write!(f, "lowered to {to}"),
            Self::Redirected => f.write_str("redirected"),
            Self::Refused => f.write_str("refused"),
        }
    }
}

/// Counts every decision: the declared and the achieved model, with and without a partition, and
/// the time spent waiting.
///
/// Its size depends on the number of declared models, not on the number of decisions. If each
/// thread has its own, you can [merge](Self::merge) them. Aiyer et al. call the share of requests
/// that got each model *consistability* (HotDep 2008).
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_session::choose::{
///     ConsistencyModel::*, Decision, Ledger, Models, Policy, View, types,
/// };
///
/// let policy = Policy::<types::Linearizable>::new().degrade_to::<types::Eventual>();
/// let mut ledger = Ledger::new();
///
/// let healthy = View::<u64>::new(Models::of(&[Linearizable]));
/// let partitioned = View::<u64>::new(Models::of(&[Eventual])).cut_off();
/// let now = Instant::from_millis(10);
/// for _ in 0..9 {
///     let decision = ledger.decide(policy.rules(), &healthy, now, now);
///     assert!(matches!(decision, Decision::Serve { .. }));
/// }
/// let decision = ledger.decide(policy.rules(), &partitioned, now, now);
/// assert!(matches!(decision, Decision::Serve { .. }));
///
/// let pacelc = ledger.pacelc(Linearizable);
/// assert_eq!((pacelc.partition.lowered, pacelc.otherwise.kept), (1, 9));
/// // During the partition, the replica preferred availability. Otherwise it never had to choose.
/// assert_eq!(pacelc.to_string(), "PA/E-");
/// println!("{ledger}");
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ledger {
    cells: BTreeMap<Kind, Timings>,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Kind {
    declared: ConsistencyModel,
    partitioned: bool,
    ending: Ending,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Timings {
    waited: Percentiles,
    staleness: Percentiles,
}

/// Statistics of all decisions of one kind. Returned by [`Ledger::rows`].
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub struct LedgerRow<'a> {
    pub declared: ConsistencyModel,
    /// Whether the replica believed that it was partitioned.
    pub partitioned: bool,
    pub ending: Ending,
    /// The time until the decision.
    pub waited: &'a Percentiles,
    /// The maximum age of the answers whose age is known.
    pub staleness: &'a Percentiles,
}

impl LedgerRow<'_> {
    /// The number of decisions.
    pub const fn count(&self) -> u64 {
        self.waited.count()
    }
}

impl Ledger {
    /// An empty ledger.
    pub const fn new() -> Self {
        Self {
            cells: BTreeMap::new(),
        }
    }

    /// Calls [`Rules::decide`] and counts the decision.
    pub fn decide<R: Clone>(
        &mut self,
        rules: &Rules,
        view: &View<R>,
        asked: Instant,
        now: Instant,
    ) -> Decision<R> {
        let decision = rules.decide(view, asked, now);
        self.record(
            rules.declared(),
            view.partitioned,
            &decision,
            now.since(asked),
        );
        decision
    }

    /// Counts a decision that was made after the request had waited for `waited`.
    /// [`Decision::Wait`] is not counted, because the request has not ended.
    pub fn record<R>(
        &mut self,
        declared: ConsistencyModel,
        partitioned: bool,
        decision: &Decision<R>,
        waited: Duration,
    ) {
        let (ending, staleness) = match *decision {
            Decision::Wait { .. } => return,
            Decision::Redirect { .. } => (Ending::Redirected, None),
            Decision::Refuse(_) => (Ending::Refused, None),
            Decision::Serve {
                achieved,
                staleness,
            } if achieved == declared => (Ending::Kept, staleness),
            Decision::Serve {
                achieved,
                staleness,
            } => (Ending::Lowered(achieved), staleness),
        };
        let kind = Kind {
            declared,
            partitioned,
            ending,
        };
        let cell = self.cells.entry(kind).or_default();
        cell.waited.record(waited);
        if let Some(staleness) = staleness {
            cell.staleness.record(staleness);
        }
    }

    /// Adds all counts of another ledger.
    pub fn merge(&mut self, other: &Self) {
        for (kind, theirs) in &other.cells {
            let ours = self.cells.entry(*kind).or_default();
            ours.waited.merge(&theirs.waited);
            ours.staleness.merge(&theirs.staleness);
        }
    }

    /// All kinds of decisions that occurred, in a fixed order.
    pub fn rows(&self) -> impl Iterator<Item = LedgerRow<'_>> {
        self.cells.iter().map(|(kind, cell)| LedgerRow {
            declared: kind.declared,
            partitioned: kind.partitioned,
            ending: kind.ending,
            waited: &cell.waited,
            staleness: &cell.staleness,
        })
    }

    /// A summary of all operations that declare this model.
    pub fn pacelc(&self, declared: ConsistencyModel) -> Pacelc {
        let mut pacelc = Pacelc::default();
        for row in self.rows().filter(|row| row.declared == declared) {
            let shares = if row.partitioned {
                &mut pacelc.partition
            } else {
                &mut pacelc.otherwise
            };
            let share = match row.ending {
                Ending::Kept => &mut shares.kept,
                Ending::Lowered(_) => &mut shares.lowered,
                Ending::Redirected => &mut shares.redirected,
                Ending::Refused => &mut shares.refused,
            };
            *share = share.saturating_add(row.count());
            if !row.partitioned {
                pacelc.waited.merge(row.waited);
            }
        }
        pacelc
    }
}

/// The number of requests for each [`Ending`].
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct Shares {
    pub kept: u64,
    pub lowered: u64,
    pub redirected: u64,
    pub refused: u64,
}

impl Shares {
    /// The number of all requests.
    pub const fn total(&self) -> u64 {
        self.kept
            .saturating_add(self.lowered)
            .saturating_add(self.redirected)
            .saturating_add(self.refused)
    }
}

/// How the operations that declare a model behave in terms of PACELC: if there is a **p**artition,
/// do they prefer **a**vailability or **c**onsistency, **e**lse **l**atency or **c**onsistency?
/// [`Ledger`] has an example.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pacelc {
    /// While the replica believed that it was partitioned.
    pub partition: Shares,
    /// At all other times.
    pub otherwise: Shares,
    /// How long requests waited without a partition.
    pub waited: Percentiles,
}

impl Pacelc {
    /// The number of requests that had to wait without a partition.
    fn slowed(&self) -> u64 {
        let immediate = self.waited.count_of_zero();
        self.waited.count().saturating_sub(immediate)
    }
}

/// The usual notation, by what happened more often:
///
/// - `PA` if more requests were lowered than redirected or refused in a partition, else `PC`.
/// - `EL` if more requests were lowered than had to wait, or were redirected or refused, without a
///   partition, else `EC`.
/// - `P-` or `E-` if none of these happened.
impl fmt::Display for Pacelc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let choice = |lowered: u64, consistent: u64, if_lowered| match (lowered, consistent) {
            (0, 0) => '-',
            _ if lowered > consistent => if_lowered,
            _ => 'C',
        };
        let p = &self.partition;
        let e = &self.otherwise;
        let partition = choice(p.lowered, p.redirected.saturating_add(p.refused), 'A');
        let slow = e.redirected.saturating_add(e.refused).max(self.slowed());
        let otherwise = choice(e.lowered, slow, 'L');
        write!(f, "P{partition}/E{otherwise}")
    }
}

/// A table with one line for each kind of decision.
impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<28} {:<9} {:<28} {:>10}  {:<26} staleness p50 / p99 / max",
            "declared", "partition", "ending", "count", "waited p50 / p99 / max"
        )?;
        for row in self.rows() {
            writeln!(
                f,
                "{:<28} {:<9} {:<28} {:>10}  {:<26} {}",
                row.declared,
                if row.partitioned { "yes" } else { "no" },
                alloc::format!("{}", row.ending),
                row.count(),
                alloc::format!("{}", Spread(row.waited)),
                Spread(row.staleness),
            )?;
        }
        Ok(())
    }
}

/// Displays the median, the 99th percentile and the maximum.
struct Spread<'a>(&'a Percentiles);

impl fmt::Display for Spread<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(p50), Some(p99), Some(max)) = (self.0.at(50.0), self.0.at(99.0), self.0.max())
        else {
            return f.write_str("-");
        };
        write!(f, "{p50:.1?} / {p99:.1?} / {max:.1?}")
    }
}
