//! The HTTP API: paths, header names, JSON bodies and errors. Server and client share these types.
//!
//! `docs/http-api.md` shows the requests of applications, and lists the errors. This page adds rare
//! cases, and the requests of operators. These are the types of the bodies:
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
//! The first one after a quiet time is served as a linearizable read. With `--read-leases false`,
//! all are.
//!
//! Every error is a [`Problem`] (RFC 9457). [`header`] documents the headers.
//!
//! # All requests
//!
//! - **Queries.** A request with an unknown parameter gets 400, and has no effect. Only a `GET`
//!   route without parameters ignores its query.
//! - **Bodies** other than values are read as JSON, whatever `Content-Type` says.
//! - **Browsers.** A write from a page of another site gets 400. The node sends no CORS headers.
//! - `HEAD` works wherever `GET` does.
//!
//! # Waiting for a lease
//!
//! - A waiter loses its place after 5 s without a request. The same request without `queue=true`
//!   leaves the queue at once, or gets the lease if the waiter's turn has come.
//! - When its turn comes, the waiter holds the lease for 5 s, and its next request extends that to
//!   `ttl_ms`. A later request may get `lease-lost`: wait again with a new key.
//! - 1,000 clients can wait for one lease, and 10,000 for all leases. Further clients get a place
//!   when there is room.
//!
//! # Watches
//!
//! A node that has lost its leader ends its streams. With `Accept: text/event-stream`, a node sends
//! an empty stream instead of 503, because a browser's `EventSource` retries only after 200.
//!
//! A node keeps the newest 65,536 changes, up to 64 MiB. After a start, it has only those since its
//! last snapshot.
//!
//! # Routes for operators
//!
//! | route | token | query | does |
//! |---|---|---|---|
//! | `GET /v1/live` | data | | feeds the page of the node |
//! | `GET /v1/fences/{key}` | data | `consistency` | shows the fence of a key |
//! | `POST /v1/members` | admin | | adds a learner |
//! | `POST /v1/members/{id}` | admin | | makes a learner a voter |
//! | `DELETE /v1/members/{id}` | admin | | removes a member |
//! | `DELETE /v1/voters/{id}` | admin | | makes a member a read replica |
//! | `POST /v1/leader` | admin | | hands over the leadership |
//! | `DELETE /v1/diverged/{id}` | admin | | accepts the data of a diverged node |
//! | `GET /v1/direct` | admin | | helps a new node to reach the leader without a proxy |
//! | `GET /v1/backup` | admin | `consistency` `force` | sends a backup |
//! | `POST /v1/init` | admin | | bootstraps a cluster for `quorate init` |
//! | `GET /v1/recover` | admin | | helps `quorate members recover` to make its plan |
//! | `POST /v1/recover` | admin | | continues without a lost majority |
//! | `GET /v1/faults` | admin | | shows the faults |
//! | `PUT /v1/faults` | admin | | cuts and delays links |
//! | `PUT /v1/faults/freeze` | admin | | freezes the process |
//! | `GET /page.css` | none | | is part of the page |
//! | `GET /page.js` | none | | is part of the page |
//!
//! If the node has only a data token, administration needs that one. The examples below continue
//! those of the guide, and `…` stands for omitted text.
//!
//! # The node
//!
//! `/v1/status` shows one node's role, log positions and counts. While its state machine hangs, the
//! counts of keys, counters and leases keep their last values, here and in the metrics.
//!
//! ```http
//! GET /v1/status
//!
//! 200
//!
//! {"id":1,"incarnation":1,"cluster":"quorate","role":"leader","term":2,"leader":1,"leader_http":"127.0.0.1:8101",
//! "last":9,"commit":9,"applied":9,"durable":9,"peers":[],"keys":1,"counters":1,"leases":0,"idempotency_keys":1,
//! "log_time_ms":1500,"allow_faults":true,"verdict":{"failure_tolerance":0,"needs_attention":false,"findings":[]}}
//! ```
//!
//! `failure_tolerance` is how many more voters may fail, and `findings` are texts for people. Ask
//! the leader: a follower answers `null` for the number, and knows little about the other nodes.
//!
//! The text of `/v1/explain` is for people, and the body of `/v1/live` is for the node's web page.
//! Both may change between versions.
//!
//! ```http
//! GET /v1/explain
//!
//! 200
//! Content-Type: text/plain; charset=utf-8
//!
//! n1 leads…
//! ```
//!
//! ```http
//! GET /metrics
//!
//! 200
//!
//! …quorate_has_leader 1…
//! ```
//!
//! `/healthz` answers `ok` while the process works, even while the node loads its data or waits for
//! a cluster. `/readyz` answers `ok` if the node has a leader, has caught up, and is not stalled,
//! repairing its log or marked as diverged. Otherwise they answer 503 with the reason.
//!
//! ```http
//! GET /readyz
//!
//! 200
//!
//! ok
//! ```
//!
//! # Members
//!
//! These routes all answer with the members. You can repeat a change: one that has already happened
//! is answered like a new one.
//!
//! ```http
//! GET /v1/members
//!
//! 200
//!
//! {"cluster":"quorate","leader":1,
//!  "members":[{"id":1,"role":"voter","address":"127.0.0.1:7101","http":"127.0.0.1:8101","progress":{"active":true,"behind":0}}],
//!  "last_entry":{"term":2,"index":9},"cluster_id":"…"}
//! ```
//!
//! Only the leader knows the members' `progress`. `cluster_id` is random, and missing until the
//! node belongs to a cluster. The node that answers adds these fields when they apply.
//! `docs/recovery.md` says what to do about them.
//!
//! | field | means |
//! |---|---|
//! | `open_seats` | these members have never taken part |
//! | `paused_by` | this leader has paused because of the named node of another cluster |
//! | `"stall":"disk"`, `"stall":"state machine"` | that part hangs |
//! | `"slow_disk":true` | its fsyncs are slow |
//! | `"healing":true` | it lacks entries of its damaged log. It also lists the members that only those entries named |
//! | `"repaired":true` | it has replaced damaged files since it started |
//! | `"diverged":true` | its data differs from that of the others |
//! | `health` | it has details for `quorate status`. The content is internal |
//! | `survivor` | it has no leader. The content is internal |
//!
//! ## Add and remove members
//!
//! `quorate serve --join` sends the next request, which adds a learner. `http` is optional. The
//! leader makes the learner a voter when it has caught up. With `"replaces_itself":true`, the
//! leader first removes a member with this id, or answers 503 while that member answers.
//!
//! ```http
//! POST /v1/members
//!
//! {"id":2,"address":"127.0.0.1:7102","http":"127.0.0.1:8102"}
//!
//! 200
//!
//! {…{"id":2,"role":"learner","address":"127.0.0.1:7102","http":"127.0.0.1:8102",…}
//! ```
//!
//! The next request waits until the member votes, or gets 503 `member-behind`. With the body
//! `{"replaces":3}`, it removes node 3 in the same step.
//!
//! ```http
//! POST /v1/members/1
//!
//! 200
//!
//! {…{"id":1,"role":"voter",…}
//! ```
//!
//! ```http
//! DELETE /v1/members/2
//!
//! 200
//!
//! {"cluster":"quorate",…}
//! ```
//!
//! A read replica is a learner with `"read_replica":true`. Send that field in `POST /v1/members` to
//! add one, and use `POST /v1/members/{id}` to promote it. The next request demotes a member to a
//! read replica. It is refused for the only voter.
//!
//! ```http
//! DELETE /v1/voters/1
//!
//! 409
//!
//! {"type":"urn:quorate:problem:membership-conflict",…}
//! ```
//!
//! ## Transfer the leadership
//!
//! The leader hands over to the voter `to`, or by default to the voter that can lead soonest. Name
//! the old leader in `from`, so that a retry does not hand the leadership back. A transfer that
//! cannot succeed gets 409.
//!
//! ```http
//! POST /v1/leader
//!
//! {"to":1}
//!
//! 200
//!
//! {"cluster":"quorate","leader":1,…}
//! ```
//!
//! ## Other requests
//!
//! To accept the data of a diverged node, send this to that node itself. Any other
//! node answers 409.
//!
//! ```http
//! DELETE /v1/diverged/1
//!
//! 200
//!
//! {"cluster":"quorate",…}
//! ```
//!
//! If `--join` cannot use the leader's address in a redirect, it asks where else the leader may
//! listen. Anybody may listen at these addresses.
//!
//! ```http
//! GET /v1/direct
//!
//! 200
//!
//! {"addresses":["http://127.0.0.1:8101"]}
//! ```
//!
//! # Bootstrap
//!
//! A node that loads its data or waits for a cluster answers only `/healthz` and `/v1/init`. All
//! other requests get 503 `not-ready`, with the reason. The body and the answer of this route are
//! internal, so use the command `quorate init`.
//!
//! ```http
//! POST /v1/init
//!
//! {}
//!
//! 400
//!
//! {"type":"urn:quorate:problem:malformed-request",…Use quorate init…}
//! ```
//!
//! # Backup and recovery
//!
//! `docs/recovery.md` says when to use these routes. A backup is the file of `quorate backup`, with
//! a line for each key, counter and idempotency key. A follower sends it itself when the leader has
//! confirmed its state, and redirects otherwise.
//!
//! ```http
//! GET /v1/backup
//!
//! 200
//! Content-Type: application/jsonl
//!
//! {…"key":"colour"…}
//! ```
//!
//! A backup has version 1 and no idempotency keys, so that 0.1.4 reads it, if the request has no
//! `Accept` header or a member may still run 0.1.4. curl sends that header.
//!
//! With `consistency=eventual`, even a node without a leader sends a backup. `Staleness-Ms` then
//! says how old it may be. So does `stale.max_age_ms` in its first line, which is `null` if the age
//! is unknown. A diverged node sends a backup only with
//! `force=true`. Otherwise it redirects, or answers 503.
//!
//! `quorate kv import` asks for the newest fencing token that a key has seen. The token is `null`
//! if the key was never written under a lease, or if it is not among the last 65,536 such keys that
//! were deleted.
//!
//! ```http
//! GET /v1/fences/colour
//!
//! 200
//!
//! {"token":null}
//! ```
//!
//! A recovery lets the survivors continue without a lost majority, and takes about five election
//! timeouts. The node first asks the other nodes over HTTP. It answers 409 if a majority works, a
//! lost member answers with its data, no data is left, or another node has newer data. With the
//! optional `"lost":[2,3]`, it also refuses unless exactly these members are silent.
//!
//! ```http
//! POST /v1/recover
//!
//! {"accept_data_loss":true}
//!
//! 409
//!
//! {"type":"urn:quorate:problem:membership-conflict",…}
//! ```
//!
//! A successful recovery answers with the members, and with
//! `"recovery":{"lost":[2,3],"dropped":{}}`. `dropped` has the last entry of each survivor whose
//! entries were given up, whether they were still in its log or lost to damage.
//!
//! `quorate members recover` makes its plan from the next request, which says who answers the node.
//! The body is internal.
//!
//! ```http
//! GET /v1/recover
//!
//! 200
//!
//! {"own":{"id":1,…},"found":[…]}
//! ```
//!
//! # Faults
//!
//! These routes are for tests, and need `--allow-faults`. `PUT` replaces all faults of the node:
//! `{"cut":[2],"delay_ms":{"3":100}}` cuts the link to node 2, and delays the link to node 3 by 100
//! ms. The longest delay is 60,000 ms.
//!
//! ```http
//! PUT /v1/faults
//!
//! {}
//!
//! 200
//!
//! {"cut":[],"delay_ms":{}}
//! ```
//!
//! ```http
//! GET /v1/faults
//!
//! 200
//!
//! {"cut":[],"delay_ms":{}}
//! ```
//!
//! After the next answer, the whole process freezes for 1 to 60 seconds.
//!
//! ```http
//! PUT /v1/faults/freeze
//!
//! {"seconds":1}
//!
//! 200
//!
//! {"seconds":1}
//! ```

mod body;
pub mod header;
mod key;
mod list;
mod members;
mod problem;
mod status;

#[doc(hidden)]
pub use body::KeyFence;
pub use body::{
    AcquireLease, Add, CounterValue, Deleted, Faults, LeaseGranted, LeaseReleased, LeaseState,
    ReleaseLease, RenewLease, Written,
};
pub use key::{KeyChange, KeyEntry};
pub use list::{CounterEntry, DEFAULT_PAGE, List, MAX_PAGE, MAX_PAGE_BYTES};
#[doc(hidden)]
pub use members::Transfer;
pub use members::{
    AddMember, LogEntry, Member, MemberProgress, MemberRole, Members, PromoteMember, Recover,
    Recovery,
};
pub use problem::{Problem, ProblemKind};
pub use status::{PeerProgress, Status, Verdict};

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
