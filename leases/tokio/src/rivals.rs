//! Keeps a process that takes a lease again and again from starving other processes.
//!
//! Waiters only poll, so they hardly ever find the lease free between two grants of a loop. A
//! waiter that has been overtaken for a while therefore writes the cell `lease-wanted/NAME`. A
//! process that keeps taking the lease reads that cell now and then, and pauses if it names one of
//! its own grants. The waiter cannot use the cell of the lease, because its write would lose each
//! race.
//!
//! Safety never depends on this cell. Its calls run in tasks of their own, so they delay no grant.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_cells::CellError;
use quorate_cells::driver::{Decision, Driver, Machine, Time, deadline_after};
use quorate_leases::FencingToken;
use tokio::time::Instant;

use crate::Leases;
use crate::lines::Lines;

/// A waiter writes the cell, and a holder reads it, at most once in this many poll times.
const POLLS: u32 = 4;

/// The interval between two reads of the cell is this many times the duration of a read, up to one
/// time to live. So reads take about 5 % of the time, even if the store has only one connection.
const READ_SHARE: u32 = 20;

/// The number of names in one generation of [`Recent`].
const GENERATION: usize = 1_024;

const VERSION: u8 = 1;

/// The value of the cell.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Wanted {
    /// The grant by which the waiter was refused.
    token: FencingToken,
    /// How long the lease must be free for the waiter to get it.
    pause: Duration,
}

/// How other processes have held a lease for which this process keeps waiting. It outlasts a
/// request, because a caller with a timeout makes one after the other.
struct Overtaken {
    /// The grant that was seen first, or was named last in the cell.
    token: FencingToken,
    since: Instant,
    refused_at: Instant,
}

/// The grants of one name that this process has taken with gaps too short for a waiter.
struct Run {
    /// The first grant since the last pause.
    first: FencingToken,
    /// The latest release, or the end of the pause after it.
    free_from: Instant,
    next_read: Instant,
    /// The pause to make after the next release.
    owed: Option<Duration>,
}

/// A value for each of the names that were used last. With two generations, memory is bounded, and
/// the name of a loop outlasts any number of names that are used once.
struct Recent<T> {
    newer: BTreeMap<Arc<str>, T>,
    older: BTreeMap<Arc<str>, T>,
}

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self {
            newer: BTreeMap::new(),
            older: BTreeMap::new(),
        }
    }
}

impl<T> Recent<T> {
    fn get(&mut self, name: &str) -> Option<&mut T> {
        let newer = self.newer.get_mut(name);
        newer.or_else(|| self.older.get_mut(name))
    }

    fn take(&mut self, name: &str) -> Option<T> {
        self.newer.remove(name).or_else(|| self.older.remove(name))
    }

    fn put(&mut self, name: &Arc<str>, value: T) {
        if self.newer.len() >= GENERATION {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(Arc::clone(name), value);
    }
}

/// Where this process keeps others waiting, and where it is kept waiting.
#[derive(Default)]
pub(crate) struct Rivalry {
    runs: Recent<Run>,
    overtaken: Recent<Overtaken>,
}

impl Rivalry {
    /// Notes that a call from `asked_at` has found the grant of another process. Returns the value
    /// to write, if one is due. Nobody writes while one grant lasts.
    pub(crate) fn handle_held(
        &mut self,
        name: &Arc<str>,
        token: FencingToken,
        asked_at: Instant,
        poll: Duration,
    ) -> Option<Wanted> {
        let now = Instant::now();
        let earlier = self.overtaken.take(name);
        let earlier = earlier.filter(|it| asked_at < it.refused_at + poll * POLLS);
        let is_due = |it: &Overtaken| it.token != token && now >= it.since + poll * POLLS;
        // The waiter may just miss the release with a load, sleep, load again, and write.
        let pause = poll * 2 + (now - asked_at) * 3;
        let wanted = (earlier.as_ref().is_some_and(is_due)).then_some(Wanted { token, pause });
        let kept = earlier.filter(|_| wanted.is_none());
        let (token, since) = kept.map_or((token, now), |it| (it.token, it.since));
        let overtaken = Overtaken {
            token,
            since,
            refused_at: now,
        };
        self.overtaken.put(name, overtaken);
        wanted
    }

    /// Before this time, no waiting request of this process may ask for the lease.
    pub(crate) fn paused_until(&mut self, name: &str) -> Option<Instant> {
        Some(self.runs.get(name)?.free_from)
    }

    pub(crate) fn handle_granted(
        &mut self,
        name: &Arc<str>,
        token: FencingToken,
        asked_at: Instant,
        poll: Duration,
    ) {
        self.overtaken.take(name);
        let earlier = self.runs.take(name);
        let continued = earlier.filter(|run| asked_at < run.free_from + poll * 2);
        let run = continued.unwrap_or(Run {
            first: token,
            free_from: asked_at,
            next_read: asked_at + poll * POLLS,
            owed: None,
        });
        self.runs.put(name, run);
    }

    /// Returns whether a pause begins.
    pub(crate) fn handle_released(&mut self, name: &str, token: FencingToken) -> bool {
        let Some(run) = self.runs.get(name) else {
            return false;
        };
        let pause = run.owed.take();
        // `try_acquire` can take the lease during a pause, which goes on.
        run.free_from = (run.free_from).max(Instant::now() + pause.unwrap_or_default());
        if pause.is_some() {
            run.first = FencingToken(token.0.saturating_add(1));
        }
        pause.is_some()
    }
}

/// The cell `lease-wanted/NAME`, for one request.
#[derive(Clone)]
pub(crate) struct WantedCell {
    driver: Driver,
    lines: Lines,
    name: Arc<str>,
    poll: Duration,
    ttl: Duration,
    keep: Duration,
}

impl WantedCell {
    pub(crate) fn new(leases: &Leases, name: Arc<str>) -> Self {
        Self {
            driver: leases.driver.failing_fast(),
            lines: leases.lines.clone(),
            name,
            poll: leases.poll(),
            ttl: leases.ttl,
            keep: leases.keep_unused(),
        }
    }

    /// Asks the holder for a pause, in the background.
    pub(crate) fn write(&self, wanted: Wanted) {
        let this = self.clone();
        tokio::spawn(async move {
            let replace = |stored: &mut Stored, _| {
                stored.wanted = Some(wanted);
                Ok(Decision::Write(()))
            };
            let cell = this.machine();
            let written = this.driver.change(&cell, None, this.deadline(), replace);
            if let Err(error) = written.await
                && error.is_permanent()
            {
                tracing::warn!(
                    lease = %this.name,
                    %error,
                    "cannot ask the process that keeps taking this lease for a pause. Allow the \
                     cells in `lease-wanted/`"
                );
            }
        });
    }

    /// Looks in the background whether a rival wants the lease, if that is due. `token` is the
    /// grant that is being released.
    pub(crate) fn read_if_due(&self, token: FencingToken) {
        let began = Instant::now();
        let is_due = self.lines.rivalry(|rivalry| {
            let run = rivalry.runs.get(&self.name);
            let run = run.filter(|run| run.first < token && run.next_read <= began);
            // The read sets the real time when it ends.
            run.map(|run| run.next_read = began + self.ttl).is_some()
        });
        if !is_due {
            return;
        }
        let this = self.clone();
        tokio::spawn(async move {
            let cell = this.machine();
            let found = this.driver.look(&cell, this.deadline()).await;
            let wanted = found.ok().and_then(|(stored, _)| stored.wanted);
            let interval = (began.elapsed() * READ_SHARE).min(this.ttl);
            this.lines.rivalry(|rivalry| {
                let Some(run) = rivalry.runs.get(&this.name) else {
                    return;
                };
                run.next_read = began + interval.max(this.poll * POLLS);
                // A waiter that polls rarely delays this process no more than a dead holder would.
                let wanted = wanted.filter(|it| (run.first..=token).contains(&it.token));
                run.owed = wanted.map(|it| it.pause.min(this.ttl).max(this.poll * 2));
            });
        });
    }

    fn deadline(&self) -> Instant {
        deadline_after(self.ttl / 3)
    }

    fn machine(&self) -> Format {
        Format {
            key: format!("lease-wanted/{}", self.name).into(),
            keep: self.keep,
        }
    }
}

/// The crate's docs have the format.
struct Format {
    key: Bytes,
    keep: Duration,
}

struct Stored {
    /// `None` if the cell is missing or has another format.
    wanted: Option<Wanted>,
    keep: Duration,
}

impl Machine for Format {
    type State = Stored;
    type Error = CellError;

    fn key(&self) -> &Bytes {
        &self.key
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<Stored, CellError> {
        let decode = |value: &Bytes| {
            let mut rest = value.strip_prefix(&[VERSION])?;
            Some(Wanted {
                token: FencingToken(rest.try_get_u64_le().ok()?),
                pause: Duration::from_micros(rest.try_get_u64_le().ok()?),
            })
        };
        Ok(Stored {
            wanted: value.and_then(decode),
            keep: self.keep,
        })
    }

    fn snapshot(stored: &Stored) -> Bytes {
        let mut value = vec![VERSION];
        if let Some(Wanted { token, pause }) = stored.wanted {
            value.put_u64_le(token.0);
            value.put_u64_le(pause.as_micros() as u64);
        }
        value.into()
    }

    fn now(_: &Stored) -> quorate_clocks::Instant {
        quorate_clocks::Instant::ORIGIN
    }

    fn keep(stored: &Stored, time: Time) -> Option<Duration> {
        time.store.map(|_| stored.keep)
    }

    fn skip_tokens_to(_: &mut Stored, _: u64) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_stays() {
        let fixture = Bytes::from_static(include_bytes!("tests/cells/wanted.bin"));
        let format = Format {
            key: Bytes::new(),
            keep: Duration::ZERO,
        };
        let stored = format.restore(Some(&fixture)).unwrap();
        let expected = Wanted {
            token: FencingToken(1_800_000_000_000_001),
            pause: Duration::from_millis(2_006),
        };
        assert_eq!(stored.wanted, Some(expected));
        assert_eq!(Format::snapshot(&stored), fixture);
        for length in 0..fixture.len() {
            let cut = format.restore(Some(&fixture.slice(..length))).unwrap();
            assert_eq!(cut.wanted, None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn names_that_are_used_once_are_forgotten_and_a_loop_is_not() {
        let mut rivalry = Rivalry::default();
        let poll = Duration::from_secs(1);
        for token in (1..10_000).map(FencingToken) {
            for name in ["loop".into(), token.to_string().into()] {
                rivalry.handle_granted(&name, token, Instant::now(), poll);
            }
        }
        let runs = &mut rivalry.runs;
        assert!(runs.newer.len() + runs.older.len() <= 2 * GENERATION);
        assert_eq!(runs.get("loop").unwrap().first, FencingToken(1));
    }
}
