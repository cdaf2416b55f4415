//! The main calls of [`Once`]: its constructor, and work with the caller's own types for the input,
//! the result and the error.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::{CellStore, SwapIn};
use quorate_idempotency::Claim;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::{Instrument as _, Span};

use crate::drain::Tasks;
use crate::events::register;
use crate::keys::Keys;
use crate::once::Ended;
use crate::retention::Retention;
use crate::{BoxError, CallError, Fingerprint, Key, Once, OnceError, Run, canonical};

impl Once {
    /// Creates a `Once` that keeps its keys in `store`. All processes must use the same store.
    pub fn new(store: impl CellStore + 'static) -> Self {
        register();
        let retention = Retention::default();
        Self {
            keys: Keys::new(Arc::new(store), retention.of_requests_and_slots()),
            retention,
            shares_scopes: false,
            is_repeatable: false,
            longest_wait: Duration::ZERO,
            longest_run: None,
            is_typed: false,
            waiting: Arc::default(),
            tasks: Tasks::default(),
            jobs: Arc::default(),
        }
    }

    /// Runs `work` unless an earlier call with this key has done so. Returns the result of the one
    /// run, so `Ok` always means that the work is done.
    ///
    /// The scope of the key must begin with `#`, which keeps it apart from the users of the [HTTP
    /// layer](Self::share_scopes_with_http). The result is [kept](Self::keep_for) for eight days.
    ///
    /// `input` stands for the arguments of the work: the same key with another input is refused.
    /// Pass `&()` if the key says everything. See [inputs and results](crate#inputs-and-results).
    ///
    /// The work holds its key for as long as it lives, unless [`longest_run`](Self::longest_run) is
    /// set. If it fails or panics, its key is in doubt, unless it [had no
    /// effect](Run::had_no_effect). Dropping this future drops the work, which also leaves a doubt.
    /// So use [`spawn`](Self::spawn) in the handler of a server. By default a doubt stays until it
    /// is [resolved](Self::resolve).
    ///
    /// The error can have any type. If the compiler cannot infer it, end the work with
    /// `anyhow::Ok(..)` or `Ok::<_, MyError>(..)`.
    ///
    /// The call and its work run in a `tracing` span `once` at the level `debug`, with the key.
    ///
    /// # Errors
    ///
    /// See [`CallError`]. Once the transaction of [`Run::record_result_in`] is committed, its
    /// result counts, even if the work fails afterwards.
    ///
    /// # Panics
    ///
    /// Passes on a panic of the work.
    pub fn call<T: Serialize + DeserializeOwned, E, F: Future<Output = Result<T, E>>>(
        &self,
        key: &Key,
        input: &(impl Serialize + ?Sized),
        work: impl FnOnce(Run) -> F,
    ) -> impl Future<Output = Result<T, CallError<E>>> {
        // The future does not hold the input, which so need not be `Sync`.
        (self.call_with(key, fingerprint(input), work)).instrument(span(key))
    }

    /// Like [`call`](Self::call), with a fingerprint of your own in place of the hash of an input.
    /// Retries must keep their fingerprint for as long as their keys are stored, so use this call
    /// for keys that were stored with one.
    pub fn call_with_fingerprint<T, E, F>(
        &self,
        key: &Key,
        fingerprint: Fingerprint,
        work: impl FnOnce(Run) -> F,
    ) -> impl Future<Output = Result<T, CallError<E>>>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T, E>>,
    {
        (self.call_with(key, Ok(fingerprint), work)).instrument(span(key))
    }

    /// Like [`call`](Self::call), in a task that starts at once and passes `input` to the work.
    ///
    /// The task goes on if the returned future is dropped, as when a client hangs up. So call
    /// [`drain`](Self::drain) before the program exits, or the key is left in doubt.
    ///
    /// ```
    /// use http::StatusCode;
    /// use quorate_idempotency_tokio::{Key, Once};
    ///
    /// # async fn charge(cents: u64) -> anyhow::Result<String> { Ok(cents.to_string()) }
    /// async fn handler(once: Once, key: Key, cents: u64) -> Result<String, StatusCode> {
    ///     let receipt = once.spawn(key, cents, |_run, cents| charge(cents));
    ///     receipt.await.map_err(|error| error.status())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// As `call`, and [`InDoubt`](CallError::InDoubt) if the runtime has shut down.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime. The future passes on a panic of the work.
    pub fn spawn<I, T, E, W, F>(
        &self,
        key: Key,
        input: I,
        work: W,
    ) -> impl Future<Output = Result<T, CallError<E>>> + Send + use<I, T, E, W, F>
    where
        I: Serialize + Send + 'static,
        T: Serialize + DeserializeOwned + Send + 'static,
        E: Send + 'static,
        W: FnOnce(Run, I) -> F + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let once = self.clone();
        let fingerprint = fingerprint(&input);
        let work = move |run| work(run, input);
        let span = span(&key).or_current();
        let tracked = self.tasks.track();
        let call = async move {
            let _tracked = tracked;
            once.call_with(&key, fingerprint, work).await
        };
        let task = tokio::spawn(call.instrument(span));
        async {
            match task.await {
                Ok(result) => result,
                Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
                Err(_) => Err(CallError::InDoubt),
            }
        }
    }

    async fn call_with<T: Serialize + DeserializeOwned, E, F: Future<Output = Result<T, E>>>(
        &self,
        key: &Key,
        fingerprint: Result<Fingerprint, OnceError>,
        work: impl FnOnce(Run) -> F,
    ) -> Result<T, CallError<E>> {
        let mut once = self.clone();
        once.is_typed = true;
        match once.attempt(key, fingerprint?, work, encode).await? {
            Ended::Refused(claim) => without_running(claim),
            Ended::Recorded(result) => Ok(result),
            Ended::Failed(error) => Err(CallError::Work(error)),
            Ended::Committed(record, Ok(result)) => decode::<T, E>(record).or(Ok(result)),
            Ended::Committed(record, Err(_)) => {
                let scope = key.scope();
                let key = key.name();
                tracing::warn!(scope, key, "the work failed after its commit");
                decode(record)
            }
        }
    }
}

impl Run {
    /// Records `result` in a transaction of the caller, so that the work and its record become
    /// durable together. Of all attempts at a key, at most one can commit.
    ///
    /// Call this last, commit, and then return the result from the work. `store` must be the store
    /// of [`Once::new`], and `connection` the one with the open transaction. If the store refuses
    /// the size of the result, retries get [`CallError::ResultLost`].
    ///
    /// A process that freezes before its commit keeps this key locked. Retries are busy until the
    /// database ends the transaction: see `PgCells::with_stall_timeout`. SQLite blocks all keys.
    ///
    /// # Errors
    ///
    /// [`Superseded`](OnceError::Superseded), [`NoClaim`](OnceError::NoClaim) or
    /// [`Store`](OnceError::Store). Roll the transaction back then.
    pub async fn record_result_in<C: ?Sized, T: Serialize + DeserializeOwned>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        result: T,
    ) -> Result<T, OnceError> {
        let record = encode(self.key(), &result);
        self.succeed_in(store, connection, record).await?;
        Ok(result)
    }
}

fn span(key: &Key) -> Span {
    tracing::debug_span!("once", scope = key.scope(), key = key.name())
}

fn fingerprint(input: &(impl Serialize + ?Sized)) -> Result<Fingerprint, OnceError> {
    match canonical::text(input) {
        Ok(text) if text == canonical::UNIT => Ok(Fingerprint(0)),
        Ok(text) => Ok(Fingerprint::of([("input", text.as_bytes())])),
        Err(error) => Err(OnceError::Input(error.into())),
    }
}

/// The record of a result, or `None` if a retry could not read the same value from it.
fn encode<T: Serialize + DeserializeOwned>(key: &Key, result: &T) -> Option<Bytes> {
    let checked = || -> Result<Bytes, BoxError> {
        let json = serde_json::to_vec(result)?;
        if canonical::text(&serde_json::from_slice::<T>(&json)?)? != canonical::text(result)? {
            return Err("JSON changes the value, as it does with NaN and `Some(None)`".into());
        }
        Ok(json.into())
    };
    let scope = key.scope();
    let key = key.name();
    let warn = |error| tracing::warn!(scope, key, %error, "cannot keep the result for retries");
    checked().map_err(warn).ok()
}

/// The answer to a call whose work does not run.
fn without_running<T: DeserializeOwned, E>(claim: Claim) -> Result<T, CallError<E>> {
    match claim {
        Claim::Replay(record) => decode(Some(record)),
        // Only a request with a creation time can be too old, and `Once` sends none.
        Claim::AlreadyApplied | Claim::TooOld { .. } => decode(None),
        Claim::InProgress { .. } => Err(CallError::Busy),
        Claim::Mismatch { .. } => Err(CallError::Mismatch),
        Claim::Run(_) | Claim::TakeOver(_) => Err(CallError::InDoubt),
    }
}

fn decode<T: DeserializeOwned, E>(record: Option<Bytes>) -> Result<T, CallError<E>> {
    // A type such as `()` has only one value, so it needs no record.
    if let (0, Ok(only)) = (size_of::<T>(), serde_json::from_str("null")) {
        return Ok(only);
    }
    let not_kept =
        "it was too large or not fit for JSON, the policy keeps none, or the key was resolved";
    let json = record.ok_or_else(|| CallError::ResultLost(not_kept.into()))?;
    serde_json::from_slice(&json).map_err(|error| CallError::ResultLost(error.into()))
}
