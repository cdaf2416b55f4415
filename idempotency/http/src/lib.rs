// These definitions precede those of the README, whose links lead to files.
//! [limits]: quorate_idempotency_tokio#limits
//! [which store]: quorate_cells#which-store
//! [metrics and events]: quorate_idempotency_tokio#metrics-and-events
//! [`quorate-idempotency-tokio`]: quorate_idempotency_tokio
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod admission;
mod answer;
mod attempt;
#[cfg(feature = "axum")]
mod axum;
mod body;
mod class;
mod grpc;
mod layer;
mod problem;
mod recorded;
mod retry;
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
