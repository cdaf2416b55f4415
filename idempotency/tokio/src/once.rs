//! [`Once`], its settings, and the two ways to do work once.

use std::fmt;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::{CellError, Swap, SwapIn, Swapped};
use quorate_clocks::internal::catch_panic;
use quorate_idempotency::{
    AttemptToken, Claim, Class, Fingerprint, Key, KeyStore, Limits, Policy, PolicyError, Remember,
};

use crate::attempt::{Ending, LONG_RUN, Reported, renewing, report};
use crate::drain::Tasks;
use crate::events::{count_store_error, note};
use crate::keys::{Keys, cell_name};
use crate::schedule::JobNames;
use crate::waiting::Waiting;
use crate::{BoxError, MAX_CLOCK_SKEW, OnceError, Run, admission};

/// Marks with a longer retention are kept forever, since stores cannot represent every date.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Runs work once for each key, among all processes that share a store.
///
/// Create it with [`new`](Self::new), and run work with [`call`](Self::call). Use
/// [`spawn`](Self::spawn) in the handler of a server, [`admit_in`](Self::admit_in) for a message
/// whose effects are in one transaction, and [`every`](Self::every) for a cron job.
///
/// ```
/// use quorate_cells::MemoryCells;
/// use quorate_idempotency_tokio::{Key, Once};
///
/// # async fn charge(cents: u64) -> std::io::Result<u64> { Ok(cents) }
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let once = Once::new(MemoryCells::new()); // or `PgCells`, `RedisCells`, ...
/// let key = Key::new("#payments", "4711")?;
/// let cents = 900;
/// let first = once.call(&key, &cents, |_| charge(cents)).await?;
/// let retry = once.call(&key, &cents, |_| charge(cents)).await?; // does not charge again
/// assert_eq!(first, retry);
/// # Ok(())
/// # }
/// ```
///
/// Clones share the store and know each other's running attempts. Their settings can differ.
#[derive(Clone)]
pub struct Once {
    pub(crate) keys: Keys,
    pub(crate) is_repeatable: bool,
    pub(crate) longest_wait: Duration,
    pub(crate) longest_run: Option<Duration>,
    /// Whether this clone serves [`call`](Self::call), whose work has no limit by default.
    pub(crate) is_typed: bool,
    pub(crate) waiting: Arc<Waiting>,
    pub(crate) tasks: Tasks,
    pub(crate) jobs: Arc<JobNames>,
}

/// The result of [`Once::run`]. The work was called only for [`Ran`](Self::Ran).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[must_use = "the work may not have run: match on the outcome, or call `into_answer`"]
pub enum Outcome {
    /// This call ran the work, and its answer is recorded.
    Ran(Bytes),
    /// An earlier call ran the work. Its answer is `None` if it was too large for the store, if the
    /// policy is [`Remember::Applied`], or if the key was [resolved](Once::resolve).
    Replayed(Option<Bytes>),
    /// Another attempt runs, or has crashed within its lease. Retry later.
    Busy,
    /// An earlier attempt may have taken effect. Find out whether it did, and
    /// [resolve](Once::resolve) the key.
    InDoubt,
    /// The key was used with another fingerprint.
    Mismatch,
}

/// The result of [`Once::admit_in`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[must_use = "the work runs twice unless a `Duplicate` is skipped"]
pub enum Mark {
    /// The transaction has marked the key. Do the work in it, and commit.
    New,
    /// The key is already marked. Skip the work, and roll the transaction back.
    Duplicate,
}

/// How [`Once::attempt`] ended.
pub(crate) enum Ended<T, E> {
    /// The work was not called.
    Refused(Outcome),
    Recorded(T),
    Failed(E, AttemptToken),
    /// A transaction has committed this record, and then the work has returned.
    Committed(Option<Bytes>, Result<T, E>),
}

impl Once {
    /// Sets how long answers, marks and keys in doubt are kept. Default: 24 hours. Choose more than
    /// the time for which senders retry. Less than a second counts as a second.
    ///
    /// Use the same time in all processes, also in one that only [resolves](Self::resolve) keys.
    /// A later call of [`policy`](Self::policy) replaces this setting.
    #[must_use]
    pub fn keep_for(mut self, time: Duration) -> Self {
        let policy = &mut self.keys.policy;
        policy.abandoned = time.max(Duration::from_secs(1));
        if let Remember::Replay { retain } | Remember::Applied { retain } = &mut policy.success {
            *retain = policy.abandoned;
        }
        self
    }

    /// Sets how long keys are kept, and how long after a crash an attempt counts as running. Use
    /// the same policy in all processes. To set only how long keys are kept, use
    /// [`keep_for`](Self::keep_for).
    ///
    /// Three fields count here: [`Policy::success`] for answers and marks (default: 24 hours),
    /// [`Policy::abandoned`] for keys in doubt (24 hours), and [`Policy::lease`] (30 seconds). If
    /// `abandoned` has its default, a doubt lasts at least as long as an answer.
    ///
    /// # Errors
    ///
    /// Fails if the policy would run successful work again, or if its lease is zero.
    pub fn policy(mut self, mut policy: Policy) -> Result<Self, PolicyError> {
        KeyStore::new(Limits::default()).set_policy(policy)?;
        if let Remember::Replay { retain } | Remember::Applied { retain } = policy.success
            && chosen_abandoned(&policy).is_none()
        {
            policy.abandoned = policy.abandoned.max(retain);
        }
        self.keys.policy = policy;
        Ok(self)
    }

    /// Runs the work again if its key is in doubt. By default the call returns
    /// [`InDoubt`](crate::CallError::InDoubt).
    ///
    /// Use this only if the work may run twice: because all its effects are in the transaction of
    /// [`Run::record_result_in`], or because it checks [`Run::in_doubt`].
    #[must_use]
    pub fn repeatable(mut self) -> Self {
        self.is_repeatable = true;
        self
    }

    /// Lets a call wait for a running attempt, at most this long. By default it returns
    /// [`Busy`](crate::CallError::Busy) at once.
    ///
    /// With [`repeatable`](Self::repeatable), a waiting call takes over if that attempt fails or
    /// crashes. The calls that wait for one key share one load every 100 ms. At most 1,000 calls
    /// wait, and further ones return `Busy`.
    #[must_use]
    pub fn wait(mut self, longest: Duration) -> Self {
        self.longest_wait = longest;
        self
    }

    /// Sets for how long the lease of an attempt is renewed. Zero disables renewals.
    ///
    /// By default there is no limit, except for [`run`](Self::run): its default is 10 minutes.
    ///
    /// Work that runs longer counts as hung. It goes on, but within one more [lease](Policy::lease)
    /// its key is in doubt. Only [`every`](Self::every) drops such work.
    #[must_use]
    pub fn longest_run(mut self, longest: Duration) -> Self {
        self.longest_run = Some(longest);
        self
    }

    pub(crate) fn renews_for(&self) -> Duration {
        if self.is_typed {
            return self.longest_run.unwrap_or(Duration::MAX);
        }
        self.longest_run.unwrap_or(LONG_RUN)
    }

    /// Marks `key` as done in a transaction of the caller. Returns whether the key is new.
    ///
    /// Call this first, do the work in the same transaction, and commit. The mark and the work
    /// become durable together, so nothing is ever in doubt. Of two open transactions that mark one
    /// key, at most one commits. The SQL stores let the second one wait for the first. It then gets
    /// [`Mark::Duplicate`], or an error of the database at a strict isolation level. PostgreSQL
    /// and MariaDB wait for at most 2 seconds, and then fail with an error that `is_locked`.
    ///
    /// A mark is kept at least as long as [`Policy::success`] says, by default 24 hours from the
    /// first call. A duplicate that comes later may count as new. Marks are separate from the keys
    /// of [`call`](Self::call).
    ///
    /// # Errors
    ///
    /// [`Store`](OnceError::Store). Roll the transaction back, and retry it.
    pub async fn admit_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        key: &Key,
    ) -> Result<Mark, OnceError> {
        let mark = self.mark(key);
        let is_new = is_new(key, store.swap_in_unless_locked(connection, &mark).await)?;
        Ok(if is_new { Mark::New } else { Mark::Duplicate })
    }

    /// Use [`call`](Self::call) instead, which takes your own types. This variant records its
    /// answer as bytes.
    ///
    /// The work loses its key after 10 minutes unless you set [`longest_run`](Self::longest_run).
    ///
    /// `fingerprint` stands for the arguments of the work, so that a key which is used for other
    /// arguments is noticed. Pass `Fingerprint(0)` if the key says everything.
    ///
    /// If the work fails or panics, its key is in doubt at once. If this future is dropped, the
    /// work is dropped too, and the key is in doubt when the lease expires. Once the transaction of
    /// [`Run::record_in`] is committed, its answer counts, even if the work fails afterwards. In
    /// that case `Ran` is empty if the store does not keep the answer.
    ///
    /// # Errors
    ///
    /// - The work was not called: [`Store`](OnceError::Store) after retries for one lease, or at
    ///   once if no retry can help, [`Unreadable`](OnceError::Unreadable),
    ///   [`Claim`](OnceError::Claim).
    /// - The work was called: [`Work`](OnceError::Work), [`NotCommitted`](OnceError::NotCommitted),
    ///   [`NotRecorded`](OnceError::NotRecorded), [`Superseded`](OnceError::Superseded).
    ///
    /// # Panics
    ///
    /// Passes on a panic of the work.
    pub async fn run<W, F>(
        &self,
        key: &Key,
        fingerprint: Fingerprint,
        work: W,
    ) -> Result<Outcome, OnceError>
    where
        W: FnOnce(Run) -> F,
        F: Future<Output = Result<Bytes, BoxError>>,
    {
        let encode = |_: &Key, answer: &Bytes| Some(answer.clone());
        match self.attempt(key, fingerprint, work, encode).await? {
            Ended::Refused(outcome) => Ok(outcome),
            Ended::Recorded(answer) => Ok(Outcome::Ran(answer)),
            Ended::Failed(error, own) => Err(match error.downcast_ref() {
                Some(&OnceError::Superseded { token }) if token == own => {
                    OnceError::Superseded { token }
                }
                _ => OnceError::Work(error),
            }),
            Ended::Committed(record, result) => {
                if let Err(error) = &result {
                    let scope = key.scope();
                    let key = key.name();
                    tracing::warn!(
                        scope,
                        key,
                        %error,
                        "the work failed, but its transaction was committed"
                    );
                }
                Ok(Outcome::Ran(
                    record.or_else(|| result.ok()).unwrap_or_default(),
                ))
            }
        }
    }

    /// Claims the key, runs the work, and reports its outcome. `encode` returns the record of a
    /// result, or `None` to keep only the fact that the work ran.
    pub(crate) async fn attempt<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        key: &Key,
        fingerprint: Fingerprint,
        work: impl FnOnce(Run) -> F,
        encode: fn(&Key, &T) -> Option<Bytes>,
    ) -> Result<Ended<T, E>, OnceError> {
        // A failure has no answer, so a policy that keeps failures would replay it as a success.
        let mut once = self.clone();
        once.keys.policy.indeterminate = Remember::InDoubt;
        let deadline = admission::end_of_wait(&once);
        let run = loop {
            let claimed = admission::claim(&once, key, fingerprint).await;
            let claim = match claimed.inspect_err(|_| count_store_error())? {
                Ok(run) => break run,
                Err(claim) => claim,
            };
            if let Some(ended) = admission::wait(&once, key, fingerprint, claim, deadline).await {
                return Ok(Ended::Refused(Outcome::without_running(ended)));
            }
        };
        let attempt = async {
            let result = catch_panic(async { work(run.clone()).await }).await;
            let record = match &result {
                Ok(Ok(answer)) => encode(key, answer),
                _ => None,
            };
            // After `record_in`, only the transaction may record success. So a failure is reported
            // here. It is stored only if the transaction was not committed, and then it prevents a
            // late commit.
            let mut ending = match &result {
                Ok(Ok(_)) if !run.uses_transaction() => Ending::of(Class::Success, record.clone()),
                _ => Ending::of(Class::Indeterminate, None),
            };
            ending.frees_key = matches!(result, Ok(Err(_))) && run.is_without_effect();
            let reported = report(&run, ending).await;
            let result = result.unwrap_or_else(|panic| resume_unwind(panic));
            Ended::after(&run, result, record, reported)
        };
        renewing(&run, attempt).await
    }

    /// Use [`admit_in`](Self::admit_in) instead. This variant writes the same marks, but returns
    /// `false` for a duplicate.
    ///
    /// The compiler does not warn about an ignored `bool`, and the work then runs twice. This call
    /// also waits for as long as the database allows, so the duplicates of a frozen transaction can
    /// fill your pool.
    ///
    /// # Errors
    ///
    /// As `admit_in`.
    pub async fn mark_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        key: &Key,
    ) -> Result<bool, OnceError> {
        is_new(key, store.swap_in(connection, &self.mark(key)).await)
    }

    fn mark(&self, key: &Key) -> Swap {
        let mut mark = Swap::new(cell_name("done/", key), None, Bytes::new());
        if let Remember::Replay { retain } | Remember::Applied { retain } = self.keys.policy.success
            && retain < CENTURY
        {
            mark = mark.keep_for(retain + MAX_CLOCK_SKEW);
        }
        mark
    }
}

/// Returns [`Policy::abandoned`] if the caller has set it.
///
/// The field is a public `Duration`, so only its default value can stand for "unset".
fn chosen_abandoned(policy: &Policy) -> Option<Duration> {
    (policy.abandoned != Policy::default().abandoned).then_some(policy.abandoned)
}

fn is_new(key: &Key, swapped: Result<Swapped, CellError>) -> Result<bool, OnceError> {
    let is_new = matches!(
        swapped.inspect_err(|_| count_store_error())?,
        Swapped::Done { .. }
    );
    if is_new {
        note!(debug, "marked", key, "a transaction marks the key as done");
    } else {
        note!(debug, "duplicate", key, "the key is already marked as done");
    }
    Ok(is_new)
}

impl Outcome {
    /// Returns the answer if the work is done, by this call or by an earlier one. The answer is
    /// `None` if it [was not kept](Self::Replayed).
    ///
    /// A consumer can acknowledge its message after `once.run(..).await?.into_answer()?`.
    ///
    /// # Errors
    ///
    /// [`Busy`](OnceError::Busy), [`InDoubt`](OnceError::InDoubt) or
    /// [`Mismatch`](OnceError::Mismatch), for the outcome of the same name.
    pub fn into_answer(self) -> Result<Option<Bytes>, OnceError> {
        match self {
            Self::Ran(answer) => Ok(Some(answer)),
            Self::Replayed(answer) => Ok(answer),
            Self::Busy => Err(OnceError::Busy),
            Self::InDoubt => Err(OnceError::InDoubt),
            Self::Mismatch => Err(OnceError::Mismatch),
        }
    }

    fn without_running(claim: Claim) -> Self {
        match claim {
            Claim::Replay(answer) => Self::Replayed(Some(answer)),
            // Only a request with a creation time can be too old, and `Once` sends none.
            Claim::AlreadyApplied | Claim::TooOld { .. } => Self::Replayed(None),
            Claim::InProgress { .. } => Self::Busy,
            Claim::Mismatch { .. } => Self::Mismatch,
            Claim::Run(_) | Claim::TakeOver(_) => Self::InDoubt,
        }
    }
}

impl<T, E> Ended<T, E> {
    /// Combines the result of the work with the store's answer to the report.
    fn after(
        run: &Run,
        result: Result<T, E>,
        record: Option<Bytes>,
        reported: Result<Reported, OnceError>,
    ) -> Result<Self, OnceError> {
        let token = run.token();
        match (result, reported) {
            (result, Ok(Reported::Before(Claim::Replay(kept)))) => {
                Ok(Self::Committed(Some(kept), result))
            }
            (result, Ok(Reported::Before(_))) => Ok(Self::Committed(None, result)),
            (Err(error), _) => Ok(Self::Failed(error, token)),
            (Ok(_), Ok(Reported::Now)) if run.uses_transaction() => {
                Err(OnceError::NotCommitted { token })
            }
            (Ok(answer), Ok(Reported::Now)) => Ok(Self::Recorded(answer)),
            (Ok(_), Ok(Reported::Superseded(_))) => Err(OnceError::Superseded { token }),
            (Ok(_), Err(error)) => Err(OnceError::NotRecorded {
                answer: record.unwrap_or_default(),
                source: error.into(),
            }),
        }
    }
}

impl fmt::Debug for Once {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Once")
            .field("policy", &self.keys.policy)
            .field("is_repeatable", &self.is_repeatable)
            .finish_non_exhaustive()
    }
}

/// The value of [`Once::policy`].
pub fn policy(once: &Once) -> &Policy {
    &once.keys.policy
}

/// Whether [`Once::repeatable`] was called.
pub fn is_repeatable(once: &Once) -> bool {
    once.is_repeatable
}
