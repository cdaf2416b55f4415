//! [`Once`], its settings, and the steps of an attempt and of a mark.

use std::fmt;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::{Swap, SwapIn, Swapped};
use quorate_clocks::internal::catch_panic;
use quorate_idempotency::{
    Claim, Class, Fingerprint, Key, KeyStore, Limits, Policy, PolicyError, Remember, Request,
};

use crate::attempt::{Ending, LONG_RUN, Reported, renewing, report};
use crate::drain::Tasks;
use crate::events::{count_store_error, note};
use crate::keys::{Keys, cell_name};
use crate::retention::{Retention, answer_retention};
use crate::schedule::JobNames;
use crate::slot::is_slot;
use crate::waiting::Waiting;
use crate::{MAX_CLOCK_SKEW, OnceError, Run, admission};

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
    /// Has the policy of requests and slots. Other keys get theirs from [`Self::policy_of`].
    pub(crate) keys: Keys,
    pub(crate) retention: Retention,
    pub(crate) shares_scopes: bool,
    pub(crate) is_repeatable: bool,
    pub(crate) longest_wait: Duration,
    pub(crate) longest_run: Option<Duration>,
    /// Whether this clone serves [`call`](Self::call), whose work has no limit by default. If not,
    /// it serves the HTTP layer.
    pub(crate) is_typed: bool,
    pub(crate) waiting: Arc<Waiting>,
    pub(crate) tasks: Tasks,
    pub(crate) jobs: Arc<JobNames>,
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
    Refused(Claim),
    Recorded(T),
    Failed(E),
    /// A transaction has committed this record, and then the work has returned.
    Committed(Option<Bytes>, Result<T, E>),
}

impl Once {
    /// Sets how long answers, marks and keys in doubt are kept. After that time a key counts as
    /// new, and its work runs again. So choose more than the time for which senders retry. Less
    /// than a second counts as a second.
    ///
    /// | Without this setting | An answer or a mark is kept for | A doubt is kept |
    /// |---|---|---|
    /// | `call`, `spawn`, `admit_in` | 8 days | until it is [resolved](Self::resolve) |
    /// | the same with [`repeatable`](Self::repeatable) | 8 days | for 8 days |
    /// | [`every`](Self::every) | 24 hours and two slots | for 24 hours and one slot |
    /// | `quorate-idempotency-http` | 24 hours | for 24 hours |
    ///
    /// A stored key keeps the time with which it was written. Use the same settings in all
    /// processes, also in one that only resolves keys.
    #[must_use]
    pub fn keep_for(mut self, time: Duration) -> Self {
        self.retention.keep_for = Some(time.max(Duration::from_secs(1)));
        self.keys.policy = self.retention.of_requests_and_slots();
        self
    }

    /// Sets how long after a crash an attempt counts as running, and separate times for answers and
    /// for doubts. Use the same policy in all processes.
    ///
    /// Three fields count here: [`Policy::lease`] (default: 30 seconds), [`Policy::success`] for
    /// answers and marks, and [`Policy::abandoned`] for keys in doubt.
    ///
    /// A retention of 24 hours, as in [`Policy::default`], counts as not set, so the times of
    /// [`keep_for`](Self::keep_for) apply. If both calls set a time, the longer one counts, in any
    /// order. Unless `abandoned` is set, a doubt lasts at least as long as an answer.
    ///
    /// # Errors
    ///
    /// Fails if the policy would run successful work again, or if its lease is zero.
    pub fn policy(mut self, policy: Policy) -> Result<Self, PolicyError> {
        KeyStore::new(Limits::default()).set_policy(policy)?;
        self.retention.policy = policy;
        self.keys.policy = self.retention.of_requests_and_slots();
        Ok(self)
    }

    /// Lets calls run in a scope that does not begin with `#`. By default they fail with
    /// [`SharedScope`](OnceError::SharedScope).
    ///
    /// `quorate-idempotency-http` uses the names of its users as scopes. If that layer has the same
    /// store, a user with the name of your scope can take your keys, so that their work never runs.
    ///
    /// Use this for a scope that already has keys. With `#` in front it would be another scope, in
    /// which their work would run again.
    #[must_use]
    pub fn share_scopes_with_http(mut self) -> Self {
        self.shares_scopes = true;
        self
    }

    /// Runs the work again if its key is in doubt. By default the call returns
    /// [`InDoubt`](crate::CallError::InDoubt).
    ///
    /// Use this only if the work may run twice: because all its effects are in the transaction of
    /// [`Run::record_result_in`], or because it checks [`Run::in_doubt`]. A job ignores this
    /// setting, and has its own [`Work`](crate::Work).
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

    /// Sets for how long the lease of an attempt is renewed. Zero disables renewals. By default
    /// there is no limit.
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

    /// Whether calls may run in the scope of `key`. The HTTP layer replaces the name of a user that
    /// begins with `#` by a hash, so no user can choose such a scope.
    fn owns(&self, key: &Key) -> bool {
        self.shares_scopes || key.scope().starts_with('#')
    }

    /// The scope tells whether a key belongs to a call, or to a job or the HTTP layer.
    pub(crate) fn policy_of(&self, key: &Key) -> Policy {
        if self.owns(key) && !is_slot(key) {
            self.retention.of_calls(self.is_repeatable)
        } else {
            self.keys.policy
        }
    }

    /// Marks `key` as done in a transaction of the caller. Returns whether the key is new.
    ///
    /// Call this first, do the work in the same transaction, and commit. The mark and the work
    /// become durable together, so nothing is ever in doubt. Of two open transactions that mark one
    /// key, at most one commits. The SQL stores let the second one wait for the first. It then gets
    /// [`Mark::Duplicate`], or an error of the database at a strict isolation level. PostgreSQL
    /// and MariaDB wait for at most 2 seconds, and then fail with an error that `is_locked`.
    ///
    /// A mark is kept for at least eight days from the first call, or as
    /// [`keep_for`](Self::keep_for) says. A duplicate that comes later may count as new. Marks are
    /// separate from the keys of [`call`](Self::call) and of the HTTP layer, so their scope needs
    /// no `#`.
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
        let swapped = store.swap_in_unless_locked(connection, &mark).await;
        if let Swapped::Done { .. } = swapped.inspect_err(|_| count_store_error())? {
            note!(debug, "marked", key, "a transaction marks the key as done");
            Ok(Mark::New)
        } else {
            note!(debug, "duplicate", key, "the key is already marked as done");
            Ok(Mark::Duplicate)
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
        let mut once = self.clone();
        once.keys.policy = self.policy_of(key);
        // A failure has no answer, so a policy that keeps failures would replay it as a success.
        once.keys.policy.indeterminate = Remember::InDoubt;
        let deadline = admission::end_of_wait(&once);
        let run = loop {
            let claim = match once.claim(key, fingerprint).await? {
                Ok(run) => break run,
                Err(claim) => claim,
            };
            if let Some(ended) = admission::wait(&once, key, fingerprint, claim, deadline).await {
                return Ok(Ended::Refused(ended));
            }
        };
        let attempt = async {
            let result = catch_panic(async { work(run.clone()).await }).await;
            let record = match &result {
                Ok(Ok(answer)) => encode(key, answer),
                _ => None,
            };
            // After `record_result_in`, only the transaction may record success. So a failure is
            // reported here. It is stored only if the transaction was not committed, and then it
            // prevents a late commit.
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

    /// Claims a key. In a scope of the HTTP layer, this only returns the answer to a retry.
    async fn claim(
        &self,
        key: &Key,
        fingerprint: Fingerprint,
    ) -> Result<Result<Run, Claim>, OnceError> {
        if self.owns(key) {
            let claimed = admission::claim(self, key, fingerprint).await;
            return claimed.inspect_err(|_| count_store_error());
        }
        let found = self.keys.look(Request::new(key, fingerprint)).await;
        let claim = found.inspect_err(|_| count_store_error())?.claim;
        let is_new_work = match claim {
            // After a mismatch, the key may be that of a request.
            Claim::Run(_) | Claim::Mismatch { .. } => true,
            Claim::TakeOver(_) => self.is_repeatable,
            _ => false,
        };
        if is_new_work {
            let scope = key.scope().into();
            return Err(OnceError::SharedScope { scope });
        }
        Ok(Err(claim))
    }

    fn mark(&self, key: &Key) -> Swap {
        let mut mark = Swap::new(cell_name("done/", key), None, Bytes::new());
        if let Some(retain) = answer_retention(&self.retention.of_calls(self.is_repeatable))
            && retain < CENTURY
        {
            mark = mark.keep_for(retain + MAX_CLOCK_SKEW);
        }
        mark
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
            (Err(error), _) => Ok(Self::Failed(error)),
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
            .field("policy", &self.retention.of_calls(self.is_repeatable))
            .field("is_repeatable", &self.is_repeatable)
            .finish_non_exhaustive()
    }
}

/// The policy for the requests of the HTTP layer.
pub fn policy(once: &Once) -> &Policy {
    &once.keys.policy
}

/// Whether [`Once::repeatable`] was called.
pub fn is_repeatable(once: &Once) -> bool {
    once.is_repeatable
}
