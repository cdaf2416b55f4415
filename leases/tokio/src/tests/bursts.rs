//! Many requests of one process want one lock at once.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::{CellError, Source};
use quorate_leases::AcquireError;
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};

use super::known_bugs::{TTL, process, stores};
use super::store::{BreakableCells, ClientError, State};
use crate::{LeaseError, Leases};

const WORK: Duration = Duration::from_millis(1);

/// When a waiter fails if the store never answers: after the time to live, a pause and one attempt.
const OUTAGE: RangeInclusive<Duration> = TTL..=Duration::from_secs(15);

fn burst(leases: &Leases, count: usize) -> JoinSet<Result<(), LeaseError>> {
    let request = |leases: Leases| async move { leases.acquire("job").await.map(drop) };
    (0..count).map(|_| request(leases.clone())).collect()
}

/// Returns how long it takes to serve the requests, and the number of calls.
async fn serve(store: BreakableCells, count: usize, is_behind_mutex: bool) -> (Duration, u32) {
    let leases = process(&store);
    let unrelated = leases.acquire("leader").await.unwrap();
    let mutex = Arc::new(tokio::sync::Mutex::new(()));
    let tokens = Arc::new(Mutex::new(Vec::new()));
    let began = Instant::now();
    let request = |_| {
        let leases = leases.clone().for_short_locks();
        let mutex = Arc::clone(&mutex);
        let tokens = Arc::clone(&tokens);
        async move {
            let _turn = if is_behind_mutex {
                Some(mutex.lock().await)
            } else {
                None
            };
            let lease = leases.acquire("job").await.unwrap();
            tokens.lock().unwrap().push(lease.token());
            lease.run_while_held(sleep(WORK)).await.unwrap();
            lease.release().await;
        }
    };
    JoinSet::from_iter((0..count).map(request)).join_all().await;
    assert!(unrelated.is_held());
    assert!(tokens.lock().unwrap().is_sorted_by(|one, next| one < next));
    (began.elapsed(), store.calls())
}

#[tokio::test(start_paused = true)]
async fn a_burst_on_a_pool_of_two_is_served_as_fast_as_behind_a_mutex() {
    for (kind, call, count) in [(0, 12, 2_000), (1, 2, 200), (0, 0, 200)] {
        let store = || {
            let store = stores()[kind].clone().with_pool(2);
            store.set(State::Slow(Duration::from_millis(call)));
            store
        };
        let (time, calls) = serve(store(), count, false).await;
        let (behind_mutex, _) = serve(store(), count, true).await;
        assert!(time <= behind_mutex * 6 / 5, "{time:?} {behind_mutex:?}");
        assert!(calls as usize <= 3 * count, "{calls}");
    }
}

#[tokio::test(start_paused = true)]
async fn more_waiters_make_no_more_calls() {
    for state in [State::Works, State::Refuses, State::Hangs] {
        let mut calls = Vec::new();
        for count in [2, 500] {
            let [store, _] = stores();
            let other = process(&BreakableCells::new(store.inner.clone()));
            let held = other.acquire("job").await.unwrap();
            let waiters = burst(&process(&store).for_short_locks(), count);
            sleep(WORK).await;
            store.set(state);
            sleep(TTL * 2).await;
            calls.push(store.calls());
            // The store has answered once, so they all outlast its outage.
            store.set(State::Works);
            held.release().await;
            assert!(waiters.join_all().await.iter().all(Result::is_ok));
        }
        assert!(calls[1] <= calls[0] * 5 / 4, "{state:?}: {calls:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_that_come_and_go_poll_like_one() {
    let [store, _] = stores();
    let other = process(&BreakableCells::new(store.inner.clone()));
    let _held = other.acquire("job").await.unwrap();
    let leases = process(&store);
    let mut waiters = JoinSet::new();
    for _ in 0..1_000 {
        let leases = leases.clone();
        waiters.spawn(async move { timeout(TTL / 10, leases.acquire("job")).await.is_err() });
        sleep(TTL / 1_000).await;
    }
    assert!(!waiters.join_all().await.contains(&false));
    assert!(store.calls() <= 12, "{}", store.calls());
}

/// Returns the causes of the store errors of `count` waiters, which must all fail within `limits`.
async fn causes(
    store: &BreakableCells,
    count: usize,
    limits: RangeInclusive<Duration>,
) -> Vec<Source> {
    let began = Instant::now();
    let mut waiters = burst(&process(store), count);
    let mut causes = Vec::new();
    while let Some(ended) = waiters.join_next().await {
        assert!(limits.contains(&began.elapsed()), "{:?}", began.elapsed());
        let Err(LeaseError::Store { source, .. }) = ended.unwrap() else {
            panic!("expected an error of the store");
        };
        assert_eq!(source.is_permanent(), limits.start().is_zero());
        let (CellError::NotDone(cause) | CellError::Unknown(cause)) = source else {
            panic!("{source} has no cause");
        };
        causes.push(cause);
    }
    causes
}

#[tokio::test(start_paused = true)]
async fn all_waiters_find_the_client_error_in_a_permanent_error() {
    let [store, _] = stores();
    store.set(State::Forbids);
    for cause in causes(&store, 500, Duration::ZERO..=WORK).await {
        assert_eq!(cause.to_string(), "denied. Grant it");
        assert!(cause.source().unwrap().is::<ClientError>());
    }
    assert!(store.calls() < 250, "{}", store.calls());
}

#[tokio::test(start_paused = true)]
async fn all_waiters_find_the_client_error_after_an_outage() {
    let slow = State::RefusesSlowly(TTL / 5);
    for (state, calls_per_waiter) in [(State::Refuses, 1), (slow, 1), (State::ReadOnly, 2)] {
        let [store, _] = stores();
        store.set(state);
        let causes = causes(&store, 500, OUTAGE).await;
        // The two waiters at the front retry, so their last call can time out.
        let found = causes.iter().filter(|it| it.is::<ClientError>()).count();
        let expected = if state == slow { 498 } else { 500 };
        assert!(found >= expected, "{state:?}: {found}");
        let calls = store.calls();
        assert!(calls < 500 * calls_per_waiter + 250, "{state:?}: {calls}");
    }
}

#[tokio::test(start_paused = true)]
async fn all_waiters_time_out_if_the_store_hangs() {
    let [store, _] = stores();
    store.set(State::Hangs);
    let causes = causes(&store, 500, OUTAGE).await;
    assert!(causes.iter().all(|cause| cause.is::<Elapsed>()));
}

#[tokio::test(start_paused = true)]
async fn waiters_name_the_cause_of_an_outage_on_a_pool_of_two() {
    let store = stores()[0].clone().with_pool(2);
    store.set(State::RefusesSlowly(Duration::from_millis(12)));
    let before_the_limit = async {
        sleep(TTL - WORK).await;
        store.calls()
    };
    let (causes, calls) = tokio::join!(causes(&store, 2_000, OUTAGE), before_the_limit);
    assert!(calls < 250, "{calls}");
    assert!(store.calls() < 2_250, "{}", store.calls());
    // The two waiters at the front report their own last call, which can time out.
    let is_named = |cause: &&Source| cause.to_string() == "the store is down";
    assert!(causes.iter().filter(is_named).count() >= 1_998);
}

#[tokio::test(start_paused = true)]
async fn waiters_are_served_if_an_outage_ends_just_before_their_limit() {
    let [store, _] = stores();
    store.set(State::Refuses);
    let waiters = burst(&process(&store), 500);
    sleep(TTL - WORK).await;
    store.set(State::Works);
    assert!(waiters.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_setting_fails_at_once_behind_other_waiters() {
    let [store, _] = stores();
    let leases = process(&store);
    let _held = leases.acquire("job").await.unwrap();
    let _waiters = burst(&leases, 5);
    sleep(WORK).await;
    let refused = timeout(WORK, leases.with_owner("").acquire("job")).await;
    assert!(matches!(
        refused,
        Ok(Err(LeaseError::Refused(AcquireError::Owner { .. })))
    ));
}
