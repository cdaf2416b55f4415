//! One attempt at a key: it renews its lease, and reports its outcome.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::driver::{Decision, Known, Time, deadline_after};
use quorate_cells::{CellError, SwapIn, Swapped};
use quorate_clocks::Instant;
use quorate_clocks::internal::{catch_panic, panic_message};
use quorate_idempotency::{
    Attempt, AttemptToken, Claim, Class, CompleteError, Completion, Fingerprint, Key, KeyStore,
    Request,
};
use tokio::sync::Mutex;
use tokio::time::{self, sleep, timeout, timeout_at};

use crate::events::note;
use crate::heartbeat::Heartbeat;
use crate::keys::{KeyCell, Keys};
use crate::{Once, OnceError, watchdog};

/// Work of this age causes a warning. It is also the default limit of the HTTP layer.
pub(crate) const LONG_RUN: Duration = Duration::from_secs(10 * 60);

/// One attempt at a key. [`Once`] passes it to the work.
#[derive(Clone)]
pub struct Run(Arc<State>);

struct State {
    keys: Keys,
    key: Key,
    cell: KeyCell,
    fingerprint: Fingerprint,
    token: AttemptToken,
    in_doubt: bool,
    /// Whether the key had the record of an earlier attempt.
    follows_another: bool,
    /// Whether an earlier attempt is in doubt, although the key has no record of it.
    inherits_doubt: AtomicBool,
    longest_run: Duration,
    is_typed: bool,
    /// The state of the key as this attempt last wrote it. Each write holds the lock, so that an
    /// extension never changes the version under the write of an outcome.
    known: Mutex<Known>,
    /// When the lease began, at the earliest.
    since: time::Instant,
    /// Whether the attempt has freed its key, has written its outcome in a transaction, or was
    /// refused there.
    has_ended: AtomicBool,
    /// Whether the work has called [`Run::record_result_in`], with any result.
    uses_transaction: AtomicBool,
    had_no_effect: AtomicBool,
    /// Whether an end without effect leaves a record of that, instead of no key.
    keeps_key: AtomicBool,
}

/// The outcome of an attempt, to be recorded.
pub struct Ending {
    /// The policy says what is kept of each class.
    pub class: Class,
    /// The answer for retries. `None` keeps only the fact that the work ran.
    pub record: Option<Bytes>,
    /// Whether the attempt had no effect, and another fingerprint may use its key.
    pub frees_key: bool,
    /// Returns the outcome to record if the store refuses the size of this one.
    pub shorten: fn(&Self) -> Option<Self>,
}

/// What the store says when an outcome is reported.
pub enum Reported {
    /// The outcome is recorded.
    Now,
    /// A transaction had recorded an answer. A retry gets this.
    Before(Claim),
    /// Another attempt took over, or the key was resolved. A retry gets this.
    Superseded(Claim),
}

impl Run {
    pub(crate) fn new(
        once: &Once,
        key: &Key,
        fingerprint: Fingerprint,
        attempt: Attempt,
        in_doubt: bool,
        (known, since): (Known, time::Instant),
    ) -> Self {
        Self(Arc::new(State {
            keys: once.keys.clone(),
            key: key.clone(),
            cell: once.keys.cell(key),
            fingerprint,
            token: attempt.token,
            in_doubt,
            follows_another: attempt.number > 1,
            inherits_doubt: AtomicBool::new(false),
            longest_run: once.renews_for(),
            is_typed: once.is_typed,
            known: Mutex::new(known),
            since,
            has_ended: AtomicBool::new(false),
            uses_transaction: AtomicBool::new(false),
            had_no_effect: AtomicBool::new(false),
            keeps_key: AtomicBool::new(false),
        }))
    }

    /// The key. [`Key::downstream`] derives keys for calls to other services from it, which are the
    /// same in all attempts.
    pub fn key(&self) -> &Key {
        &self.0.key
    }

    /// The number of this attempt. Later attempts at the key have larger ones, so other services
    /// can use it to refuse an attempt that was replaced.
    pub fn token(&self) -> AttemptToken {
        self.0.token
    }

    /// Whether an earlier attempt may have taken effect. This happens only with
    /// [`Once::repeatable`] or [`Work::Repeatable`](crate::Work::Repeatable).
    pub fn in_doubt(&self) -> bool {
        self.0.in_doubt || self.0.inherits_doubt.load(Ordering::Relaxed)
    }

    /// Says that this attempt has changed nothing, as when a connection was refused. Call this just
    /// before the work returns its error. The key is then free, and a retry runs at once.
    ///
    /// A timeout does not prove that nothing happened. The doubt about an [earlier
    /// attempt](Self::in_doubt) stays. This call is ignored if the work succeeds or panics.
    pub fn had_no_effect(&self) {
        self.0.had_no_effect.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn succeed_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        record: Option<Bytes>,
    ) -> Result<Completion, OnceError> {
        self.0.uses_transaction.store(true, Ordering::Relaxed);
        write_in(self, store, connection, Ending::of(Class::Success, record)).await
    }

    pub(crate) fn is_without_effect(&self) -> bool {
        self.0.had_no_effect.load(Ordering::Relaxed)
            && !self.0.inherits_doubt.load(Ordering::Relaxed)
    }

    /// Restores the doubt about an attempt whose key has expired. Any failure of this attempt then
    /// leaves the key in doubt.
    pub(crate) fn inherit_doubt(&self) {
        self.0.inherits_doubt.store(true, Ordering::Relaxed);
    }

    pub(crate) fn follows_another(&self) -> bool {
        self.0.follows_another
    }

    /// The policy for [`Class::Transient`] must be `Resume`.
    pub(crate) fn keep_key_without_effect(&self, keeps_key: bool) {
        self.0.keeps_key.store(keeps_key, Ordering::Relaxed);
    }

    pub(crate) fn uses_transaction(&self) -> bool {
        self.0.uses_transaction.load(Ordering::Relaxed)
    }
}

impl Ending {
    /// An outcome that drops its whole record if that is too large.
    pub(crate) fn of(class: Class, record: Option<Bytes>) -> Self {
        Self {
            class,
            record,
            frees_key: false,
            shorten: |long| long.record.is_some().then(|| Self::of(long.class, None)),
        }
    }

    /// The outcome to try next, if `result` says that this one is too large.
    fn after<T>(&self, result: &Result<T, OnceError>) -> Option<Self> {
        match result {
            Err(OnceError::Store(CellError::TooLarge { .. })) => (self.shorten)(self),
            _ => None,
        }
    }
}

/// Runs `work`, and renews the lease meanwhile, until the attempt is `longest_run` old.
pub async fn renewing<T>(run: &Run, work: impl Future<Output = T>) -> T {
    let State {
        keys,
        key,
        cell,
        token,
        since,
        ..
    } = &*run.0;
    if run.in_doubt() {
        note!(
            info,
            "taken_over",
            key,
            token = token.0,
            "an attempt takes over a request in doubt"
        );
    }
    let end = deadline_after(run.0.longest_run.saturating_sub(since.elapsed()));
    let _listed = keys.local_attempts.list(&cell.name, *token, end);
    let state = Arc::clone(&run.0);
    let renewals = async move {
        sleep((state.keys.policy.lease / 3).saturating_sub(state.since.elapsed())).await;
        // In a box, since few attempts come this far.
        Box::pin(state.renew_despite_panics(end)).await;
    };
    // A slow claim has used up a part of the time until the first renewal.
    let period = (keys.policy.lease / 6).saturating_sub(since.elapsed());
    watchdog::run_beside(pin!(work), renewals, period.max(keys.policy.lease / 30)).await
}

/// Writes the outcome in a transaction.
pub async fn write_in<C: ?Sized>(
    run: &Run,
    store: &impl SwapIn<C>,
    connection: &mut C,
    mut ending: Ending,
) -> Result<Completion, OnceError> {
    loop {
        let written = run.0.swap_in(store, connection, &ending).await;
        match ending.after(&written) {
            Some(shorter) => ending = shorter,
            None => return written,
        }
    }
}

/// Reports the outcome, for at most the lease of the attempt.
pub async fn report(run: &Run, mut ending: Ending) -> Result<Reported, OnceError> {
    let reported = loop {
        let reported = run.0.report(&ending).await;
        match ending.after(&reported) {
            Some(shorter) => ending = shorter,
            None => break reported,
        }
    };
    let key = run.key();
    let token = run.token().0;
    match &reported {
        Ok(Reported::Now) if ending.frees_key && run.is_without_effect() => {
            note!(info, "no_effect", key, token, "the work had no effect");
        }
        Ok(Reported::Now) if ending.class == Class::Indeterminate => {
            note!(
                warn,
                "failed",
                key,
                token,
                "an attempt failed, and may have taken effect"
            );
        }
        Ok(Reported::Now | Reported::Before(_)) => {
            note!(
                debug,
                "ran",
                key,
                token,
                "an attempt ran, and its outcome is recorded"
            );
        }
        Ok(Reported::Superseded(_)) => {
            note!(
                warn,
                "failed",
                key,
                token,
                "an attempt ended after it had lost its key"
            );
        }
        Err(error) => {
            note!(
                error,
                "failed",
                key,
                token,
                %error,
                "the answer to a request could not be recorded, so its retries are in doubt"
            );
        }
    }
    reported
}

/// Frees the key of an attempt that did not run. If the store does not answer, the lease ends.
pub async fn release(run: &Run) {
    let state = &run.0;
    let free = |machine: &mut KeyStore, now| {
        let failed = machine.fail(now, &state.key, state.token);
        Ok(failed.map_or(Decision::Keep(()), Decision::Write))
    };
    state.has_ended.store(true, Ordering::Relaxed);
    let known = state.known.lock().await;
    let freed = state.keys.change(&state.cell, &known, free).await;
    if let Err(error) = freed {
        let scope = state.key.scope();
        let key = state.key.name();
        tracing::warn!(scope, key, %error, "a request that did not run stays in doubt");
    }
}

impl State {
    async fn renew_until(&self, end: time::Instant) {
        let scope = self.key.scope();
        let key = self.key.name();
        let longest_run = self.longest_run;
        let heartbeat = Heartbeat::of(&self.cell.name, self.token);
        let beats = heartbeat.keep_up(&self.keys, end);
        let warnings = async {
            let mut age = LONG_RUN;
            while age < longest_run {
                sleep(age.saturating_sub(self.since.elapsed())).await;
                tracing::warn!(
                    scope,
                    key,
                    ?age,
                    "the work takes long and keeps its key. If it can hang, set `longest_run`"
                );
                age *= 2;
            }
        };
        let _ = tokio::join!(beats, warnings, timeout_at(end, self.keep_record()));
        tracing::warn!(
            scope,
            key,
            ?longest_run,
            "the work has reached `longest_run`, so its lease ends and its key will be in doubt. \
             Raise `longest_run` if the work is healthy"
        );
    }

    /// The work goes on after a panic of the store, so its lease must go on too.
    async fn renew_despite_panics(&self, end: time::Instant) {
        while let Err(panic) = catch_panic(self.renew_until(end)).await {
            tracing::error!(
                scope = self.key.scope(),
                key = self.key.name(),
                panic = panic_message(&*panic),
                "the renewal of a request's lease has panicked, and is retried"
            );
            sleep(self.keys.policy.lease / 6).await;
        }
    }

    /// Extends the key's record, which expires after `abandoned` in spite of heartbeats.
    ///
    /// This write is rare, because it fails an open transaction at REPEATABLE READ.
    async fn keep_record(&self) {
        let driver = &self.keys.driver;
        let policy = &self.keys.policy;
        if self.longest_run <= policy.abandoned {
            return;
        }
        let extend = |machine: &mut KeyStore, time: Time| {
            let extended = machine.extend(time.now, &self.key, self.token, policy.lease);
            Ok(extended.map_or(Decision::Keep(false), |_| Decision::Write(true)))
        };
        let period = policy.abandoned.max(policy.lease) / 2;
        // The record lasts a lease longer than `abandoned`, which leaves time for the first write.
        let first = if self.is_typed {
            period
        } else {
            period.max(policy.abandoned)
        };
        let mut pause = first.saturating_sub(self.since.elapsed());
        loop {
            sleep(pause).await;
            let mut known = self.known.lock().await;
            if self.has_ended.load(Ordering::Relaxed) {
                return;
            }
            let deadline = deadline_after(policy.lease);
            match driver.change(&self.cell, None, deadline, extend).await {
                Ok(changed) if changed.answer => (*known, pause) = (changed.known, period),
                // The attempt has lost its key. The outdated version makes its transaction fail.
                Ok(_) => return,
                // The heartbeats log that the store fails.
                Err(_) => pause = policy.lease / 3,
            }
        }
    }

    async fn swap_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        ending: &Ending,
    ) -> Result<Completion, OnceError> {
        let token = self.token;
        let known = self.known.lock().await;
        // The write expects the version of the cell that this attempt wrote last. A takeover
        // changes that version, so at most one attempt can commit its work with a record.
        let prepared = (self.keys.driver).prepare(&self.cell, &known, |machine, time| {
            self.complete(machine, time.now, token, ending)
        });
        let Ok((Ok(completion), swap)) = prepared else {
            return Err(OnceError::Superseded { token });
        };
        let seen = match store.swap_in(connection, &swap).await? {
            Swapped::Done { .. } => {
                self.has_ended.store(true, Ordering::Relaxed);
                return Ok(completion);
            }
            Swapped::Conflict(Some(seen)) => Some(seen),
            // The open transaction may hold locks and the store's only connection, and this load
            // only chooses the error.
            Swapped::Conflict(None) => {
                let loaded = timeout(Duration::from_millis(100), store.load(&swap.key)).await;
                loaded.ok().and_then(Result::ok)
            }
        };
        // The claim created the cell, and a takeover would not remove it. So a missing cell means
        // another store, or a lost claim.
        if seen.is_some_and(|seen| seen.entry.is_none()) {
            return Err(OnceError::NoClaim { token });
        }
        // The caller reports a failure next. That report must not claim the key again, or a key
        // that was resolved as not done would be in doubt once more.
        self.has_ended.store(true, Ordering::Relaxed);
        Err(OnceError::Superseded { token })
    }

    async fn report(&self, ending: &Ending) -> Result<Reported, OnceError> {
        let request = Request::new(&self.key, self.fingerprint);
        let change = |machine: &mut KeyStore, now| {
            let other = match self.complete(machine, now, self.token, ending) {
                Ok(Completion::Repeated) => Reported::Before,
                Ok(_) => return Ok(Decision::Write(Reported::Now)),
                Err(_) => Reported::Superseded,
            };
            let retry = machine.claim(now, request)?;
            // The store has lost the claim, and would let a retry run. A new claim carries the
            // outcome. It could not prove that the attempts in between had no effect either.
            if let Claim::Run(again) = retry
                && !self.records_no_effect(ending)
                && !self.has_ended.load(Ordering::Relaxed)
                && self.complete(machine, now, again.token, ending).is_ok()
            {
                return Ok(Decision::Write(Reported::Now));
            }
            Ok(Decision::Keep(other(retry)))
        };
        let known = self.known.lock().await;
        self.keys.change(&self.cell, &known, change).await
    }

    fn records_no_effect(&self, ending: &Ending) -> bool {
        ending.frees_key && self.keeps_key.load(Ordering::Relaxed)
    }

    fn complete(
        &self,
        machine: &mut KeyStore,
        now: Instant,
        token: AttemptToken,
        ending: &Ending,
    ) -> Result<Completion, CompleteError> {
        if self.records_no_effect(ending) {
            return machine.complete(now, &self.key, token, Class::Transient, Bytes::new());
        }
        if ending.frees_key && machine.fail(now, &self.key, token).is_ok() {
            return Ok(Completion::Freed);
        }
        let record = ending.record.clone().unwrap_or_default();
        let completion = machine.complete(now, &self.key, token, ending.class, record)?;
        if ending.record.is_none() && matches!(completion, Completion::Kept { .. }) {
            let dropped = machine.acknowledge(now, &self.key, self.fingerprint);
            debug_assert!(dropped.is_ok(), "the request has completed");
        }
        Ok(completion)
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run")
            .field("key", self.key())
            .field("token", &self.token())
            .field("in_doubt", &self.in_doubt())
            .finish()
    }
}
