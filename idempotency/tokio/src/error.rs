//! Why a call failed.
//!
//! A message includes its direct cause, so that a plain log line is useful. `source` continues
//! after that cause, so that a report of the whole chain shows each cause once.

use std::error::Error;
use std::fmt;

use bytes::Bytes;
use http::StatusCode;
use quorate_cells::CellError;
use quorate_idempotency::{AttemptToken, ClaimError, KeyError};

/// An error of any type.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// Why [`Once::call`](crate::Once::call) or [`Once::spawn`](crate::Once::spawn) has no result.
#[derive(Debug)]
#[non_exhaustive]
pub enum CallError<E> {
    /// The work returned this error. Its key is in doubt, unless it [had no
    /// effect](crate::Run::had_no_effect).
    Work(E),
    /// Another attempt runs, or has crashed within its lease. Retry later.
    Busy,
    /// An earlier attempt may have taken effect. Find out whether it did, and
    /// [resolve](crate::Once::resolve) the key.
    InDoubt,
    /// The key was used with another input.
    Mismatch,
    /// The work is done and does not run again, but its result was not kept or does not fit the
    /// type. This never happens with the result `()`.
    ResultLost(BoxError),
    /// - The work was not called: [`Input`](OnceError::Input), [`Store`](OnceError::Store) after
    ///   retries for one lease or at once if no retry can help,
    ///   [`Unreadable`](OnceError::Unreadable), [`Claim`](OnceError::Claim),
    ///   [`SharedScope`](OnceError::SharedScope), [`UnfitStore`](OnceError::UnfitStore).
    /// - The work was called: [`NotCommitted`](OnceError::NotCommitted),
    ///   [`NotRecorded`](OnceError::NotRecorded), [`Superseded`](OnceError::Superseded).
    Other(OnceError),
}

/// Why a call of this crate failed. Each call lists its errors.
#[derive(Debug)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum OnceError {
    /// The store failed, or did not answer in time.
    Store(CellError),
    /// The store takes no keys and no jobs, as with Kubernetes. The text says why.
    UnfitStore(&'static str),
    /// The scope does not begin with `#`: see
    /// [`Once::share_scopes_with_http`](crate::Once::share_scopes_with_http). Retries of the keys
    /// that it already has still get their answers.
    SharedScope {
        scope: String,
    },
    /// A cell is damaged, or a newer version of this program wrote it.
    Unreadable {
        cell: String,
        source: BoxError,
    },
    /// The state of the key allows no further attempt.
    Claim(ClaimError),
    /// The work returned a result, whose JSON is `answer`, but the store has not confirmed a record
    /// of it. A retry gets the result, or finds the key in doubt.
    NotRecorded {
        answer: Bytes,
        source: Box<Self>,
    },
    /// The work called [`Run::record_result_in`](crate::Run::record_result_in), but did not commit.
    /// Its key is in doubt.
    NotCommitted {
        token: AttemptToken,
    },
    /// Another attempt took over, the key was [resolved](crate::Once::resolve), or this attempt has
    /// recorded an answer before.
    Superseded {
        token: AttemptToken,
    },
    /// The store has no cell for the key.
    NoClaim {
        token: AttemptToken,
    },
    /// The key has an outcome or another attempt, or is unknown, or the attempt is still at work.
    NotInDoubt {
        token: AttemptToken,
    },
    ZeroPeriod,
    ScheduleName(KeyError),
    /// The `Serialize` of the input failed. The work was not called.
    Input(BoxError),
    /// A cron expression or its time zone was refused.
    Cron(String),
}

impl OnceError {
    pub(crate) fn unreadable(cell: &[u8], source: impl Into<BoxError>) -> Self {
        Self::Unreadable {
            cell: String::from_utf8_lossy(cell).into_owned(),
            source: source.into(),
        }
    }
}

impl fmt::Display for OnceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Store(error) => error.to_string(),
            Self::UnfitStore(why) => (*why).into(),
            Self::SharedScope { scope } => format!(
                "cannot run new work in the scope {scope:?}, because an HTTP user with that name \
                 could take its keys. Begin a new scope with `#`. Renaming a scope forgets its \
                 keys, so if this one is in use, keep it with `Once::share_scopes_with_http`"
            ),
            Self::Claim(error) => error.to_string(),
            Self::Unreadable { cell, source } => format!("cannot read the cell {cell:?}: {source}"),
            Self::NotRecorded { source, .. } => format!(
                "the work has returned, but the store has not confirmed its record: {source}. A \
                 retry gets the answer, or finds the key in doubt"
            ),
            Self::NotCommitted { token } => format!(
                "the transaction of {token} was not committed, or the database has lost it. \
                 Commit after `record_result_in`, before the work returns"
            ),
            Self::Superseded { token } => format!(
                "{token} was replaced, was resolved or has recorded an answer before. Roll back \
                 its transaction, and retry to get the outcome that counts. If the work ran for \
                 longer than `longest_run`, raise that limit"
            ),
            Self::NoClaim { token } => format!(
                "this store has no claim of {token}: it is not the store of `Once::new`, or it \
                 has lost the claim. Roll back the transaction"
            ),
            Self::NotInDoubt { token } => format!(
                "cannot resolve {token}: it still runs, or its key is unknown, has an outcome or \
                 has another attempt. List the keys in doubt again"
            ),
            Self::ZeroPeriod => {
                "the period of a schedule is zero; pass the time between two slots".into()
            }
            Self::ScheduleName(error) => {
                format!("the name of the schedule does not fit into a key: {error}")
            }
            Self::Cron(why) => format!(
                "cannot schedule {why}. A valid example is \"0 3 * * *\" in \"Europe/Berlin\""
            ),
            Self::Input(error) => format!("cannot serialize the input of the work: {error}"),
        })
    }
}

impl Error for OnceError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Store(error) => error.source(),
            Self::Unreadable { source, .. } => source.source(),
            Self::NotRecorded { source, .. } => source.source(),
            _ => None,
        }
    }
}

impl From<CellError> for OnceError {
    fn from(error: CellError) -> Self {
        match error {
            // This is no outage, so no caller may wait for its end, or run the work without a key.
            CellError::Unsupported(why) => Self::UnfitStore(why),
            error => Self::Store(error),
        }
    }
}

impl From<ClaimError> for OnceError {
    fn from(error: ClaimError) -> Self {
        Self::Claim(error)
    }
}

impl<E> CallError<E> {
    /// The status for an HTTP client: 409 if the key is busy or in doubt, 422 for a mismatch, 503
    /// if the store failed before the work, and otherwise 500.
    ///
    /// A lost result has 204 (No Content), since the work is done and retries should end.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Busy | Self::InDoubt => StatusCode::CONFLICT,
            Self::Mismatch => StatusCode::UNPROCESSABLE_ENTITY,
            Self::ResultLost(_) => StatusCode::NO_CONTENT,
            Self::Other(OnceError::Store(_)) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Work(_) | Self::Other(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// Converts this error without wrapping an error of the work, which so keeps its sources and
    /// can be downcast: `.map_err(CallError::flatten::<anyhow::Error>)?`.
    ///
    /// After a plain `?`, downcast to `CallError<E>` to reach that error.
    pub fn flatten<Flat: From<E> + From<Self>>(self) -> Flat {
        match self {
            Self::Work(error) => error.into(),
            other => other.into(),
        }
    }
}

impl<E: fmt::Display> fmt::Display for CallError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // With `#`, anyhow and eyre print their causes.
            Self::Work(error) => write!(f, "the work failed: {error:#}"),
            Self::Busy => f.write_str(
                "another attempt holds the key, so this call did not run the work. Retry later",
            ),
            Self::InDoubt => f.write_str(
                "an earlier attempt may have taken effect. Check that, and call `Once::resolve`",
            ),
            Self::Mismatch => f.write_str("the key was used with another input. Use a new key"),
            Self::ResultLost(why) => write!(f, "the work is done, but its result is lost: {why}"),
            Self::Other(error) => error.fmt(f),
        }
    }
}

// The bound `E: Error` would exclude `anyhow::Error` and `BoxError`.
impl<E: fmt::Debug + fmt::Display> Error for CallError<E> {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Other(error) => error.source(),
            _ => None,
        }
    }
}

impl<E> From<OnceError> for CallError<E> {
    fn from(error: OnceError) -> Self {
        Self::Other(error)
    }
}
