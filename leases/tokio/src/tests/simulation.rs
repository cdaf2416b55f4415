//! Many processes with wrong clocks and bad connections want the same lease.
//!
//! Each one writes to a resource with a fence while it holds the lease. Some are paused between the
//! check and the write, and some die. In some runs, the store fails over to servers that have
//! missed writes, or whose clocks differ. In others, an operator revokes leases.
//!
//! A seed chooses the faults and the steps of the processes. It does not repeat a run exactly:
//! request ids and retry delays come from the operating system, as in production.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::driver::OwnClock;
use quorate_cells::{CellStore, Faults, FaultyCells, MemoryCells};
use quorate_clocks::{Instant, SplitMix64, WallTime};
use quorate_consistency::{
    Budget, FencedLease, FencedLeaseInput as In, FencedLeaseOutput as Out, History, Operation,
    Verdict, check,
};
use quorate_leases::{Fence, FencingToken};
use quorate_test_kit::{bound, seeds};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::store::{BreakableCells, State};
use crate::renewals::Renewals;
use crate::{Lease, Leases, Term};

const PROCESSES: u64 = 4;
const ROUNDS: u64 = 5;
const SEEDS: u64 = 50;
/// The most writes that a failover loses.
const HISTORY: usize = 12;
const TTL: Duration = Duration::from_secs(10);
/// As far as NTP clients slew a clock, in parts per million.
const DRIFT: u64 = 80_000;

type Recorded = Operation<In<u64>, Out<u64>>;

/// What the failovers of a store do.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Failovers {
    Never,
    LoseWrites,
    /// The wall clocks of the processes are wrong, too.
    LoseWritesAndMoveClock,
}

struct World {
    cells: Arc<FaultyCells<MemoryCells>>,
    failovers: Failovers,
    started: tokio::time::Instant,
    state: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    fence: Fence,
    newest: Option<FencingToken>,
    terms: Vec<Term>,
    history: Vec<Recorded>,
    last_failover: Option<u64>,
}

/// The wall clock at the start of a simulation.
pub(super) const EPOCH: WallTime = WallTime::from_millis(1_800_000_000_000);

/// `speed` is what the monotonic clock counts in a second, in microseconds. The wall clock starts
/// at `wall`.
pub(super) fn clock(speed: u64, offset: u64, wall: WallTime) -> OwnClock {
    let started = tokio::time::Instant::now();
    let now = move || {
        let nanos = started.elapsed().as_nanos() * u128::from(speed) / 1_000_000;
        Instant::from_nanos(offset + nanos as u64)
    };
    OwnClock::new(now, move || wall.saturating_add(started.elapsed()))
}

/// From a millisecond to several hours.
fn jump(random: &mut SplitMix64) -> Duration {
    let longest = 1 << random.below(25);
    Duration::from_millis(1 + random.below(longest))
}

impl World {
    fn now(&self) -> u64 {
        self.started.elapsed().as_nanos() as u64
    }

    /// A clock that is too fast or too slow, by up to the bound, and that started at another time.
    fn wrong_clock(&self, random: &mut SplitMix64) -> OwnClock {
        let speed = 1_000_000 - DRIFT + random.below(2 * DRIFT + 1);
        let mut wall = EPOCH.saturating_add(self.started.elapsed());
        if self.failovers != Failovers::LoseWrites {
            wall = wall
                .saturating_add(jump(random))
                .saturating_sub(jump(random));
        }
        clock(speed, random.below(1 << 40), wall)
    }

    /// At most one process believes that it holds the lease, except for one time to live after a
    /// failover.
    fn check_that_one_holds(&self) {
        let mut state = self.state.lock().unwrap();
        state.terms.retain(Term::is_held);
        let settled = state
            .last_failover
            .map_or(0, |at| at + TTL.as_nanos() as u64);
        assert!(
            state.terms.len() <= 1 || self.now() < settled,
            "{:?}",
            state.terms
        );
    }

    /// Notes a term that was requested at `called`.
    fn begin(&self, term: Term, called: u64) {
        let mut state = self.state.lock().unwrap();
        let must_grow = state
            .last_failover
            .is_none_or(|at| self.failovers == Failovers::LoseWrites && at < called);
        assert!(
            !must_grow || state.newest < Some(term.token()),
            "tokens only grow"
        );
        state.newest = state.newest.max(Some(term.token()));
        state.terms.push(term);
    }

    async fn fail_over_for_ever(&self, mut random: SplitMix64) {
        if self.failovers == Failovers::Never {
            return std::future::pending().await;
        }
        loop {
            sleep(Duration::from_millis(random.below(40_000))).await;
            self.cells.lose_last_writes(random.index(HISTORY)).await;
            if self.failovers == Failovers::LoseWritesAndMoveClock {
                self.cells.move_clock_forward(jump(&mut random));
                self.cells.move_clock_back(jump(&mut random));
            }
            self.state.lock().unwrap().last_failover = Some(self.now());
        }
    }

    /// The operator has a bad connection and wrong clocks too, and acts some time after the look.
    async fn revoke_for_ever(&self, mut random: SplitMix64) {
        loop {
            let operator = Incarnation::begin(self, &mut random).leases;
            sleep(Duration::from_millis(random.below(20_000))).await;
            if let Ok(Some(holder)) = operator.holder("job").await {
                sleep(Duration::from_millis(random.below(10_000))).await;
                let _ = operator.revoke("job", holder.token).await;
            }
        }
    }

    fn record(&self, operation: Recorded) {
        self.state.lock().unwrap().history.push(operation);
    }

    /// Calls the resource, and records the answer.
    fn use_fence(&self, process: u64, token: FencingToken, value: Option<u64>) -> bool {
        let now = self.now();
        let mut state = self.state.lock().unwrap();
        let (input, is_done) = match value {
            None => (
                In::Raise { token: token.0 },
                state.fence.raise(token).is_ok(),
            ),
            Some(value) => {
                let input = In::Write {
                    token: token.0,
                    value,
                };
                (input, state.fence.check_and_raise(token).is_ok())
            }
        };
        let output = if is_done { Out::Done } else { Out::Refused };
        state
            .history
            .push(Operation::ok(process, input, output, now, now));
        is_done
    }
}

/// One incarnation of a process. Dies when the store hangs.
struct Incarnation {
    store: BreakableCells<Arc<dyn CellStore>>,
    leases: Leases,
}

impl Incarnation {
    fn begin(world: &World, random: &mut SplitMix64) -> Self {
        // At most three calls of this length fit into the time that a request may take.
        let mut faults = Faults::COMMON;
        faults.longest_delay = Duration::from_millis([20, 1_000][random.index(2)]);
        let cells = FaultyCells::new(world.cells.clone(), faults, random.next_u64());
        let store = BreakableCells::new(Arc::new(cells) as Arc<dyn CellStore>);
        let clock = world.wrong_clock(random);
        let leases = Leases::with(store.clone(), clock, Renewals::on_this_runtime());
        Self { store, leases }
    }
}

async fn run_process(world: Arc<World>, number: u64, mut random: SplitMix64) {
    let mut incarnation = Incarnation::begin(&world, &mut random);
    for round in 0..ROUNDS {
        // An operation without an answer may still be executed, so the next one belongs to another
        // client.
        let process = number * 1_000 + round;
        sleep(Duration::from_millis(random.below(5_000))).await;
        let called = world.now();
        let Some(lease) = acquire(&world, &incarnation.leases, process, &mut random).await else {
            continue;
        };
        world.begin(Term::clone(&lease), called);
        world.check_that_one_holds();
        work(&world, &lease, process, &mut random).await;
        match random.below(3) {
            0 => release(&world, lease, process).await,
            1 => drop(lease),
            _ => {
                incarnation.store.set(State::Hangs);
                incarnation = Incarnation::begin(&world, &mut random);
            }
        }
    }
}

async fn acquire(
    world: &World,
    leases: &Leases,
    process: u64,
    random: &mut SplitMix64,
) -> Option<Lease> {
    let called = world.now();
    let patience = Duration::from_millis(random.below(60_000));
    let answer = if random.one_in(3) {
        Ok(leases.try_acquire("job").await)
    } else {
        timeout(patience, leases.acquire("job"))
            .await
            .map(|lease| lease.map(Some))
    };
    let Ok(lease) = answer else {
        world.record(Operation::unknown(process, In::Acquire, called));
        return None;
    };
    let lease = lease.unwrap();
    let output = lease.as_ref().map_or(Out::Refused, |lease| Out::Granted {
        token: lease.token().0,
    });
    world.record(Operation::ok(
        process,
        In::Acquire,
        output,
        called,
        world.now(),
    ));
    lease
}

async fn work(world: &World, lease: &Lease, process: u64, random: &mut SplitMix64) {
    let mut is_current = world.use_fence(process, lease.token(), None);
    for step in 0..random.below(6) {
        sleep(Duration::from_millis(random.below(5_000))).await;
        if !is_current || !lease.is_held() {
            return;
        }
        if random.one_in(8) {
            // Paused between the check and the write.
            sleep(2 * TTL).await;
        }
        is_current = world.use_fence(process, lease.token(), Some(process * 10 + step));
    }
}

async fn release(world: &World, lease: Lease, process: u64) {
    let input = In::Release {
        token: lease.token().0,
    };
    let called = world.now();
    let was_held = lease.is_held();
    lease.release().await;
    let returned = world.now();
    // Later than the margin of the lease, it may have expired instead.
    if was_held && returned - called < TTL.as_nanos() as u64 / 20 {
        world.record(Operation::ok(process, input, Out::Done, called, returned));
    } else {
        world.record(Operation::unknown(process, input, called));
    }
}

async fn simulate(cells: MemoryCells, failovers: Failovers, revokes: bool, seed: u64) {
    let mut random = SplitMix64::new(seed);
    let world = Arc::new(World {
        cells: Arc::new(FaultyCells::new(cells, Faults::NONE, 0).with_history(HISTORY)),
        failovers,
        started: tokio::time::Instant::now(),
        state: Mutex::default(),
    });
    let mut processes = JoinSet::new();
    for number in 1..=PROCESSES {
        let random = SplitMix64::new(random.next_u64());
        processes.spawn(run_process(Arc::clone(&world), number, random));
    }
    let watching = async {
        loop {
            world.check_that_one_holds();
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        done = processes.join_all() => drop(done),
        () = watching => unreachable!("it never ends"),
        () = world.fail_over_for_ever(SplitMix64::new(random.next_u64())) => unreachable!("it never ends"),
        () = world.revoke_for_ever(SplitMix64::new(!seed)), if revokes => unreachable!("it never ends"),
    }

    let clock = world.wrong_clock(&mut random);
    let last = Leases::with(world.cells.clone(), clock, Renewals::on_this_runtime());
    // A store clock that went back by less than a lease makes the lease longer by that time.
    let patience = if failovers == Failovers::LoseWritesAndMoveClock {
        3 * TTL
    } else {
        2 * TTL
    };
    let called = world.now();
    let last = timeout(patience, last.acquire("job")).await;
    let last = last.expect("a lease of a dead process ends").unwrap();
    world.begin(Term::clone(&last), called);
    world.check_that_one_holds();
    if failovers != Failovers::Never || revokes {
        // A store that loses writes is not linearizable, and the model knows no revocations.
        return;
    }

    let history = History::from(std::mem::take(&mut world.state.lock().unwrap().history));
    let verdict = check(&FencedLease::new(), &history, Budget::default());
    if let Verdict::Violated(violation) = &verdict {
        panic!("{}", violation.explain(&history));
    }
    assert!(verdict.holds(), "undecided");
}

#[test]
fn one_process_holds_the_lease_and_the_fence_stops_the_others() {
    simulate_seeds(Failovers::Never, false);
}

#[test]
fn one_process_holds_the_lease_although_an_operator_revokes_it() {
    simulate_seeds(Failovers::Never, true);
}

#[test]
fn tokens_grow_although_the_store_loses_writes() {
    simulate_seeds(Failovers::LoseWrites, false);
}

#[test]
fn one_process_holds_the_lease_soon_after_each_failover_whatever_the_clocks_show() {
    simulate_seeds(Failovers::LoseWritesAndMoveClock, false);
}

fn simulate_seeds(failovers: Failovers, revokes: bool) {
    // Runs with revocations last longer.
    let default = if revokes { SEEDS / 3 } else { SEEDS };
    for seed in seeds(0..bound(3, default)) {
        for cells in [MemoryCells::new, MemoryCells::without_clock] {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .unwrap();
            let run = std::panic::AssertUnwindSafe(|| {
                runtime.block_on(async { simulate(cells(), failovers, revokes, seed).await })
            });
            if let Err(panic) = std::panic::catch_unwind(run) {
                eprintln!("seed {seed}, {:?}", cells());
                std::panic::resume_unwind(panic);
            }
        }
    }
}

/// The holder's clock is as slow as it may be, and that of its successor as fast. The margin of the
/// lease remains.
#[tokio::test(start_paused = true)]
async fn drift_does_not_shorten_the_margin() {
    for cells in [MemoryCells::new(), MemoryCells::without_clock()] {
        let ttl = Duration::from_secs(3_600);
        let start = |store, speed| {
            Leases::with(store, clock(speed, 0, EPOCH), Renewals::on_this_runtime()).with_ttl(ttl)
        };
        let store = BreakableCells::new(cells.clone());
        let lease = start(store.clone(), 1_000_000 - DRIFT)
            .acquire("job")
            .await
            .unwrap();
        store.set(State::Hangs);
        let successor = start(BreakableCells::new(cells), 1_000_000 + DRIFT);
        let mut ended = None;
        while successor.try_acquire("job").await.unwrap().is_none() {
            sleep(Duration::from_secs(1)).await;
            if !lease.is_held() {
                ended.get_or_insert_with(tokio::time::Instant::now);
            }
        }
        let apart = ended.expect("the holder stops first").elapsed();
        assert!(apart + Duration::from_secs(2) >= ttl / 20, "{apart:?}");
    }
}
