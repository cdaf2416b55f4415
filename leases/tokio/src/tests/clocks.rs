//! Stores without a usable clock, wall clocks that are wrong, and machines that are suspended.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_cells::driver::OwnClock;
use quorate_cells::{CellStore, Faults, FaultyCells, MemoryCells};
use quorate_clocks::WallTime;
use tokio::time::{Instant, sleep};

use super::simulation::{EPOCH, clock};
use super::store::{BreakableCells, State};
use crate::Leases;
use crate::renewals::Renewals;

const TTL: Duration = Duration::from_secs(10);
/// By how many seconds the wall clock of a process is ahead.
const SKEWS: [i64; 7] = [-3_600, -11, -4, 0, 4, 11, 3_600];

/// A new process, whose wall clock shows `seconds` after [`EPOCH`].
fn process(store: impl CellStore + 'static, seconds: i64) -> Leases {
    let wall = WallTime::from_millis(EPOCH.as_millis().saturating_add_signed(1_000 * seconds));
    Leases::with(
        store,
        clock(1_000_000, 0, wall),
        Renewals::on_this_runtime(),
    )
}

/// A job that cron starts calls `try_acquire` once in each process.
#[tokio::test(start_paused = true)]
async fn without_a_store_clock_a_new_process_gets_a_dead_lease_with_one_try() {
    for skew in SKEWS {
        let store = BreakableCells::new(MemoryCells::without_clock());
        let dead = process(store.clone(), 0).acquire("job").await.unwrap();
        store.set(State::Hangs);
        sleep(3 * TTL).await;
        let called = Instant::now();
        let lease = process(store.inner.clone(), 30 + skew)
            .try_acquire("job")
            .await;
        assert!(lease.unwrap().expect("its holder is dead").token() > dead.token());
        assert!(
            called.elapsed() <= TTL + Duration::from_millis(20),
            "{skew}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn after_the_store_clock_went_back_a_new_process_gets_a_dead_lease_with_one_try() {
    let cells = Arc::new(FaultyCells::new(MemoryCells::new(), Faults::NONE, 0));
    let store = BreakableCells::new(Arc::clone(&cells));
    let _dead = Leases::on_this_runtime(store.clone())
        .acquire("job")
        .await
        .unwrap();
    store.set(State::Hangs);
    cells.move_clock_back(Duration::from_secs(3_600));
    sleep(3 * TTL).await;
    let lease = Leases::on_this_runtime(cells).try_acquire("job").await;
    assert!(lease.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn no_wall_clock_gets_a_living_lease_and_a_try_waits_for_one_renewal_at_most() {
    for skew in SKEWS {
        let cells = MemoryCells::without_clock();
        let started = Instant::now();
        let living = process(cells.clone(), 0).acquire("job").await.unwrap();
        for _ in 0..10 {
            sleep(Duration::from_secs(1)).await;
            let called = Instant::now();
            let seconds = started.elapsed().as_secs().cast_signed();
            let lease = process(cells.clone(), seconds + skew)
                .try_acquire("job")
                .await;
            assert!(lease.unwrap().is_none() && living.is_held(), "{skew}");
            assert!(called.elapsed() <= TTL / 2, "{skew}");
        }
    }
}

/// Two replicas start the same short job.
#[tokio::test(start_paused = true)]
async fn a_try_does_not_wait_for_the_release_of_a_living_holder() {
    for skew in SKEWS {
        let cells = MemoryCells::without_clock();
        let lease = process(cells.clone(), 0).acquire("job").await.unwrap();
        let job = async {
            sleep(Duration::from_millis(800)).await;
            lease.release().await;
        };
        let trying = async {
            let called = Instant::now();
            let lease = process(cells, skew).try_acquire("job").await.unwrap();
            (lease.is_some(), called.elapsed().is_zero())
        };
        assert_eq!(
            tokio::join!(job, trying).1,
            (false, skew.abs() < 10),
            "{skew}"
        );
    }
}

#[test]
fn a_try_that_watches_needs_no_timer_of_its_caller() {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.unwrap().block_on(async {
        let store = BreakableCells::new(MemoryCells::without_clock());
        let leases = Leases::new(store.clone()).with_ttl(Duration::from_secs(1));
        let _dead = leases.acquire("job").await.unwrap();
        store.set(State::Hangs);
        let wrong = clock(1_000_000, 0, WallTime::from_millis(0));
        let other = Leases::with(store.inner.clone(), wrong, Renewals::on_own_thread());
        assert!(other.try_acquire("job").await.unwrap().is_some());
    });
}

/// The time in the cell stands still between holders, and misses a round trip with each renewal.
#[tokio::test(start_paused = true)]
async fn with_right_wall_clocks_a_try_does_not_wait_for_a_living_holder() {
    let store = BreakableCells::new(MemoryCells::without_clock());
    process(store.clone(), 0)
        .acquire("job")
        .await
        .unwrap()
        .release()
        .await;
    sleep(Duration::from_secs(3_600)).await;
    store.set(State::Slow(Duration::from_millis(500)));
    let started = Instant::now();
    let _living = process(store.clone(), 3_600).acquire("job").await.unwrap();
    for seconds in [2, 600] {
        tokio::time::sleep_until(started + Duration::from_secs(seconds)).await;
        let other = process(store.inner.clone(), 3_600 + seconds.cast_signed());
        assert!(other.try_acquire("job").await.unwrap().is_none());
        assert_eq!(started.elapsed().as_secs_f64(), seconds as f64);
    }
}

/// The clock of a lease counts the time of a suspend, and tokio's timers do not.
#[tokio::test(start_paused = true)]
async fn work_takes_no_step_after_a_suspend_that_outlasted_the_lease() {
    let seconds = Arc::new(AtomicU64::new(0));
    let read = Arc::clone(&seconds);
    let now = move || quorate_clocks::Instant::from_millis(1_000 * read.load(Ordering::SeqCst));
    let clock = OwnClock::new(now, || EPOCH);
    let leases = Leases::with(MemoryCells::new(), clock, Renewals::on_this_runtime());
    let lease = leases.acquire("job").await.unwrap();
    let steps = AtomicU32::new(0);
    let work = std::future::poll_fn(|_| {
        steps.fetch_add(1, Ordering::SeqCst);
        Poll::<()>::Pending
    });
    let mut running = pin!(lease.run_while_held(work));
    let mut context = Context::from_waker(Waker::noop());
    assert!(running.as_mut().poll(&mut context).is_pending());
    seconds.store(60, Ordering::SeqCst);
    assert!(matches!(running.poll(&mut context), Poll::Ready(Err(_))));
    assert_eq!(steps.load(Ordering::SeqCst), 1);
}
