//! Runs a state machine whose state is in a cell: loads the state, tells the time, and writes what
//! the machine decided.
//!
//! Leases and idempotency keys are built on this. It is shared by Quorate's crates, and is no part
//! of their public API.
//!
//! A store can go back to an earlier state, and the counter of a machine's tokens goes back with
//! it. So before each command, the counter skips to the time in microseconds since 1970: the
//! store's time, or else the wall clock of this process. No machine issues a token each
//! microsecond, so the clock is past the tokens that were lost.

mod own_clock;
mod scan;
mod sweeps;
#[cfg(feature = "metrics")]
mod timed;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::internal::lock;
use quorate_clocks::{Instant, WallTime};
use tokio::time;

use crate::settle::retry;
use crate::{CellClock, CellError, CellStore, Entry, Seen, Swap, Swapped, Version, rows};

pub use crate::error::{Forgetful, copy_error};
pub use crate::settle::deadline_after;
pub use own_clock::OwnClock;
pub use scan::Scan;
pub use sweeps::{Sweep, Sweeps, delete_in_batches};

/// The time to live of a lease unless its user sets one. A fence assumes it if it sees no lease.
pub const DEFAULT_TTL: Duration = Duration::from_secs(10);

/// A state machine in one cell. `Self` has what the cell does not contain, such as the key and the
/// settings.
pub trait Machine {
    /// The machine itself.
    type State;
    /// Why a change failed.
    type Error: From<CellError>;

    /// Whether transactions of the user write this cell, and can keep it locked.
    const IN_TRANSACTIONS: bool = false;

    /// The key of the cell.
    fn key(&self) -> &Bytes;

    /// Reads the value of the cell. `None` stands for a cell that does not exist.
    fn restore(&self, value: Option<&Bytes>) -> Result<Self::State, Self::Error>;

    /// The value of the cell.
    fn snapshot(state: &Self::State) -> Bytes;

    /// The instant of the latest command.
    fn now(state: &Self::State) -> Instant;

    /// How long the store must keep the cell. `None` keeps it forever.
    fn keep(state: &Self::State, time: Time) -> Option<Duration>;

    /// Makes the next token at least `next`.
    fn skip_tokens_to(state: &mut Self::State, next: u64);
}

/// The content of a cell, as a process last saw or wrote it. The default is a cell that does not
/// exist.
#[derive(Clone, Debug, Default)]
pub struct Known(Option<Entry>);

/// The time for one command of a machine.
#[derive(Clone, Copy, Debug)]
pub struct Time {
    /// The instant to pass to the machine.
    pub now: Instant,
    /// The earliest time that the store's clock can show, if it has one. It is behind `now` after
    /// that clock went back.
    pub store: Option<Instant>,
    /// The wall clock of this process. It may be wrong, so it must never end a lease.
    pub wall: Instant,
    /// By how much the store's clock may be ahead of `store`.
    uncertainty: Duration,
}

/// What to do after a command.
#[derive(Debug)]
pub enum Decision<T> {
    /// Write the new state, then return this.
    Write(T),
    /// Discard the new state, and return this at once.
    Keep(T),
}

/// The result of [`Driver::change`].
#[derive(Debug)]
pub struct Changed<T> {
    /// What the command returned.
    pub answer: T,
    /// The content of the cell afterwards.
    pub known: Known,
    /// How far the store's clock may have advanced between the instant of the command and the
    /// write.
    pub spent: Duration,
}

/// A store, and what this process knows about its time. Clones share both.
#[derive(Clone)]
pub struct Driver {
    shared: Arc<Shared>,
    fails_fast: bool,
    retries: bool,
}

struct Shared {
    store: Arc<dyn CellStore>,
    own: OwnClock,
    /// `None` until the store has answered. Before that, nobody knows whether it has a clock.
    times: Mutex<Option<CellClock>>,
}

impl Known {
    /// `None` if the cell does not exist.
    pub fn version(&self) -> Option<Version> {
        self.0.as_ref().map(|entry| entry.version)
    }
}

impl Driver {
    /// A driver that has not called `store` yet.
    pub fn new(store: Arc<dyn CellStore>, own: OwnClock) -> Self {
        #[cfg(feature = "metrics")]
        let store = Arc::new(timed::Timed(store));
        let times = Mutex::default();
        Self {
            shared: Arc::new(Shared { store, own, times }),
            fails_fast: false,
            retries: true,
        }
    }

    /// A clone whose calls end at once if an error [is permanent](CellError::is_permanent), or if
    /// the cell to replace [is locked](CellError::is_locked).
    ///
    /// Use it until work has begun. Renewals, releases and records retry until their deadline,
    /// because somebody may repair the store in time.
    #[must_use]
    pub fn failing_fast(&self) -> Self {
        Self {
            fails_fast: true,
            ..self.clone()
        }
    }

    /// A clone whose calls end at the first error of the store.
    #[must_use]
    pub fn without_retries(&self) -> Self {
        Self {
            retries: false,
            ..self.clone()
        }
    }

    /// The clocks of this process.
    pub fn own_clock(&self) -> &OwnClock {
        &self.shared.own
    }

    /// Lets `decide` call the machine, and writes the new state. If another write comes first,
    /// `decide` is called again with the state that this write left.
    ///
    /// Starts from `known`, which saves a load while it is current. If the future is dropped, the
    /// write may still be done.
    ///
    /// # Errors
    ///
    /// Fails if the store has not answered by `deadline`, if the cell cannot be read, or if
    /// `decide` fails.
    pub async fn change<M: Machine, T>(
        &self,
        machine: &M,
        known: Option<Known>,
        deadline: time::Instant,
        mut decide: impl FnMut(&mut M::State, Time) -> Result<Decision<T>, M::Error>,
    ) -> Result<Changed<T>, M::Error> {
        let key = machine.key();
        // Until the store has answered once, its time is unknown. So the first call always loads.
        let mut known = match known {
            Some(known) if self.times().is_some() => known,
            _ => self.load(key, deadline).await?,
        };
        loop {
            // Invariant: a decision is written only over the version from which it was computed. So
            // the written commands form one sequence, although no client holds a lock. A `Keep` is
            // not checked against the store, and is as old as `known`.
            //
            // The block keeps the state, which is large, out of the future.
            let (answer, swap, time, machine_time) = {
                let (mut state, time) = self.open(machine, &known)?;
                match decide(&mut state, time)? {
                    Decision::Keep(answer) => {
                        let spent = Duration::ZERO;
                        return Ok(Changed {
                            answer,
                            known,
                            spent,
                        });
                    }
                    Decision::Write(answer) => {
                        let swap = swap_of(machine, &known, &state, time);
                        (answer, swap, time, M::now(&state))
                    }
                }
            };
            let sent = self.shared.own.now();
            // `settle` repeats the same write after a lost answer. Deciding again at that point
            // could apply the command twice.
            known = match self.settle::<M>(&swap, deadline).await? {
                Swapped::Done {
                    version,
                    time: done,
                } => {
                    self.answered(done, sent);
                    self.observe(key, version, machine_time);
                    let value = swap.value;
                    return Ok(Changed {
                        answer,
                        known: Known(Some(Entry { version, value })),
                        // Deadlines count from `time.now`, so this part of them is already used up.
                        spent: done.map_or(time.uncertainty, |done| instant(done).since(time.now)),
                    });
                }
                // Another write came first, or this one was done and then overwritten. In the
                // second case `decide` finds its own effect in the new state, and must tolerate
                // that.
                Swapped::Conflict(Some(seen)) => self.learn(seen, sent),
                Swapped::Conflict(None) => self.load(key, deadline).await?,
            };
        }
    }

    /// Lets `call` change the `known` state, and returns the write for a transaction of the caller.
    ///
    /// # Errors
    ///
    /// Fails if the cell cannot be read.
    pub fn prepare<M: Machine, T>(
        &self,
        machine: &M,
        known: &Known,
        call: impl FnOnce(&mut M::State, Time) -> T,
    ) -> Result<(T, Swap), M::Error> {
        let (mut state, time) = self.open(machine, known)?;
        let answer = call(&mut state, time);
        Ok((answer, swap_of(machine, known, &state, time)))
    }

    /// Loads the state of the machine, and tells the time for it.
    ///
    /// # Errors
    ///
    /// Fails if the store has not answered by `deadline`, or if the cell cannot be read.
    pub async fn look<M: Machine>(
        &self,
        machine: &M,
        deadline: time::Instant,
    ) -> Result<(M::State, Time), M::Error> {
        let known = self.load(machine.key(), deadline).await?;
        self.open(machine, &known)
    }

    /// Loads a cell.
    ///
    /// # Errors
    ///
    /// Fails if the store has not answered by `deadline`.
    pub async fn load(&self, key: &[u8], deadline: time::Instant) -> Result<Known, CellError> {
        let sent = self.shared.own.now();
        let is_final = |error: &CellError| !self.retries || self.fails_fast && error.is_permanent();
        let load = || self.shared.store.load(key);
        let seen = retry(deadline, sent.as_nanos(), is_final, load).await?;
        Ok(self.learn(seen, sent))
    }

    /// Sends a write until its outcome is known, like [`crate::settle`].
    async fn settle<M: Machine>(
        &self,
        swap: &Swap,
        deadline: time::Instant,
    ) -> Result<Swapped, CellError> {
        // Transactions of the user only replace these cells. Other locks end by themselves.
        let is_stuck = |error: &CellError| error.is_locked() && swap.expected.is_some();
        let is_final = |error: &CellError| {
            !self.retries || self.fails_fast && (error.is_permanent() || is_stuck(error))
        };
        let store = &self.shared.store;
        let send = || async {
            if !M::IN_TRANSACTIONS {
                return store.swap(swap).await;
            }
            let locked = match store.swap_unless_locked(swap).await {
                Err(error) if error.is_locked() => error,
                answer => return answer,
            };
            // A load needs no lock. Versions never come back, so another version decides the write.
            match store.load(&swap.key).await {
                Ok(seen) if seen.entry.as_ref().map(|it| it.version) != swap.expected => {
                    Ok(rows::outcome(swap, seen))
                }
                _ => Err(locked),
            }
        };
        retry(deadline, swap.write.0 as u64, is_final, send).await
    }

    /// Restores the machine, ready for its next command.
    fn open<M: Machine>(&self, machine: &M, known: &Known) -> Result<(M::State, Time), M::Error> {
        let key = machine.key();
        let mut state = machine.restore(known.0.as_ref().map(|entry| &entry.value))?;
        let own = self.shared.own.now();
        let wall = self.shared.own.wall();
        // One lock for both calls: another task may observe another version of this cell, whose
        // time does not fit this state.
        let mut times = self.times();
        let times = times.get_or_insert_default();
        if let Some(version) = known.version() {
            times.observe(key, version, M::now(&state), own);
        }
        let time = Time {
            now: times.now(key, own, wall),
            store: times.store_time(own),
            wall: instant(wall),
            uncertainty: times.uncertainty(),
        };
        // Keeps tokens growing after the store has lost writes: see the module's documentation.
        let floor = time.store.unwrap_or(time.wall);
        M::skip_tokens_to(&mut state, floor.as_nanos() / 1_000);
        Ok((state, time))
    }

    fn learn(&self, seen: Seen, sent: Instant) -> Known {
        self.answered(seen.time, sent);
        Known(seen.entry)
    }

    fn answered(&self, time: Option<WallTime>, sent: Instant) {
        let received = self.shared.own.now();
        let mut times = self.times();
        times.get_or_insert_default().answered(time, sent, received);
    }

    fn observe(&self, key: &[u8], version: Version, machine_time: Instant) {
        let own = self.shared.own.now();
        let mut times = self.times();
        let times = times.get_or_insert_default();
        times.observe(key, version, machine_time, own);
    }

    fn times(&self) -> MutexGuard<'_, Option<CellClock>> {
        lock(&self.shared.times)
    }
}

fn swap_of<M: Machine>(machine: &M, known: &Known, state: &M::State, time: Time) -> Swap {
    Swap {
        keep: M::keep(state, time),
        ..Swap::new(machine.key().clone(), known.version(), M::snapshot(state))
    }
}

/// The instant for a machine that counts from 1970.
const fn instant(time: WallTime) -> Instant {
    Instant::from_nanos(time.as_nanos())
}
