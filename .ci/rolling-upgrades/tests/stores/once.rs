use std::assert_matches;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{Old, stores};

const SECOND: Duration = Duration::from_secs(1);

/// Calls `work` for the only key. The two versions have the same methods, but other types.
macro_rules! call {
    ($version:ident, $once:expr, $input:expr, $work:expr) => {
        async {
            let key = $version::Key::new("#jobs", "a").unwrap();
            let result: Result<String, $version::CallError<&str>> =
                $once.call(&key, &$input, $work).await;
            result
        }
    };
}

/// The tests in which the version `first` begins the work, and `second` gets the retries.
macro_rules! tests {
    ($name:ident, $first:ident, $second:ident) => {
        mod $name {
            use super::$second::{CallError, Once, Resolution};
            use super::*;

            async fn retry(once: &Once, input: u8) -> Result<String, CallError<&'static str>> {
                call!($second, once, input, async |_| Ok("second".into())).await
            }

            #[tokio::test(start_paused = true)]
            async fn a_retry_respects_heartbeats_and_replays_the_answer() {
                for cells in stores() {
                    let first = $first::Once::new($first::store(&cells));
                    let second = Once::new($second::store(&cells)).repeatable();
                    let slow = call!($first, first, 7_u8, async |_| {
                        sleep(100 * SECOND).await;
                        Ok("first".into())
                    });
                    let (ran, ()) = tokio::join!(slow, async {
                        for _ in 0..10 {
                            sleep(9 * SECOND).await;
                            assert_matches!(retry(&second, 7).await, Err(CallError::Busy));
                        }
                    });
                    assert_eq!(ran.unwrap(), "first");
                    assert_eq!(retry(&second, 7).await.unwrap(), "first");
                    assert_matches!(retry(&second, 8).await, Err(CallError::Mismatch));
                }
            }

            #[tokio::test(start_paused = true)]
            async fn a_retry_takes_over_after_a_crash() {
                for cells in stores() {
                    let first = $first::Once::new($first::store(&cells));
                    let second = Once::new($second::store(&cells)).wait(300 * SECOND);
                    let hung = call!($first, first, 7_u8, async |_| pending().await);
                    timeout(15 * SECOND, hung).await.unwrap_err();
                    assert_matches!(retry(&second, 7).await, Err(CallError::InDoubt));
                    assert_eq!(retry(&second.repeatable(), 7).await.unwrap(), "second");
                    let again = call!($first, first, 7_u8, async |_| panic!("ran again"));
                    assert_eq!(again.await.unwrap(), "second");
                }
            }

            #[tokio::test(start_paused = true)]
            async fn a_failure_is_resolved() {
                for resolution in [Resolution::Done, Resolution::NotDone] {
                    for cells in stores() {
                        let first = $first::Once::new($first::store(&cells));
                        let second = Once::new($second::store(&cells));
                        let mut token = $second::AttemptToken(0);
                        let failed = call!($first, first, 7_u8, |run: $first::Run| {
                            token.0 = run.token().0;
                            async { Err("no luck") }
                        });
                        assert_matches!(failed.await, Err($first::CallError::Work(_)));
                        assert_matches!(retry(&second, 7).await, Err(CallError::InDoubt));
                        let key = $second::Key::new("#jobs", "a").unwrap();
                        second.resolve(&key, token, resolution).await.unwrap();
                        let again = call!($first, first, 7_u8, async |_| Ok("again".into()));
                        if resolution == Resolution::Done {
                            assert_matches!(again.await, Err($first::CallError::ResultLost(_)));
                        } else {
                            assert_eq!(again.await.unwrap(), "again");
                        }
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
