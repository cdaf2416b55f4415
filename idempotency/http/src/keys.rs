//! Runs a [`KeyStore`] whose state is in a cell. Each key has a cell of its own.
//!
//! The store decides everything about a key. This file brings its state and the time, and writes what it decided.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::{CellClock, CellError, CellStore, Seen, Swap, Swapped, Version, settle};
use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_idempotency::{
    AttemptToken, Claim, ClaimError, Key, KeyStore, Limits, Policy, Request, RestoreError,
};
use thiserror::Error;
use tokio::time::{self, timeout_at};

/// How long a client waits for the store.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);
/// Longer times are cut to this one, because an instant that is much later cannot be represented.
const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// The delay between two tries to read a cell.
const LOAD_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// Cells are kept longer than needed by this time, since the clocks of a store's servers differ.
const CLOCKS_DIFFER: Duration = Duration::from_secs(5 * 60);
/// A cell has one key, and [`Room`](crate::body::Room) limits its answer.
const LIMITS: Limits = Limits {
    keys: 1,
    keys_per_scope: 1,
    key_bytes: u64::MAX,
    response_bytes: u64::MAX,
    all_response_bytes: u64::MAX,
    response_bytes_per_scope: u64::MAX,
    scopes: 1,
    tombstones: 0,
    tombstones_per_scope: 0,
    lease: Duration::MAX,
};

/// The cells of all keys.
#[derive(Clone)]
pub(crate) struct Keys {
    pub(crate) policy: Policy,
    store: Arc<dyn CellStore>,
    clock: Arc<Clock>,
}

struct Clock {
    cells: Mutex<CellClock>,
    /// Whether the store has answered. Before that nobody knows which time it shows.
    has_answered: AtomicBool,
    started: time::Instant,
}

/// The state of a key, and the version of its cell.
#[derive(Clone)]
pub(crate) struct Known {
    version: Option<Version>,
    /// In a box, because futures move it often.
    machine: Box<KeyStore>,
}

/// What to do after a call of the machine.
pub(crate) enum Decision<T> {
    /// Write the new state, then return this.
    Write(T),
    /// Return this at once.
    Keep(T),
}

/// Why the state of a key could not be read or written.
#[derive(Debug, Error)]
pub(crate) enum KeysError {
    #[error(transparent)]
    Cell(#[from] CellError),
    #[error("cannot read the state of the key: {0}")]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Claim(#[from] ClaimError),
}

impl Keys {
    pub(crate) fn new(store: Arc<dyn CellStore>, policy: Policy) -> Self {
        let clock = Clock {
            cells: Mutex::default(),
            has_answered: AtomicBool::new(false),
            started: time::Instant::now(),
        };
        Self {
            policy,
            store,
            clock: Arc::new(clock),
        }
    }

    /// Lets `decide` call the machine of a key, and writes the new state. If another write comes first, `decide` is called
    /// again with the state that it left.
    ///
    /// Without a `known` state, this first tries to create the cell, which saves a read for new keys.
    pub(crate) async fn change<T>(
        &self,
        key: &Key,
        known: Option<Known>,
        within: Duration,
        mut decide: impl FnMut(&mut KeyStore, Instant) -> Result<Decision<T>, ClaimError>,
    ) -> Result<(T, Known), KeysError> {
        let deadline = deadline_after(within);
        let cell = cell_of(key);
        let mut known = match known {
            Some(known) => known,
            None if self.clock.has_answered.load(Ordering::Relaxed) => self.absent(&cell)?,
            None => self.load(&cell, deadline).await?,
        };
        loop {
            let answer = match decide(&mut known.machine, self.clock.now(&cell))? {
                Decision::Keep(answer) => return Ok((answer, known)),
                Decision::Write(answer) => answer,
            };
            let swap = known.swap(&cell);
            let sent = self.clock.own();
            let left = deadline.saturating_duration_since(time::Instant::now());
            match settle(&*self.store, &swap, left).await? {
                Swapped::Done { version, time } => {
                    self.clock.answered(time, sent);
                    self.clock.observe(&cell, version, &known.machine);
                    known.version = Some(version);
                    return Ok((answer, known));
                }
                Swapped::Conflict(Some(seen)) => known = self.open(&cell, seen, sent)?,
                Swapped::Conflict(None) => known = self.load(&cell, deadline).await?,
            }
        }
    }

    /// What a claim of this request would return. Claims and writes nothing.
    pub(crate) async fn look(&self, request: Request<'_>) -> Result<Claim, KeysError> {
        let cell = cell_of(request.key());
        let mut known = self.load(&cell, time::Instant::now() + PATIENCE).await?;
        Ok(known.machine.claim(self.clock.now(&cell), request)?)
    }

    /// The next write of a `known` key, for a transaction of the caller. `call` changes the machine.
    pub(crate) fn prepare<T>(
        &self,
        key: &Key,
        known: &Known,
        call: impl FnOnce(&mut KeyStore, Instant) -> T,
    ) -> (T, Swap) {
        let cell = cell_of(key);
        let mut known = known.clone();
        let answer = call(&mut known.machine, self.clock.now(&cell));
        (answer, known.swap(&cell))
    }

    async fn load(&self, cell: &Bytes, deadline: time::Instant) -> Result<Known, KeysError> {
        loop {
            let sent = self.clock.own();
            let error = match timeout_at(deadline, self.store.load(cell)).await {
                Ok(Ok(seen)) => return self.open(cell, seen, sent),
                Ok(Err(error)) => error,
                Err(elapsed) => CellError::Unknown(elapsed.into()),
            };
            if time::Instant::now() + LOAD_AGAIN_AFTER >= deadline {
                return Err(error.into());
            }
            time::sleep(LOAD_AGAIN_AFTER).await;
        }
    }

    fn open(&self, cell: &Bytes, seen: Seen, sent: Instant) -> Result<Known, KeysError> {
        self.clock.answered(seen.time, sent);
        let Some(entry) = seen.entry else {
            return self.absent(cell);
        };
        let machine = KeyStore::restore_with(&entry.value, LIMITS, self.policy)?;
        self.clock.observe(cell, entry.version, &machine);
        Ok(Known {
            version: Some(entry.version),
            machine: Box::new(machine),
        })
    }

    /// The state of a key without a cell. The cell may have existed before, so the tokens go on with the time.
    fn absent(&self, cell: &Bytes) -> Result<Known, KeysError> {
        let micros = self.clock.now(cell).as_nanos() / 1_000;
        let mut machine = KeyStore::with_tokens_after(LIMITS, AttemptToken(micros));
        machine
            .set_policy(self.policy)
            .map_err(RestoreError::from)?;
        Ok(Known {
            version: None,
            machine: Box::new(machine),
        })
    }
}

impl Known {
    fn swap(&self, cell: &Bytes) -> Swap {
        let machine = &self.machine;
        let swap = Swap::new(
            cell.clone(),
            self.version,
            machine.snapshot_without_settings(),
        );
        match machine.keep_until() {
            Instant::MAX => swap,
            until => swap.keep_for(until.since(machine.now()) + CLOCKS_DIFFER),
        }
    }
}

impl Clock {
    /// The time since this process started, for [`CellClock`].
    fn own(&self) -> Instant {
        Instant::ORIGIN + self.started.elapsed()
    }

    fn cells(&self) -> MutexGuard<'_, CellClock> {
        self.cells.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self, cell: &Bytes) -> Instant {
        self.cells().now(cell, self.own(), SystemClock::wall())
    }

    fn answered(&self, time: Option<WallTime>, sent: Instant) {
        self.cells().answered(time, sent, self.own());
        self.has_answered.store(true, Ordering::Relaxed);
    }

    fn observe(&self, cell: &Bytes, version: Version, machine: &KeyStore) {
        let own = self.own();
        self.cells().observe(cell, version, machine.now(), own);
    }
}

pub(crate) fn deadline_after(within: Duration) -> time::Instant {
    time::Instant::now() + within.min(YEAR)
}

/// The name of a key's cell. The length keeps scope `a/b` with name `c` apart from scope `a` with name `b/c`.
fn cell_of(key: &Key) -> Bytes {
    let (scope, name) = (key.scope(), key.name());
    format!("idempotency/{}/{scope}/{name}", scope.len()).into()
}
