//! The answers of the layer itself.

use http::header::{CONTENT_TYPE, LINK};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::Full;
use quorate_idempotency::{KeyError, Remember};
use quorate_idempotency_tokio::shell;
use thiserror::Error;

use crate::body::{Body, boxed};
use crate::{IDEMPOTENT_PROBLEM, IdempotencyLayer, Retry, grpc};

/// Why the layer answered in place of the handler.
///
/// The client gets it as a problem document (RFC 9457). Its `type` is a stable identifier that ends
/// with the variant's name, as in `#variant.Missing`. It has the form of a URL, but is no page to
/// open: [`IdempotencyLayer::problem_docs`] adds a link to your own documentation. Clients of gRPC
/// get a status. Each answer [says whether to retry](crate#whether-and-when-to-retry).
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Problem {
    /// 400: the route needs a key.
    #[error(
        "send an Idempotency-Key header: a new unique value for each operation, and the same one \
         in each retry"
    )]
    Missing,
    /// 400: the header is not a key.
    #[error(transparent)]
    Invalid(KeyError),
    /// 400: the client stopped in the middle of the request.
    #[error("the request's body ended too early; send the request again")]
    Broken,
    /// 413: the request is larger than the limit of the layer.
    #[error(
        "the request's body has more than {most} bytes, the limit for requests with an \
         Idempotency-Key"
    )]
    #[allow(missing_docs)]
    TooLarge { most: usize },
    /// 409: the first request runs. `Retry-After` says when to try again.
    #[error("the first request with this Idempotency-Key still runs; send this one again later")]
    InProgress,
    /// 409: an earlier attempt did not report its outcome, and the route cannot be repeated.
    #[error(
        "an earlier attempt at this request may have taken effect. Check whether it did before \
         you send a new Idempotency-Key"
    )]
    InDoubt,
    /// 422: the key belongs to another request.
    #[error(
        "this Idempotency-Key was used for another request; create a new key for each operation"
    )]
    Mismatch,
    /// 500: the layer does not know whose key this is.
    #[error(
        "the server does not know the user of this Idempotency-Key. Its IdempotencyLayer must be \
         inside of the authentication"
    )]
    NoUser,
    /// 500: a handler wants an [`Attempt`](crate::Attempt) on a route without an
    /// [`IdempotencyLayer`](crate::IdempotencyLayer).
    #[error("the route has no IdempotencyLayer, but its handler takes an Attempt")]
    NoLayer,
    /// 500: the handler panicked, or the server shut down.
    #[error("the request failed, and may have taken effect")]
    Failed,
    /// 500: the handler returned the answer of [`record_in`](crate::Attempt::record_in), but its
    /// transaction was not committed.
    #[error("the request was not committed")]
    NotCommitted,
    /// 503: too many requests run or wait at once. Nothing was done.
    #[error("the server has too many requests with an Idempotency-Key; send this one again later")]
    Busy,
    /// 503: the store does not answer. The request did not run.
    #[error(
        "the server cannot look up the Idempotency-Key, so the request did not run; send it again \
         later"
    )]
    StoreDown,
    /// `UNIMPLEMENTED`: the gRPC method is [bidirectional](crate::IdempotencyLayer::bidirectional).
    /// The call did not run.
    #[error("a bidirectional call cannot have an Idempotency-Key; call this method without one")]
    Bidirectional,
    /// `UNIMPLEMENTED`: the gRPC client [paused](crate::IdempotencyLayer::bidirectional) without
    /// ending its request. The call did not run.
    #[error(
        "the request paused without ending, so it did not run. Send it again without a pause, or \
         without an Idempotency-Key if the call is bidirectional"
    )]
    Paused,
    /// `UNIMPLEMENTED`: a call of gRPC-Web reached the layer without translation. The call did not
    /// run.
    #[error(
        "the server cannot use an Idempotency-Key with gRPC-Web. Its IdempotencyLayer must be \
         inside of the layer that translates gRPC-Web"
    )]
    GrpcWeb,
    /// 400: the route needs a key, and [`key_from`](crate::IdempotencyLayer::key_from) found none.
    #[error("the request lacks the id by which this route recognizes a retry; send it with its id")]
    NoId,
}

/// Clients may compare the `type` of a problem, so this identifier must never change.
const TYPE_PREFIX: &str =
    "https://docs.rs/quorate-idempotency-http/latest/quorate_idempotency_http/enum.Problem.html";

/// How a problem appears in a response.
struct Parts {
    /// The name of the variant.
    name: &'static str,
    status: u16,
    /// The code for gRPC: <https://grpc.io/docs/guides/status-codes/>.
    code: u16,
    title: &'static str,
}

impl Problem {
    const fn parts(&self) -> Parts {
        let (name, status, code, title) = match self {
            Self::Missing => ("Missing", 400, 3, "Idempotency-Key is missing"),
            Self::NoId => ("NoId", 400, 3, "The request has no id"),
            Self::Invalid(_) => ("Invalid", 400, 3, "Idempotency-Key is invalid"),
            Self::Broken => ("Broken", 400, 3, "The request is incomplete"),
            Self::TooLarge { .. } => ("TooLarge", 413, 8, "The request is too large"),
            Self::InProgress => (
                "InProgress",
                409,
                10,
                "A request is outstanding for this Idempotency-Key",
            ),
            Self::InDoubt => ("InDoubt", 409, 9, "The outcome of the request is unknown"),
            Self::Mismatch => ("Mismatch", 422, 3, "Idempotency-Key is already used"),
            Self::NoUser => ("NoUser", 500, 13, "The user is unknown"),
            Self::NoLayer => ("NoLayer", 500, 13, "The route has no IdempotencyLayer"),
            Self::Failed => ("Failed", 500, 13, "The request failed"),
            Self::NotCommitted => ("NotCommitted", 500, 13, "The request was not committed"),
            Self::Busy => ("Busy", 503, 14, "The server is busy"),
            Self::StoreDown => ("StoreDown", 503, 14, "The store of keys does not answer"),
            Self::Bidirectional => ("Bidirectional", 501, 12, "The call is bidirectional"),
            Self::Paused => ("Paused", 408, 12, "The request paused"),
            Self::GrpcWeb => ("GrpcWeb", 415, 12, "gRPC-Web is not translated"),
        };
        Parts {
            name,
            status,
            code,
            title,
        }
    }

    /// The status of the answer.
    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.parts().status).unwrap_or_default()
    }

    /// The answer to a request. `is_grpc` if it came from a client of gRPC.
    pub(crate) fn answer(&self, is_grpc: bool) -> Response<Body> {
        let retry = match self {
            Self::InProgress | Self::Busy | Self::StoreDown | Self::Broken => Retry::soon(),
            Self::InDoubt | Self::Failed | Self::NotCommitted => Retry::InDoubt,
            _ => Retry::No,
        };
        self.answer_with(retry, is_grpc)
    }

    /// The answer to a request that failed in its handler. Whether a retry runs depends on the
    /// settings of the layer.
    pub(crate) fn answer_of(&self, layer: &IdempotencyLayer, is_grpc: bool) -> Response<Body> {
        let runs_again = match shell::policy(&layer.once).indeterminate {
            Remember::InDoubt => shell::is_repeatable(&layer.once),
            Remember::Resume | Remember::Free => true,
            Remember::Replay { .. } | Remember::Applied { .. } => false,
        };
        if runs_again {
            self.answer_with(Retry::soon(), is_grpc)
        } else {
            self.answer(is_grpc)
        }
    }

    fn answer_with(&self, retry: Retry, is_grpc: bool) -> Response<Body> {
        let Parts {
            name, code, title, ..
        } = self.parts();
        let mut answer = if is_grpc {
            grpc::status(code, &self.to_string())
        } else {
            let document = serde_json::json!({
                "type": format!("{TYPE_PREFIX}#variant.{name}"),
                "title": title,
                "status": self.status().as_u16(),
                "detail": self.to_string(),
                "problem": name,
                "retry": retry.name(),
            });
            let mut answer = Response::new(boxed(Full::from(document.to_string())));
            *answer.status_mut() = self.status();
            let kind = HeaderValue::from_static("application/problem+json");
            answer.headers_mut().insert(CONTENT_TYPE, kind);
            answer
        };
        let headers = answer.headers_mut();
        headers.insert(IDEMPOTENT_PROBLEM, HeaderValue::from_static(name));
        retry.write(headers);
        answer
    }
}

/// Adds `link` to the headers of a problem document, unless an inner layer has added one.
pub(crate) fn add_link(headers: &mut HeaderMap, link: HeaderValue) {
    if headers.contains_key(IDEMPOTENT_PROBLEM) && !grpc::is_grpc(headers) {
        headers.entry(LINK).or_insert(link);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_says_what_each_problem_tells_its_client() {
        use Problem::*;
        let invalid = Invalid(quorate_idempotency::Key::new("", "").unwrap_err());
        let refusals = [
            Missing,
            NoId,
            invalid,
            TooLarge { most: 1 },
            Mismatch,
            NoUser,
            NoLayer,
        ];
        let of_grpc = [Bidirectional, Paused, GrpcWeb];
        let others = [
            Broken,
            InProgress,
            InDoubt,
            Failed,
            NotCommitted,
            Busy,
            StoreDown,
        ];
        for problem in [&refusals[..], &of_grpc, &others].concat() {
            for (is_grpc, delay) in [(false, "retry-after"), (true, "grpc-retry-pushback-ms")] {
                let answer = problem.answer(is_grpc);
                let headers = answer.headers();
                let retry = Retry::of(answer.status(), headers);
                assert_eq!(headers[crate::IDEMPOTENT_RETRY], retry.name());
                assert_eq!(headers.contains_key(delay), retry.name() == "later");
                if let Retry::After(delay) = retry {
                    assert!((1..=4).contains(&delay.as_secs()), "{delay:?}");
                }
                let name = format!("`{}`", headers[IDEMPOTENT_PROBLEM].to_str().unwrap());
                let mut rows = include_str!("lib.rs").lines();
                let row = rows.find(|row| row.starts_with("//! | `") && row.contains(&name));
                let cells: Vec<_> = row.expect(&name).split('|').collect();
                assert!(cells[2].contains(problem.status().as_str()) || of_grpc.contains(&problem));
                assert!(
                    cells[4].starts_with(&format!(" `{}`", retry.name())),
                    "{name}"
                );
            }
        }
    }
}
