//! A store that loses answers, writes late, is slow and goes back, as real ones do.

mod history;

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::time::Duration;

use quorate_clocks::internal::{lock, nanos};
use quorate_clocks::{SplitMix64, WallTime};

use crate::{BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, Swapped};
use history::History;

/// Wraps a store, and does to its answers what networks and failovers do.
///
/// A write whose answer is lost may be done at once, or much later, before any call that follows.
/// The same seed and the same calls give the same faults.
///
/// A test can also let the store fail over to a server that has missed the last writes, or whose
/// clock differs. Only clients of this wrapper see that, so share it in an `Arc`.
///
/// ```
/// use std::time::Duration;
/// use quorate_cells::{CellStore, Faults, FaultyCells, MemoryCells, Swap, Swapped};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), quorate_cells::CellError> {
/// let cells = FaultyCells::new(MemoryCells::new(), Faults::NONE, 42).with_history(100);
/// let swapped = cells.swap(&Swap::new("greeting", None, "hello")).await?;
/// assert!(matches!(swapped, Swapped::Done { .. }));
///
/// cells.lose_last_writes(1).await;
/// cells.move_clock_back(Duration::from_secs(60));
/// assert_eq!(cells.load(b"greeting").await?.entry, None);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct FaultyCells<S> {
    inner: S,
    faults: Faults,
    state: Mutex<State>,
    /// Locked during each call of `inner`, so that it has the writes in their order.
    history: Option<AssertUnwindSafe<tokio::sync::Mutex<History>>>,
}

#[derive(Debug)]
struct State {
    random: SplitMix64,
    /// Writes that were sent and have not arrived.
    late: VecDeque<Swap>,
    /// By how many nanoseconds the clock is ahead of the wrapped store's.
    clock_offset: i128,
}

/// How often each fault happens, in one of a thousand calls.
///
/// Start with [`NONE`](Self::NONE) or [`COMMON`](Self::COMMON), and assign the fields that differ:
///
/// ```
/// let mut faults = quorate_cells::Faults::NONE;
/// faults.refused_per_mille = 300;
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Faults {
    /// The call fails with [`CellError::NotDone`].
    pub refused_per_mille: u32,
    /// The call is done, and its answer is lost: [`CellError::Unknown`].
    pub lost_answer_per_mille: u32,
    /// The write arrives before a later call, and its sender gets [`CellError::Unknown`] at once.
    pub late_per_mille: u32,
    /// Every call takes a random time up to this. Zero never sleeps.
    pub longest_delay: Duration,
}

impl Faults {
    /// None at all.
    pub const NONE: Self = Self {
        refused_per_mille: 0,
        lost_answer_per_mille: 0,
        late_per_mille: 0,
        longest_delay: Duration::ZERO,
    };
    /// Every kind, often enough that a hundred calls see most of them.
    pub const COMMON: Self = Self {
        refused_per_mille: 50,
        lost_answer_per_mille: 100,
        late_per_mille: 50,
        longest_delay: Duration::from_millis(20),
    };
}

/// What happens to one call.
enum Fate {
    Answered,
    Refused,
    AnswerLost,
    Late,
}

impl<S: CellStore> FaultyCells<S> {
    /// Wraps `inner`.
    pub fn new(inner: S, faults: Faults, seed: u64) -> Self {
        Self {
            inner,
            faults,
            state: Mutex::new(State {
                random: SplitMix64::new(seed),
                late: VecDeque::new(),
                clock_offset: 0,
            }),
            history: None,
        }
    }

    /// Remembers the last `writes` writes, so that they can be [lost](Self::lose_last_writes). The
    /// wrapped store then gets one call at a time, and a load before each write.
    #[must_use]
    pub fn with_history(self, writes: usize) -> Self {
        let history = Some(AssertUnwindSafe(History::new(writes).into()));
        Self { history, ..self }
    }

    /// Takes the last `writes` writes back, of all cells. Their cells have their earlier values and
    /// versions again. Returns the number of lost writes, which is smaller if the history has
    /// fewer.
    ///
    /// # Panics
    ///
    /// Panics without [`with_history`](Self::with_history).
    pub async fn lose_last_writes(&self, writes: usize) -> usize {
        let history = self.history.as_ref();
        let history =
            history.expect("cannot lose writes without a history; call `with_history` first");
        history.lock().await.lose(writes)
    }

    /// Makes the time in all later answers later by `by`. Cells expire as before.
    pub fn move_clock_forward(&self, by: Duration) {
        lock(&self.state).clock_offset += by.as_nanos().cast_signed();
    }

    /// Makes the time in all later answers earlier by `by`. Cells expire as before.
    pub fn move_clock_back(&self, by: Duration) {
        lock(&self.state).clock_offset -= by.as_nanos().cast_signed();
    }

    /// The wrapped store, which answers without faults, and still has the writes that were lost.
    pub fn inner(&self) -> &S {
        &self.inner
    }

    async fn load_now(&self, key: &[u8]) -> Result<Seen, CellError> {
        let mut seen = match &self.history {
            Some(history) => history.lock().await.show(key, self.inner.load(key).await?),
            None => self.inner.load(key).await?,
        };
        self.move_time(&mut seen.time);
        Ok(seen)
    }

    async fn swap_with_faults(&self, swap: &Swap, waits: bool) -> Result<Swapped, CellError> {
        match self.fate().await {
            Fate::Answered => return self.swap_now(swap, waits).await,
            Fate::Refused => return Err(CellError::NotDone("the connection was refused".into())),
            Fate::AnswerLost => drop(self.swap_now(swap, waits).await?),
            Fate::Late => lock(&self.state).late.push_back(swap.clone()),
        }
        Err(CellError::Unknown("the answer was lost".into()))
    }

    async fn swap_now(&self, swap: &Swap, waits: bool) -> Result<Swapped, CellError> {
        let mut swapped = match &self.history {
            Some(history) => history.lock().await.swap(&self.inner, swap).await?,
            None if waits => self.inner.swap(swap).await?,
            None => self.inner.swap_unless_locked(swap).await?,
        };
        if let Swapped::Done { time, .. } | Swapped::Conflict(Some(Seen { time, .. })) =
            &mut swapped
        {
            self.move_time(time);
        }
        Ok(swapped)
    }

    fn move_time(&self, time: &mut Option<WallTime>) {
        if let Some(time) = time {
            let moved = i128::from(time.as_nanos()) + lock(&self.state).clock_offset;
            *time = WallTime::from_nanos(moved.clamp(0, u64::MAX.into()) as u64);
        }
    }

    /// Draws what happens to a call, after late writes have arrived.
    async fn fate(&self) -> Fate {
        let (fate, delay, arriving) = {
            let mut state = lock(&self.state);
            let drawn = state.random.below(1_000) as u32;
            let delay = Duration::from_nanos(state.random.below(nanos(self.faults.longest_delay)));
            // Half of the writes that are on their way arrive now, so that some are overtaken by
            // several calls.
            let arriving = if state.random.one_in(2) {
                state.late.pop_front()
            } else {
                None
            };
            let refused = self.faults.refused_per_mille;
            let lost = refused + self.faults.lost_answer_per_mille;
            let fate = match drawn {
                _ if drawn < refused => Fate::Refused,
                _ if drawn < lost => Fate::AnswerLost,
                _ if drawn < lost + self.faults.late_per_mille => Fate::Late,
                _ => Fate::Answered,
            };
            (fate, delay, arriving)
        };
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if let Some(late) = arriving {
            // Nobody waits for its answer.
            let _ = self.swap_now(&late, false).await;
        }
        fate
    }
}

impl<S: CellStore> CellStore for FaultyCells<S> {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async {
            match self.fate().await {
                Fate::Answered => self.load_now(key).await,
                Fate::Refused => Err(CellError::NotDone("the connection was refused".into())),
                Fate::AnswerLost | Fate::Late => {
                    Err(CellError::Unknown("the answer was lost".into()))
                }
            }
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_with_faults(swap, true))
    }

    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_with_faults(swap, false))
    }
}

impl<S: ListCells> ListCells for FaultyCells<S> {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(async move {
            let Fate::Answered = self.fate().await else {
                return Err(CellError::Unknown("the answer was lost".into()));
            };
            let mut page = self.inner.list(prefix, cursor).await?;
            // The wrapped store still has the writes that were lost. A load shows what remains.
            if self.history.is_some() {
                page.cells.iter_mut().for_each(|(_, value)| *value = None);
            }
            Ok(page)
        })
    }
}
