//! One process keeps taking a lock that another process wants too.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_cells::{CellStore, MemoryCells, Swap, Swapped};
use quorate_leases::FencingToken;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use super::events::Lines;
use super::known_bugs::{TTL, process, stores};
use super::store::{BreakableCells, State};
use crate::Leases;

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A process whose calls take this long.
fn distant(store: &BreakableCells, call: Duration) -> Leases {
    let store = BreakableCells::new(store.inner.clone());
    store.set(State::Slow(call));
    process(&store)
}

/// Loops that run until the result is dropped.
fn loops(leases: &Leases, count: usize, work: Duration) -> JoinSet<()> {
    let run = |leases: Leases| async move {
        loop {
            let lease = leases.acquire("job").await.unwrap();
            sleep(work).await;
            lease.release().await;
        }
    };
    (0..count).map(|_| run(leases.clone())).collect()
}

/// Writes format 1 of `lease-wanted/job` without the code of this crate.
pub(super) async fn ask_for_pause(store: &BreakableCells, token: FencingToken, pause: Duration) {
    let key = "lease-wanted/job";
    let micros = pause.as_micros() as u64;
    let value = [&[1][..], &token.0.to_le_bytes(), &micros.to_le_bytes()].concat();
    let entry = store.load(key.as_bytes()).await.unwrap().entry;
    let swap = Swap::new(key, entry.map(|it| it.version), value);
    assert!(matches!(store.swap(&swap).await, Ok(Swapped::Done { .. })));
}

/// Acquires the lock several times, at different points of the other's loop.
async fn is_served_within(leases: &Leases, bound: Duration) {
    for round in 1..=5 {
        sleep(bound * round / 7).await;
        let lease = timeout(bound, leases.acquire("job")).await;
        lease.expect("it has starved").unwrap().release().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_gets_its_turn_within_the_documented_bound() {
    for (poll, work, call) in [
        (1_000, 200, 0),
        (1_000, 200, 4),
        (1_000, 30_000, 2),
        (5, 1, 0),
        (5, 1, 2),
        (5, 20, 12),
    ] {
        let [poll, work, call] = [poll, work, call].map(millis);
        for (store, count) in stores()
            .into_iter()
            .zip([1, 3])
            .chain(stores().into_iter().zip([3, 1]))
            .chain(stores().into_iter().zip([2, 30]))
        {
            println!("{poll:?} {work:?} {call:?} {count}");
            let _loops = loops(&distant(&store, call).with_poll(poll), count, work);
            let bound = poll * 12 + work * 3 + call * 30;
            is_served_within(&distant(&store, call).with_poll(poll), bound).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_is_far_away_or_polls_rarely_gets_a_longer_pause() {
    let [store, _] = stores();
    let _loop = loops(&process(&store).for_short_locks(), 1, millis(10));
    is_served_within(&distant(&store, millis(40)).for_short_locks(), TTL / 10).await;
    is_served_within(&process(&store), TTL * 12 / 10).await;
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_retries_after_short_timeouts_gets_its_turn() {
    let [store, _] = stores();
    let _loop = loops(&process(&store), 1, millis(200));
    sleep(millis(100)).await;
    let waiter = process(&store);
    let retries = async { while timeout(millis(1_510), waiter.acquire("job")).await.is_err() {} };
    timeout(TTL * 13 / 10, retries).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_loop_that_makes_a_leases_for_each_lock_pauses_too() {
    let [store, _] = stores();
    let waiter = process(&store);
    let lines = process(&store).lines;
    let busy = tokio::spawn(async move {
        loop {
            let mut leases = process(&store);
            leases.lines = lines.clone();
            let lease = leases.acquire("job").await.unwrap();
            sleep(millis(200)).await;
            lease.release().await;
        }
    });
    is_served_within(&waiter, TTL * 13 / 10).await;
    busy.abort();
}

#[tokio::test(start_paused = true)]
async fn a_loop_without_a_rival_is_at_most_a_tenth_slower_than_its_calls() {
    for (poll, work, call, pool) in [
        (1_000, 200, 4, 2),
        (5, 1, 2, 1),
        (5, 1, 12, 1),
        (5, 20, 0, 2),
    ] {
        let [poll, work, call] = [poll, work, call].map(millis);
        let store = BreakableCells::new(MemoryCells::new()).with_pool(pool);
        store.set(State::Slow(call));
        let leases = process(&store).with_poll(poll);
        let began = Instant::now();
        for _ in 0..300 {
            let lease = leases.acquire("job").await.unwrap();
            sleep(work).await;
            lease.release().await;
        }
        // A load and two writes.
        let least = (work + call * 3) * 300;
        assert!(began.elapsed() <= least * 11 / 10, "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_has_left_costs_one_pause() {
    let [store, _] = stores();
    let _loop = loops(&process(&store), 1, millis(200));
    sleep(millis(100)).await;
    let waiter = process(&store);
    tokio::select! {
        ended = timeout(TTL, waiter.acquire("job")) => panic!("it has not asked: {ended:?}"),
        () = async {
            while store.load(b"lease-wanted/job").await.unwrap().entry.is_none() {
                sleep(millis(10)).await;
            }
        } => {}
    }
    let writes = store.writes();
    sleep(TTL * 10).await;
    let grants = (store.writes() - writes) / 2;
    assert!((485..=492).contains(&grants), "{grants}");
}

/// This waiter acts like one of the last release, which shares the store during an upgrade. It
/// polls at the longest interval, and asks after it was overtaken for four poll times.
#[tokio::test(start_paused = true)]
async fn a_waiter_that_writes_format_1_gets_its_turn_within_the_documented_bound() {
    for (store, count) in stores().into_iter().zip([2, 1]) {
        let work = millis(200);
        let poll = TTL / 10;
        let _loops = loops(&process(&store), count, work);
        let waiter = process(&store);
        for round in 1..=10 {
            sleep(millis(1_350) * round).await;
            let began = Instant::now();
            let mut asked_at = began;
            while waiter.try_acquire("job").await.unwrap().is_none() {
                if asked_at.elapsed() >= poll * 4 {
                    asked_at = Instant::now();
                    let holder = waiter.holder("job").await.unwrap().unwrap();
                    ask_for_pause(&store, holder.token, poll * 2).await;
                }
                sleep(poll * 2 - millis(1)).await;
                assert!(began.elapsed() <= poll * 12 + work * 3, "{round}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_that_keep_winning_an_election_pause_for_a_waiter() {
    let [store, _] = stores();
    let work = millis(200);
    let lead_again_and_again = |leases: Leases| async move {
        loop {
            let led = leases.lead_until("job", pending::<()>(), move |_| sleep(work));
            led.await.unwrap();
        }
    };
    let busy = process(&store);
    let _loops = JoinSet::from_iter([busy.clone(), busy].map(lead_again_and_again));
    is_served_within(&distant(&store, millis(2)), TTL * 12 / 10 + work * 3).await;
}

#[tokio::test(start_paused = true)]
async fn on_a_store_that_refuses_the_cell_a_waiter_starves_until_the_loops_end() {
    let _second = Dispatch::new(NoSubscriber::new());
    for refuses_waiter in [true, false] {
        let lines = Arc::default();
        let _default = tracing::subscriber::set_default(Lines(Arc::clone(&lines)));
        let [store, _] = stores();
        let restricted = BreakableCells::new(store.inner.clone());
        restricted.set(State::ForbidsWanted);
        let busy = loops(&process(&restricted), 2, millis(200));
        sleep(millis(100)).await;
        let waiter = process(if refuses_waiter { &restricted } else { &store });
        let mut waiting = pin!(waiter.acquire("job"));
        assert!(timeout(TTL * 10, &mut waiting).await.is_err());

        let mut warnings = lines.lock().unwrap().clone();
        warnings.retain(|line| line.starts_with("WARN"));
        let has_advice = |line: &String| line.contains("Allow the cells in `lease-wanted/`");
        assert!(warnings.iter().all(has_advice), "{warnings:?}");
        let expected = if refuses_waiter { 1..=25 } else { 0..=0 };
        assert!(expected.contains(&warnings.len()), "{warnings:?}");

        drop(busy);
        let lease = timeout(TTL / 4, waiting).await;
        assert!(lease.unwrap().unwrap().is_held());
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_asks_for_a_pause_in_an_election_or_while_one_grant_lasts() {
    let cells = MemoryCells::new();
    let store = BreakableCells::new(cells.clone());
    let held = process(&store).acquire("job").await.unwrap();
    let waiter = process(&store);
    timeout(TTL * 5, waiter.acquire("job")).await.unwrap_err();
    held.release().await;
    let replica = |_| {
        let leases = process(&store);
        async move {
            leases
                .lead_until("job", pending::<()>(), async |_| sleep(TTL).await)
                .await
        }
    };
    for led in JoinSet::from_iter((0..4).map(replica)).join_all().await {
        led.unwrap();
    }
    assert_eq!(cells.len(), 1);
}
