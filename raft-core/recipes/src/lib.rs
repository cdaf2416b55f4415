//! Files to copy into your program, and what the programs in `bin` share.

pub mod redb_log;
pub mod sqlite;
pub mod tour;
