//! JSON bodies of requests and answers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The answer to a write to a key.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Written {
    /// The new revision of the key.
    pub revision: u64,
}

/// The answer to the deletion of a key.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Deleted {
    /// The index of the deletion in the log.
    pub revision: u64,
    /// Whether the key existed.
    pub existed: bool,
}

/// A request to add to a counter.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Add {
    /// The amount. It may be negative.
    pub add: i64,
}

/// The value of a counter. A new counter has value 0 and revision 0.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[allow(missing_docs)]
pub struct CounterValue {
    pub value: i64,
    /// The index of the last addition in the log.
    pub revision: u64,
}

/// A request for a lease.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct AcquireLease {
    /// Any text that identifies the client to others.
    pub owner: String,
    /// How long the lease lasts, in milliseconds.
    pub ttl_ms: u64,
}

/// A request to extend a lease.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RenewLease {
    /// The fencing token of the lease.
    pub token: u64,
    /// How long the lease lasts from now, in milliseconds.
    pub ttl_ms: u64,
}

/// A request to end a lease early.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseLease {
    /// The fencing token of the lease.
    pub token: u64,
}

/// The answer when a lease was acquired or renewed.
///
/// The holder must count `ttl_ms` from the time when it *sent* the request, not from the answer. It
/// sends `Fencing-Token: <name>:<token>` with every write that the lease protects.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct LeaseGranted {
    pub name: String,
    pub owner: String,
    /// The fencing token. It is larger than the tokens of all earlier leases, whatever their names.
    pub token: u64,
    /// How long the lease lasts, in milliseconds.
    pub ttl_ms: u64,
    /// The index of the request in the log.
    pub revision: u64,
}

/// The answer to `GET /v1/leases/{name}`.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct LeaseState {
    pub name: String,
    pub owner: String,
    /// The fencing token of the lease.
    pub token: u64,
    /// How long the lease lasts at most, in milliseconds, unless it is renewed. 0 if it has
    /// expired, but no write has ended it yet.
    pub remaining_ms: u64,
    /// Whether a job of `quorate lease run` may be running under the lease. A release then waits
    /// for the end of that job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_job: bool,
    /// Whether a release waits for that job. The lease cannot be renewed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
}

/// The answer to `GET /v1/fences/{key}`.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[doc(hidden)]
pub struct KeyFence {
    /// The newest fencing token that the key has seen, if the service remembers one.
    pub token: Option<u64>,
}

/// The answer when a lease was released.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[allow(missing_docs)]
pub struct LeaseReleased {
    pub name: String,
    /// The fencing token of the lease.
    pub token: u64,
    /// The index of the request in the log.
    pub revision: u64,
}

/// Network faults for tests, between this node and its peers. `PUT` replaces all faults; `{}`
/// removes them.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Faults {
    /// Peers to disconnect, in both directions.
    #[serde(default)]
    pub cut: BTreeSet<u64>,
    /// The delay of each message to and from a peer, in milliseconds.
    #[serde(default)]
    pub delay_ms: BTreeMap<u64, u64>,
}
