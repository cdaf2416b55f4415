// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## Set up your database
//!
//! - **Logging in.** `caching_sha2_password`, the default since MySQL 8, needs TLS or RSA. Enable
//!   `tls-rustls` or `mysql-rsa` in your own dependency on `sqlx`.
//! - **One primary.** Calls fail on a server with `read_only` or `innodb_read_only`, and close
//!   their connection. So the pool follows a name that moves. A replica without these settings is
//!   not noticed.
//! - **Permissions.** A user needs `select`, `insert`, `update` and `delete` on both tables, and
//!   `create` only while one is missing. If the holders of one fence log in as different users,
//!   each also needs `PROCESS` and `CONNECTION_ADMIN` (on MariaDB, `CONNECTION ADMIN`) to end the
//!   session of a frozen holder.
//! - **Leave room** in `max_connections`. A cancelled call closes its connection, and the pool
//!   opens another. If the call waits for a lock, its thread in the server can stay for
//!   `innodb_lock_wait_timeout`.
//! - **Logs.** The values of cells stay out of sqlx's log, but keys can appear in it. In a program
//!   that has a logger of `log` and no subscriber of `tracing`, that costs each write one more
//!   round trip. The server logs values only if you enable its general or slow query log.
//! - **Proxies** must pass several statements in one request, and send all of them to the primary.
//!
//! ## Durability
//!
//! A session cannot make its own commits durable. So `create_tables`, writes and raises fail unless
//! the server has these settings, or you call [`MySqlCells::accept_lost_writes`]:
//!
//! | Setting | Required value |
//! |---|---|
//! | `innodb_flush_log_at_trx_commit` | 1, or MariaDB's 3 |
//! | `sync_binlog`, with a binary log | 1 |
//! | `group_replication_consistency`, with a single primary | `BEFORE_ON_PRIMARY_FAILOVER` or stricter |
//!
//! The settings are read again after 5 s. A setting that the server hides counts as safe.
//!
//! ## In your own transaction
//!
//! - Roll back after any error, and retry the whole transaction. A deadlock ends the transaction,
//!   and the server commits each further statement at once. Two duplicates that wait for a third
//!   one can deadlock when that one rolls back.
//! - Commit soon after you record a key. A process that freezes before its commit keeps that key
//!   locked until `wait_timeout`. Retries get `Busy` or 409 meanwhile, and deletions of expired
//!   cells skip it. This needs MariaDB 10.6 or MySQL 8.
//! - A duplicate in `admit_in` waits for `innodb_lock_wait_timeout`, and fails with an error that
//!   `is_locked`. On MariaDB, 2 s replace the default of 50 s, and further duplicates of that key
//!   do not wait. **On MySQL, lower that setting**, or duplicates can fill your pool.
//! - A write compares the newest cell, not your snapshot. With MariaDB's
//!   `innodb_snapshot_isolation`, a cell that has changed since the snapshot gives error 1020
//!   instead of a conflict.
//! - With `autocommit = 0`, `swap_in` cannot notice that a deadlock has ended your transaction. It
//!   writes the cell in a new transaction, without your earlier statements. A fenced transaction
//!   notices it at `commit`.
//! - DDL such as `create table` or `truncate` commits the transaction, also with `if not exists`.
//!   **Never run DDL in a fenced transaction.** It frees the fence, and further DDL commits the
//!   statements in between without the fence. `commit` then fails, but cannot undo them.
//! - sqlx leaves a transaction open in the pool if you cancel its `begin`. The next call of this
//!   crate on that connection commits it.
//! - The time to keep a cell counts from before its write waits for a lock.
//!
//! ## Galera and Group Replication
//!
//! A fence also holds if several servers take writes. Only Galera is tested. In such a cluster,
//! each fenced commit also writes a second row of `quorate_fence`, which conflicts with a raise on
//! another server.
//!
//! - Connect each process to one server at a time. A holder's transactions can overlap there, and
//!   commit one after the other. On different servers they conflict, and must be retried.
//! - Of two transactions that write one cell on different servers, as with `admit_in`, the second
//!   one fails at its commit. Retry it.
//! - A successor finds a frozen holder on its own server by a user-level lock. If the server
//!   refuses `get_lock`, as some versions of Galera do, the raise fails instead.
//! - With several writers, set `wsrep_sync_wait = 1` or `group_replication_consistency = BEFORE`.
//!   Otherwise a server that is behind answers with old cells and fences, and can refuse the
//!   rightful holder of a lease or key.

mod cells;
mod cluster;
mod connection;
mod fence;
mod holders;
mod settings;
mod sweep;
mod unlogged;

pub use cells::MySqlCells;
pub use fence::{FenceError, FencedTransaction, MySqlFence};

/// Creates the tables `quorate_cell` and `quorate_fence` unless they exist, for your own
/// migrations. The file `schema.sql` of this package has the same text.
///
/// Each of the two statements commits an open transaction.
pub const CREATE_TABLES: &str = include_str!("../schema.sql").trim_ascii_end();
