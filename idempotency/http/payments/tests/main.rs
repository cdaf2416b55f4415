//! Payments on a private PostgreSQL server.

mod killed;
mod slow;
