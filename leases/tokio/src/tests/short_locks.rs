//! Locks that many tasks hold briefly, and names that are used once.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::{Faults, FaultyCells, MemoryCells};
use quorate_test_kit::{soon, until};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::fairness::ask_for_pause;
use super::known_bugs::{TTL, process, stores};
use super::store::{BreakableCells, State};
use crate::rivals::WantedCell;
use crate::{Lease, Leases};

const CALL: Duration = Duration::from_millis(2);
const WORK: Duration = Duration::from_millis(20);
const HOUR: Duration = Duration::from_secs(3_600);

/// Another `Leases` in the process of `leases`.
fn beside(leases: &Leases, store: &BreakableCells) -> Leases {
    let mut other = process(store);
    other.lines = leases.lines.clone();
    other
}

async fn waiter(leases: Leases) -> JoinHandle<Lease> {
    let task = tokio::spawn(async move { leases.acquire("job").await.unwrap() });
    sleep(CALL * 2).await;
    task
}

/// Releases the second or a later grant of a process whose poll time is [`WORK`], after that
/// process has learned that another one wants a pause.
async fn release_for_rival(lease: Lease, leases: &Leases, store: &BreakableCells) {
    ask_for_pause(store, lease.token(), WORK * 2).await;
    sleep(WORK * 5).await;
    WantedCell::new(leases, "job".into()).read_if_due(lease.token());
    sleep(CALL).await;
    lease.release().await;
}

#[tokio::test(start_paused = true)]
async fn tasks_get_the_lock_in_order_without_a_pause_or_a_herd() {
    for store in stores() {
        store.set(State::Slow(CALL));
        let leases = process(&store);
        let order = Arc::new(Mutex::new(Vec::new()));
        let first = leases.acquire("job").await.unwrap();
        let mut tasks = JoinSet::new();
        for task in 0..20 {
            let leases = leases.clone();
            let store = store.clone();
            let order = Arc::clone(&order);
            tasks.spawn(async move {
                for _ in 0..3 {
                    let lease = beside(&leases, &store).acquire("job").await.unwrap();
                    order.lock().unwrap().push(task);
                    sleep(WORK).await;
                    if task % 2 == 0 {
                        lease.release().await;
                    }
                }
            });
            sleep(CALL * 2).await;
        }
        first.release().await;
        let started = Instant::now();
        let calls = store.calls();
        tasks.join_all().await;
        assert_eq!(*order.lock().unwrap(), Vec::from_iter(0..20).repeat(3));
        assert!(started.elapsed() <= (WORK + CALL * 3) * 60);
        assert!(store.calls() - calls <= 4 * 60);
    }
}

#[tokio::test]
async fn a_release_wakes_a_request_of_another_leases_value() {
    let [store, _] = stores();
    let leases = || Leases::new(store.clone()).with_ttl(HOUR);
    let first = leases().acquire("woken").await.unwrap();
    let other = leases();
    let calls = store.calls();
    let (second, ()) = tokio::join!(soon("the lease", other.acquire("woken")), async {
        until("a refusal", || store.calls() > calls).await;
        drop(first);
    });
    assert!(second.unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn a_release_while_a_refusal_is_on_its_way_is_not_missed() {
    let [store, _] = stores();
    let leases = process(&store);
    let slow = BreakableCells::new(store.inner.clone());
    let first = leases.acquire("job").await.unwrap();
    slow.set(State::Slow(CALL * 3));
    let second = waiter(beside(&leases, &slow)).await;
    first.release().await;
    assert!(timeout(WORK, second).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn requests_that_are_cancelled_or_hang_or_use_another_store_are_passed_over() {
    for (state, within) in [(State::Works, WORK), (State::Hangs, TTL / 5)] {
        let [store, elsewhere] = stores();
        let leases = process(&store);
        let first = leases.acquire("job").await.unwrap();
        let _held = beside(&leases, &elsewhere).acquire("job").await.unwrap();
        let cancelled = waiter(leases.clone()).await;
        let refused = waiter(beside(&leases, &elsewhere)).await;
        let last = waiter(leases.clone()).await;
        elsewhere.set(state);
        drop(first);
        cancelled.abort();
        assert!(timeout(within, last).await.is_ok() && !refused.is_finished());
    }
}

#[tokio::test(start_paused = true)]
async fn busy_tasks_do_not_starve_another_process() {
    for store in stores() {
        let busy = process(&store);
        let mut tasks = JoinSet::new();
        for leases in [busy.clone(), busy.clone(), busy] {
            tasks.spawn(async move {
                while let Ok(_lease) = leases.acquire("job").await {
                    sleep(WORK * 10).await;
                }
            });
        }
        // The other process loses every race.
        let far = BreakableCells::new(store.inner.clone());
        far.set(State::Slow(CALL));
        for _ in 0..3 {
            sleep(TTL / 2).await;
            assert!(timeout(TTL * 4, process(&far).acquire("job")).await.is_ok());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn with_the_preset_no_caller_of_two_processes_waits_long() {
    for store in stores() {
        store.set(State::Slow(CALL / 2));
        let processes = [(); 2].map(|()| process(&store).for_short_locks());
        let mut callers = JoinSet::new();
        for caller in 0..4 {
            let leases = processes[caller % 2].clone();
            callers.spawn(async move {
                for _ in 0..50 {
                    let lease = timeout(WORK * 50, leases.acquire("job")).await;
                    sleep(WORK).await;
                    lease.unwrap().unwrap().release().await;
                }
            });
        }
        callers.join_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn try_acquire_succeeds_right_after_a_drop() {
    for store in stores() {
        let leases = process(&store);
        let fast = BreakableCells::new(store.inner.clone());
        store.set(State::Slow(WORK));
        drop(leases.acquire("job").await.unwrap());
        let again = beside(&leases, &fast).try_acquire("job").await;
        assert!(again.unwrap().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn the_poll_time_sets_how_often_another_process_asks() {
    for (poll, span) in [
        (Duration::ZERO, CALL * 5),
        (WORK, WORK * 10),
        (Duration::MAX, TTL * 10),
    ] {
        let [store, _] = stores();
        let _held = process(&store).acquire("job").await.unwrap();
        let counted = BreakableCells::new(store.inner.clone());
        let other = process(&counted).with_poll(poll);
        timeout(span, other.acquire("job")).await.unwrap_err();
        assert!((5..=11).contains(&counted.calls()), "{}", counted.calls());
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_is_forgotten_only_when_it_is_free_and_the_clock_is_past_its_tokens() {
    for back in [Duration::ZERO, HOUR] {
        let cells = MemoryCells::new();
        let store = Arc::new(FaultyCells::new(cells.clone(), Faults::NONE, 0));
        let leases = Leases::on_this_runtime(Arc::clone(&store)).forget_after(Duration::ZERO);
        let first = leases.acquire("order").await.unwrap();
        store.move_clock_back(back);
        timeout(TTL * 3, first.lost()).await.unwrap_err();
        let token = first.token();
        first.release().await;
        sleep(back + TTL * 9 / 10).await;
        assert_eq!(cells.len(), 1);
        sleep(TTL / 5).await;
        assert!(cells.is_empty());
        assert!(leases.acquire("order").await.unwrap().token() > token);
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_hangs_delays_another_store_once_and_briefly() {
    let [store, elsewhere] = stores();
    let leases = process(&store).with_ttl(HOUR);
    let hanging = beside(&leases, &elsewhere).with_ttl(HOUR);
    drop(hanging.acquire("job").await.unwrap());
    elsewhere.set(State::Hangs);
    let started = Instant::now();
    for _ in 0..5 {
        leases.acquire("job").await.unwrap().release().await;
    }
    assert_eq!(started.elapsed(), Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_delays_another_store_once_and_is_woken_again_later() {
    let [store, elsewhere] = stores();
    let leases = process(&store);
    let held = beside(&leases, &elsewhere).acquire("job").await.unwrap();
    let stuck = BreakableCells::new(elsewhere.inner.clone());
    stuck.set(State::Hangs);
    let hanging = waiter(beside(&leases, &stuck)).await;
    let started = Instant::now();
    for _ in 0..5 {
        leases.acquire("job").await.unwrap().release().await;
    }
    assert_eq!(started.elapsed(), Duration::from_secs(1));
    stuck.set(State::Works);
    sleep(TTL).await;
    held.release().await;
    assert!(timeout(CALL, hanging).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_pause_of_a_busy_lock_is_as_short_for_a_request_that_polls_rarely() {
    let [store, _] = stores();
    let busy = process(&store).with_poll(WORK);
    let first = busy.acquire("job").await.unwrap();
    let second = waiter(busy.clone()).await;
    let rare = waiter(beside(&busy, &store).with_ttl(HOUR)).await;
    first.release().await;
    release_for_rival(second.await.unwrap(), &busy, &store).await;
    sleep(WORK).await;
    assert!(!rare.is_finished());
    assert!(timeout(WORK * 2, rare).await.is_ok());
}

/// Starts `count` requests in order. Each one notes its number, and holds the lease for `WORK`.
async fn crowd(leases: &Leases, count: usize) -> (Vec<JoinHandle<()>>, Arc<Mutex<Vec<usize>>>) {
    let order = Arc::new(Mutex::new(Vec::new()));
    let mut tasks = Vec::new();
    for number in 0..count {
        let leases = leases.clone();
        let order = Arc::clone(&order);
        tasks.push(tokio::spawn(async move {
            let lease = leases.acquire("job").await.unwrap();
            order.lock().unwrap().push(number);
            sleep(WORK).await;
            lease.release().await;
        }));
        sleep(CALL).await;
    }
    (tasks, order)
}

#[tokio::test(start_paused = true)]
async fn waiters_hardly_ask_the_store_while_their_process_holds_the_lock() {
    let [store, _] = stores();
    let leases = process(&store).for_short_locks();
    let _held = leases.acquire("job").await.unwrap();
    let _crowd = crowd(&leases, 50).await;
    let calls = store.calls();
    sleep(WORK * 100).await;
    assert!(store.calls() - calls <= 5, "{}", store.calls() - calls);
}

#[tokio::test(start_paused = true)]
async fn one_waiter_polls_for_its_process_and_the_next_one_replaces_it() {
    for store in stores() {
        let other = process(&BreakableCells::new(store.inner.clone()));
        let held = other.acquire("job").await.unwrap();
        let (tasks, order) = crowd(&process(&store).for_short_locks(), 50).await;
        let calls = store.calls();
        sleep(WORK * 10).await;
        let polls = store.calls() - calls;
        assert!((18..=41).contains(&polls), "{polls}");
        tasks[..20].iter().for_each(JoinHandle::abort);
        sleep(CALL).await;
        held.release().await;
        sleep(WORK).await;
        assert_eq!(*order.lock().unwrap(), [20]);
        sleep(WORK * 50).await;
        assert_eq!(*order.lock().unwrap(), Vec::from_iter(20..50));
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_waiter_gets_the_lock_with_one_write_and_no_load() {
    for store in stores() {
        let leases = process(&store);
        let first = leases.acquire("job").await.unwrap();
        let token = first.token();
        let second = waiter(leases).await;
        let calls = store.calls();
        first.release().await;
        let second = second.await.unwrap();
        assert!(second.token() > token);
        assert_eq!(store.calls() - calls, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn two_crowds_take_turns_at_the_cost_of_two_waiters() {
    for store in stores() {
        store.set(State::Slow(CALL));
        let [ann, bob] = [(); 2].map(|()| process(&store).for_short_locks());
        let ((anns, ann_order), (bobs, bob_order)) = tokio::join!(crowd(&ann, 50), crowd(&bob, 50));
        sleep(WORK * 50).await;
        for order in [ann_order, bob_order] {
            assert!(order.lock().unwrap().len() >= 8, "{order:?}");
        }
        for task in anns.into_iter().chain(bobs) {
            task.await.unwrap();
        }
        assert!(store.calls() <= 8 * 100, "{}", store.calls());
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_whose_call_hangs_or_fails_delays_the_next_one_briefly() {
    for state in [State::Hangs, State::Refuses] {
        let [store, _] = stores();
        let other = process(&BreakableCells::new(store.inner.clone()));
        let held = other.acquire("job").await.unwrap();
        let leases = process(&store).with_ttl(HOUR).for_short_locks();
        let (_tasks, order) = crowd(&leases, 20).await;
        store.set(state);
        sleep(WORK).await;
        store.set(State::Works);
        held.release().await;
        sleep(TTL / 4).await;
        assert!(!order.lock().unwrap().is_empty(), "{state:?}");
    }
}

/// A write without a load would shorten the time in which another process can get the lock.
#[tokio::test(start_paused = true)]
async fn a_waiter_loads_the_lock_after_leaving_it_to_other_processes() {
    let [store, _] = stores();
    let leases = process(&store).with_poll(WORK);
    let first = leases.acquire("job").await.unwrap();
    let second = waiter(leases.clone()).await;
    let third = waiter(leases.clone()).await;
    first.release().await;
    release_for_rival(second.await.unwrap(), &leases, &store).await;
    let calls = store.calls();
    let _third = third.await.unwrap();
    assert_eq!(store.calls() - calls, 2);
}
