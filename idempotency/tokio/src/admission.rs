//! Claims a key, or waits for the attempt that has it.

use std::sync::atomic::AtomicBool;

use quorate_cells::driver::deadline_after;
use quorate_idempotency::{Claim, Fingerprint, Key, Request};
use tokio::time::{Instant, timeout_at};

use crate::{Once, OnceError, Run, events};

/// Claims a key, for at most a lease. Returns the claim if the work does not run: pass it to
/// [`wait`].
pub async fn claim(
    once: &Once,
    key: &Key,
    fingerprint: Fingerprint,
) -> Result<Result<Run, Claim>, OnceError> {
    claim_noting(once, key, fingerprint, &AtomicBool::new(false)).await
}

/// Like [`claim`]. Sets `has_earlier_attempt` when the store shows an attempt that may take effect,
/// or may have done so. The caller can read it also if the claim then fails or times out.
pub async fn claim_noting(
    once: &Once,
    key: &Key,
    fingerprint: Fingerprint,
    has_earlier_attempt: &AtomicBool,
) -> Result<Result<Run, Claim>, OnceError> {
    let request = Request::new(key, fingerprint);
    let claimed = once
        .keys
        .claim(request, once.is_repeatable, has_earlier_attempt)
        .await?;
    let (attempt, in_doubt) = match claimed.claim {
        Claim::Run(attempt) => (attempt, false),
        Claim::TakeOver(in_doubt) if once.is_repeatable => (in_doubt.accept(), true),
        claim => return Ok(Err(claim)),
    };
    let lease = (claimed.known, claimed.since);
    Ok(Ok(Run::new(
        once,
        key,
        fingerprint,
        attempt,
        in_doubt,
        lease,
    )))
}

/// Until when a call that starts at this instant may [`wait`].
pub fn end_of_wait(once: &Once) -> Instant {
    deadline_after(once.longest_wait)
}

/// Waits until `deadline` if `claim` says that another attempt runs. Returns the final answer, or
/// `None` if the key must be claimed again.
pub async fn wait(
    once: &Once,
    key: &Key,
    fingerprint: Fingerprint,
    mut claim: Claim,
    deadline: Instant,
) -> Option<Claim> {
    if matches!(claim, Claim::InProgress { .. }) && !once.longest_wait.is_zero() {
        let keys = &once.keys;
        let running = claim.clone();
        let waiting = (once.waiting).wait(keys, key, fingerprint, once.is_repeatable, running);
        claim = timeout_at(deadline, waiting).await.unwrap_or(Some(claim))?;
    }
    events::refused(key, &claim);
    Some(claim)
}
