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
//! keys.
//!
//! **Expired rows** stay until `delete_expired`. Until then, a mark of `admit_in` still counts.
//!
//! **Silent servers.** The pool replaces the connection of a dropped call that has no answer a
//! second later. The old connection stays open until it answers, for at most five minutes. A
//! `PgCells` and its clones abandon at most as many connections as the pool may have, so leave room
//! for twice the pool in `max_connections`.
//!
//! **Schemas.** If connections differ in their `search_path`, call `with_schema`. Otherwise each
//! uses the first tables on its path, and `create_tables` creates none if it finds any.
//!
//! **Secret values.** Turn off the log target `sqlx::query`, and set
//! `log_min_error_statement = panic`. Statements contain keys and values, and PostgreSQL logs those
//! that time out or lose a race.
//!
//! **Synchronous standbys.** Never cancel a statement that waits for one. PostgreSQL then reports
//! success for a write that a failover can lose.
//!
//! **Long locks.** Set `lock_timeout` if a lock can last over five minutes. A server process that
//! waits for a lock outlives its connection.
//!
//! **Speed.** Run `create_tables` as the owner of `quorate_cell`, or as a member of that role. It
//! then adds a PL/pgSQL function that saves planning each call. The function is only called if it
//! belongs to that owner or a superuser.
//!
//! **SERIALIZABLE.** At this level, writes of unrelated keys in a small table can conflict if they
//! use `sql::swap`, or `swap` without the function. `swap_in` avoids that.
//!
//! ## Frozen transactions
//!
//! A process that freezes between recording a key and its commit keeps that key locked. Other keys
//! are served meanwhile.
//!
//! - A retry waits 25 ms for each lock, and gets `Busy` or 409. `delete_expired` skips the cell.
//! - A duplicate in `admit_in` waits 2 s, and fails with an error that `is_locked`. Further
//!   duplicates of that key wait 25 ms. If the transaction has a `lock_timeout`, that time applies
//!   instead.
//!
//! A holder that freezes in a fenced transaction blocks its successor.
//! `idle_in_transaction_session_timeout` alone misses a holder that stops reading a large result,
//! and behind a pooler the stall timeout can miss it too.
//! `select * from pg_stat_activity where pid = any(pg_blocking_pids(PID))` shows who blocks `PID`.

mod cells;
mod connection;
mod fence;
mod refusal;

pub use cells::PgCells;
pub use fence::{FenceError, FencedTransaction, PgFence};
/// The SQL text of every statement.
pub use quorate_cells_sql as sql;
