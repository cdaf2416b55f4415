// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## Durability
//!
//! For its own writes of cells and fences, this crate raises `synchronous` to `FULL` with a
//! write-ahead log, and to `EXTRA` without one. Afterwards it restores the connection's setting, or
//! closes the connection if the call was cancelled. It refuses to write to a database without a
//! file, or with the `journal_mode` `OFF` or `MEMORY`. [`SqliteCells::accept_lost_writes`] turns
//! both protections off, for example for a test with `sqlite::memory:`.
//!
//! Your own transactions, also fenced ones, commit with your setting. A power cut can lose a key
//! that such a transaction has recorded, but only together with its data. With `synchronous = OFF`,
//! your commits and checkpoints can damage the whole file in a power cut. On macOS, also set the
//! pragma `fullfsync`.
//!
//! ## In your own transaction
//!
//! - Begin it with `pool.begin_with("begin immediate")`. After a plain `begin` and a read, any
//!   other write to the file makes your write fail with `SQLITE_BUSY_SNAPSHOT`. That includes the
//!   deletion of expired cells, which a write in a transaction starts on another connection.
//! - Keep it short. It blocks all other writes to the file: raises of fences, renewals of leases,
//!   and claims and heartbeats of keys. A process that is frozen in a transaction blocks them until
//!   it ends. A blocked write fails after `busy_timeout`, by default 5 s. The HTTP layer counts
//!   that as an outage, so with `fail_open` even a retry of the frozen request can run unprotected.
//! - SQLite has no queue for writers. A raise that waits creates the empty file
//!   `DATABASE-quorate-raise`, and fenced transactions of all processes then let it go first. Other
//!   transactions can still keep it out until `busy_timeout`.
//! - Roll back after any error. SQLite may have ended the transaction, and then commits each
//!   further statement at once.
//! - A raw `begin` stays open in the pool if its task is cancelled. On that connection,
//!   `SqliteCells` rolls it back, and `SqliteFence::begin` fails.
//!
//! Keys are blobs, so your own queries need `where cell_key = cast('…' as blob)`. The clock is the
//! machine's, in milliseconds.
//!
//! ## Linking SQLite
//!
//! To link the system's SQLite, 3.37 or newer, set `default-features = false`, and give `sqlx` the
//! feature `sqlite-unbundled` instead of `sqlite`. A program can link only one version of
//! `libsqlite3-sys`, and sqlx needs one below 0.41. `rusqlite` 0.43 fits.

mod cells;
mod durability;
mod fence;
mod notice;
mod sweep;

pub use cells::SqliteCells;
pub use fence::{FenceError, FencedTransaction, SqliteFence};

/// Creates the tables `quorate_cell` and `quorate_fence` unless they exist, for your own
/// migrations. The file `schema.sql` of this package has the same text.
pub const CREATE_TABLES: &str = include_str!("../schema.sql").trim_ascii_end();
