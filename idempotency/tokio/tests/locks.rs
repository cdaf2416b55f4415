//! Keys whose cells another transaction has locked.

use quorate_cells::{
    BoxFuture, CellError, CellStore, Faults, FaultyCells, MemoryCells, Seen, Swap, Swapped,
};
use quorate_idempotency_tokio::{CallError, Once, Run};

use crate::world::key;

struct Locked(MemoryCells);

type Answer<'a, T> = BoxFuture<'a, Result<T, CellError>>;

impl CellStore for Locked {
    fn load<'a>(&'a self, key: &'a [u8]) -> Answer<'a, Seen> {
        self.0.load(key)
    }

    fn swap<'a>(&'a self, _: &'a Swap) -> Answer<'a, Swapped> {
        Box::pin(std::future::pending())
    }

    fn swap_unless_locked<'a>(&'a self, _: &'a Swap) -> Answer<'a, Swapped> {
        Box::pin(async { Err(CellError::locked("lock timeout")) })
    }
}

async fn free(once: &Once, name: &str) -> CallError<&'static str> {
    let refused = async |run: Run| {
        run.had_no_effect();
        Err::<(), _>("refused")
    };
    once.call(&key(name), &(), refused).await.unwrap_err()
}

/// The lock is that of a duplicate whose claim commits slowly.
#[tokio::test(start_paused = true)]
async fn a_freed_key_that_is_locked_is_busy() {
    let cells = MemoryCells::new();
    free(&Once::new(cells.clone()), "freed").await;
    let wrapped = FaultyCells::new(Locked(cells.clone()), Faults::NONE, 1);
    for once in [Once::new(Locked(cells)), Once::new(wrapped)] {
        let error = free(&once, "freed").await;
        assert!(matches!(error, CallError::Busy), "{error:?}");
        // No attempt keeps a missing cell locked, so the whole table is.
        assert_eq!(free(&once, "new").await.status(), 503);
    }
}
