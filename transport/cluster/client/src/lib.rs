// The README links to files. These definitions come first, so the documentation links to items
// instead.
//! [`Outcome`]: Outcome
//! [`WriteOptions`]: WriteOptions
//! [`Route`]: Route
//! [`Client::with_token_file`]: Client::with_token_file
//! [`Client::with_authorities_file`]: Client::with_authorities_file
//! [`Client::with_trusted_network`]: Client::with_trusted_network
//! [`Client::learn_members`]: Client::learn_members
//! [`Client::watch`]: Client::watch
//! [`QuorateCells`]: QuorateCells
#![doc = include_str!("../README.md")]
// why: this package is a driver. It opens sockets and files, and reads the clock.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod api;

mod address;
mod answer;
mod arrival;
mod calls;
mod cells;
mod client;
mod dial;
mod discovery;
mod env;
mod exchange;
mod names;
mod options;
mod outcome;
mod pools;
mod retry;
mod scheme;
#[cfg(test)]
mod tests;
mod token;
mod trust;
mod watch;

pub use calls::{Found, Page, Read};
pub use cells::QuorateCells;
pub use client::{Client, CredentialsError, Route};
pub use options::{Condition, Guard, WriteOptions};
pub use outcome::{Failure, Outcome};
pub use quorate_session::Level;
pub use quorate_transport::TrustedNetwork;
pub use watch::Watch;

/// For the crate `quorate`. It can change in any version.
#[doc(hidden)]
pub mod seam {
    pub use crate::address::{normalize, of_member};
    pub use crate::env::{Body, Env, Observer, Pending};
    pub use crate::outcome::cause;
    pub use crate::retry::{PAUSE, Repeat, Retries};
    pub use crate::token::{Lines, Token, TokenError, read_all, read_lines};
}
