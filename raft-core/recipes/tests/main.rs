//! The tests of the recipes, as one program.

mod kills;
mod pods;
mod redb_log;
mod sqlite;
mod states;
mod trials;
