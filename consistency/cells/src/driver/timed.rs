//! Measures the calls of a store.

use std::sync::Arc;

use metrics::{Unit, histogram};
use tokio::time::Instant;

use crate::{BoxFuture, CellError, CellStore, Seen, Swap, Swapped};

const NAME: &str = "quorate_cell_call_seconds";

/// A store that records each call in [`NAME`].
pub(super) struct Timed(pub(super) Arc<dyn CellStore>);

impl CellStore for Timed {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        timed("load", self.0.load(key), |_| "ok")
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        timed("swap", self.0.swap(swap), result_of_swap)
    }

    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        timed("swap", self.0.swap_unless_locked(swap), result_of_swap)
    }
}

fn result_of_swap(swapped: &Swapped) -> &'static str {
    match swapped {
        Swapped::Done { .. } => "ok",
        Swapped::Conflict(_) => "conflict",
    }
}

/// Records the time until `future` ends or is dropped. `result_of` names an answer.
pub(super) fn timed<'a, T: 'a>(
    call: &'static str,
    future: BoxFuture<'a, Result<T, CellError>>,
    result_of: fn(&T) -> &'static str,
) -> BoxFuture<'a, Result<T, CellError>> {
    Box::pin(async move {
        let mut timer = Timer {
            call,
            result: "cancelled",
            started: Instant::now(),
        };
        let answer = future.await;
        timer.result = answer.as_ref().map_or("error", result_of);
        drop(timer);
        answer
    })
}

/// Records when it is dropped, because the slowest calls never end: their callers give up.
struct Timer {
    call: &'static str,
    result: &'static str,
    started: Instant,
}

impl Drop for Timer {
    fn drop(&mut self) {
        histogram!(
            description: "Duration of the calls of a cell store",
            unit: Unit::Seconds,
            NAME,
            "call" => self.call,
            "result" => self.result
        )
        .record(self.started.elapsed());
    }
}
