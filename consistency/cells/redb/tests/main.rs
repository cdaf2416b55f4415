//! Cells in a file, and files of earlier releases.

mod disks;
mod formats;
mod redb;
