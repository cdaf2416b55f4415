//! Interval clocks on faulty machine clocks. They must be right while their assumptions hold, and
//! notice when they do not.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::{
    ClockFault, ClockMischief, ClockReading, CommitProgress, CommitWait, DriftRate, Hands,
    HybridClock, Instant, IntervalClock, LyingClock, LyingClocks, NodeId, SplitMix64, TimeInterval,
    WallTime,
};
use quorate_test_kit::{is_thorough, seeds};

use super::network::up_to;

const NOON: WallTime = WallTime::from_millis(1_700_000_000_000);
const MILLI: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

fn drift() -> DriftRate {
    DriftRate::from_ppm(400).unwrap()
}

/// Crystals at the limit of the drift rate, and wall clocks that show anything.
fn assumed() -> ClockMischief {
    ClockMischief::new()
        .with_every(SECOND)
        .with_skew(SECOND * 3_600)
        .with_drift(drift())
        .with_steps(SECOND * 86_400)
}

/// Adds pauses of the monotonic clocks, which violate the assumptions.
fn paused() -> ClockMischief {
    assumed().with_freezes(Hands::Monotonic, SECOND)
}

/// Machines whose interval clocks are synchronised now and then.
struct World {
    clocks: LyingClocks,
    intervals: BTreeMap<NodeId, IntervalClock>,
    random: SplitMix64,
}

impl World {
    fn new(mischief: &ClockMischief, seed: u64) -> Self {
        let mut world = Self {
            clocks: LyingClocks::seeded(NOON, NODES, mischief, seed),
            intervals: BTreeMap::new(),
            random: SplitMix64::new(seed),
        };
        for node in NODES {
            let mut clock = IntervalClock::new(drift());
            let told = world.source(10 * MILLI);
            clock.synchronise(world.read(node).now, told).unwrap();
            world.intervals.insert(node, clock);
        }
        world
    }

    fn read(&self, node: NodeId) -> ClockReading {
        self.clocks.read(node).unwrap()
    }

    fn now(&self, node: NodeId) -> TimeInterval {
        self.intervals[&node].now(self.read(node).now).unwrap()
    }

    /// An interval around the true time. It is widened for clocks that count whole nanoseconds.
    fn source(&mut self, error: Duration) -> TimeInterval {
        let nanos = Duration::from_nanos(2);
        let truth = self.clocks.truth();
        let earliest = truth.saturating_sub(nanos + up_to(&mut self.random, error));
        let latest = truth.saturating_add(nanos + up_to(&mut self.random, error));
        TimeInterval::new(earliest, latest).unwrap()
    }

    /// Whether a machine's monotonic clock has kept the assumptions.
    fn promised(&self, node: NodeId) -> bool {
        let kept = self.clocks.clock(node).unwrap().kept(self.clocks.truth());
        kept.is_some_and(|kept| kept <= drift())
    }

    fn any(&mut self) -> NodeId {
        NODES[self.random.below(NODES.len() as u64) as usize]
    }
}

#[test]
fn the_true_time_is_inside_whatever_the_date_is() {
    for seed in seeds(0..40) {
        let mut world = World::new(&assumed(), seed);
        for _ in 0..400 {
            let rest = up_to(&mut world.random, SECOND);
            world.clocks.advance(rest);
            let node = world.any();
            let now = world.read(node).now;
            assert!(world.promised(node));
            assert!(
                world.now(node).contains(world.clocks.truth()),
                "seed {seed}"
            );
            let told = world.source(10 * MILLI);
            let clock = world.intervals.get_mut(&node).unwrap();
            clock.synchronise(now, told).expect("both are right");
            assert!(world.now(node).contains(world.clocks.truth()));
        }
    }
}

/// If the assumptions are violated, the clock can be wrong. An exact source then causes a
/// disagreement, and only then.
#[test]
fn violated_assumptions_are_reported_as_a_disagreement() {
    let mut wrong = 0;
    let mut right = 0;
    for seed in seeds(0..40) {
        let mut world = World::new(&paused(), seed);
        for _ in 0..200 {
            let rest = up_to(&mut world.random, SECOND);
            world.clocks.advance(rest);
            let node = world.any();
            let now = world.read(node).now;
            let truth = world.clocks.truth();
            let inside = world.now(node).contains(truth);
            assert!(inside || !world.promised(node), "seed {seed}");
            let told = world.source(Duration::ZERO);
            let excluded = world.now(node).intersect(told).is_none();
            let clock = world.intervals.get_mut(&node).unwrap();
            match clock.synchronise(now, told) {
                Err(disagreement) => {
                    assert!(excluded && !inside, "seed {seed}: a false alarm");
                    assert_eq!(disagreement.theirs, told);
                    clock.step(now, told);
                    wrong += 1;
                }
                Ok(()) => {
                    // An error within the nanoseconds that the source allows for is not noticed.
                    assert!(!excluded);
                    right += 1;
                }
            }
            assert!(world.now(node).intersect(told) == Some(world.now(node)));
        }
    }
    if is_thorough() {
        assert!(wrong > 500 && right > 500, "{wrong} wrong, {right} right");
    }
}

/// A clock that ticks every 15 ms can be 15 ms behind, so the source's intervals must be wider by
/// that.
#[test]
fn a_coarse_clock_is_right_if_its_inputs_allow_for_its_resolution() {
    let step = 15 * MILLI;
    let outside = |allowed: Duration| {
        let clock = LyingClock::new(NOON).with_resolution(step);
        let after = |millis| NOON.saturating_add(MILLI * millis);
        (0..100).any(|told| {
            let mut interval = IntervalClock::new(drift());
            let reading = clock.read(after(told)).now;
            interval.step(reading, TimeInterval::around(after(told), allowed));
            (told..told + 100).any(|millis| {
                let now = interval.now(clock.read(after(millis)).now);
                !now.unwrap().contains(after(millis))
            })
        })
    };
    assert!(outside(Duration::ZERO));
    assert!(outside(step - 2 * MILLI));
    assert!(!outside(step));
}

/// The drift rate is relative to what the clock counts, not to true time: a clock that is 10 % slow
/// needs more than 10 %.
#[test]
fn the_drift_rate_is_relative_to_the_counted_time() {
    let mut clock = LyingClock::new(NOON);
    clock.strike(NOON, ClockFault::Drift { ppb: -100_000_000 });
    let later = NOON.saturating_add(SECOND * 100);
    let contains = |rate| {
        let mut interval = IntervalClock::new(rate);
        let exact = TimeInterval::around(NOON, Duration::from_nanos(2));
        interval.step(clock.read(NOON).now, exact);
        interval.now(clock.read(later).now).unwrap().contains(later)
    };
    assert!(!contains(DriftRate::from_ppm(100_000).unwrap()));
    assert!(contains(clock.kept(later).unwrap()));
}

/// A machine sleeps for an hour. The interval is only right if the monotonic clock counts that
/// hour.
#[test]
fn a_suspend_that_is_not_counted_makes_the_interval_wrong() {
    let [counts, does_not] = [NodeId(1), NodeId(2)];
    let mut clocks = LyingClocks::new(NOON, [counts, does_not]);
    let tell = |clocks: &LyingClocks, node| {
        let mut interval = IntervalClock::new(drift());
        let told = TimeInterval::around(clocks.truth(), MILLI);
        interval.step(clocks.read(node).unwrap().now, told);
        interval
    };
    let intervals = [counts, does_not].map(|node| (node, tell(&clocks, node)));
    let wake = NOON.saturating_add(SECOND * 3_700);
    for node in [counts, does_not] {
        let sleep = NOON.saturating_add(SECOND * 100);
        clocks.schedule(sleep, node, ClockFault::Freeze(Hands::Both));
    }
    clocks.schedule(wake, counts, ClockFault::CatchUp(Hands::Both));
    clocks.schedule(wake, does_not, ClockFault::CatchUp(Hands::Wall));
    clocks.schedule(wake, does_not, ClockFault::Resume(Hands::Monotonic));
    clocks.advance(SECOND * 4_000);
    let truth = clocks.truth();
    for (node, interval) in intervals {
        let reading = clocks.read(node).unwrap();
        assert_eq!(
            reading.wall, truth,
            "the date was set by the battery's clock"
        );
        let now = interval.now(reading.now).unwrap();
        assert_eq!(now.contains(truth), node == counts);
    }
}

/// A transaction of [`commits`]: its stamp, and when it began and became visible.
struct Shown {
    stamp: WallTime,
    begun: WallTime,
    shown: WallTime,
}

/// Runs transactions on all machines. Each is stamped when it begins, and becomes visible when
/// `done` says so.
fn commits(
    mischief: &ClockMischief,
    seed: u64,
    stamp: impl Fn(&World, NodeId) -> WallTime,
    done: impl Fn(&World, NodeId, WallTime) -> bool,
) -> Vec<Shown> {
    let mut world = World::new(mischief, seed);
    let mut open: BTreeMap<NodeId, (WallTime, WallTime)> = BTreeMap::new();
    let mut shown = Vec::new();
    for _ in 0..1_500 {
        let rest = up_to(&mut world.random, 3 * MILLI);
        world.clocks.advance(rest);
        let node = world.any();
        let truth = world.clocks.truth();
        if world.random.one_in(40) {
            let told = world.source(10 * MILLI);
            let now = world.read(node).now;
            let clock = world.intervals.get_mut(&node).unwrap();
            if clock.synchronise(now, told).is_err() {
                clock.step(now, told);
            }
        }
        match open.get(&node).copied() {
            Some((stamp, begun)) if done(&world, node, stamp) => {
                open.remove(&node);
                shown.push(Shown {
                    stamp,
                    begun,
                    shown: truth,
                });
            }
            Some(_) => {}
            None => {
                open.insert(node, (stamp(&world, node), truth));
            }
        }
    }
    shown
}

/// Counts the pairs whose stamps contradict what an observer saw: one transaction became visible
/// before the other began.
fn disordered(shown: &[Shown]) -> usize {
    let after = |first: &Shown| {
        let later = shown.iter().filter(|second| second.begun > first.shown);
        later.filter(|second| second.stamp <= first.stamp).count()
    };
    shown.iter().map(after).sum()
}

/// External consistency (Corbett et al. 2012, §4.1.2): a transaction that begins after another
/// became visible has the larger stamp, even without a message between them. This needs both the
/// wait and the interval.
#[test]
fn commit_wait_orders_as_an_observer_with_a_true_clock_does() {
    let latest = |world: &World, node| world.now(node).latest();
    let waited = |world: &World, node: NodeId, stamp| {
        let mut wait = CommitWait::until_past(stamp);
        let now: Instant = world.read(node).now;
        wait.poll(&world.intervals[&node], now) == CommitProgress::Past
    };
    let mut commit_count = 0;
    let mut without_wait = 0;
    let mut by_date = 0;
    for seed in seeds(0..20) {
        let shown = commits(&assumed(), seed, latest, waited);
        assert_eq!(disordered(&shown), 0, "seed {seed}");
        commit_count += shown.len();
        without_wait += disordered(&commits(&assumed(), seed, latest, |_, _, _| true));
        let wall = |world: &World, node| world.read(node).wall;
        by_date += disordered(&commits(&assumed(), seed, wall, |_, _, _| true));
    }
    if is_thorough() {
        assert!(commit_count > 1_000, "{commit_count}");
        assert!(
            without_wait > 100 && by_date > 100_000,
            "{without_wait}, {by_date}"
        );

        // It also fails if clocks are paused, which violates the assumptions.
        let broken = |seed| {
            disordered(&commits(
                &paused().with_every(10 * MILLI),
                seed,
                latest,
                waited,
            ))
        };
        assert!((0..20).map(broken).sum::<usize>() > 0);
    }
}

/// A hybrid stamp may be ahead of the interval. After `covering`, the interval contains both the
/// stamp and the true time.
#[test]
fn an_interval_can_cover_a_stamp_that_is_ahead() {
    let error = 30 * MILLI;
    let mut led = 0;
    for seed in seeds(0..20) {
        let mut world = World::new(&assumed().with_wall_within(error), seed);
        let mut hybrids = NODES.map(|node| (node, HybridClock::new(error * 2)));
        let mut stamp = None;
        for _ in 0..300 {
            let rest = up_to(&mut world.random, MILLI);
            world.clocks.advance(rest);
            let place = world.random.below(NODES.len() as u64) as usize;
            let (node, hybrid) = &mut hybrids[place];
            let wall = world.read(*node).wall;
            let next = match stamp {
                Some(heard) => hybrid.receive(NodeId(9), heard, wall).unwrap(),
                None => hybrid.now(wall).unwrap(),
            };
            stamp = Some(next);
            let interval = world.now(*node);
            let widened = interval.covering(next.wall());
            led += usize::from(next.wall() > interval.latest());
            assert!(widened.contains(world.clocks.truth()) && widened.contains(next.wall()));
            assert!(widened.width() <= interval.width() + error * 2 + MILLI);
        }
    }
    if is_thorough() {
        assert!(led > 1_000, "{led}");
    }
}
