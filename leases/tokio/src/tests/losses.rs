//! The store goes back to an earlier state. Each test fails without one of the rules for that case.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::{Faults, FaultyCells, MemoryCells};
use quorate_leases::{AtomicFence, EndReason, FencingToken};
use tokio::time::{sleep, timeout};

use super::store::{BreakableCells, State};
use crate::{Lease, Leases};

const TTL: Duration = Duration::from_secs(10);
const HOUR: Duration = Duration::from_secs(3_600);

type Store = Arc<FaultyCells<MemoryCells>>;

/// A store in which the lease was used before, so that a loss leaves its cell.
async fn used(cells: MemoryCells) -> Store {
    let store = Arc::new(FaultyCells::new(cells, Faults::NONE, 0).with_history(100));
    acquire(&store).await.release().await;
    store
}

/// Acquires the lease in a new process, a little later.
async fn acquire(store: &Store) -> Lease {
    sleep(Duration::from_millis(100)).await;
    let leases = Leases::on_this_runtime(Arc::clone(store));
    leases
        .try_acquire("job")
        .await
        .unwrap()
        .expect("the lease is free")
}

/// Two holders with the same token. The store has lost the grant of the first.
async fn twins() -> (Store, Lease, Lease) {
    let store = used(MemoryCells::new()).await;
    store.move_clock_back(HOUR);
    let ann = acquire(&store).await;
    store.lose_last_writes(1).await;
    let bob = acquire(&store).await;
    assert_eq!(ann.token(), bob.token());
    assert_ne!(ann.grant(), bob.grant());
    (store, ann, bob)
}

#[tokio::test(start_paused = true)]
async fn the_next_token_is_larger_than_those_of_lost_grants() {
    for cells in [MemoryCells::new, MemoryCells::without_clock] {
        for released in 0..3 {
            let store = used(cells()).await;
            for _ in 0..released {
                acquire(&store).await.release().await;
            }
            let ann = acquire(&store).await;
            store.lose_last_writes(2 * released + 1).await;
            let bob = acquire(&store).await;
            assert!(
                bob.token() > ann.token(),
                "{} after {}",
                bob.token(),
                ann.token()
            );
            assert_eq!(timeout(TTL, ann.lost()).await.unwrap().why, EndReason::Lost);
            assert!(timeout(5 * TTL, bob.lost()).await.is_err());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_does_not_renew_another_grant_with_its_token() {
    let (_store, ann, bob) = twins().await;
    assert_eq!(timeout(TTL, ann.lost()).await.unwrap().why, EndReason::Lost);
    assert!(timeout(5 * TTL, bob.lost()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_holder_does_not_release_another_grant_with_its_token() {
    let (store, ann, bob) = twins().await;
    ann.release().await;
    let third = Leases::on_this_runtime(store).try_acquire("job").await;
    assert!(third.unwrap().is_none() && bob.is_held());
}

#[tokio::test(start_paused = true)]
async fn a_holder_keeps_its_lease_if_only_renewals_are_lost() {
    for cells in [MemoryCells::new, MemoryCells::without_clock] {
        let store = used(cells()).await;
        let ann = acquire(&store).await;
        sleep(TTL / 2).await;
        assert_eq!(store.lose_last_writes(1).await, 1);
        assert!(timeout(5 * TTL, ann.lost()).await.is_err());
    }
}

/// Otherwise this holder would keep a lease that it cannot use from those whose tokens are large
/// enough.
#[tokio::test(start_paused = true)]
async fn a_holder_that_the_fence_refuses_releases_the_lease_and_passes_when_the_clock_has_caught_up()
 {
    let store = used(MemoryCells::new()).await;
    let fence = AtomicFence::new();
    let leases = Leases::on_this_runtime(Arc::clone(&store));
    let passes = async || {
        let lease = leases.acquire("job").await.unwrap();
        fence.raise(lease.token()).is_ok()
    };
    sleep(HOUR).await;
    let lease = leases.acquire("job").await.unwrap();
    fence.raise(lease.token()).unwrap();
    lease.release().await;
    store.lose_last_writes(2).await;
    store.move_clock_back(HOUR / 2);

    assert!(!passes().await);
    acquire(&store).await.release().await;
    sleep(HOUR / 2).await;
    assert!(passes().await);
}

/// The holder knows the token of its first grant, and would ignore every smaller one until the
/// clock has caught up.
#[tokio::test(start_paused = true)]
async fn a_request_whose_late_grant_is_lost_gets_a_larger_token() {
    let store = used(MemoryCells::new()).await;
    sleep(HOUR).await;
    let slow = BreakableCells::new(Arc::clone(&store));
    slow.set(State::Slow(Duration::from_millis(100)));
    let failovers = async {
        // Between the load and the write. The grant has expired when it arrives, so its holder
        // tries to renew it.
        sleep(Duration::from_millis(120)).await;
        store.move_clock_forward(TTL);
        sleep(Duration::from_millis(50)).await;
        assert_eq!(slow.writes(), 1);
        store.lose_last_writes(1).await;
        store.move_clock_back(HOUR);
    };
    let leases = Leases::on_this_runtime(slow.clone());
    let (lease, ()) = tokio::join!(timeout(2 * TTL, leases.acquire("job")), failovers);
    assert!(lease.expect("the lease is free").unwrap().token() > FencingToken::NONE);
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_late_grant_is_taken_over_waits_again() {
    let store = used(MemoryCells::new()).await;
    let slow = BreakableCells::new(Arc::clone(&store));
    slow.set(State::Slow(Duration::from_millis(100)));
    let rival = async {
        // As above, the grant has expired when it arrives.
        sleep(Duration::from_millis(120)).await;
        store.move_clock_forward(TTL);
        sleep(Duration::from_millis(50)).await;
        assert_eq!(slow.writes(), 1);
        let other = Leases::on_this_runtime(Arc::clone(&store));
        let lease = other.try_acquire("job").await.unwrap().unwrap();
        sleep(TTL).await;
        lease.release().await;
    };
    let leases = Leases::on_this_runtime(slow.clone());
    let (lease, ()) = tokio::join!(timeout(2 * TTL, leases.acquire("job")), rival);
    assert!(lease.expect("the lease is free").unwrap().is_held());
}
