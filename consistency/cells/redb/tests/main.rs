//! Cells in a file, and files of earlier releases.

mod formats;
mod redb;
