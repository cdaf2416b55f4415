//! Owners and revocations.

use std::time::Duration;

use quorate_cells::MemoryCells;
use quorate_leases::{AcquireError, EndReason, FencingToken};
use tokio::time::{Instant, sleep, timeout};

use super::known_bugs::{TTL, process, stores};
use super::store::{BreakableCells, State};
use crate::{Holder, LeaseError};

async fn holder(store: &BreakableCells) -> Holder {
    process(store).holder("job").await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_lease_shows_its_holder_until_it_is_released() {
    for store in stores() {
        let operator = process(&store);
        assert_eq!(operator.holder("job").await.unwrap(), None);
        let ann = process(&store).with_owner("ann");
        let lease = ann.acquire("job").await.unwrap();
        let shown = format!("\"ann\" with {} for another 10.0s", lease.token());
        assert_eq!(holder(&store).await.to_string(), shown);
        assert_eq!(store.writes(), 1);
        lease.release().await;
        assert_eq!(operator.holder("job").await.unwrap(), None);

        let _lease = operator.acquire("job").await.unwrap();
        let owner = holder(&store).await.owner;
        assert_eq!(
            owner.split('@').next().unwrap(),
            std::process::id().to_string()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn holders_with_the_same_name_exclude_each_other_and_can_be_revoked() {
    for owner in ["ann", "-", "(revoked)"] {
        let store = BreakableCells::new(MemoryCells::new());
        let leases = process(&store).with_owner(owner);
        let lease = leases.acquire("job").await.unwrap();
        for other in [leases.clone(), process(&store).with_owner(owner)] {
            assert!(other.try_acquire("job").await.unwrap().is_none());
        }
        assert!(leases.revoke("job", lease.token()).await.unwrap());
        assert_eq!(lease.lost().await.why, EndReason::Lost);
    }
}

#[tokio::test(start_paused = true)]
async fn owners_and_names_outside_the_limits_are_refused() {
    let leases = process(&BreakableCells::new(MemoryCells::new()));
    for text in [String::new(), "x".repeat(256)] {
        let named = leases.clone().with_owner(&text);
        let error = timeout(TTL, named.acquire("job"))
            .await
            .unwrap()
            .unwrap_err();
        assert!(matches!(
            error,
            LeaseError::Refused(AcquireError::Owner { .. })
        ));
        let looked = leases.holder(&text).await.unwrap_err();
        let revoked = leases.revoke(&text, FencingToken(1)).await.unwrap_err();
        for error in [looked, revoked] {
            assert!(matches!(
                error,
                LeaseError::Refused(AcquireError::Name { .. })
            ));
        }
    }
    let longest = "x".repeat(255);
    let _lease = leases
        .clone()
        .with_owner(&longest)
        .acquire(&longest)
        .await
        .unwrap();
    assert_eq!(
        leases.holder(&longest).await.unwrap().unwrap().owner,
        longest
    );
}

#[tokio::test(start_paused = true)]
async fn a_revoked_holder_stops_at_its_next_renewal_and_its_release_frees_nothing() {
    for (releases, store) in [false, true]
        .into_iter()
        .flat_map(|it| stores().map(|store| (it, store)))
    {
        let started = Instant::now();
        let lease = process(&store).acquire("job").await.unwrap();
        let token = lease.token();
        assert!(process(&store).revoke("job", token).await.unwrap());
        assert_eq!(holder(&store).await.owner, "(revoked)");
        if releases {
            lease.release().await;
        } else {
            assert_eq!(lease.lost().await.why, EndReason::Lost);
            assert!(started.elapsed() < TTL / 2);
        }
        let next = process(&store).acquire("job").await.unwrap();
        assert!((TTL..2 * TTL).contains(&started.elapsed()));
        assert!(next.token() > token);
    }
}

/// The holder is cut off, so it never learns of the revocation. The last moment is less than the
/// shortest time to live.
#[tokio::test(start_paused = true)]
async fn a_revocation_lasts_as_long_as_the_grant_would_have() {
    for after in [Duration::ZERO, TTL / 2, TTL - Duration::from_millis(1)] {
        for store in stores() {
            let cut = BreakableCells::new(store.inner.clone());
            let operator = process(&store);
            let lease = process(&cut).acquire("job").await.unwrap();
            cut.set(State::Hangs);
            operator.holder("job").await.unwrap();
            sleep(after).await;
            assert!(operator.revoke("job", lease.token()).await.unwrap());
            assert_eq!(holder(&store).await.remaining, TTL - after);
            let _next = process(&store).acquire("job").await.unwrap();
            assert!(!lease.is_held());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_revocation_changes_no_other_grant() {
    for store in stores() {
        let leases = process(&store);
        assert!(!leases.revoke("job", FencingToken(1)).await.unwrap());
        let first = leases.acquire("job").await.unwrap();
        let old = first.token();
        first.release().await;
        assert!(!leases.revoke("job", old).await.unwrap());
        let second = leases.acquire("job").await.unwrap();
        assert!(!leases.revoke("job", old).await.unwrap());
        assert_eq!(store.writes(), 3);

        assert!(leases.revoke("job", second.token()).await.unwrap());
        for token in [old, holder(&store).await.token] {
            assert!(!leases.revoke("job", token).await.unwrap());
        }
        assert_eq!(store.writes(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_revocation_whose_answer_was_lost_can_be_repeated() {
    for store in stores() {
        let lease = process(&store)
            .with_ttl(10 * TTL)
            .acquire("job")
            .await
            .unwrap();
        let operator = process(&store);
        store.set(State::LosesAnswers);
        let lost = operator.revoke("job", lease.token()).await;
        assert!(matches!(lost, Err(LeaseError::Store { .. })), "{lost:?}");
        store.set(State::Works);
        let writes = store.writes();
        assert!(operator.revoke("job", lease.token()).await.unwrap());
        assert_eq!(store.writes(), writes);
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_store_clock_a_dead_holder_is_shown_in_doubt_until_it_was_watched() {
    let [with_clock, without] = stores();
    for store in [&with_clock, &without] {
        let cut = BreakableCells::new(store.inner.clone());
        let _lease = process(&cut).acquire("job").await.unwrap();
        cut.set(State::Hangs);
        assert!(!holder(store).await.may_have_expired);
    }
    sleep(2 * TTL).await;
    assert_eq!(process(&with_clock).holder("job").await.unwrap(), None);
    let operator = process(&without);
    let dead = operator.holder("job").await.unwrap().unwrap();
    assert!(
        dead.to_string().ends_with("10.0s, unless it has expired"),
        "{dead}"
    );
    sleep(dead.remaining).await;
    assert_eq!(operator.holder("job").await.unwrap(), None);
}
