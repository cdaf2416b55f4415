//! Known bugs of other lock clients, one test each.

use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::{CellStore, MemoryCells, Swap, Swapped};
use quorate_leases::{AcquireError, EndReason, FencingToken};
use quorate_test_kit::block_until;
use tokio::time::{Instant, sleep, timeout};

use super::store::{BreakableCells, State};
use crate::{Lease, LeaseError, Leases};

pub(super) const TTL: Duration = Duration::from_secs(10);
/// Within this time somebody who waits gets a lease that was released.
const HAND_OVER: Duration = Duration::from_secs(3);

/// Stores with and without a clock.
pub(super) fn stores() -> [BreakableCells; 2] {
    [MemoryCells::new(), MemoryCells::without_clock()].map(BreakableCells::new)
}

/// Another process with the same store.
pub(super) fn process(store: &BreakableCells) -> Leases {
    Leases::on_this_runtime(store.clone())
}

/// Sets a flag when it is dropped.
struct OnDrop(Arc<AtomicBool>);

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

async fn acquire_soon(leases: &Leases) -> Lease {
    let lease = timeout(HAND_OVER, leases.acquire("job")).await;
    lease.expect("the lease is free").unwrap()
}

#[tokio::test(start_paused = true)]
async fn one_process_holds_the_lease_and_the_next_gets_it_with_a_larger_token() {
    for store in stores() {
        let ann = process(&store);
        let bob = process(&store);
        let first = ann.acquire("job").await.unwrap();
        assert!(first.is_held());
        assert!(bob.try_acquire("job").await.unwrap().is_none());
        assert!(bob.try_acquire("other").await.unwrap().is_some());
        let token = first.token();
        first.release().await;
        let second = acquire_soon(&bob).await;
        assert!(second.token() > token);
    }
}

/// One slow call used up the whole budget: 90 lost leaderships in six days (kopiur #324).
#[tokio::test(start_paused = true)]
async fn one_call_that_hangs_does_not_cost_the_lease() {
    for store in stores() {
        let lease = process(&store).acquire("job").await.unwrap();
        store.set(State::Hangs);
        let calls = store.calls();
        while store.calls() == calls {
            sleep(Duration::from_millis(100)).await;
        }
        store.set(State::Works);
        let held = timeout(5 * TTL, lease.lost()).await;
        assert!(held.is_err(), "{held:?}");
    }
}

/// Blocking code starves the runtime, and with it the renewal.
#[tokio::test]
async fn the_lease_is_renewed_while_the_program_blocks_its_runtime() {
    let store = BreakableCells::new(MemoryCells::new());
    let leases = Leases::new(store.clone()).with_ttl(Duration::from_secs(3));
    let _lease = leases.acquire("job").await.unwrap();
    let writes = store.writes();
    block_until("two renewals", || store.writes() >= writes + 2);
}

/// The holder is cut off. Another process asks again and again, and must not get the lease while
/// the first one holds it.
async fn take_over(store: &BreakableCells, lease: &Lease) {
    store.set(State::Hangs);
    let other = process(&BreakableCells::new(store.inner.clone()));
    while other.try_acquire("job").await.unwrap().is_none() {
        sleep(Duration::from_millis(20)).await;
    }
    assert!(!lease.is_held());
}

/// The record has the time at which the store answered before, which may be seconds ago.
#[tokio::test(start_paused = true)]
async fn slow_answers_do_not_make_the_holder_believe_in_a_longer_lease() {
    for store in stores() {
        store.set(State::Slow(Duration::from_millis(1_500)));
        let lease = process(&store).acquire("job").await.unwrap();
        store.set(State::Slow(Duration::from_secs(3)));
        let writes = store.writes();
        while store.writes() < writes + 2 {
            sleep(Duration::from_millis(20)).await;
        }
        sleep(Duration::from_secs(2)).await;
        take_over(&store, &lease).await;
    }
}

/// Without a store clock, others count from the first write, although its answer was lost.
#[tokio::test(start_paused = true)]
async fn a_repeated_request_does_not_make_the_holder_believe_in_a_longer_lease() {
    for store in stores() {
        let ann = process(&store);
        let other = BreakableCells::new(store.inner.clone());
        store.set(State::LosesAnswers);
        let watching = async {
            while store.inner.is_empty() {
                sleep(Duration::from_millis(20)).await;
            }
            let other = process(&other);
            assert!(other.try_acquire("job").await.unwrap().is_none());
            sleep(TTL / 2).await;
            store.set(State::Works);
            other
        };
        let (lease, other) = tokio::join!(ann.acquire("job"), watching);
        let lease = lease.unwrap();
        store.set(State::Hangs);
        while other.try_acquire("job").await.unwrap().is_none() {
            sleep(Duration::from_millis(20)).await;
        }
        assert!(!lease.is_held());
    }
}

/// Renewals that share the connections of the application wait behind its queries
/// (controller-runtime #3092, kueue #15537, cilium #24267).
#[tokio::test]
async fn the_store_is_opened_on_the_renewing_thread() {
    let own = std::thread::current().id();
    let leases = Leases::connect(async move {
        assert_ne!(std::thread::current().id(), own);
        Ok::<_, std::io::Error>(MemoryCells::new())
    });
    leases
        .await
        .unwrap()
        .acquire("job")
        .await
        .unwrap()
        .release()
        .await;
    let refused = Leases::connect(async { Err::<MemoryCells, _>("no such host") }).await;
    assert_eq!(refused.unwrap_err(), "no such host");
}

/// Renewing stopped after one error, also for later locks (redisson #775, #2515, #3194).
#[tokio::test(start_paused = true)]
async fn errors_do_not_end_the_renewals() {
    for store in stores() {
        for broken in [State::Refuses, State::LosesAnswers] {
            let leases = process(&store);
            let lease = acquire_soon(&leases).await;
            for _ in 0..5 {
                store.set(broken);
                sleep(TTL / 2).await;
                store.set(State::Works);
                sleep(TTL / 2).await;
            }
            assert!(lease.is_held());
            lease.release().await;
        }
    }
}

/// A failed renewal was only logged (redisson #4698), and a flag still said "leader" (wolverine
/// #2602).
#[tokio::test(start_paused = true)]
async fn work_is_dropped_before_somebody_else_can_hold_the_lease() {
    for store in stores() {
        let ann = process(&store);
        let bob = BreakableCells::new(store.inner.clone());
        let lease = ann.acquire("job").await.unwrap();
        store.set(State::Hangs);
        let is_dropped = Arc::new(AtomicBool::new(false));
        let guard = OnDrop(Arc::clone(&is_dropped));
        let work = lease.run_while_held(async move {
            let _guard = guard;
            pending::<()>().await;
        });
        let successor = async {
            let next = process(&bob).acquire("job").await.unwrap();
            assert!(is_dropped.load(Ordering::SeqCst) && !lease.is_held());
            next
        };
        let (lost, next) = tokio::join!(work, successor);
        let lost = lost.unwrap_err();
        assert_eq!((lost.why, lost.token), (EndReason::Lapsed, lease.token()));
        assert_eq!(lease.lost().await.why, EndReason::Lapsed);
        assert!(next.token() > lease.token());
    }
}

/// Release and renewal crossed, and successors waited for a whole lease (kubernetes #131867,
/// #112023).
#[tokio::test(start_paused = true)]
async fn a_release_during_a_renewal_frees_the_lease() {
    for store in stores() {
        let ann = process(&store);
        let bob = process(&store);
        let lease = ann.acquire("job").await.unwrap();
        store.set(State::Slow(Duration::from_secs(1)));
        let calls = store.calls();
        while store.calls() == calls {
            sleep(Duration::from_millis(10)).await;
        }
        let released = Instant::now();
        lease.release().await;
        assert!(released.elapsed() <= Duration::from_secs(2));
        store.set(State::Works);
        drop(acquire_soon(&bob).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_term_ends_before_its_release_is_answered() {
    let store = BreakableCells::new(MemoryCells::new());
    let lease = process(&store).acquire("job").await.unwrap();
    let term = crate::Term::clone(&lease);
    store.set(State::Slow(Duration::from_secs(2)));
    drop(lease);
    sleep(Duration::from_millis(1_500)).await;
    let next = process(&BreakableCells::new(store.inner.clone()));
    assert!(next.try_acquire("job").await.unwrap().is_some());
    assert!(!term.is_held());
}

/// The work was still running when the lease was released (kubernetes #139991).
#[tokio::test(start_paused = true)]
async fn the_work_is_dropped_before_the_release() {
    struct Writes(BreakableCells, Arc<AtomicU32>);
    impl Drop for Writes {
        fn drop(&mut self) {
            self.1.store(self.0.writes(), Ordering::SeqCst);
        }
    }
    let store = BreakableCells::new(MemoryCells::new());
    let leases = process(&store);
    let at_drop = Arc::new(AtomicU32::new(0));
    let work = Writes(store.clone(), Arc::clone(&at_drop));
    let work = Mutex::new(Some(work));
    let leading = leases.lead_until("job", pending::<()>(), async |_| {
        let _work = work.lock().unwrap().take();
        pending::<()>().await;
    });
    // A shutdown, which drops the future of `lead_until`.
    assert!(timeout(Duration::from_secs(1), leading).await.is_err());
    drop(acquire_soon(&process(&store)).await);
    // The acquisition was the only write before the work was dropped.
    assert_eq!(at_drop.load(Ordering::SeqCst), 1);
}

/// Two replicas on one host both led, because the host's name was their identity (kubernetes
/// #22775, #61151). Two tasks of one process are two holders, too.
#[tokio::test(start_paused = true)]
async fn nobody_shares_a_lease_by_having_the_same_name() {
    for store in stores() {
        let leases = process(&store);
        let lease = leases.acquire("job").await.unwrap();
        for other in [leases.clone(), process(&store)] {
            assert!(other.try_acquire("job").await.unwrap().is_none());
            assert!(timeout(3 * TTL, other.acquire("job")).await.is_err());
        }
        assert!(lease.is_held());
    }
}

/// The observer used its own setting for the duration (kubernetes #47671, fabric8 #7249).
#[tokio::test(start_paused = true)]
async fn the_record_says_how_long_the_lease_lasts() {
    for store in stores() {
        let lease = process(&store)
            .with_ttl(12 * TTL)
            .acquire("job")
            .await
            .unwrap();
        let hasty = BreakableCells::new(store.inner.clone());
        let hasty = process(&hasty).with_ttl(Duration::from_secs(1));
        store.set(State::Hangs);
        let started = Instant::now();
        let next = hasty.acquire("job").await.unwrap();
        assert!(started.elapsed() >= 11 * TTL && !lease.is_held());
        next.release().await;
    }
}

/// The record was renewed while somebody waited, who did not start to count again
/// (dynamodb-lock-client #94).
#[tokio::test(start_paused = true)]
async fn a_lease_that_is_renewed_is_never_taken_over() {
    for store in stores() {
        let ann = process(&store);
        let bob = process(&store);
        let lease = ann.acquire("job").await.unwrap();
        assert!(timeout(20 * TTL, bob.acquire("job")).await.is_err());
        assert!(lease.is_held());
    }
}

/// Each call without waiting began a new observation, and never got a dead lease
/// (dynamodb-lock-client #93, #114).
#[tokio::test(start_paused = true)]
async fn callers_that_never_wait_get_a_dead_lease() {
    for store in stores() {
        let dead = process(&store).acquire("job").await.unwrap();
        let bob = process(&BreakableCells::new(store.inner.clone()));
        store.set(State::Hangs);
        let started = Instant::now();
        while bob.try_acquire("job").await.unwrap().is_none() {
            assert!(started.elapsed() < 2 * TTL);
            sleep(Duration::from_secs(1)).await;
        }
        assert!(!dead.is_held());
    }
}

/// Advisory locks stack, so a renewal made them unreleasable (wolverine #2691), and a cancelled
/// task leaked one (greptimedb #7670).
#[tokio::test(start_paused = true)]
async fn one_release_is_enough_and_cancelled_requests_leave_nothing() {
    for store in stores() {
        let ann = process(&store);
        let bob = process(&store);
        let lease = ann.acquire("job").await.unwrap();
        sleep(5 * TTL).await;
        lease.release().await;
        store.set(State::Slow(Duration::from_secs(1)));
        // Cancelled before and after each step.
        for millis in (100..2_500).step_by(100) {
            let cancelled = timeout(Duration::from_millis(millis), ann.acquire("job")).await;
            drop(cancelled);
            sleep(Duration::from_secs(5)).await;
            let lease = bob.try_acquire("job").await.unwrap();
            lease
                .expect("cancelled requests are released")
                .release()
                .await;
        }
    }
}

/// An upgrade changed the kind of lock, and old and new instances both led (kruise #1407).
#[tokio::test(start_paused = true)]
async fn a_record_of_a_newer_release_is_an_error_and_not_a_free_lease() {
    let cells = MemoryCells::new();
    let swapped = cells
        .swap(&Swap::new("lease/job", None, vec![200, 1, 2, 3]))
        .await
        .unwrap();
    assert!(matches!(swapped, Swapped::Done { .. }));
    let refused = Leases::on_this_runtime(cells)
        .acquire("job")
        .await
        .unwrap_err();
    assert_eq!(
        refused.to_string(),
        "cannot read the cell of lease \"job\": the snapshot of a lease table has version 200, \
         the newest known is 4. Use the release that wrote it"
    );
}

/// A job of a dead node stayed locked for 12 hours (ShedLock #1587). And `Drop` cannot wait, so it
/// hands the release over.
#[tokio::test(start_paused = true)]
async fn a_panic_releases_the_lease_at_once() {
    for store in stores() {
        let leases = process(&store);
        let task = tokio::spawn(async move {
            let work = leases.lead_until("job", pending::<()>(), async |_| -> () {
                panic!("planned")
            });
            work.await
        });
        assert!(task.await.unwrap_err().is_panic());
        drop(acquire_soon(&process(&store)).await);
    }
}

/// All candidates woke at the same instant.
#[tokio::test(start_paused = true)]
async fn a_hundred_that_wait_ask_about_once_a_second_and_all_get_their_turn() {
    let store = BreakableCells::new(MemoryCells::new());
    let lease = process(&store).acquire("job").await.unwrap();
    let turns = Arc::new(Mutex::new(Vec::new()));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let leases = process(&store);
        let turns = Arc::clone(&turns);
        tasks.spawn(async move {
            let lease = leases.acquire("job").await.unwrap();
            turns.lock().unwrap().push(lease.token());
            lease.release().await;
        });
    }
    sleep(TTL).await;
    let calls = store.calls();
    sleep(TTL).await;
    let calls = store.calls() - calls;
    assert!(calls <= 100 * 10 + 10, "{calls}");
    lease.release().await;
    tasks.join_all().await;
    let turns = turns.lock().unwrap();
    assert!(turns.len() == 100 && turns.is_sorted(), "{turns:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_loses_its_lease_leads_again_in_a_later_term() {
    for store in stores() {
        let leases = process(&store);
        let terms = Mutex::new(Vec::new());
        let last = leases.lead_until("job", pending::<()>(), async |term| {
            terms.lock().unwrap().push(term.token());
            if terms.lock().unwrap().len() < 3 {
                store.set(State::Refuses);
                sleep(3 * TTL).await; // dropped when the lease is lost
                panic!("the work went on without the lease");
            }
            Ok::<_, String>(term.token())
        });
        let outage = async {
            loop {
                sleep(4 * TTL).await;
                store.set(State::Works);
            }
        };
        let last = tokio::select! { last = last => last.unwrap(), () = outage => unreachable!() };
        let terms = terms.into_inner().unwrap();
        assert!(terms.len() == 3 && terms.is_sorted() && terms[0] < terms[1]);
        assert_eq!(Some(terms[2]), last);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_that_nobody_drops_is_not_acquired_again() {
    for store in stores() {
        let lease = process(&store).acquire("job").await.unwrap();
        store.set(State::Refuses);
        lease.lost().await;
        store.set(State::Works);
        let other = process(&store);
        let next = timeout(2 * TTL, other.acquire("job")).await;
        assert!(next.is_ok() && !lease.is_held());
    }
}

/// If the cell of a lease is lost, fences have seen its tokens.
#[tokio::test(start_paused = true)]
async fn tokens_go_on_above_those_of_a_lost_cell() {
    for has_clock in [true, false] {
        let cells = || {
            if has_clock {
                MemoryCells::new()
            } else {
                MemoryCells::without_clock()
            }
        };
        let mut last = FencingToken::NONE;
        for _ in 0..3 {
            let leases = Leases::on_this_runtime(cells());
            for _ in 0..10 {
                let lease = leases.acquire("job").await.unwrap();
                assert!(lease.token() > last);
                last = lease.token();
                lease.release().await;
            }
            // The wall clock of this machine is not paused.
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Programs lock each order or file by its own name, and the records of all of them stayed.
#[tokio::test(start_paused = true)]
async fn a_store_may_delete_names_that_are_no_longer_used() {
    const DAY: Duration = Duration::from_secs(86_400);
    let store = MemoryCells::new();
    let leases = Leases::on_this_runtime(store.clone());
    let mut last = FencingToken::NONE;
    // Each use keeps the record for longer. After the last pause it is a new one.
    for (days, expected) in [(0, 0), (29, 1), (29, 1), (31, 0)] {
        tokio::time::advance(days * DAY).await;
        assert_eq!(store.len(), expected, "after {days} days");
        let lease = leases.acquire("order 4711").await.unwrap();
        assert!(lease.token() > last);
        last = lease.token();
        lease.release().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_never_answers_is_an_error_and_one_that_answered_before_is_asked_again() {
    for state in [State::Refuses, State::Hangs] {
        let store = BreakableCells::new(MemoryCells::new());
        store.set(state);
        let started = Instant::now();
        let refused = process(&store).acquire("job").await.unwrap_err();
        assert!(matches!(refused, LeaseError::Store { .. }), "{refused}");
        assert!((TTL..2 * TTL).contains(&started.elapsed()));

        store.set(State::Works);
        let lease = process(&store).acquire("job").await.unwrap();
        let other = process(&store);
        let waits = other.acquire("job");
        let outage = async {
            sleep(TTL).await;
            store.set(state);
            sleep(10 * TTL).await;
            store.set(State::Works);
        };
        let (next, ()) = tokio::join!(waits, outage);
        assert!(next.unwrap().token() > lease.token());
    }
}

#[tokio::test(start_paused = true)]
async fn bad_names_and_times_are_refused_at_once() {
    let leases = Leases::on_this_runtime(MemoryCells::new());
    for name in ["", &"n".repeat(256)] {
        let refused = leases.acquire(name).await.unwrap_err();
        assert!(
            matches!(refused, LeaseError::Refused(AcquireError::Name { .. })),
            "{refused}"
        );
    }
    for ttl in [Duration::ZERO, Duration::from_millis(999), Duration::MAX] {
        let refused = leases
            .clone()
            .with_ttl(ttl)
            .acquire("job")
            .await
            .unwrap_err();
        assert!(
            matches!(refused, LeaseError::Refused(AcquireError::Ttl { .. })),
            "{refused}"
        );
    }
    for ttl in [Duration::from_secs(1), Duration::from_secs(3_600)] {
        leases
            .clone()
            .with_ttl(ttl)
            .acquire("job")
            .await
            .unwrap()
            .release()
            .await;
    }
    let name = "Ünïcode, \u{0} and spaces";
    leases.acquire(name).await.unwrap().release().await;
}
