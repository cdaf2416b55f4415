//! How an election ends: by a stop, by its work, or by an error.

use std::error::Error;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::known_bugs::{TTL, process, stores};
use super::store::{BreakableCells, State};
use crate::{LeaseError, Leases};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn the_lease_is_free_after_a_stop_at_any_moment() {
    for store in stores() {
        let other = process(&BreakableCells::new(store.inner.clone()));
        store.set(State::Slow(SECOND));
        for tenths in 0..70 {
            let leases = process(&store);
            let stop = sleep(SECOND * tenths / 10);
            let led = leases.lead_until("job", stop, |_| pending::<()>()).await;
            assert_eq!(led.unwrap(), None);
            assert_eq!(other.holder("job").await.unwrap(), None);
            let writes = store.writes();
            sleep(TTL).await;
            assert_eq!(store.writes(), writes, "a write was still on its way");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_a_hanging_store_for_one_time_to_live() {
    for store in stores() {
        let leases = process(&store);
        let started = Instant::now();
        let led = leases.lead_until("job", sleep(TTL / 2), async |_| {
            store.set(State::Hangs);
            pending::<()>().await;
        });
        assert_eq!(led.await.unwrap(), None);
        assert_eq!(started.elapsed(), TTL / 2 + TTL);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_work_lets_another_process_lead_and_then_starts_again() {
    for store in stores() {
        let ann = process(&store);
        let bob = process(&store);
        let leaders = Mutex::new(String::new());
        let work = async |name| {
            sleep(SECOND).await;
            let mut leaders = leaders.lock().unwrap();
            leaders.push(name);
            (leaders.len() > 1).then_some(name).ok_or("no disk")
        };
        let (first, second) = tokio::join!(
            ann.lead_until("job", pending::<()>(), |_| work('a')),
            bob.lead_until("job", pending::<()>(), |_| work('b')),
        );
        assert_eq!((first.unwrap(), second.unwrap()), (Some('a'), Some('b')));
        assert_eq!(*leaders.lock().unwrap(), "aba");
        assert_eq!(ann.holder("job").await.unwrap(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn an_election_in_a_method_can_be_spawned() {
    struct App(Leases, String);
    impl App {
        async fn work(&self) -> Result<usize, Box<dyn Error>> {
            Ok(self.1.len())
        }

        async fn run(self: &Arc<Self>) -> Result<[Option<usize>; 4], LeaseError> {
            let leases = &self.0;
            let stop = pending::<()>;
            let owned = Arc::clone(self);
            Ok([
                leases.lead_until("a", stop(), |_| self.work()).await?,
                leases
                    .lead_until("a", stop(), async |_| self.work().await)
                    .await?,
                leases
                    .lead_until("a", stop(), async move |_| self.work().await)
                    .await?,
                leases
                    .lead_until("a", stop(), async move |_| owned.work().await)
                    .await?,
            ])
        }
    }
    let app = Arc::new(App(process(&stores()[0]), "abc".into()));
    let task = tokio::spawn(async move { app.run().await });
    assert_eq!(task.await.unwrap().unwrap(), [Some(3); 4]);
}

#[tokio::test(start_paused = true)]
async fn a_missing_right_ends_calls_that_have_not_led() {
    for store in stores() {
        let other = process(&BreakableCells::new(store.inner.clone()));
        let leases = process(&store);
        let held = other.acquire("job").await.unwrap();
        let (waited, ()) = tokio::join!(timeout(TTL, leases.acquire("job")), async {
            sleep(TTL / 2).await;
            store.set(State::Forbids);
        });
        let started = Instant::now();
        for error in [
            waited.unwrap().unwrap_err(),
            leases.try_acquire("job").await.unwrap_err(),
            leases
                .lead_until("job", sleep(TTL), async |_| ())
                .await
                .unwrap_err(),
            leases.holder("job").await.unwrap_err(),
            leases.revoke("job", held.token()).await.unwrap_err(),
        ] {
            let expected = "cannot use lease \"job\": the store did nothing: denied. Grant it";
            assert_eq!(error.to_string(), expected);
            assert!(error.source().is_none(), "the message has all causes");
        }
        assert_eq!(started.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_right_ends_neither_a_term_nor_a_call_that_has_led() {
    for (outage, expected) in [(TTL / 2, 1), (TTL * 5, 2)] {
        let [store, _] = stores();
        let leases = process(&store);
        let terms = Mutex::new(0);
        let stop = async {
            sleep(SECOND).await;
            store.set(State::Forbids);
            sleep(outage).await;
            store.set(State::Works);
            sleep(TTL * 2).await;
        };
        let led = leases.lead_until("job", stop, |_| {
            *terms.lock().unwrap() += 1;
            pending::<()>()
        });
        assert_eq!(led.await.unwrap(), None);
        assert_eq!(*terms.lock().unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_outlasts_the_rotation_of_a_password() {
    for store in stores() {
        let other = process(&BreakableCells::new(store.inner.clone()));
        let leases = process(&store);
        let held = other.acquire("job").await.unwrap();
        let leading = leases.lead_until("job", pending::<()>(), async |_| Ok::<_, String>(7));
        let (led, ()) = tokio::join!(leading, async {
            for state in [State::Works, State::Forbids, State::Works] {
                store.set(state);
                sleep(TTL * 3).await;
            }
            drop(held);
        });
        assert_eq!(led.unwrap(), Some(7));
    }
}

/// The first answer of a slow store can be this late.
#[tokio::test(start_paused = true)]
async fn a_missing_right_still_ends_a_call_soon_after_one_time_to_live() {
    let [store, _] = stores();
    let other = process(&BreakableCells::new(store.inner.clone()));
    let leases = process(&store);
    let _held = other.acquire("job").await.unwrap();
    let (waited, ()) = tokio::join!(timeout(TTL * 3, leases.acquire("job")), async {
        sleep(TTL * 5 / 4).await;
        store.set(State::Forbids);
    });
    assert!(waited.unwrap().is_err());
}
