//! Requests and answers that own their texts, so that serde can read them from any input.

use alloc::string::String;
use core::time::Duration;

use quorate_clocks::Instant;
use serde::{Deserialize, Serialize};

use super::{Acquire, FencingToken, Lease, Mode, Term};

/// An [`Acquire`] that can be deserialised. Both have the same serde form.
#[derive(Clone, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
#[serde(rename = "Acquire")]
pub struct OwnedAcquire {
    name: String,
    owner: String,
    #[serde(default, with = "crate::serde_forms::optional_number")]
    request: Option<u128>,
    mode: Mode,
    term: Term,
    wait: Option<Duration>,
    lock_delay: Duration,
}

impl OwnedAcquire {
    /// Borrows the request.
    pub fn as_acquire(&self) -> Acquire<'_> {
        Acquire {
            name: &self.name,
            owner: &self.owner,
            request: self.request,
            mode: self.mode,
            term: self.term,
            wait: self.wait,
            lock_delay: self.lock_delay,
        }
    }
}

impl From<Acquire<'_>> for OwnedAcquire {
    fn from(request: Acquire<'_>) -> Self {
        Self {
            name: request.name.into(),
            owner: request.owner.into(),
            request: request.request,
            mode: request.mode,
            term: request.term,
            wait: request.wait,
            lock_delay: request.lock_delay,
        }
    }
}

/// A [`Lease`] that can be deserialised. Both have the same serde form.
#[derive(Clone, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
#[serde(rename = "Lease")]
pub struct OwnedLease {
    name: String,
    owner: String,
    token: FencingToken,
    #[serde(with = "crate::serde_forms::number")]
    request: u128,
    mode: Mode,
    expires_at: Instant,
    remaining: Duration,
    asked_to_yield: bool,
}

impl OwnedLease {
    /// Borrows the lease.
    pub fn as_lease(&self) -> Lease<'_> {
        Lease {
            name: &self.name,
            owner: &self.owner,
            token: self.token,
            request: self.request,
            mode: self.mode,
            expires_at: self.expires_at,
            remaining: self.remaining,
            asked_to_yield: self.asked_to_yield,
        }
    }
}

impl From<Lease<'_>> for OwnedLease {
    fn from(lease: Lease<'_>) -> Self {
        Self {
            name: lease.name.into(),
            owner: lease.owner.into(),
            token: lease.token,
            request: lease.request,
            mode: lease.mode,
            expires_at: lease.expires_at,
            remaining: lease.remaining,
            asked_to_yield: lease.asked_to_yield,
        }
    }
}
