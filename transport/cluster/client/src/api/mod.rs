//! The HTTP API: paths, header names, JSON bodies and errors. Server and client share these types.
//!
//! `docs/http-api.md` lists every route with its token, query, headers, statuses and an
//! example. These are the types of the bodies:
//!
//! | request | body | answer |
//! |---|---|---|
//! | `GET /v1/kv?prefix=TEXT` | | a [`List`] of [`KeyEntry`] |
//! | `GET /v1/kv/{key}?consistency=LEVEL` | | the value's bytes |
//! | `PUT /v1/kv/{key}` | the value's bytes | [`Written`] |
//! | `DELETE /v1/kv/{key}` | | [`Deleted`] |
//! | `GET /v1/watch/kv?prefix=TEXT&since=REVISION` | | [`KeyChange`]s as server-sent events |
//! | `GET /v1/counters?prefix=TEXT` | | a [`List`] of [`CounterEntry`] |
//! | `GET /v1/counters/{name}?consistency=LEVEL` | | [`CounterValue`] |
//! | `POST /v1/counters/{name}` | [`Add`] | [`CounterValue`] |
//! | `GET /v1/leases?prefix=TEXT` | | a [`List`] of [`LeaseState`] |
//! | `POST /v1/leases/{name}` | [`AcquireLease`] | [`LeaseGranted`] |
//! | `PUT /v1/leases/{name}` | [`RenewLease`] | [`LeaseGranted`] |
//! | `GET /v1/leases/{name}?consistency=LEVEL` | | [`LeaseState`], or 404 if nobody holds the lease |
//! | `DELETE /v1/leases/{name}` | [`ReleaseLease`] | [`LeaseReleased`] |
//! | `DELETE /v1/leases/{name}?token=N` | | [`LeaseReleased`] |
//! | `GET /v1/status` | | [`Status`] |
//! | `GET /v1/members` | | [`Members`], as this node knows them |
//! | `POST /v1/members` | [`AddMember`] | [`Members`] |
//! | `POST /v1/members/{id}` | [`PromoteMember`], or none | [`Members`], when the member has caught up and votes |
//! | `DELETE /v1/members/{id}` | | [`Members`] |
//! | `POST /v1/recover` | [`Recover`] | [`Members`] |
//! | `GET`, `PUT /v1/faults` | [`Faults`] | [`Faults`] |
//!
//! `LEVEL` is `linearizable` (the default), `lease`, `session`, `bounded-<milliseconds>` or
//! `eventual`.
//!
//! Reads at the level `lease` trust the clocks of the nodes. They may be stale if
//!
//! * the clocks run at rates that are further off than `--clock-drift` allows, or
//! * the host has paused the virtual machine of the leader, or moved it to another host. Its clocks
//!   stand still meanwhile, so for up to an election timeout afterwards, the leader may not know
//!   that another one was elected. Time that a system sleeps is counted on Linux.
//!
//! Every error is a [`Problem`] (RFC 9457). [`header`] documents the headers.

mod body;
pub mod header;
mod key;
mod list;
mod members;
mod problem;
mod status;

pub use body::{
    AcquireLease, Add, CounterValue, Deleted, Faults, LeaseGranted, LeaseReleased, LeaseState,
    ReleaseLease, RenewLease, Written,
};
pub use key::{KeyChange, KeyEntry};
pub use list::{CounterEntry, DEFAULT_PAGE, List, MAX_PAGE, MAX_PAGE_BYTES};
pub use members::{
    AddMember, LogEntry, Member, MemberProgress, MemberRole, Members, PromoteMember, Recover,
    Recovery,
};
#[doc(hidden)]
pub use members::{Join, RecoverWithout, Transfer};
pub use problem::{Problem, ProblemKind};
pub use status::{PeerProgress, Status};

/// Maximum length of a key, counter name or lease name, in bytes.
pub const MAX_NAME_BYTES: usize = 512;
/// Maximum size of a value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// Maximum length of an `Idempotency-Key`, in bytes of printable ASCII.
pub const MAX_IDEMPOTENCY_KEY_BYTES: usize = 255;
/// Maximum length of a lease owner, in bytes.
pub const MAX_OWNER_BYTES: usize = 256;
/// The shortest lease, in milliseconds.
pub const MIN_LEASE_TTL_MS: u64 = 10;
/// The longest lease, in milliseconds: ten minutes.
pub const MAX_LEASE_TTL_MS: u64 = 600_000;
/// The longest delay that `PUT /v1/faults` accepts, in milliseconds.
pub const MAX_FAULT_DELAY_MS: u64 = 60_000;
