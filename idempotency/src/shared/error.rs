//! The errors of [`SharedStore`](crate::SharedStore) that [`KeyStore`](crate::KeyStore) does not
//! have.

use alloc::boxed::Box;

use bytes::Bytes;
use thiserror::Error;

use super::Running;
use crate::{AttemptToken, CompleteError, PolicyError};

/// Why [`SharedStore::with_options`](crate::SharedStore::with_options) failed.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum SharedStoreError {
    /// The policy would run a request twice.
    #[error(transparent)]
    Policy(#[from] PolicyError),
    /// [`SharedOptions::first_token`](crate::SharedOptions::first_token) is so large that tokens
    /// could run out.
    #[error("`SharedOptions::first_token` is {}; the limit is {}", first.0, limit.0)]
    #[allow(missing_docs)]
    FirstToken {
        first: AttemptToken,
        limit: AttemptToken,
    },
}

/// Why [`Running::complete`] failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SharedCompleteError {
    /// The response is larger than [`Limits::response_bytes`](crate::Limits::response_bytes). The
    /// attempt still runs.
    #[error(
        "the response has {} bytes, and `Limits::response_bytes` is {limit}. Complete the attempt \
         with a shorter one",
        response.len()
    )]
    #[allow(missing_docs)]
    ResponseTooLarge {
        limit: u64,
        response: Bytes,
        running: Box<Running>,
    },
    /// Another attempt took over, or the attempt is unknown. Do not send the response to the
    /// client: claim the key again to get the one that counts.
    #[error(transparent)]
    Ended(CompleteError),
}
