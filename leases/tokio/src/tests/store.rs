//! A store that a test can break and mend.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, MemoryCells, Page, Seen, Swap, Swapped,
};
use tokio::sync::Semaphore;

/// What happens to the calls of a [`BreakableCells`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum State {
    Works,
    /// Takes this long, half of it before the call is executed.
    Slow(Duration),
    Refuses,
    /// Refuses after this time.
    RefusesSlowly(Duration),
    /// Answers loads, and refuses writes.
    ReadOnly,
    /// Refuses with a permanent error.
    Forbids,
    /// Refuses the cells in `lease-wanted/` with a permanent error.
    ForbidsWanted,
    /// Executes the writes, and loses their answers.
    LosesAnswers,
    /// Never answers.
    Hangs,
}

/// Stands for the error of a client library.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct ClientError(&'static str);

fn down() -> CellError {
    CellError::NotDone(ClientError("the store is down").into())
}

fn denied() -> CellError {
    CellError::permanent(ClientError("denied"), "Grant it")
}

#[derive(Clone, Debug)]
pub(super) struct BreakableCells<S = MemoryCells> {
    pub(super) inner: S,
    state: Arc<Mutex<State>>,
    writes: Arc<AtomicU32>,
    calls: Arc<AtomicU32>,
    /// Each call needs a permit.
    pool: Arc<Semaphore>,
}

impl<S> BreakableCells<S> {
    pub(super) fn new(inner: S) -> Self {
        Self {
            inner,
            state: Arc::new(Mutex::new(State::Works)),
            writes: Arc::default(),
            calls: Arc::default(),
            pool: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)),
        }
    }

    /// Runs at most this many calls at a time.
    pub(super) fn with_pool(self, connections: usize) -> Self {
        let pool = Arc::new(Semaphore::new(connections));
        Self { pool, ..self }
    }

    pub(super) fn set(&self, state: State) {
        *self.state.lock().unwrap() = state;
    }

    /// The number of writes that were done.
    pub(super) fn writes(&self) -> u32 {
        self.writes.load(Ordering::SeqCst)
    }

    /// The number of calls.
    pub(super) fn calls(&self) -> u32 {
        self.calls.load(Ordering::SeqCst)
    }

    async fn call<T>(
        &self,
        key: &[u8],
        call: impl Future<Output = Result<T, CellError>>,
    ) -> Result<T, CellError> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        let _connection = self.pool.acquire().await;
        let state = *self.state.lock().unwrap();
        match state {
            State::ForbidsWanted if key.starts_with(b"lease-wanted/") => Err(denied()),
            State::Works | State::ReadOnly | State::ForbidsWanted | State::LosesAnswers => {
                call.await
            }
            State::Slow(delay) => {
                tokio::time::sleep(delay / 2).await;
                let answer = call.await;
                tokio::time::sleep(delay / 2).await;
                answer
            }
            State::Refuses => Err(down()),
            State::RefusesSlowly(delay) => {
                tokio::time::sleep(delay).await;
                Err(down())
            }
            State::Forbids => Err(denied()),
            State::Hangs => std::future::pending().await,
        }
    }
}

impl<S: CellStore> CellStore for BreakableCells<S> {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.call(key, self.inner.load(key)))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.call(&swap.key, async {
            if *self.state.lock().unwrap() == State::ReadOnly {
                return Err(down());
            }
            let swapped = self.inner.swap(swap).await?;
            if matches!(swapped, Swapped::Done { .. }) {
                self.writes.fetch_add(1, Ordering::SeqCst);
            }
            if *self.state.lock().unwrap() == State::LosesAnswers {
                return Err(CellError::Unknown("the connection was cut".into()));
            }
            Ok(swapped)
        }))
    }
}

impl<S: ListCells> ListCells for BreakableCells<S> {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(self.call(prefix, self.inner.list(prefix, cursor)))
    }
}
