//! The settings of a run, and its result.

use core::fmt;
use core::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::Config;
use quorate_sim::{Fault, Faults, Stats};

use crate::Plant;

/// The faults that a quarter of the seeds have together.
const EVERYTHING: [Fault; 9] = [
    Fault::Loss,
    Fault::Duplicates,
    Fault::Delays,
    Fault::Partitions,
    Fault::Crashes,
    Fault::KeptWrites,
    Fault::TornWrites,
    Fault::Pauses,
    Fault::Skew,
];

/// A mix with this much drift gets the most that the default settings allow.
const NOTABLE_DRIFT_PPM: u32 = 10_000;

/// The settings of a run. A [`run`](crate::run()) depends on its plan and seed only.
///
/// ```
/// use quorate_raft_sim::{Plan, run};
/// use quorate_sim::Faults;
///
/// // Clients, but no faults.
/// let plan = Plan { faults: Faults::NONE, ..Plan::swarm(1, 3) };
/// assert_eq!(run(1, &plan)?.stats.crashes, 0);
/// # Ok::<(), quorate_sim::Failure>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Plan {
    /// The number of initial members. Their ids begin with 1.
    pub nodes: u64,
    /// The faults of the first phase.
    ///
    /// Raft does not tolerate [`Fault::Amnesia`] alone. With [`Fault::Churn`], members recognise
    /// lost disks, and operators replace the members that lose them. Then some initial members also
    /// start late, replaced disks return, and clients propose on any member.
    pub faults: Faults,
    /// A bug to plant, to see that an invariant catches it.
    pub plant: Plant,
    /// Whether operators change the members and transfer the leadership, and clients also read from
    /// followers.
    pub operated: bool,
    /// The first and the last turn in which clients and operators act. Turns count from 1. In the
    /// second phase a command is always proposed.
    pub operations: (u64, u64),
    /// Checks only this invariant. `None` checks all [`INVARIANTS`](crate::INVARIANTS).
    pub only: Option<&'static str>,
    /// The duration of the first phase, with faults, in simulated time.
    pub safety: Duration,
    /// The time within which the cluster must recover after the faults end.
    pub liveness: Duration,
}

impl Plan {
    /// A random mix of faults for 15 seconds, then 30 seconds to recover. Every fourth seed has all
    /// usual faults together. Clock rates are up to 10 % off, the default of
    /// [`Config::clock_drift_ppm`].
    ///
    /// Some mixes contain faults that break the assumptions of other protocols. The simulation
    /// adapts: without steady clocks there are no reads on leases, and while disks may lose data,
    /// no voter is removed. In some mixes nodes are replaced one after the other, and in most of
    /// these some nodes lose their disks.
    pub fn swarm(seed: u64, nodes: u64) -> Self {
        let faults = Faults::swarm(seed);
        let faults = match seed % 8 {
            1 | 4 => {
                let mut all = EVERYTHING.into_iter().fold(faults, Faults::with);
                all.one_way_ppm = faults.one_way_ppm.max(300_000);
                all
            }
            3 => faults.with(Fault::ClockSteps),
            5 => faults.with(Fault::BackwardClocks).with(Fault::ClockFreezes),
            6 => faults
                .with(Fault::Crashes)
                .with(Fault::BitRot)
                .with(Fault::MisdirectedWrites),
            7 => faults.with(Fault::Churn),
            _ => faults,
        };
        // Rotten and lost disks together could be too many.
        let mut faults = if seed % 5 == 4 && !may_lose_disks(&faults) {
            let mut faults = faults.with(Fault::Churn);
            faults.amnesia_ppm = 700_000;
            faults
        } else {
            faults
        };
        if faults.clock_drift_ppm >= NOTABLE_DRIFT_PPM {
            faults.clock_drift_ppm = Config::joining(NodeId(1)).clock_drift_ppm;
        }
        Self {
            nodes,
            faults,
            plant: Plant::Nothing,
            operated: true,
            operations: (0, u64::MAX),
            only: None,
            safety: Duration::from_secs(15),
            liveness: Duration::from_secs(30),
        }
    }

    /// Whether nodes lose their disks, and operators replace them.
    pub(crate) fn replaces_lost_disks(&self) -> bool {
        self.faults.has(Fault::Amnesia) && self.faults.has(Fault::Churn)
    }

    /// Whether clocks are steady enough for leases and for
    /// [`Raft::current_as_of`](quorate_raft_core::Raft::current_as_of).
    #[doc(hidden)]
    pub fn has_steady_clocks(&self) -> bool {
        let unsteady = [
            Fault::ClockSteps,
            Fault::BackwardClocks,
            Fault::ClockFreezes,
        ];
        !unsteady.iter().any(|fault| self.faults.has(*fault))
    }
}

macro_rules! outcome {
    ($($(#[doc = $doc:expr])* $name:ident,)*) => {
        /// The result of one or several runs that passed.
        ///
        /// ```
        /// use quorate_raft_sim::{Outcome, Plan, run};
        ///
        /// let mut sum = Outcome::default();
        /// for seed in 0..3 {
        ///     sum.add(&run(seed, &Plan::swarm(seed, 3))?);
        /// }
        /// assert!(sum.elections >= 3 && sum.acknowledged > 0, "{sum}");
        /// # Ok::<(), quorate_sim::Failure>(())
        /// ```
        #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
        pub struct Outcome {
            /// Counts of the simulated world.
            pub stats: Stats,
            /// A hash of all events. For several runs it is the sum of their hashes, in any order.
            pub trace_hash: u64,
            $($(#[doc = $doc])* pub $name: u64,)*
        }

        impl Outcome {
            /// All counts with their names, without those in `stats`.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), self.$name),)*].into_iter()
            }

            /// Adds the result of another run.
            pub fn add(&mut self, other: &Self) {
                self.stats.add(&other.stats);
                self.trace_hash = self.trace_hash.wrapping_add(other.trace_hash);
                $(self.$name += other.$name;)*
            }

            /// The difference to an earlier result of the same run.
            pub(crate) fn since(&self, before: &Self) -> Self {
                Self {
                    stats: self.stats.since(&before.stats),
                    trace_hash: self.trace_hash.wrapping_sub(before.trace_hash),
                    $($name: self.$name - before.$name,)*
                }
            }
        }
    };
}

/// Counts that may stay 0. No mix of faults has lying syncs, and a ring of three nodes cuts no
/// link.
const NOT_DRAWN: [&str; 2] = ["lying_syncs", "ring_partitions"];

impl Outcome {
    /// The counts that are 0 although the random faults can cause them. After some hundred seeds
    /// the list should be empty. If not, the runs prove less than they seem to.
    ///
    /// ```
    /// use quorate_raft_sim::Outcome;
    ///
    /// assert!(Outcome::default().never().contains(&"elections"));
    /// ```
    pub fn never(&self) -> Vec<&'static str> {
        let counts = self.stats.iter().chain(self.iter());
        let never = counts.filter(|(name, count)| *count == 0 && !NOT_DRAWN.contains(name));
        never.map(|(name, _)| name).collect()
    }
}

outcome! {
    /// Elections won.
    elections,
    /// Commands that a client knows to be committed.
    acknowledged,
    /// Commands that will never be applied, and whose client was told so.
    refuted,
    /// Linearizable reads answered.
    reads,
    /// Reads answered on a lease.
    lease_reads,
    /// Snapshots installed on another member.
    restored,
    /// Changes of the members, counted on each member that applied them.
    changes,
    /// Elections won after a leadership transfer.
    handed_over,
    /// Elections won after a hint, within half an election timeout of the winner's last commit.
    fast_failovers,
    /// Reads answered by members that do not lead.
    forwarded,
    /// Runs with a witness among the initial members.
    witnessed,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.stats)?;
        self.iter()
            .filter(|(_, count)| *count > 0)
            .try_for_each(|(name, count)| write!(f, ", {name} {count}"))
    }
}

/// Whether disks may lose durable data. Then no entry may depend on one disk.
pub(crate) fn may_lose_disks(faults: &Faults) -> bool {
    let lost = [Fault::BitRot, Fault::MisdirectedWrites, Fault::Amnesia];
    lost.iter().any(|fault| faults.has(*fault))
}
