//! Reads histories of transactions.

mod elle;
mod events;
mod plain;
mod told;

pub use elle::{ElleFile, read_elle, read_elle_file, read_elle_packing};
pub use plain::{read_awdit_file, read_plume_file};
