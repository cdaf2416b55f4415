//! Whether and when a client should send its request again.

use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use quorate_idempotency::Class;

use crate::class::{class_of_grpc, class_of_http};
use crate::{IDEMPOTENT_REPLAYED, grpc};

/// Has the name of the [`Problem`](crate::Problem), such as `InProgress`, in each answer of the
/// layer itself.
pub const IDEMPOTENT_PROBLEM: HeaderName = HeaderName::from_static("idempotent-problem");
/// Is `later`, `no` or `in-doubt` in each answer of the layer itself. [`Retry::of`] reads it.
pub const IDEMPOTENT_RETRY: HeaderName = HeaderName::from_static("idempotent-retry");
/// gRPC's form of `Retry-After`:
/// <https://github.com/grpc/proposal/blob/master/A6-client-retries.md#pushback>.
const PUSHBACK: HeaderName = HeaderName::from_static("grpc-retry-pushback-ms");

const LATER: &str = "later";
const NO: &str = "no";
const IN_DOUBT: &str = "in-doubt";

/// The longest `Retry-After`. Random values keep clients from coming back all at once.
const RETRY_WITHIN_SECONDS: u64 = 4;

/// What a client should do after an answer to a request with an `Idempotency-Key`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Retry {
    /// Do not send the same request again. It has succeeded, or would be refused again.
    No,
    /// Send the same request with the same key after this time.
    After(Duration),
    /// The request may have taken effect, and retries do not run until a person has
    /// [resolved](crate#keys-in-doubt) its key.
    InDoubt,
}

impl Retry {
    /// Judges an answer by its status and its headers. For gRPC, pass status 200 and the metadata
    /// of the error.
    ///
    /// An answer of a handler or of a proxy is retried if its status is 408, 425, 429 or 5xx, or if
    /// it is a temporary refusal with `Retry-After`. The key makes that safe. A replay is never
    /// retried. The delay is 1 second unless the answer names one as a number. A client should
    /// limit the delay and the number of its retries.
    ///
    /// ```
    /// use std::time::Duration;
    /// use http::{HeaderMap, StatusCode};
    /// use quorate_idempotency_http::{IDEMPOTENT_RETRY, Retry};
    ///
    /// let mut headers = HeaderMap::new();
    /// assert_eq!(Retry::of(StatusCode::BAD_GATEWAY, &headers), Retry::After(Duration::from_secs(1)));
    /// headers.insert(IDEMPOTENT_RETRY, "in-doubt".parse()?);
    /// assert_eq!(Retry::of(StatusCode::CONFLICT, &headers), Retry::InDoubt);
    /// # Ok::<(), http::header::InvalidHeaderValue>(())
    /// ```
    pub fn of(status: StatusCode, headers: &HeaderMap) -> Self {
        let text = |name| headers.get(name)?.to_str().ok();
        let number = |name| text(name)?.parse().ok();
        let delay = (number(RETRY_AFTER).map(Duration::from_secs))
            .or_else(|| number(PUSHBACK).map(Duration::from_millis));
        let class = grpc::code_of(headers, None)
            .map_or_else(|| class_of_http(status), |code| class_of_grpc(code, false));
        let can_help = match (text(IDEMPOTENT_RETRY), class) {
            (Some(IN_DOUBT), _) => return Self::InDoubt,
            (Some(NO), _) => false,
            _ if headers.contains_key(IDEMPOTENT_REPLAYED) => false,
            (Some(LATER), _) | (_, Class::Indeterminate) => true,
            (_, Class::Transient) if !status.is_redirection() => {
                let names_time = delay.is_some() || headers.contains_key(RETRY_AFTER);
                names_time || matches!(status.as_u16(), 425 | 429)
            }
            _ => false,
        };
        if can_help {
            Self::After(delay.unwrap_or(Duration::from_secs(1)))
        } else {
            Self::No
        }
    }

    /// A retry after a few seconds.
    pub(crate) fn soon() -> Self {
        let random = getrandom::u64().unwrap_or_default();
        Self::After(Duration::from_secs(1 + random % RETRY_WITHIN_SECONDS))
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::No => NO,
            Self::After(_) => LATER,
            Self::InDoubt => IN_DOUBT,
        }
    }

    pub(crate) fn write(self, headers: &mut HeaderMap) {
        headers.insert(IDEMPOTENT_RETRY, HeaderValue::from_static(self.name()));
        if let Self::After(delay) = self {
            if grpc::is_grpc(headers) {
                headers.insert(PUSHBACK, (delay.as_secs() * 1_000).into());
            } else {
                headers.insert(RETRY_AFTER, delay.as_secs().into());
            }
        }
    }
}
