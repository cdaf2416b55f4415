//! Repeats a write until its outcome is known.

use std::time::Duration;

use quorate_transport::Backoff;
use tokio::time::{Instant, sleep, timeout_at};

use crate::{CellError, CellStore, Swap, Swapped};

/// The delay between two tries is random. Its upper bound grows from the first value to the second.
const BACKOFF_BASE: Duration = Duration::from_millis(10);
const BACKOFF_CAP: Duration = Duration::from_millis(500);
/// The longest wait. A much later instant could overflow.
const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// Sends a write until the store says whether it is done, for at most `within`.
///
/// A lost answer says nothing about the write, and a later `load` does not help: the write may
/// still be on its way. So this sends the same write again. Both copies carry the same
/// [`WriteId`](crate::WriteId), and only one of them can be done.
///
/// A [`Swapped::Conflict`] after a lost answer has two possible reasons: another write came first,
/// or this write was done and then overwritten. The value must tell them apart, for example by the
/// number of the request that it answers.
///
/// # Errors
///
/// - [`CellError::Unknown`] if the time was too short. The write may be done, now or later.
/// - [`CellError::NotDone`] if the store refused every try.
/// - [`CellError::TooLarge`], [`CellError::KeyTooLong`] and [`CellError::Unsupported`], at once.
///
/// ```
/// use std::time::Duration;
/// use quorate_cells::{Faults, FaultyCells, MemoryCells, Swap, Swapped, settle};
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), quorate_cells::CellError> {
/// let cells = FaultyCells::new(MemoryCells::new(), Faults::COMMON, 42);
/// let create = Swap::new("greeting", None, "hello");
/// let swapped = settle(&cells, &create, Duration::from_secs(10)).await?;
/// assert!(matches!(swapped, Swapped::Done { .. }));
/// # Ok(())
/// # }
/// ```
pub async fn settle(
    store: &(impl CellStore + ?Sized),
    swap: &Swap,
    within: Duration,
) -> Result<Swapped, CellError> {
    // The write's number is random, so it spreads the delays of clients that failed together.
    let seed = swap.write.0 as u64;
    retry(deadline_after(within), seed, |_| false, || store.swap(swap)).await
}

/// The instant after `within`, but at most a year from now.
pub fn deadline_after(within: Duration) -> Instant {
    Instant::now() + within.min(YEAR)
}

/// Repeats a call until the store answers it or the deadline has come. `seed` chooses the delays.
/// Ends early after an error that `is_final` accepts.
pub(crate) async fn retry<T, F: Future<Output = Result<T, CellError>>>(
    deadline: Instant,
    seed: u64,
    is_final: impl Fn(&CellError) -> bool,
    call: impl Fn() -> F,
) -> Result<T, CellError> {
    let mut backoff = Backoff::new(BACKOFF_BASE, BACKOFF_CAP, seed);
    let mut earlier = None;
    loop {
        let error = match timeout_at(deadline, call()).await {
            Ok(Err(error @ (CellError::Unknown(_) | CellError::NotDone(_)))) => error,
            Ok(answer) => return answer,
            // Dropping the call does not recall a request that was sent.
            Err(elapsed) => CellError::Unknown(elapsed.into()),
        };
        // Invariant: `NotDone` is returned only if every copy was refused. A copy whose outcome is
        // unknown may still arrive, whatever happens to later copies.
        let error = match earlier.take() {
            Some(CellError::Unknown(_)) if error.is_permanent() => error.into_unknown(),
            Some(unknown @ CellError::Unknown(_)) => unknown,
            _ => error,
        };
        let delay = backoff.next_delay();
        if is_final(&error) || Instant::now() + delay >= deadline {
            return Err(error);
        }
        earlier = Some(error);
        sleep(delay).await;
    }
}
