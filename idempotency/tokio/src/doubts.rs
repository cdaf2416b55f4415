//! Lists and resolves the keys in doubt.
//!
//! On a store without a clock, a process must watch a cell for one lease before it knows that the
//! attempt has stopped. The wall clock only decides which cells are worth that wait.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::ListCells;
use quorate_cells::driver::{Decision, Machine as _, Scan, Time, deadline_after};
use quorate_clocks::Instant;
use quorate_idempotency::{AttemptToken, Claim, Class, Fingerprint, Key, KeyStore, Request};
use tokio::time::{self, sleep, sleep_until};

use crate::events::note;
use crate::heartbeat::Heartbeat;
use crate::keys::{KeyCell, Keys, PREFIX};
use crate::slot::is_slot;
use crate::{Once, OnceError, Remember};

/// A listing examines at most this many further keys before it returns to a suspect. That limits
/// its memory. The [`CellClock`](quorate_cells::CellClock) must still know the suspect then: it
/// keeps at least 32,768 cells, and each key and its heartbeat are examined twice.
const MAX_AHEAD: u64 = 5_000;

/// What a person has found out about a key in doubt.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Resolution {
    /// The work took effect. Retries get [`ResultLost`](crate::CallError::ResultLost), or `Ok` if
    /// their result is `()`.
    Done,
    /// The work had no effect. The key counts as new. The slot of a job runs again, if the next one
    /// is not due yet.
    NotDone,
}

/// A listing of the keys in doubt, from [`Once::in_doubt`].
pub struct Doubts<'a> {
    keys: Keys,
    scan: Scan<'a>,
    examined: u64,
    suspects: VecDeque<Suspect>,
}

/// A cell to examine again.
struct Suspect {
    cell: KeyCell,
    due: time::Instant,
    /// The value of [`Doubts::examined`] when the cell was found.
    found_at: u64,
}

enum Finding {
    InDoubt(Key, AttemptToken),
    /// The attempt has stopped if the wall clock is right. Watching the cell for one lease confirms
    /// it.
    Suspect,
    Clear,
}

impl Once {
    /// Lists the keys in doubt, also those of `quorate-idempotency-http`. `store` must be the store
    /// of [`new`](Self::new).
    ///
    /// An attempt that still renews its lease is not in doubt. The listing reads all keys, with one
    /// page in memory. It is no snapshot, the store chooses its order, and a key may appear twice.
    /// On a store without a clock, the listing waits for one [lease](crate::Policy::lease) for each
    /// 5,000 keys without an outcome, if some of them seem to have crashed.
    pub fn in_doubt<'a>(&self, store: &'a impl ListCells) -> Doubts<'a> {
        Doubts {
            keys: self.keys.clone(),
            scan: Scan::new(store, PREFIX.as_bytes()),
            examined: 0,
            suspects: VecDeque::new(),
        }
    }

    /// Ends the doubt about a key. `token` is the attempt that [`in_doubt`](Self::in_doubt) has
    /// listed. On a store that cannot list its cells, end a doubt with a
    /// [`repeatable`](Self::repeatable) call whose work checks what has happened.
    ///
    /// Afterwards that attempt cannot [commit its result](crate::Run::record_result_in).
    /// Nothing can stop its other effects, so make sure that it has ended before you choose
    /// [`Resolution::NotDone`]. If it does report later, and no retry has come first, its outcome
    /// replaces `NotDone`.
    ///
    /// On a store without a clock, this may wait for one [lease](crate::Policy::lease).
    ///
    /// # Errors
    ///
    /// - [`NotInDoubt`](OnceError::NotInDoubt): that attempt is not in doubt. If the store lost an
    ///   answer, this call may have resolved it.
    /// - [`Unreadable`](OnceError::Unreadable): this call has changed nothing.
    /// - [`Store`](OnceError::Store): the key may be resolved. List again to find out.
    pub async fn resolve(
        &self,
        key: &Key,
        token: AttemptToken,
        resolution: Resolution,
    ) -> Result<(), OnceError> {
        let mut keys = self.keys.clone();
        keys.policy = self.policy_of(key);
        keys.policy.transient = Remember::Resume;
        let cell = keys.cell(key);
        let mut finding = keys.examine(&cell).await?;
        if let Finding::Suspect = finding {
            sleep(keys.policy.lease).await;
            finding = keys.examine(&cell).await?;
        }
        if !matches!(finding, Finding::InDoubt(_, found) if found == token) {
            return Err(OnceError::NotInDoubt { token });
        }
        // The attempt may have reported since, or a retry may have taken over. So the write checks
        // the token again. It changes the version of the cell, which fails the transaction of the
        // attempt.
        let resolve = |machine: &mut KeyStore, Time { now, .. }| {
            let doubt = machine.in_doubt(now).pop();
            let Some((_, fingerprint, _)) = doubt.filter(|(.., latest)| *latest == token) else {
                return Err(OnceError::NotInDoubt { token });
            };
            if resolution == Resolution::NotDone {
                *machine = cell.restore(None)?;
                machine.skip_tokens_to(AttemptToken(token.0.saturating_add(1)));
                // Store the current time, from which observers of the new version count on.
                machine.expire(now);
                // For a job, a missing key proves nothing. An attempt without effect does.
                if is_slot(key)
                    && fingerprint == Fingerprint(0)
                    && let Claim::Run(own) = machine.claim(now, Request::new(key, fingerprint))?
                {
                    let ended = machine.complete(now, key, own.token, Class::Transient, "".into());
                    debug_assert!(ended.is_ok(), "the attempt has just begun");
                }
                return Ok(Decision::Write(()));
            }
            // A doubt without an end shows the key of a call, also in a scope of the HTTP layer.
            if machine.keep_until() == Instant::MAX {
                let set = machine.set_policy(self.retention.of_calls(self.is_repeatable));
                debug_assert!(set.is_ok(), "`Once::policy` has checked it");
            }
            if let Claim::TakeOver(own) = machine.claim(now, Request::new(key, fingerprint))?
                && (machine.complete(now, key, own.token(), Class::Success, Bytes::new())).is_ok()
                && machine.acknowledge(now, key, fingerprint).is_ok()
            {
                return Ok(Decision::Write(()));
            }
            Err(OnceError::NotInDoubt { token })
        };
        let deadline = deadline_after(keys.policy.lease);
        let driver = keys.driver.failing_fast();
        driver.change(&cell, None, deadline, resolve).await?;
        note!(
            info,
            "resolved",
            key,
            token = token.0,
            ?resolution,
            "a request in doubt is resolved"
        );
        Ok(())
    }
}

impl Doubts<'_> {
    /// The next key in doubt with its latest attempt, or `None` at the end. Cancelling this call
    /// skips no key.
    ///
    /// # Errors
    ///
    /// After [`Store`](OnceError::Store), the next call tries the same cell again. After
    /// [`Unreadable`](OnceError::Unreadable), it goes on with the next cell.
    pub async fn next(&mut self) -> Result<Option<(Key, AttemptToken)>, OnceError> {
        loop {
            let is_far_ahead = |oldest: &Suspect| self.examined - oldest.found_at >= MAX_AHEAD;
            let listed = if self.suspects.front().is_some_and(is_far_ahead) {
                None
            } else {
                self.scan.current().await?
            };
            let finding = if let Some((name, value)) = listed {
                self.examine_listed(name, &value).await
            } else if let Some(oldest) = self.suspects.front() {
                sleep_until(oldest.due).await;
                let finding = self.keys.examine(&oldest.cell).await;
                if !matches!(finding, Err(OnceError::Store(_))) {
                    self.suspects.pop_front();
                }
                finding
            } else {
                return Ok(None);
            };
            if let Finding::InDoubt(key, token) = finding? {
                return Ok(Some((key, token)));
            }
        }
    }

    /// Examines the cell at the position of the scan, and advances unless the store fails.
    async fn examine_listed(&mut self, name: Bytes, value: &Bytes) -> Result<Finding, OnceError> {
        let cell = self.keys.cell_named(name);
        let lacks_outcome = (cell.restore(Some(value)))
            .map(|listed| listed.running() > 0 || !listed.in_doubt(listed.now()).is_empty());
        let finding = match lacks_outcome {
            Ok(true) => {
                self.examined += 1;
                self.keys.examine(&cell).await
            }
            Ok(false) => Ok(Finding::Clear),
            Err(error) => Err(error),
        };
        match finding {
            Err(OnceError::Store(_)) => return finding,
            Ok(Finding::Suspect) => self.suspects.push_back(Suspect {
                cell,
                due: deadline_after(self.keys.policy.lease),
                found_at: self.examined,
            }),
            _ => {}
        }
        self.scan.advance();
        finding
    }
}

impl Keys {
    /// Judges a key as a retry would.
    async fn examine(&self, cell: &KeyCell) -> Result<Finding, OnceError> {
        let deadline = deadline_after(self.policy.lease);
        let driver = self.driver.failing_fast();
        let (machine, time) = driver.look(cell, deadline).await?;
        let certain = machine.in_doubt(time.now).pop();
        let has_expired = certain.is_some();
        // The time of a cell can be far behind the wall clock. Retries find the key until the
        // cell's own time has passed its end.
        let last_kept = machine.keep_until().saturating_sub(Duration::from_nanos(1));
        let likely_now = likely(time).min(last_kept).max(time.now);
        let Some((key, _, token)) = certain.or_else(|| machine.in_doubt(likely_now).pop()) else {
            return Ok(Finding::Clear);
        };
        // An attempt that has reported its failure has ended, although its last heartbeat may still
        // last.
        if !machine.in_doubt(machine.now()).is_empty() {
            return Ok(Finding::InDoubt(key, token));
        }
        if self.local_attempts.has(&cell.name) {
            return Ok(Finding::Clear);
        }
        let heartbeat = Heartbeat::of(&cell.name, token);
        let (beat, time) = driver.look(&heartbeat, deadline).await?;
        Ok(if has_expired && beat.until <= time.now {
            Finding::InDoubt(key, token)
        } else if beat.until <= likely(time) {
            Finding::Suspect
        } else {
            Finding::Clear
        })
    }
}

/// The time of a cell, or the wall clock if that is later and the store has no clock.
fn likely(time: Time) -> Instant {
    time.now.max(time.store.unwrap_or(time.wall))
}

impl fmt::Debug for Doubts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Doubts").finish_non_exhaustive()
    }
}
