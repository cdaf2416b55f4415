#![doc = include_str!("../README.md")]
//!
//! ## Failures
//!
//! A lost write is reported once, with the status 409: see [`SessionError`]. The guide
//! `docs/read-your-writes.md` covers servers that are down. These are the other events:
//!
//! | Event | Result |
//! |---|---|
//! | a standby restarts, is promoted, or follows an old primary | It serves no session whose writes it lacks. After a promotion, its connections are replaced, in case its name has moved. While its pool still leads to a primary, one more is replaced each second. |
//! | the primary does not tell its position after a write, or after any `POST` | The answer waits for `with_timeout`. The next read needs the primary: see [unknown positions](#unknown-positions). |
//! | a failover, crash or point-in-time recovery cuts the log before the session's position | `Lost` or `PossiblyLost` |
//! | any number of switchovers or failovers keep the session's position | No error. A process that has not seen them can answer `PossiblyLost`: see below. |
//! | a point-in-time recovery keeps it, or a dump is restored into a new database | `PossiblyLost` |
//! | a token is invalid or has more than 512 bytes | `PossiblyLost` |
//! | a token is forged | It affects only the reads of its sender. No read waits for a position. |
//!
//! Errors of the database have status 503 if a retry can succeed, as after an outage or a conflict
//! with a standby's recovery. Otherwise they have status 500.
//!
//! Without `pg_read_all_stats`, a standby shows a new timeline only at its next restartpoint, some
//! minutes after a failover. If your pool still reaches the old primary in those minutes, or the
//! new one fails too, a read can miss a lost write before the loss is reported.
//!
//! An ordinary role cannot read the history of timelines, so a process learns it from the servers.
//! It follows a token through the failovers that it has seen. It also follows the last one before
//! its start, while some server's last checkpoint is on the previous timeline. Otherwise, or if the
//! new primary restarted unseen, a token within its lifetime gets `PossiblyLost`.
//!
//! Like PostgreSQL, a process that has seen neither of two servers tells them apart by the numbers
//! of their timelines. Without a shared archive, two standbys that are promoted in turn can choose
//! the same number. After a third promotion, such a process can miss a write that was lost with the
//! first of them.
//!
//! A primary that goes back without a new timeline (a copied disk, or a crash with
//! `synchronous_commit = off`) shows the loss only until its next restart. A copy of a stopped
//! server shows it until its next checkpoint. Restore with `recovery.signal`, and rebuild the
//! standbys. A dump that is restored into the same database counts as ordinary writes.
//!
//! ## Unknown positions
//!
//! The primary can stop between a commit and the question for its position. Nothing then proves
//! whether the commit survives, even in a lossless switchover. The user's next read goes to the
//! primary. After a restart or a failover, its result depends on the request:
//!
//! | The request whose position is unknown | The next read |
//! |---|---|
//! | succeeded, and a `Writer` or `wrote` lacks its position | `PossiblyLost`. For `wrote`, also if the process had never reached the primary. |
//! | failed: its status is 400 or more, or it called [`PgSession::failed`] | no error |
//! | only read, or did not use the database | no error |
//! | wrote on your own pool, without `wrote` | no error, even if that write is lost |
//!
//! In each case, the loss of a position that was recorded earlier is still reported. With
//! [`PgReplicas::with_proven_losses_only`], the first case has no error either.
//!
//! ## Concurrent requests
//!
//! - A read leaves out an unchanged token. If a read replaces its token, as after a failover, the
//!   new one covers all writes that were answered before.
//! - With monotonic reads, each read can return a token, which lacks a write that was answered
//!   meanwhile. The cookie keeps that write. With the header, store the token of a read only if you
//!   still hold the one that its request sent.
//! - Of two concurrent writes, the token that arrives last counts. It covers the other write,
//!   unless the two answers passed each other after they left the layer. If its position is
//!   [unknown](#unknown-positions), a loss of the other write can go unreported. Of two concurrent
//!   monotonic reads, the one that is answered last counts.
//! - A standby shows a commit an instant before it reports the position. A monotonic read in that
//!   instant can miss this commit in its token.
//! - A `Writer` can read. A handler that also holds a `Reader` can need two connections to the
//!   primary.
//!
//! ## Metrics and events
//!
//! The feature `metrics` adds two counters. The exporter must use `metrics` 0.25. Install it before
//! `PgReplicas::new`.
//!
//! - `quorate_session_losses_total{kind}` counts the reports `lost` and `possibly_lost`, and the
//!   doubtful tokens that had `expired`.
//! - `quorate_session_reads_total{server,reason}` counts reads. The server is `primary`, or the
//!   host and port of a standby.
//!
//! | `reason` | Meaning |
//! |---|---|
//! | `caught_up` | A standby served the read. With each other reason, the primary did. |
//! | `behind` | The standby has not replayed the session's position yet. |
//! | `lagging` | The standby exceeds `with_max_lag`. |
//! | `down` | The standby does not answer. |
//! | `foreign` | The standby is promoted, or is on another cluster or timeline. |
//! | `unconfirmed` | The token is from before a failover or a restart, or the primary could not confirm the standby. |
//! | `no_standby` | No standby is configured. |
//!
//! Each reported loss is also a warning of `tracing`. So is a standby that goes down, and every 5
//! minutes one that lags, is foreign, receives no log, or has paused its replay.
//!
//! ## Caches
//!
//! A cache stores headers too, and a stored token would replace a newer one. So the layer changes
//! the answer:
//!
//! | The answer | Result |
//! |---|---|
//! | has a new token, in the header or a cookie | `Cache-Control: no-store` |
//! | has no new token, and is for shared caches: `public`, `s-maxage`, or a header such as `CDN-Cache-Control` | It has no token. The client keeps its own. |
//! | otherwise, with the header | `Vary: session-token` and `Cache-Control: private`. It has no token either. |
//!
//! A shared cache knows no sessions. With the cookie, neither does the browser's cache. So their
//! content can be older than the user's writes.
//!
//! ## Round trips
//!
//! - A read takes no further round trip on a direct connection that has shown the session's
//!   position. This needs the statement cache of sqlx. Otherwise it asks the standby. The first
//!   read of a new position also asks the primary, to rule out a failover. That takes one
//!   connection beside the primary's pool, so a busy pool delays no read on a standby. It has the
//!   pool's options, but not its `after_connect`.
//! - A `Writer` takes one afterwards, and at most one before. The layer takes one more at the end
//!   of each request that can write.
//! - PgBouncer is detected, and works in transaction and session mode. Each read then begins a
//!   transaction, checks the position in it, and ends it in the background. Your own prepared
//!   statements need its `max_prepared_statements`, as always with sqlx. A pool that sends no
//!   `extra_float_digits`, or changes it with `SET`, counts as a pooler too.
//! - Monotonic reads take one after each read, which raises the token. While others write, a user
//!   who reads again before the standbys have caught up therefore stays on the primary.
//!
//! ## The token
//!
//! The token is a `Token` of `quorate-session` for shard 0. Its index is a position in the log, or
//! 2^63 - 1 if that was not recorded. If only the index of reads or only that of writes has this
//! value, the other one is the last recorded position, and only its loss is reported.
//!
//! From the highest bit, the epoch has 24 bits that identify the database, 24 for the primary's
//! start, and 16 for the timeline. The first two are 0 if unknown, so a bare timeline is a valid
//! epoch. An entry for shard 1 has the time of the last change in seconds as its epoch, and a
//! digest of the other entries as its index. The age of a token without that entry counts from the
//! process's first sight of the new primary.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod caches;
mod epoch;
mod error;
mod events;
mod extract;
mod lag;
mod layer;
mod lineage;
mod loan;
mod probe;
mod replicas;
mod server;
mod session;
mod standbys;
mod status;
mod token;

pub use error::SessionError;
pub use layer::{SessionLayer, SessionService};
pub use loan::{Reader, Writer};
pub use quorate_session::session::Guarantees;
pub use replicas::PgReplicas;
pub use session::PgSession;
