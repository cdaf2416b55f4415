//! Errors as `application/problem+json` (RFC 9457).

use serde::{Deserialize, Serialize};

const TYPE_PREFIX: &str = "urn:quorate:problem:";

/// The kind of an error. After every kind but [`UnknownOutcome`](Self::UnknownOutcome) and
/// [`Stopped`](Self::Stopped), nothing was written.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum ProblemKind {
    /// A header, the query or the body is invalid.
    MalformedRequest,
    /// The name of a key, counter or lease is empty, too long or not UTF-8.
    BadName,
    /// The body is too large.
    ValueTooLarge,
    /// The key does not exist, nobody holds the lease, or the path is unknown.
    NotFound,
    /// The path does not support this method. The `Allow` header lists those that it supports.
    MethodNotAllowed,
    /// The condition in `If-Match` or `If-None-Match` does not hold.
    RevisionMismatch,
    /// The fencing token is too old: its lease was granted again, or the key has seen a newer
    /// token, or may have.
    StaleToken,
    /// The fencing token does not belong to this lease.
    UnknownToken,
    /// Somebody else holds the lease.
    LeaseHeld,
    /// The lease with this token has ended.
    LeaseLost,
    /// The new value of the counter would not fit 64 bits.
    CounterOverflow,
    /// A request with the same idempotency key is still running.
    KeyInFlight,
    /// The idempotency key was used for a different request.
    KeyReused,
    /// The service holds the maximum amount of data.
    StorageFull,
    /// Another node is the leader. `Location` has its address.
    NotLeader,
    /// No leader is known.
    NoLeader,
    /// Another node is the leader, but this node does not know its HTTP address. A retry at this
    /// node does not help.
    LeaderAddressUnknown,
    /// Too many requests are waiting.
    Overloaded,
    /// The leader changed, and the write was lost. Retry.
    NotApplied,
    /// The write may have happened, or may happen later. Retry with the same idempotency key.
    UnknownOutcome,
    /// The read timed out.
    ReadTimeout,
    /// This node has not seen everything that the session has seen.
    SessionBehind,
    /// This node's state may be older than requested.
    TooStale,
    /// The node was started without `--allow-faults`.
    FaultsNotAllowed,
    /// The node is shutting down, or its disk has failed. A write may have happened.
    Stopped,
    /// The node has no leader, has not caught up, is paused, has diverged, or is shutting down.
    NotReady,
    /// The change of the members would stop the cluster, or contradicts its members.
    MembershipConflict,
    /// The new member has not caught up yet. The detail says how far it is.
    MemberBehind,
    /// The changes since this revision are not known any more. List the keys again.
    RevisionGone,
    /// The request has no bearer token, or a wrong one.
    Unauthorized,
    /// The request has the data or metrics token, but the route needs another.
    Forbidden,
    /// The request came over plain HTTP, but the node speaks only HTTPS.
    HttpsRequired,
    /// The node does not belong to the cluster in `Quorate-Cluster-Id`. Ask another node.
    OtherCluster,
}

/// How a kind of problem appears in a response.
struct Row {
    kind: ProblemKind,
    name: &'static str,
    title: &'static str,
    status: u16,
}

const fn row(kind: ProblemKind, name: &'static str, title: &'static str, status: u16) -> Row {
    Row {
        kind,
        name,
        title,
        status,
    }
}

/// Each kind with the end of its `type`, its title and its HTTP status.
#[rustfmt::skip]
const KINDS: [Row; 33] = {
    use ProblemKind as K;
    [
        row(K::MalformedRequest, "malformed-request", "Malformed request", 400),
        row(K::BadName, "bad-name", "Invalid name", 400),
        row(K::ValueTooLarge, "value-too-large", "Body too large", 413),
        row(K::NotFound, "not-found", "Not found", 404),
        row(K::MethodNotAllowed, "method-not-allowed", "Method not allowed", 405),
        row(K::RevisionMismatch, "revision-mismatch", "Revision mismatch", 412),
        row(K::StaleToken, "stale-token", "Fencing token too old", 412),
        row(K::UnknownToken, "unknown-token", "Unknown fencing token", 400),
        row(K::LeaseHeld, "lease-held", "Lease held by somebody else", 409),
        row(K::LeaseLost, "lease-lost", "Lease has ended", 409),
        row(K::CounterOverflow, "counter-overflow", "Counter overflow", 409),
        row(K::KeyInFlight, "key-in-flight", "Request with the same idempotency key still running", 409),
        row(K::KeyReused, "key-reused", "Idempotency key used for a different request", 422),
        row(K::StorageFull, "storage-full", "Storage full", 507),
        row(K::NotLeader, "not-leader", "Another node is the leader", 307),
        row(K::NoLeader, "no-leader", "No leader known", 503),
        row(K::LeaderAddressUnknown, "leader-address-unknown", "Address of the leader unknown", 503),
        row(K::Overloaded, "overloaded", "Too many requests waiting", 503),
        row(K::NotApplied, "not-applied", "Write did not happen", 503),
        row(K::UnknownOutcome, "unknown-outcome", "Write may have happened", 504),
        row(K::ReadTimeout, "read-timeout", "Read timed out", 503),
        row(K::SessionBehind, "session-behind", "Node behind the session", 503),
        row(K::TooStale, "too-stale", "Node too far behind", 503),
        row(K::RevisionGone, "revision-gone", "Changes since this revision unknown", 410),
        row(K::FaultsNotAllowed, "faults-not-allowed", "Faults not allowed", 403),
        row(K::Unauthorized, "unauthorized", "Token missing or wrong", 401),
        row(K::Forbidden, "forbidden", "Token lacks permission", 403),
        row(K::HttpsRequired, "https-required", "HTTPS required", 400),
        row(K::Stopped, "stopped", "Node stopped", 503),
        row(K::NotReady, "not-ready", "Node not ready", 503),
        row(K::MembershipConflict, "membership-conflict", "Change of members refused", 409),
        row(K::OtherCluster, "other-cluster", "Node of another cluster", 503),
        row(K::MemberBehind, "member-behind", "Member has not caught up", 503),
    ]
};

impl ProblemKind {
    fn row(self) -> &'static Row {
        KINDS
            .iter()
            .find(|row| row.kind == self)
            .unwrap_or(const { &KINDS[0] })
    }

    /// The last part of the problem's `type`.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// A short summary.
    pub fn title(self) -> &'static str {
        self.row().title
    }

    /// The HTTP status.
    pub fn status(self) -> u16 {
        self.row().status
    }

    /// Whether a retry may succeed. After [`UnknownOutcome`](Self::UnknownOutcome), retry a write
    /// only if it has an idempotency key.
    pub fn is_worth_a_retry(self) -> bool {
        match self {
            Self::LeaderAddressUnknown => false,
            _ => matches!(self.status(), 503 | 504) || self == Self::KeyInFlight,
        }
    }

    /// Whether each copy of a write with an idempotency key gets this refusal: the service stores
    /// it, or it depends on the request alone.
    #[doc(hidden)]
    pub fn is_final(self) -> bool {
        use ProblemKind::*;
        let is_stored = matches!(
            self,
            RevisionMismatch | StaleToken | UnknownToken | LeaseLost | CounterOverflow
        );
        is_stored || matches!(self, KeyReused | BadName | ValueTooLarge)
    }

    /// The kind with this `type`.
    pub fn from_type(problem_type: &str) -> Option<Self> {
        let name = problem_type.strip_prefix(TYPE_PREFIX)?;
        KINDS
            .iter()
            .find(|row| row.name == name)
            .map(|row| row.kind)
    }
}

/// The JSON body of an error.
///
/// ```
/// use quorate_client::api::{Problem, ProblemKind};
///
/// let problem = Problem::new(ProblemKind::NoLeader, "no leader is known; retry");
/// let json = serde_json::to_string(&problem)?;
/// assert!(json.contains("\"status\":503"));
/// let read: Problem = serde_json::from_str(&json)?;
/// assert_eq!(read.kind(), Some(ProblemKind::NoLeader));
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// `urn:quorate:problem:<name>`.
    #[serde(rename = "type")]
    pub problem_type: String,
    /// A short summary, equal for all problems of this type.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// What failed, with values, and what to do next.
    pub detail: String,
    /// For `revision-mismatch`: the revision of the key; 0 if it does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// For `stale-token`: the newest token that the key or lease has seen, or may have seen. For
    /// `unknown-token`: the newest token that was granted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_token: Option<u64>,
    /// For `lease-held`: the owner of the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// For `lease-held`: the time until the lease expires, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_ms: Option<u64>,
    /// For `not-leader` and `leader-address-unknown`: the id of the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// For `membership-conflict`: the id of the running member whose place a new node has asked
    /// for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_member: Option<u64>,
}

impl Problem {
    /// The media type of the body.
    pub const CONTENT_TYPE: &str = "application/problem+json";

    /// A problem without the optional fields.
    pub fn new(kind: ProblemKind, detail: impl Into<String>) -> Self {
        Self {
            problem_type: format!("{TYPE_PREFIX}{}", kind.name()),
            title: kind.title().to_owned(),
            status: kind.status(),
            detail: detail.into(),
            ..Self::default()
        }
    }

    /// Whether a node or a proxy does not accept the token.
    #[doc(hidden)]
    pub fn is_denial(&self) -> bool {
        matches!(self.status, 401 | 403) && self.kind() != Some(ProblemKind::FaultsNotAllowed)
    }

    /// The kind, or `None` if this version does not know it.
    pub fn kind(&self) -> Option<ProblemKind> {
        ProblemKind::from_type(&self.problem_type)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_one_row_and_is_found_by_its_type() {
        for Row {
            kind, name, status, ..
        } in KINDS
        {
            assert_eq!(kind.name(), name);
            assert_eq!(kind.status(), status);
            let row = format!("| {status} | `{name}` |");
            assert!(
                include_str!("../../../../../docs/http-api.md").contains(&row),
                "{row}"
            );
            let problem = Problem::new(kind, "x");
            assert_eq!(problem.kind(), Some(kind));
        }
        assert_eq!(ProblemKind::Stopped.name(), "stopped");
        assert_eq!(ProblemKind::from_type("about:blank"), None);
    }
}
