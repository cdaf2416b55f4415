//! Cells and fences on private PostgreSQL servers.

mod connections;
mod contract;
mod deleted;
mod deploys;
mod durability;
mod expiry;
mod failovers;
mod fence;
mod formats;
mod grants;
mod logs;
mod lost_answers;
mod neighbours;
mod refusals;
mod schemas;
mod server;
mod settings;
mod takeovers;
#[allow(unreachable_pub, reason = "the docs of the library show this file")]
mod transactions;
