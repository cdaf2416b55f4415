//! The mistakes that other layers for `Idempotency-Key` made, each with the right behaviour.

mod answers;
mod crashes;
mod formats;
mod losses;
mod renewals;
mod requests;
mod server;
mod store;
mod transactions;
mod waiting;
mod work;
mod world;
