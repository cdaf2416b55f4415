//! Cells and fences on private PostgreSQL servers.

mod connections;
mod contract;
mod deleted;
mod deploys;
mod failovers;
mod fence;
mod formats;
mod grants;
mod lost_answers;
mod neighbours;
mod refusals;
mod schemas;
mod server;
mod settings;
#[allow(unreachable_pub, reason = "the docs of the library show this file")]
mod transactions;
