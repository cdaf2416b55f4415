//! Runs a [`KeyStore`] whose state is in a cell. Each key has a cell of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::CellStore;
use quorate_cells::driver::{
    Changed, Decision, Driver, Known, Machine, OwnClock, Time, deadline_after,
};
use quorate_clocks::Instant;
use quorate_idempotency::{
    AttemptToken, Claim, ClaimError, Key, KeyStore, Limits, Policy, Request, RestoreError,
};
use tokio::time;

use crate::heartbeat::{Heartbeat, LocalAttempts};
use crate::{MAX_CLOCK_SKEW, OnceError};

/// How long a client waits for the store.
pub const PATIENCE: Duration = Duration::from_secs(5);
/// The start of the name of each key's cell.
pub(crate) const PREFIX: &str = "idempotency/";
/// A cell has one key, and the store limits the size of its answer.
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
    pub(crate) driver: Driver,
    pub(crate) local_attempts: Arc<LocalAttempts>,
    /// How long the last heartbeat of an attempt is kept after its end.
    pub(crate) keep_heartbeats: Duration,
}

pub(crate) struct KeyCell {
    pub(crate) name: Bytes,
    policy: Policy,
}

pub(crate) struct Claimed {
    pub(crate) claim: Claim,
    pub(crate) known: Known,
    /// The lease of a new attempt began at this instant or later.
    pub(crate) since: time::Instant,
    pub(crate) overdue: Option<Overdue>,
}

/// An attempt that has stopped renewing its lease, without a report.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Overdue {
    pub(crate) token: AttemptToken,
    /// The end of its last heartbeat, or the origin if the store has none.
    pub(crate) renewed_until: Instant,
}

impl Keys {
    pub(crate) fn new(store: Arc<dyn CellStore>, policy: Policy) -> Self {
        let driver = Driver::new(store, OwnClock::tokio());
        Self {
            policy,
            driver,
            local_attempts: Arc::default(),
            keep_heartbeats: Duration::ZERO,
        }
    }

    /// Claims the key of a request, and writes the claim if the request may run. This first tries
    /// to create the cell, which saves a load for new keys.
    pub(crate) async fn claim(
        &self,
        request: Request<'_>,
        is_repeatable: bool,
        has_earlier_attempt: &AtomicBool,
    ) -> Result<Claimed, OnceError> {
        let runs = |claim: &Claim| {
            let takes_over = matches!(claim, Claim::TakeOver(_));
            has_earlier_attempt.store(takes_over, Ordering::Relaxed);
            matches!(claim, Claim::Run(_)) || (takes_over && is_repeatable)
        };
        self.decide(request, Some(Known::default()), self.policy.lease, runs)
            .await
    }

    /// What a claim of this request would return. Claims and writes nothing.
    pub(crate) async fn look(&self, request: Request<'_>) -> Result<Claimed, OnceError> {
        self.decide(request, None, PATIENCE, |_| false).await
    }

    /// Claims a key in its cell. The new state is written only if `writes`, which sees every
    /// claim, accepts it.
    ///
    /// An attempt never renews its lease in the key's cell, so an expired lease does not prove a
    /// crash. The attempt counts as in progress while it runs [in this server](LocalAttempts), or
    /// while its [`Heartbeat`] lasts. Both checks only delay a takeover. Safety comes from the
    /// conditional write: of all claims that saw one version of the cell, at most one is written.
    async fn decide(
        &self,
        request: Request<'_>,
        mut known: Option<Known>,
        within: Duration,
        writes: impl Fn(&Claim) -> bool,
    ) -> Result<Claimed, OnceError> {
        let started = time::Instant::now();
        let deadline = deadline_after(within);
        let cell = self.cell(request.key());
        let driver = self.driver.failing_fast();
        let in_progress = |token, time: Time| Claim::InProgress {
            token,
            until: time.now.saturating_add(self.policy.lease),
            retry_after: self.policy.lease,
        };
        // The attempt whose heartbeat was found to have ended. Only this one may be taken over.
        let mut without_heartbeat: Option<Overdue> = None;
        loop {
            // The answer if the cell is locked, and exists: then its machine has a time, even for a
            // freed key. The other attempt may still commit. Token 0 means that none is named.
            let mut if_locked = None;
            let decide = |machine: &mut KeyStore, time: Time| {
                // Read before `claim`, which replaces the attempt in `machine`.
                let running = unreported(machine, request);
                if_locked = (machine.now() != Instant::ORIGIN)
                    .then(|| in_progress(running.unwrap_or(AttemptToken(0)), time));
                let ended = without_heartbeat.map(|it| it.token);
                let unreported = running.filter(|token| Some(*token) != ended);
                let claim = machine.claim(time.now, request)?;
                let overdue = unreported.filter(|_| matches!(claim, Claim::TakeOver(_)));
                if let Some(token) = overdue
                    && self.local_attempts.has(&cell.name)
                {
                    return Ok(Decision::Keep((in_progress(token, time), None)));
                }
                // This closure cannot wait for the heartbeat's cell. So a takeover is discarded for
                // now, and `overdue` asks the code below to load that cell.
                Ok(if writes(&claim) && overdue.is_none() {
                    Decision::Write((claim, None))
                } else {
                    Decision::Keep((claim, overdue))
                })
            };
            let changed = match driver.change(&cell, known, deadline, decide).await {
                Err(OnceError::Store(error)) if error.is_locked() => {
                    return Ok(Claimed {
                        claim: if_locked.ok_or(error)?,
                        known: Known::default(),
                        since: started,
                        overdue: None,
                    });
                }
                changed => changed?,
            };
            let (mut claim, overdue) = changed.answer;
            if let Some(token) = overdue {
                let heartbeat = Heartbeat::of(&cell.name, token);
                let (renewed_until, in_progress) = heartbeat.look(&driver, deadline).await?;
                let Some(in_progress) = in_progress else {
                    // Decide again. If the attempt has completed meanwhile, the write of the
                    // takeover conflicts, and the driver decides with the new state.
                    known = Some(changed.known);
                    without_heartbeat = Some(Overdue {
                        token,
                        renewed_until,
                    });
                    continue;
                };
                claim = in_progress;
            }
            // The store's clock can be further ahead than this process knew, as after a suspend.
            let by_store = time::Instant::now().checked_sub(changed.spent.min(within));
            return Ok(Claimed {
                claim,
                known: changed.known,
                since: by_store.map_or(started, |by_store| by_store.min(started)),
                overdue: without_heartbeat,
            });
        }
    }

    /// Lets `decide` call the machine of a `known` key, and writes the new state, for at most a
    /// lease. If another write comes first, `decide` is called again with the state that it left.
    pub(crate) async fn change<T>(
        &self,
        cell: &KeyCell,
        known: &Known,
        mut decide: impl FnMut(&mut KeyStore, Instant) -> Result<Decision<T>, ClaimError>,
    ) -> Result<T, OnceError> {
        let known = Some(known.clone());
        let deadline = deadline_after(self.policy.lease);
        let decide = |machine: &mut KeyStore, time: Time| Ok(decide(machine, time.now)?);
        let Changed { answer, .. } = self.driver.change(cell, known, deadline, decide).await?;
        Ok(answer)
    }

    pub(crate) fn cell(&self, key: &Key) -> KeyCell {
        self.cell_named(cell_name(PREFIX, key))
    }

    pub(crate) fn cell_named(&self, name: Bytes) -> KeyCell {
        let policy = self.policy;
        KeyCell { name, policy }
    }
}

pub(crate) fn cell_name(prefix: &str, key: &Key) -> Bytes {
    // The length keeps scope `a/b` with name `c` apart from scope `a` with name `b/c`.
    let scope = key.scope();
    let name = key.name();
    format!("{prefix}{}/{scope}/{name}", scope.len()).into()
}

/// The attempt that was running when the cell was written. An attempt that has reported a failure
/// is not running.
fn unreported(machine: &KeyStore, request: Request<'_>) -> Option<AttemptToken> {
    if machine.running() == 0 {
        return None;
    }
    match machine.clone().claim(machine.now(), request) {
        Ok(Claim::InProgress { token, .. }) => Some(token),
        _ => None,
    }
}

impl Machine for KeyCell {
    type State = KeyStore;
    type Error = OnceError;

    const IN_TRANSACTIONS: bool = true;

    fn key(&self) -> &Bytes {
        &self.name
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<KeyStore, OnceError> {
        let restored = match value {
            Some(value) => KeyStore::restore_with(value, LIMITS, self.policy),
            None => {
                let mut machine = KeyStore::new(LIMITS);
                let set = machine.set_policy(self.policy);
                set.map(|()| machine).map_err(RestoreError::from)
            }
        };
        restored.map_err(|error| OnceError::unreadable(&self.name, error))
    }

    fn snapshot(machine: &KeyStore) -> Bytes {
        machine.snapshot_without_settings()
    }

    fn now(machine: &KeyStore) -> Instant {
        machine.now()
    }

    fn keep(machine: &KeyStore, _: Time) -> Option<Duration> {
        let until = machine.keep_until();
        (until != Instant::MAX).then(|| until.since(machine.now()) + MAX_CLOCK_SKEW)
    }

    fn skip_tokens_to(machine: &mut KeyStore, next: u64) {
        machine.skip_tokens_to(AttemptToken(next));
    }
}
