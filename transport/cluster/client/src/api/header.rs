//! Header names, in lower case.
//!
//! Answers have these headers, besides those in `docs/http-api.md`:
//!
//! | in an answer | on | means |
//! |---|---|---|
//! | `Quorate-Node` | all routes | the id of the node that answered |
//! | `Quorate-Empty` | `/healthz` | `true` if the node has no data and no cluster |
//! | `Quorate-Card` | `/healthz` | the node's start-up status, for other nodes and `quorate init`. Its content is internal |
//! | `Quorate-Backup-Version` | `/healthz` | the newest version of backups that the node restores, for other nodes |
//! | `Quorate-Explained` | `/v1/explain` | facts of the text, for `quorate status`. Its content is internal |
//! | `Cache-Control` | all routes | `no-store` |
//! | `Revision`, `ETag` | writes, and reads of a key or counter | the index of the write in the log. `ETag` has it in quotes |
//! | `Location` | 307 | the same request at the leader |
//! | `WWW-Authenticate` | 401 | `Bearer` |
//! | `Allow` | 405 | the methods of this path |
//! | `X-Accel-Buffering` | watches | `no`, so that nginx passes each event on at once |

/// In a write: the write runs at most once for this key. A retry gets the first answer again, byte
/// for byte, with [`IDEMPOTENT_REPLAYED`].
///
/// This includes refusals such as `revision-mismatch`, because the client may have acted on them.
/// Only after `lease-held` and `storage-full` a retry runs again, so it succeeds once the lease is
/// free or there is room. The `detail` of `stale-token` describes the leases at the time of each
/// answer, so that text can change.
///
/// The key has up to 255 bytes. It needs quotes only if it has spaces. The service keeps an answer
/// for 600 s. It keeps up to 1,000,000 answers, or `--max-idempotency-keys`; beyond that, writes
/// with new keys get 503, and `Retry-After` says when there is room again. Requests for leases are
/// exempt, and deletions have 100,000 more keys. A different request with the same key gets 422. A
/// retry gets 409 while the first request is still running.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// In an answer: `true` if this is the stored answer to an earlier request.
pub const IDEMPOTENT_REPLAYED: &str = "idempotent-replayed";
/// In a write to a key: write only if the key has this revision (`"17"` or `17`), one of up to 64
/// revisions (`"17", "21"`), or any (`*`). Weak tags and unknown tags match nothing.
///
/// In a read of a key or counter: answer 412 if it has another revision. A missing key gets 404.
pub const IF_MATCH: &str = "if-match";
/// In a write to a key: with `*`, write only if the key does not exist.
///
/// In a read of a key or counter: answer 304 without a body if it has one of these revisions.
pub const IF_NONE_MATCH: &str = "if-none-match";
/// In a write: the lease under which the client writes, as `<lease name>:<token>`. The name is
/// percent-encoded as in a path.
///
/// The write gets 412 if the lease was granted again, or the key has seen a newer token. It gets
/// 400 if the token does not belong to this lease. The service remembers the tokens of the newest
/// 65,536 ended leases, and those that the newest 65,536 deleted keys have seen. Writes with older
/// tokens are refused; the client then acquires the lease again.
pub const FENCING_TOKEN: &str = "fencing-token";
/// In a renewal or a release of a lease, from `quorate lease run`: `running` or `stopped`.
///
/// After `running`, a release ends only the renewals. The lease stays held until it expires, or
/// until a request says `stopped`. The header has no effect while a member may still run 0.1.4.
pub const JOB: &str = "quorate-job";
/// In a request to watch keys: the id of the last event that the client has got. It overrides
/// `since` in the query.
pub const LAST_EVENT_ID: &str = "last-event-id";
/// In an answer: the revision in quotes. Missing if there is no revision.
pub const ETAG: &str = "etag";
/// In an answer: the revision, which is the index of the write in the log.
pub const REVISION: &str = "revision";
/// In the answer to a read: the consistency level that was served. It may be stronger than the
/// requested one.
pub const CONSISTENCY_SERVED: &str = "consistency-served";
/// In the answer to a read: the maximum staleness in milliseconds. The answer includes every write
/// that was acknowledged before that time. `0` for linearizable reads; `unknown` if no leader has
/// confirmed the state of this node since it started.
///
/// Every node computes the bound itself, and it depends only on the rate of that node's own clock.
/// Delayed messages and a leader that was replaced unnoticed make it larger, never wrong. On a
/// healthy follower it is two to three heartbeat intervals and a round trip.
pub const STALENESS_MS: &str = "staleness-ms";
/// In an answer: what the client's session has seen. The client sends the latest token with each
/// request. Then its reads at level `session` never go back in time.
pub const SESSION_TOKEN: &str = "session-token";
/// In an answer: the id of the node that answered.
pub const NODE: &str = "quorate-node";
/// In a request: only the cluster with this id may answer, or the one that its recovery has made.
/// Nodes of other clusters answer 503.
///
/// In an answer: the id to send from now on. Missing if the node has none, or refuses the one in
/// the request.
pub const CLUSTER_ID: &str = "quorate-cluster-id";
/// In a request to add a member: see [`AddMember::seen`](super::AddMember::seen).
pub const SEEN_INDEX: &str = "quorate-seen-index";
/// In the answer of `/healthz`: `true` if the node has neither a cluster nor entries.
#[doc(hidden)]
pub const EMPTY: &str = "quorate-empty";
/// In the answer of `/healthz`: what the node tells other nodes about its start, in JSON.
#[doc(hidden)]
pub const CARD: &str = "quorate-card";
/// In the answer of `/v1/explain`: the facts of the text that `quorate status` decides by, in JSON.
#[doc(hidden)]
pub const EXPLAINED: &str = "quorate-explained";
