//! An HTTP client that tells failed requests from requests with an unknown outcome.
//!
//! If a request gets no answer, it may not have arrived, it may have run, or it may run later. Most
//! clients report all three as an error, so callers retry requests that have already run. This
//! client returns an [`Outcome`], which tells them apart.
//!
//! It never retries by itself. Only the caller knows whether a retry is safe, for example because
//! the request has an idempotency key.
//!
//! | to | use |
//! |---|---|
//! | send requests, follow redirects to the leader, and read your own writes | [`Client`] |
//! | choose the node that answers | [`Route`] |
//! | make a write safe to retry, conditional, or protected by a lease | [`WriteOptions`] |
//! | reach a cluster that has a token or private certificates | [`Client::with_token`], [`Client::with_authorities`] |
//! | follow the changes of keys | [`Client::watch`] |
//! | keep locks and elections in the cluster | [`QuorateCells`] |
//!
//! This crate always enables ring in rustls. If your program also has aws-lc-rs, which is the
//! default of rustls, call `CryptoProvider::install_default` at the start of `main`. Otherwise the
//! program's own calls of rustls panic. The client uses the installed provider.

mod address;
mod answer;
mod calls;
mod cells;
mod connection;
mod options;
mod outcome;
mod pools;
#[cfg(test)]
mod tests;
mod watch;

pub(crate) use address::normalize;
pub use calls::{Found, Page, Read};
pub use cells::QuorateCells;
pub use connection::{Client, CredentialsError, Route};
pub use options::WriteOptions;
pub(crate) use outcome::cause;
pub use outcome::{Failure, Outcome};
pub use watch::Watch;
