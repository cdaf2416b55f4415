//! The result of a request.

use std::time::Duration;

use crate::api::{Problem, ProblemKind};

/// The result of a request, as far as the client can know it.
///
/// ```
/// use quorate_client::{Failure, Outcome};
/// use std::time::Duration;
///
/// let lost: Outcome<u64> = Outcome::Unknown(Failure::Timeout(Duration::from_secs(1)));
/// assert!(!lost.is_definite());
/// let done = Outcome::Ok(7_u64);
/// assert!(done.is_definite());
/// assert_eq!(done.ok(), Some(7));
/// ```
#[derive(Debug)]
#[must_use]
pub enum Outcome<T> {
    /// The request has run.
    Ok(T),
    /// The service refused the request, and nothing was changed. The same request will be refused
    /// again unless the problem [says otherwise](ProblemKind::is_worth_a_retry).
    Refused(Box<Problem>),
    /// The request may have run, or may run later.
    Unknown(Failure),
    /// The request has not run, and will not.
    Failed(Failure),
}

impl<T> Outcome<T> {
    /// Whether the service has answered the request: [`Ok`](Self::Ok) or
    /// [`Refused`](Self::Refused).
    pub fn is_definite(&self) -> bool {
        matches!(self, Self::Ok(_) | Self::Refused(_))
    }

    /// The answer, if the request has run.
    pub fn ok(self) -> Option<T> {
        match self {
            Self::Ok(answer) => Some(answer),
            _ => None,
        }
    }

    /// Why the service refused the request.
    pub fn refusal(&self) -> Option<ProblemKind> {
        match self {
            Self::Refused(problem) => problem.kind(),
            _ => None,
        }
    }

    /// Like [`Result::map`].
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Outcome<U> {
        self.and_then(|answer| Outcome::Ok(change(answer)))
    }

    /// Like [`Result::and_then`].
    pub fn and_then<U>(self, change: impl FnOnce(T) -> Outcome<U>) -> Outcome<U> {
        match self {
            Self::Ok(answer) => change(answer),
            Self::Refused(problem) => Outcome::Refused(problem),
            Self::Unknown(failure) => Outcome::Unknown(failure),
            Self::Failed(failure) => Outcome::Failed(failure),
        }
    }
}

/// Why a request got no usable answer. `node` is the address of the node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Failure {
    /// Nothing was sent.
    #[error("cannot connect to {node}: {}", cause(source))]
    Connect {
        node: String,
        source: hyper_util::client::legacy::Error,
    },
    /// Nothing was sent.
    #[error("cannot use the address {node:?}: {detail}")]
    Address { node: String, detail: &'static str },
    /// The TLS handshake has failed. Nothing was sent.
    #[error("cannot connect to {node} with TLS: {detail}")]
    Tls { node: String, detail: String },
    /// The request may have been sent.
    #[error(
        "the connection to {node} was lost before the answer was complete: {}",
        cause(&**source)
    )]
    ConnectionLost {
        node: String,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("no answer within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The service could not run the request, or does not know whether it has.
    #[error("{} ({}): {}", .0.title, .0.status, .0.detail)]
    Unavailable(Box<Problem>),
    /// The answer is not from this service, or from another version.
    #[error(
        "cannot read the answer of {node} with status {status}: {detail}. Check that {node} is a \
         quorate node"
    )]
    Unintelligible {
        node: String,
        status: u16,
        detail: String,
    },
    /// The client did not follow a redirect. The request has not run.
    #[error("did not follow the redirect from {node} to {location:?}: {detail}")]
    Redirect {
        node: String,
        /// The `Location` header.
        location: String,
        detail: &'static str,
    },
    /// The client did not send its token to `node` over plain HTTP: see
    /// [`Client::with_token`](crate::Client::with_token). The request has not run.
    #[error("did not send the token to {node}: {detail}")]
    Unencrypted { node: String, detail: &'static str },
    /// The request is not valid HTTP. Nothing was sent.
    #[error("cannot send the request: {0}")]
    Unsendable(hyper::http::Error),
    /// The request has timed out during the lookup of the node's name. Nothing was sent. The lookup
    /// goes on, and a later request uses its answer.
    #[error("cannot resolve {node} in time; check the name servers")]
    #[non_exhaustive]
    Lookup { node: String },
}

impl Failure {
    /// Whether TLS has failed without a cure in the text. A cure follows a semicolon.
    #[doc(hidden)]
    pub fn needs_tls_advice(&self) -> bool {
        matches!(self, Self::Tls { detail, .. } if !detail.contains(';'))
    }

    /// The problem that the service reported.
    pub fn problem(&self) -> Option<ProblemKind> {
        match self {
            Self::Unavailable(problem) => problem.kind(),
            _ => None,
        }
    }
}

/// The first cause, such as "Connection refused". The errors above it only name the layers of the
/// HTTP client.
pub fn cause(error: &dyn std::error::Error) -> &dyn std::error::Error {
    std::iter::successors(Some(error), |error| error.source())
        .last()
        .unwrap_or(error)
}
