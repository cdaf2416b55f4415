//! Payments on a private PostgreSQL server.

mod frozen;
mod killed;
mod slow;
