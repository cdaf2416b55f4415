// These definitions precede those of the README, whose links lead to files.
//! [limits]: quorate_idempotency_tokio#limits
//! [which store]: quorate_cells#which-store
//! [metrics and events]: quorate_idempotency_tokio#metrics-and-events
//! [`quorate-idempotency-tokio`]: quorate_idempotency_tokio
//!
#![doc = include_str!("../README.md")]
//!
//! ## What a retry gets
//!
//! | The first request | A retry with the same key |
//! |---|---|
//! | was answered with success, or refused for good (status 400, 404, 422 and others) | the same status, body and headers that describe them, for 24 hours |
//! | was committed with `record_in`, whatever its status | the same; no row below lets it run again |
//! | found [no route or method](#unknown-routes) | runs, also at another path |
//! | was refused with status 401, 403, 409, 423, 425 or 429 | runs |
//! | was refused for its headers or its connection, with status 406, 407, 411, 412, 415, 416, 417, 421, 426, 428 or 431 | runs |
//! | was rejected by an extractor of `quorate-session-sqlx`, before its handler ran, and the layer of sessions is outside of this one | runs |
//! | was redirected with status 307 or 308 | runs, also at another path |
//! | still runs | 409 with `Retry-After` |
//! | failed with status 408 or 5xx, panicked, broke off its answer within a second, or was lost in a crash | 409: it [may have taken effect](#keys-in-doubt). On a `repeatable` route it runs |
//! | was another request: its method, path, query or body differ | 422 |
//!
//! Headers do not tell requests apart. If a handler refuses a header with status 400, it should add
//! `Class::Transient` to the extensions of its response, so that the corrected request runs.
//!
//! [`IdempotencyLayer::wait`] lets a retry wait for the first answer, and
//! [`IdempotencyLayer::fingerprint`] accepts retries whose bytes differ. A `Class` in the
//! extensions of a response also says that a request failed without an effect. To pass the key on
//! to another service, use [`Attempt::key`] and `Key::downstream`.
//!
//! ## Unknown routes
//!
//! During a deploy, a request can reach a server that lacks its route, and its retry a server that
//! has it. So the layer stores no 405, no `UNIMPLEMENTED` of gRPC, and no 404 from the fallback of
//! an axum router. It does store the 404 of a handler.
//!
//! Some fallbacks look like handlers to the layer, and should add `Class::Transient` to the
//! extensions of their 404:
//!
//! - a custom fallback of a router that the layer reaches through `nest_service`,
//!   `fallback_service` or another layer, and a custom fallback for methods;
//! - the fallback of a router that is not axum's, or that is inside of a boxed service.
//!
//! ## Whether and when to retry
//!
//! The layer's own answers are problem documents (RFC 9457), as
//! draft-ietf-httpapi-idempotency-key-header asks. Their fields `problem` and `retry` have stable
//! values, which are also in two headers, or in the metadata of gRPC. `problem_docs` adds the link
//! to your documentation for which the draft asks.
//!
//! | `idempotent-problem` | Status | gRPC | `idempotent-retry` | The client should |
//! |---|---|---|---|---|
//! | `InProgress` | 409 | `ABORTED` | `later` | send the same request with the same key |
//! | `Busy`, `StoreDown` | 503 | `UNAVAILABLE` | `later` | do the same; the request did not run |
//! | `Broken` | 400 | `INVALID_ARGUMENT` | `later` | do the same |
//! | `Failed`, `NotCommitted` | 500 | `INTERNAL` | `in-doubt`; `later` on a `repeatable` route | follow the header |
//! | `InDoubt` | 409 | `FAILED_PRECONDITION` | `in-doubt` | stop, and find out whether the request took effect |
//! | `Missing`, `Invalid`, `NoId` | 400 | `INVALID_ARGUMENT` | `no` | send a valid key |
//! | `Mismatch` | 422 | `INVALID_ARGUMENT` | `no` | use a new key for a new operation |
//! | `TooLarge` | 413 | `RESOURCE_EXHAUSTED` | `no` | send less |
//! | `NoUser`, `NoLayer` | 500 | `INTERNAL` | `no` | report that the server is set up wrongly |
//! | `Bidirectional`, `Paused`, `GrpcWeb` | | `UNIMPLEMENTED` | `no` | change the [call](#grpc) |
//!
//! Exactly the answers with `later` have `Retry-After`, or `grpc-retry-pushback-ms` for gRPC. The
//! delay is random, from 1 to 4 seconds. After a lost connection, a timeout, or status 5xx without
//! these headers, retry with the same key. In Rust, `Retry::of(status, headers)` applies these
//! rules.
//!
//! ## Keys in doubt
//!
//! After a crash or status 5xx, the layer cannot know whether the request took effect. Unless the
//! route is `repeatable`, retries get `InDoubt` for as long as answers are kept (24 hours; see
//! `policy`), and a warning names the scope and the key. After that time a retry runs as a new
//! request. An operator can end the doubt sooner:
//!
//! ```rust
//! use quorate_cells::ListCells;
//! use quorate_idempotency_http::{IdempotencyLayer, Key, OnceError, Resolution};
//!
//! /// `was_paid` looks the request up in your own data.
//! async fn settle(layer: &IdempotencyLayer, cells: &impl ListCells, was_paid: fn(&Key) -> bool) -> Result<(), OnceError> {
//!     let mut doubts = layer.once().in_doubt(cells);
//!     while let Some((key, token)) = doubts.next().await? {
//!         let resolution = if was_paid(&key) { Resolution::Done } else { Resolution::NotDone };
//!         layer.once().resolve(&key, token, resolution).await?;
//!     }
//!     Ok(())
//! }
//! ```
//!
//! After `Done`, a retry gets status 204 as a replay. After `NotDone`, it runs. A separate tool
//! uses `Once::new(cells).policy(policy)`, with the store and the policy of the layer. `Key::name`
//! is the value of the header, and `Key::scope` is the user. A user's name is replaced by `#` and a
//! hash if it is longer than 255 bytes, is not printable ASCII, or starts with `#`.
//!
//! ## What a replay contains
//!
//! A replay has the status, the body and these headers and trailers: `allow`, `cache-control`,
//! `content-disposition`, `content-encoding`, `content-language`, `content-location`,
//! `content-type`, `etag`, `grpc-encoding`, `grpc-message`, `grpc-status`,
//! `grpc-status-details-bin`, `idempotent-problem`, `idempotent-retry`, `last-modified`, `link`,
//! `location`, `preference-applied`, `retry-after` and `vary`. Other headers may be secrets, so
//! they are recorded only if `keep_headers` names them.
//!
//! The header `idempotent-omitted` lists what a replay lacks, for example
//! `set-cookie, x-order-id, body`. A replay without its body also lacks the headers that describe
//! the body: `content-*`, `etag`, `last-modified` and digests. The body is omitted if
//!
//! - it is larger than 1 MiB (`body_limit`), or than the store allows;
//! - it takes more than a second, or is a stream of server-sent events. The first client gets it as
//!   it comes;
//! - the memory for bodies is used up;
//! - the policy is `Remember::Applied`. Then the status is 204, and no header is kept. A refusal or
//!   a failure that `record_in` has committed keeps its status.
//!
//! ## gRPC
//!
//! Clients send the key as the metadata `idempotency-key`.
//!
//! | Call | With a key |
//! |---|---|
//! | unary, server stream | runs once |
//! | client stream | runs once, after its last message has arrived |
//! | bidirectional | is refused: at once if `IdempotencyLayer::bidirectional` lists the method, otherwise when its client pauses |
//! | gRPC-Web | runs once if the layer is inside of tonic-web's `GrpcWebLayer`, and is refused otherwise |
//! | health check, reflection | passes, also without a key under `required` |
//!
//! Call `bidirectional` on every gRPC server, if need be with an empty list. Otherwise the layer
//! also refuses client streams that pause for 3 seconds.
//!
//! | The first call ended with | A retry with the same key |
//! |---|---|
//! | `OK` | the same messages and `OK`; `ALREADY_EXISTS` if the messages are omitted |
//! | `INVALID_ARGUMENT`, `NOT_FOUND`, `ALREADY_EXISTS`, `FAILED_PRECONDITION`, `OUT_OF_RANGE` | the same status |
//! | `PERMISSION_DENIED`, `RESOURCE_EXHAUSTED`, `ABORTED`, `UNIMPLEMENTED`, `UNAUTHENTICATED` | runs |
//! | another error, any error after a message, or no status because the client hung up on a stream | `FAILED_PRECONDITION`: it may have taken effect. On a `repeatable` route it runs |
//!
//! The status of gRPC comes last. So a call counts as running until its answer has ended, for at
//! most `longest_run`, and slow answers are recorded with their messages. When its client hangs up,
//! an answer is read for one more second.
//!
//! `Attempt::record_grpc_in` commits the work of a method and its answer in one transaction.
//!
//! ## Browsers
//!
//! Scripts from another origin need CORS, outside of the `IdempotencyLayer`:
//!
//! ```rust
//! use axum::http::{HeaderValue, Method, header::{CONTENT_TYPE, RETRY_AFTER}};
//! use quorate_idempotency_http::{IDEMPOTENCY_KEY, IDEMPOTENT_OMITTED, IDEMPOTENT_PROBLEM, IDEMPOTENT_REPLAYED, IDEMPOTENT_RETRY};
//! use tower_http::cors::CorsLayer;
//!
//! fn cors() -> CorsLayer {
//!     CorsLayer::new()
//!         .allow_origin([HeaderValue::from_static("https://shop.example")])
//!         .allow_methods([Method::POST])
//!         .allow_headers([CONTENT_TYPE, IDEMPOTENCY_KEY])
//!         .expose_headers([IDEMPOTENT_REPLAYED, IDEMPOTENT_OMITTED, IDEMPOTENT_PROBLEM, IDEMPOTENT_RETRY, RETRY_AFTER])
//! }
//! ```
//!
//! ## Slow handlers and outages
//!
//! A handler holds its key
//! [as the work of `Once` does](quorate_idempotency_tokio#crashes-and-long-work). Its lease is
//! renewed for up to 10 minutes (`longest_run`). Until then, only another server can take over
//! after late renewals.
//!
//! If the store goes down while a key is claimed, for longer than the lease, the request does not
//! run, but its retries may find it in doubt.
//!
//! ## Metrics
//!
//! The feature `metrics` counts runs and replays: see [metrics and events].
#![cfg_attr(docsrs, feature(doc_cfg))]

mod admission;
mod answer;
mod attempt;
#[cfg(feature = "axum")]
mod axum;
mod body;
mod class;
mod grpc;
mod keeping;
mod layer;
mod problem;
mod recorded;
mod retry;
#[cfg(feature = "axum")]
mod routing;
mod run;
mod service;
mod stream;
mod task;

pub use attempt::{Attempt, RecordError};
#[cfg(feature = "axum")]
pub use axum::Failure;
pub use body::Body;
pub use layer::IdempotencyLayer;
pub use problem::Problem;
#[doc(no_inline)]
pub use quorate_idempotency::{
    AttemptToken, Class, Fingerprint, Key, Policy, PolicyError, Remember,
};
#[doc(no_inline)]
pub use quorate_idempotency_tokio::{Once, OnceError, Resolution};
pub use recorded::{IDEMPOTENT_OMITTED, IDEMPOTENT_REPLAYED};
pub use retry::{IDEMPOTENT_PROBLEM, IDEMPOTENT_RETRY, Retry};
pub use service::{IDEMPOTENCY_KEY, Idempotent};

/// An error of any type.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
