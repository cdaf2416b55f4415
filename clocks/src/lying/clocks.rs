//! The simulated clocks of several machines.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::mischief::RandomFaults;
use super::{ClockFault, ClockMischief, ClockReading, LyingClock};
use crate::{NodeId, SplitMix64, WallTime};

/// The clocks of several simulated machines, and the true time, which none of them knows.
///
/// Use it to test code that reads clocks. On a developer's machine the clocks are fine, but in
/// production they are skewed, drift, jump and stop. Here a script or a seed determines such
/// faults, and the test can compare the code's claims with the [`truth`](Self::truth).
///
/// - [`new`](Self::new) creates correct clocks, and [`seeded`](Self::seeded) clocks with random
///   [faults](ClockMischief).
/// - [`advance`](Self::advance) moves the true time, and [`read`](Self::read) returns what a
///   machine sees.
/// - [`schedule`](Self::schedule) and [`strike`](Self::strike) apply a [fault](ClockFault) at a
///   true date or immediately.
/// - [`clock`](Self::clock) returns the [`LyingClock`] of a machine, which knows how wrong it has
///   been.
///
/// Readings depend only on the seed, the calls and the true time, and not on the size of the steps.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockFault, HybridClock, LyingClocks, NodeId, WallTime};
///
/// let [ann, bob] = [NodeId(1), NodeId(2)];
/// let noon = WallTime::from_millis(1_700_000_000_000);
/// let mut clocks = LyingClocks::new(noon, [ann, bob]);
/// // One second later, somebody sets Bob's clock back by a minute.
/// let soon = noon.saturating_add(Duration::from_secs(1));
/// clocks.schedule(soon, bob, ClockFault::WallBack(Duration::from_secs(60)));
///
/// let mut at_bob = HybridClock::new(Duration::from_secs(120));
/// let wall = |clocks: &LyingClocks, of| clocks.read(of).map(|reading| reading.wall);
/// let before = at_bob.now(wall(&clocks, bob).expect("a machine"))?;
/// let struck = clocks.advance(Duration::from_secs(2));
/// assert_eq!(struck[0].to_string(), "n2 at 1700000001.000000000 s since 1970: the wall clock is set back by 60s");
///
/// // Bob's wall clock shows an earlier date than before, but his stamps still grow.
/// assert!(wall(&clocks, bob).expect("a machine") < noon);
/// assert!(at_bob.now(wall(&clocks, bob).expect("a machine"))? > before);
/// assert_eq!(clocks.read(ann).expect("a machine").wall, clocks.truth());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct LyingClocks {
    truth: WallTime,
    machines: BTreeMap<NodeId, Machine>,
    script: BTreeMap<(WallTime, u64), (NodeId, ClockFault)>,
    scheduled: u64,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Machine {
    clock: LyingClock,
    random_faults: Option<RandomFaults>,
}

/// A fault that happened to a clock.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockFault, LyingClocks, NodeId, WallTime};
///
/// let mut clocks = LyingClocks::new(WallTime::from_millis(1_000), [NodeId(1)]);
/// clocks.schedule(WallTime::from_millis(1_500), NodeId(1), ClockFault::Drift { ppb: -50_000 });
/// let struck = clocks.advance(Duration::from_secs(1));
/// assert_eq!(struck.len(), 1);
/// assert_eq!(struck[0].at, WallTime::from_millis(1_500));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct StruckFault {
    /// The true date of the fault.
    pub at: WallTime,
    pub node: NodeId,
    pub fault: ClockFault,
}

impl core::fmt::Display for StruckFault {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{} at {}: {}", self.node, self.at, self.fault)
    }
}

impl LyingClocks {
    /// Creates machines with correct clocks, which start at a true date.
    pub fn new(truth: WallTime, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let machine = |node| {
            let clock = LyingClock::new(truth);
            (
                node,
                Machine {
                    clock,
                    random_faults: None,
                },
            )
        };
        Self {
            truth,
            machines: nodes.into_iter().map(machine).collect(),
            script: BTreeMap::new(),
            scheduled: 0,
        }
    }

    /// Creates machines whose clocks have random faults. Each machine has its own random numbers,
    /// so adding one does not change the others, and its own monotonic origin.
    ///
    /// Run a test with many seeds, and check the claims of the code whenever its assumptions were
    /// true:
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::{
    ///     ClockMischief, DriftRate, Hands, IntervalClock, LyingClocks, NodeId, TimeInterval, WallTime,
    /// };
    ///
    /// let noon = WallTime::from_millis(1_700_000_000_000);
    /// let drift = DriftRate::from_ppm(200).expect("less than 100 %");
    /// let mischief = ClockMischief::new()
    ///     .with_drift(drift)
    ///     .with_freezes(Hands::Monotonic, Duration::from_secs(5));
    /// let (mut right, mut wrong) = (0, 0);
    /// for seed in 0..100 {
    ///     let mut clocks = LyingClocks::seeded(noon, [NodeId(1)], &mischief, seed);
    ///     let read = |clocks: &LyingClocks| clocks.read(NodeId(1)).map(|reading| reading.now);
    ///     let mut interval = IntervalClock::new(drift);
    ///     let told = TimeInterval::around(noon, Duration::from_micros(1));
    ///     interval.step(read(&clocks).expect("a machine"), told);
    ///
    ///     clocks.advance(Duration::from_secs(20));
    ///     let now = interval.now(read(&clocks).expect("a machine"))?;
    ///     let kept = clocks.clock(NodeId(1)).and_then(|clock| clock.kept(clocks.truth()));
    ///     if kept.is_some_and(|kept| kept <= drift) {
    ///         assert!(now.contains(clocks.truth()), "seed {seed}");
    ///         right += 1;
    ///     } else {
    ///         wrong += usize::from(!now.contains(clocks.truth()));
    ///     }
    /// }
    /// // Both cases occurred, so the test can find errors.
    /// assert!(right > 0 && wrong > 0);
    /// # Ok::<(), quorate_clocks::NotSynchronised>(())
    /// ```
    pub fn seeded(
        truth: WallTime,
        nodes: impl IntoIterator<Item = NodeId>,
        mischief: &ClockMischief,
        seed: u64,
    ) -> Self {
        let mut clocks = Self::new(truth, nodes);
        for (node, machine) in &mut clocks.machines {
            let own = SplitMix64::new(SplitMix64::new(seed).next_u64() ^ node.0).next_u64();
            let mut random_faults = RandomFaults::new(mischief.clone(), own, truth);
            machine.clock = random_faults.first(truth);
            machine.random_faults = Some(random_faults);
        }
        clocks
    }

    /// Adds a machine with this clock, or replaces the one with the same id. Only scheduled faults
    /// happen to it.
    pub fn insert(&mut self, node: NodeId, clock: LyingClock) {
        self.machines.insert(
            node,
            Machine {
                clock,
                random_faults: None,
            },
        );
    }

    /// The true time.
    pub const fn truth(&self) -> WallTime {
        self.truth
    }

    /// What the clocks of a machine show. `None` if the machine does not exist.
    pub fn read(&self, node: NodeId) -> Option<ClockReading> {
        Some(self.clock(node)?.read(self.truth))
    }

    /// The clock of a machine. `None` if the machine does not exist.
    pub fn clock(&self, node: NodeId) -> Option<&LyingClock> {
        Some(&self.machines.get(&node)?.clock)
    }

    /// All machines and their clocks, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &LyingClock)> {
        let machines = self.machines.iter();
        machines.map(|(node, machine)| (*node, &machine.clock))
    }

    /// An upper limit for the largest difference between any two wall clocks up to this moment: ε
    /// in Kulkarni et al. (OPODIS 2014). At most twice the largest error.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::{ClockFault, LyingClocks, NodeId, WallTime};
    ///
    /// let mut clocks = LyingClocks::new(WallTime::from_millis(1_000), [1, 2, 3].map(NodeId));
    /// clocks.strike(NodeId(1), ClockFault::WallForward(Duration::from_millis(30)));
    /// clocks.strike(NodeId(2), ClockFault::WallBack(Duration::from_millis(10)));
    /// assert!(clocks.worst_skew() >= Duration::from_millis(40));
    /// ```
    pub fn worst_skew(&self) -> Duration {
        let errors = self
            .iter()
            .map(|(_, clock)| clock.worst_wall_error(self.truth));
        let add = |(first, second): (Duration, Duration), error| {
            (first.max(error), second.max(first.min(error)))
        };
        let (first, second) = errors.fold((Duration::ZERO, Duration::ZERO), add);
        first.saturating_add(second)
    }

    /// Applies a fault to a machine's clock immediately. Returns false if the machine does not
    /// exist.
    pub fn strike(&mut self, node: NodeId, fault: ClockFault) -> bool {
        let machine = self.machines.get_mut(&node);
        machine.is_some_and(|machine| {
            machine.clock.strike(self.truth, fault);
            true
        })
    }

    /// Applies a fault at a true date, or with the next [`advance`](Self::advance) if that is past.
    /// Ignored if the machine does not exist.
    pub fn schedule(&mut self, at: WallTime, node: NodeId, fault: ClockFault) {
        let at = at.max(self.truth);
        self.script.insert((at, self.scheduled), (node, fault));
        self.scheduled = self.scheduled.saturating_add(1);
    }

    /// Moves the true time forward, at most to [`WallTime::MAX`]. Returns the faults that happened,
    /// in order.
    ///
    /// The cost depends on the number of faults, not on the time span.
    pub fn advance(&mut self, by: Duration) -> Vec<StruckFault> {
        let until = self.truth.saturating_add(by);
        let mut struck = Vec::new();
        loop {
            let drawn = self.machines.iter().filter_map(|(node, machine)| {
                let due = machine.random_faults.as_ref()?.due()?;
                Some((due, *node))
            });
            let drawn = drawn.min();
            let scripted = self.script.first_key_value().map(|((at, _), _)| *at);
            let next = match (scripted, drawn) {
                (Some(at), Some((due, _))) => at.min(due),
                (Some(at), None) | (None, Some((at, _))) => at,
                (None, None) => break,
            };
            if next > until {
                break;
            }
            self.truth = next;
            let mut happens = |clocks: &mut Self, node, fault| {
                if clocks.strike(node, fault) {
                    struck.push(StruckFault {
                        at: next,
                        node,
                        fault,
                    });
                }
            };
            if scripted == Some(next) {
                if let Some((_, (node, fault))) = self.script.pop_first() {
                    happens(self, node, fault);
                }
            } else if let Some((_, node)) = drawn {
                let machine = self.machines.get_mut(&node);
                let random_faults = machine.and_then(|machine| machine.random_faults.as_mut());
                let faults = random_faults.map_or([None; 2], RandomFaults::take);
                for fault in faults.into_iter().flatten() {
                    happens(self, node, fault);
                }
            }
        }
        self.truth = until;
        struck
    }
}
