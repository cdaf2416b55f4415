//! How `quorate-session-sqlx` tells `quorate-idempotency-http` that a handler did not run. These
//! types are here because neither crate may depend on the other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// In the extensions of a request. An extractor that fails sets it.
#[derive(Clone, Debug, Default)]
pub struct Rejected(Arc<AtomicBool>);

impl Rejected {
    /// Notes that an extractor has failed.
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether an extractor has failed since the last call.
    pub fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

/// In the extensions of a response that was made from the error type of those extractors.
#[derive(Clone, Copy, Debug)]
pub struct FromExtractorError;
