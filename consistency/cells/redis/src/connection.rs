//! The connection that calls use, and when it is replaced.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{FutureExt, Shared};
use quorate_cells::{BoxFuture, CellError};
use quorate_clocks::{Instant, SystemClock};
use redis::{RedisError, RedisResult};

use crate::check::Unfit;

/// A connection is replaced when a call was sent this long ago, and no call was answered since.
///
/// The connection's own timeout is not enough, because callers may drop their calls earlier.
const SILENCE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) enum Connection<C> {
    Given(C),
    Replaced(Arc<Mutex<Slot<C>>>),
}

pub(crate) struct Slot<C> {
    connect: Box<dyn Fn() -> BoxFuture<'static, RedisResult<C>> + Send>,
    /// All calls wait for the same attempt to connect. If they are dropped, later calls continue it.
    current: Option<Attempt<C>>,
    /// Counts the attempts, so that a late failure of an old connection leaves the new one alone.
    number: u64,
    /// When the first call after the latest answer was sent.
    unanswered_since: Option<Instant>,
    clock: SystemClock,
}

type Attempt<C> = Shared<BoxFuture<'static, RedisResult<C>>>;

impl<C: Clone> Connection<C> {
    pub(crate) fn replaced(
        connect: impl Fn() -> BoxFuture<'static, RedisResult<C>> + Send + 'static,
    ) -> Self {
        Self::Replaced(Arc::new(Mutex::new(Slot {
            connect: Box::new(connect),
            current: None,
            number: 0,
            unanswered_since: None,
            clock: SystemClock::new(),
        })))
    }

    /// Returns the connection for one call, and its number for [`ended`](Self::ended).
    pub(crate) async fn begin(&self) -> RedisResult<(C, u64)> {
        let slot = match self {
            Self::Given(connection) => return Ok((connection.clone(), 0)),
            Self::Replaced(slot) => slot,
        };
        let (attempt, number) = lock(slot).attempt();
        let connected = attempt.await;
        let mut slot = lock(slot);
        if slot.number == number {
            if connected.is_ok() {
                let now = slot.clock.now();
                slot.unanswered_since.get_or_insert(now);
            } else {
                slot.current = None;
            }
        }
        Ok((connected?, number))
    }

    pub(crate) fn ended(&self, number: u64, error: Option<&CellError>) {
        let Self::Replaced(slot) = self else { return };
        let mut slot = lock(slot);
        if slot.number == number {
            slot.unanswered_since = None;
            if error.is_some_and(needs_new_connection) {
                slot.current = None;
            }
        }
    }
}

impl<C: Clone> Slot<C> {
    fn attempt(&mut self) -> (Attempt<C>, u64) {
        let now = self.clock.now();
        let is_silent = |since| now.since(since) >= SILENCE;
        if self.unanswered_since.is_some_and(is_silent) {
            self.current = None;
        }
        let attempt = self.current.get_or_insert_with(|| {
            self.number += 1;
            self.unanswered_since = None;
            (self.connect)().shared()
        });
        (attempt.clone(), self.number)
    }
}

fn lock<C>(slot: &Mutex<Slot<C>>) -> MutexGuard<'_, Slot<C>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether the connection is broken, or another server may be the primary.
fn needs_new_connection(error: &CellError) -> bool {
    let (CellError::NotDone(source) | CellError::Unknown(source)) = error else {
        return false;
    };
    let Some(error) = source.downcast_ref::<RedisError>() else {
        return matches!(source.downcast_ref(), Some(Unfit::Replica));
    };
    let Some(code) = error.code() else {
        return true;
    };
    // Redis 6.2 puts the code of an error in a script into the text.
    let text = error.detail().unwrap_or_default();
    ["READONLY", "MASTERDOWN", "NOREPLICAS"]
        .iter()
        .any(|lost| code == *lost || text.contains(lost))
}
