// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//! [`quorate-cells-sql`]: quorate_cells_sql
//!
#![doc = include_str!("../README.md")]
//!
//! ## Set up your database
//!
//! The guide `docs/locks-and-keys.md` has the steps that every deployment needs. This section has
//! the special cases.
//!
//! **Durability.** The store's own writes and raises wait for the disk: if `synchronous_commit` is
//! `off`, they set it to `on` for their own transaction. Your transactions keep your setting, also
//! fenced ones and those that record a key. `create_tables` and the first write check `fsync` and
//! the tables, and writes repeat that check once a minute.
//!
//! **Failovers.** A call that reaches a standby fails and closes its connection, as does a write to
//! a read-only server. So the pool follows a host name that moves in a failover.
//!
//! **Poolers.** PgBouncer works in session and transaction mode. Set its
//! `ignore_startup_parameters = extra_float_digits`, or use
//! `PgConnectOptions::extra_float_digits(None)`.
//!
//! **A single row** can have its own column `fence`:
//! `update … set …, fence = TOKEN where id = ID and fence <= TOKEN`. This compares only tokens, so
//! it can admit two holders after the store has lost writes.
//!
//! **Pools.** A fenced transaction uses the pool of its `PgCells`, as do renewals of leases and
//! keys. If a connection was left in a transaction, the store rolls that transaction back before it
//! uses the connection, and the server answers with a warning.
//!
//! **Expired rows.** For each 32 new cells, the store deletes up to 128 expired ones on a
//! connection of its pool, never in your transaction. A mark of `admit_in` counts until it is
//! deleted.
//!
//! **Silent servers.** The pool replaces the connection of a dropped call that has no answer a
//! second later. The old connection stays open until it answers, for at most five minutes. A
//! `PgCells` and its clones abandon at most as many connections as the pool may have, so leave room
//! for twice the pool in `max_connections`. A write that is dropped can also cost its connection if
//! the server does answer.
//!
//! **Schemas.** If connections differ in their `search_path`, call `with_schema`. Otherwise each
//! uses the first tables on its path, and `create_tables` creates none if it finds any. Checks and
//! deletions then also reach only the tables of the connection that they run on.
//!
//! **Secret values.** A slow or contended write puts its value neither into the log of sqlx nor
//! into that of the server. Both can show keys. The server logs values if you make it log
//! statements that succeed, as with `log_statement` or `log_min_duration_statement`. It also logs a
//! write whose session is ended, whose function was just dropped or revoked, or whose connection
//! was left in a failed transaction.
//!
//! **Synchronous standbys.** Never cancel a statement that waits for one. PostgreSQL then reports
//! success for a write that a failover can lose.
//!
//! **Long locks.** Set `lock_timeout` if a lock can last over five minutes. A server process that
//! waits for a lock outlives its connection.
//!
//! **Speed.** Run `create_tables` as the owner of `quorate_cell`, or as a member of that role. It
//! then adds a PL/pgSQL function that saves planning each call, and a round trip of each write. The
//! function is only called if it belongs to that owner or a superuser.
//!
//! **SERIALIZABLE.** At this level, writes of unrelated keys in a small table can conflict if they
//! use `sql::swap`. `PgCells` avoids that.
//!
//! ## Frozen transactions
//!
//! A process that freezes between recording a key and its commit keeps that key locked. Other keys
//! are served meanwhile.
//!
//! - A retry waits 25 ms for each lock, and gets `Busy` or 409. Deletions skip the cell.
//! - A duplicate in `admit_in` waits 2 s, and fails with an error that `is_locked`. Further
//!   duplicates of that key wait 25 ms. If the transaction has a `lock_timeout`, that time applies
//!   instead.
//!
//! A holder that freezes in a fenced transaction blocks its successor for one time to live. Then
//! [`PgCells::fence`] ends the holder's session, also behind PgBouncer. If holders use different
//! roles, each needs `pg_signal_backend`, or the call fails with [`FenceError::Blocked`].

mod cells;
mod connection;
mod durability;
mod errors;
mod fence;
mod refusal;
mod sweeps;
mod takeover;
mod transaction;

pub use cells::PgCells;
pub use fence::{FenceError, FencedTransaction, PgFence};
/// The SQL text of every statement.
pub use quorate_cells_sql as sql;
