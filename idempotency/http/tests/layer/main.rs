//! The mistakes that other layers for `Idempotency-Key` made, each with the right behaviour.

mod answers;
mod callers;
mod crashes;
mod doubts;
mod drain;
mod formats;
mod losses;
mod metrics;
mod renewals;
mod requests;
mod retention;
mod routes;
mod server;
mod store;
mod transactions;
mod waiting;
mod webhooks;
mod work;
mod world;
