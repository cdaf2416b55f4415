//! Stamps, vectors and deadlines.

use std::hint::black_box;
use std::time::Duration;

use quorate_benches::inputs::{actor, full_vector, tree_stamps};
use quorate_clocks::{
    AtomicHybridClock, BloomClock, BroadcastLimits, CausalBroadcast, DottedSet, HybridClock,
    HybridHandle, HybridStamp, Instant, LamportClock, MatrixClock, NodeId, ShardedHybridClock,
    SplitMix64, SystemClock, TimingWheel, VersionVector, WallTime,
};

use super::Paths;

const WALL: WallTime = WallTime::from_millis(1_800_000_000_000);
const UNBOUNDED: Duration = Duration::MAX;

pub(crate) fn count(paths: &mut Paths) {
    // Valgrind can crash programs that read the clock without libc.
    black_box(SystemClock::new());
    hybrid(paths);
    vectors(paths);
    tree(paths);
    wheel(paths);
    broadcast(paths);
}

fn hybrid(paths: &mut Paths) {
    let mut clock = HybridClock::new(UNBOUNDED);
    paths.count("clocks: HybridClock::now", 1_000, || {
        clock.now(black_box(WALL))
    });
    paths.count("clocks: HybridClock::receive", 1_000, || {
        clock.receive(NodeId(2), black_box(HybridStamp::ZERO), black_box(WALL))
    });
    let atomic = AtomicHybridClock::new(UNBOUNDED);
    paths.count("clocks: AtomicHybridClock::now", 1_000, || {
        atomic.now(black_box(WALL))
    });
    paths.count("clocks: AtomicHybridClock::receive", 1_000, || {
        atomic.receive(NodeId(2), black_box(HybridStamp::ZERO), black_box(WALL))
    });
    let sharded = ShardedHybridClock::new(UNBOUNDED, 2);
    let mut handle = HybridHandle::new(&sharded).expect("the first of two");
    paths.count("clocks: HybridHandle::now", 1_000, || {
        handle.now(black_box(WALL))
    });
    let mut lamport = LamportClock::new(NodeId(1));
    paths.count("clocks: LamportClock::tick", 1_000, || {
        black_box(&mut lamport).tick()
    });
    let mut bloom = BloomClock::<4, 64>::new(actor(1));
    paths.count("clocks: BloomClock::tick", 1_000, || {
        black_box(&mut bloom).tick()
    });
}

fn vectors(paths: &mut Paths) {
    for actors in [3, 128] {
        let vector = full_vector(actors);
        let mut newer = vector.clone();
        newer.increment(actor(actors - 1)).expect("few events");
        paths.count(
            &format!("clocks: VersionVector::relation, {actors} actors"),
            1_000,
            || black_box(&vector).relation(black_box(&newer)),
        );
        let mut merged = vector.clone();
        paths.count(
            &format!("clocks: VersionVector::merge, {actors} actors"),
            1_000,
            || black_box(&mut merged).merge(black_box(&newer)),
        );
        paths.count(
            &format!("clocks: VersionVector::to_bytes, {actors} actors"),
            100,
            || black_box(&vector).to_bytes(),
        );
        let bytes = vector.to_bytes();
        paths.count(
            &format!("clocks: VersionVector::from_bytes, {actors} actors"),
            100,
            || VersionVector::from_bytes(black_box(&bytes)),
        );
    }
    let mut set = DottedSet::new();
    paths.count("clocks: DottedSet, read and put", 1_000, || {
        let seen = set.context();
        set.put(&seen, actor(1), black_box(7_u64))
    });
}

fn tree(paths: &mut Paths) {
    let mut members = tree_stamps(8, 240);
    let mut turn = 0;
    paths.count("clocks: TreeStamp, send and receive", 800, || {
        turn += 1;
        let message = members[turn * 7 % 8].send().expect("few events");
        members[turn * 5 % 8].receive(&message)
    });
}

fn wheel(paths: &mut Paths) {
    const HOUR: u64 = 3_600_000_000_000;
    let mut random = SplitMix64::new(1);
    let mut wheel = TimingWheel::new();
    let timers: Vec<_> = (0..10_000)
        .map(|number| wheel.insert(Instant::from_nanos(random.below(HOUR)), number))
        .collect();
    paths.count("clocks: TimingWheel::reschedule", 1_000, || {
        let timer = timers[random.index(timers.len())];
        wheel.reschedule(timer, Instant::from_nanos(random.below(HOUR)))
    });
    paths.count("clocks: TimingWheel, insert and cancel", 1_000, || {
        let timer = wheel.insert(Instant::from_nanos(random.below(HOUR)), 0);
        wheel.cancel(timer)
    });
}

fn broadcast(paths: &mut Paths) {
    let members = || (0..3).map(actor);
    let machine = |me| {
        let matrix = MatrixClock::with_members(members()).expect("few");
        CausalBroadcast::new(actor(me), matrix, BroadcastLimits::default()).expect("a member")
    };
    let mut from = machine(0);
    let mut to = machine(1);
    paths.count("clocks: CausalBroadcast, one message", 100, || {
        let message = from
            .broadcast(black_box([7_u8; 64]))
            .expect("there is room");
        to.receive(message).expect("a member sent it");
        to.poll_deliver()
    });
}
