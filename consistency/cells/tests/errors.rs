//! Which errors are retried, and how they are shown.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_cells::driver::{Driver, OwnClock, deadline_after};
use quorate_cells::{BoxFuture, CellError, CellStore, Seen, Swap, Swapped, settle};
use tokio::time::Instant;

const MINUTE: Duration = Duration::from_secs(60);

/// Refuses all calls, except that it loses the answer to the first write.
#[derive(Default)]
struct Refusing(AtomicBool);

impl CellStore for Refusing {
    fn load<'a>(&'a self, _: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async { Err(CellError::permanent("no right", "Grant it")) })
    }

    fn swap<'a>(&'a self, _: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            if self.0.swap(true, Ordering::Relaxed) {
                self.load(b"").await?;
            }
            Err(CellError::Unknown("lost".into()))
        })
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_driver_that_fails_fast_gives_up_on_a_permanent_error() {
    let patient = Driver::new(Arc::new(Refusing::default()), OwnClock::tokio());
    for (driver, seconds) in [(patient.failing_fast(), 0..=0), (patient, 59..=60)] {
        let started = Instant::now();
        let loaded = driver.load(b"key", deadline_after(MINUTE)).await;
        assert!(loaded.unwrap_err().is_permanent());
        assert!(seconds.contains(&started.elapsed().as_secs()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_permanent_refusal_leaves_an_earlier_copy_unknown() {
    let swap = Swap::new("key", None, "");
    let error = settle(&Refusing::default(), &swap, MINUTE)
        .await
        .unwrap_err();
    assert!(matches!(error, CellError::Unknown(_)) && error.is_permanent());
}

#[test]
fn the_message_and_the_sources_show_each_cause_once() {
    #[derive(Debug, thiserror::Error)]
    #[error("cannot log in")]
    struct Login(#[source] std::io::Error);

    let error = CellError::permanent(Login(std::io::Error::other("no user")), "Create it");
    assert_eq!(
        error.to_string(),
        "the store did nothing: cannot log in. Create it"
    );
    assert_eq!(error.source().unwrap().to_string(), "no user");
}
