use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{Old, stores};

const SECOND: Duration = Duration::from_secs(1);

/// Runs `work` for the only key. The two versions have the same methods, but other types.
macro_rules! run {
    ($version:ident, $once:expr, $fingerprint:expr, $work:expr) => {
        async {
            let key = $version::Key::new("jobs", "a").unwrap();
            let fingerprint = $version::Fingerprint($fingerprint);
            $once.run(&key, fingerprint, $work).await
        }
    };
}

/// The tests in which the version `first` begins the work, and `second` gets the retries.
macro_rules! tests {
    ($name:ident, $first:ident, $second:ident) => {
        mod $name {
            use super::$second::{Once, Outcome, Resolution};
            use super::*;

            async fn retry(once: &Once, fingerprint: u128) -> Outcome {
                let outcome = run!($second, once, fingerprint, async |_| Ok("second".into()));
                outcome.await.unwrap()
            }

            #[tokio::test(start_paused = true)]
            async fn a_retry_respects_heartbeats_and_replays_the_answer() {
                for cells in stores() {
                    let first = $first::Once::new($first::store(&cells));
                    let second = Once::new($second::store(&cells)).repeatable();
                    let slow = run!($first, first, 7, async |_| {
                        sleep(100 * SECOND).await;
                        Ok("first".into())
                    });
                    let (ran, ()) = tokio::join!(slow, async {
                        for _ in 0..10 {
                            sleep(9 * SECOND).await;
                            assert_eq!(retry(&second, 7).await, Outcome::Busy);
                        }
                    });
                    assert_eq!(ran.unwrap(), $first::Outcome::Ran("first".into()));
                    let replayed = Outcome::Replayed(Some("first".into()));
                    assert_eq!(retry(&second, 7).await, replayed);
                    assert_eq!(retry(&second, 8).await, Outcome::Mismatch);
                }
            }

            #[tokio::test(start_paused = true)]
            async fn a_retry_takes_over_after_a_crash() {
                for cells in stores() {
                    let first = $first::Once::new($first::store(&cells));
                    let second = Once::new($second::store(&cells)).wait(300 * SECOND);
                    let hung = run!($first, first, 7, async |_| pending().await);
                    timeout(15 * SECOND, hung).await.unwrap_err();
                    assert_eq!(retry(&second, 7).await, Outcome::InDoubt);
                    let ran = retry(&second.repeatable(), 7).await;
                    assert_eq!(ran, Outcome::Ran("second".into()));
                    let again = run!($first, first, 7, async |_| panic!("ran again"));
                    let replayed = $first::Outcome::Replayed(Some("second".into()));
                    assert_eq!(again.await.unwrap(), replayed);
                }
            }

            #[tokio::test(start_paused = true)]
            async fn a_failure_is_resolved() {
                for (resolution, outcome) in [
                    (Resolution::Done, $first::Outcome::Replayed(None)),
                    (Resolution::NotDone, $first::Outcome::Ran("again".into())),
                ] {
                    for cells in stores() {
                        let first = $first::Once::new($first::store(&cells));
                        let second = Once::new($second::store(&cells));
                        let mut token = $second::AttemptToken(0);
                        let failed = run!($first, first, 7, |run: $first::Run| {
                            token.0 = run.token().0;
                            async { Err("no luck".into()) }
                        });
                        failed.await.unwrap_err();
                        assert_eq!(retry(&second, 7).await, Outcome::InDoubt);
                        let key = $second::Key::new("jobs", "a").unwrap();
                        second.resolve(&key, token, resolution).await.unwrap();
                        let again = run!($first, first, 7, async |_| Ok("again".into()));
                        assert_eq!(again.await.unwrap(), outcome);
                    }
                }
            }
        }
    };
}

mod old {
    pub use old_once::*;

    pub fn store(cells: &new_cells::MemoryCells) -> super::Old {
        super::Old(super::Arc::new(cells.clone()))
    }
}

mod new {
    pub use new_once::*;

    pub fn store(cells: &new_cells::MemoryCells) -> new_cells::MemoryCells {
        cells.clone()
    }
}

tests!(old_then_new, old, new);
tests!(new_then_old, new, old);

#[tokio::test(start_paused = true)]
async fn both_versions_give_a_slot_the_same_key() {
    let period = 600 * SECOND;
    // In the middle of a slot, the two calls below cannot fall into different slots.
    new::next_slot("report", period).await.unwrap();
    sleep(period / 2).await;
    let (old, new) = tokio::join!(
        old::next_slot("report", period),
        new::next_slot("report", period)
    );
    let old = old.unwrap();
    let new = new.unwrap();
    assert_eq!((old.scope(), old.name()), (new.scope(), new.name()));
}
