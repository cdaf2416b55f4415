//! Private database servers for tests and comparisons.
//!
//! Each server listens on a reserved port of 127.0.0.1, keeps its data in a temporary directory,
//! and ends when its value is dropped or when the process ends, also if the process is killed.
//!
//! ```no_run
//! use quorate_test_servers::Postgres;
//!
//! let Some(postgres) = Postgres::start() else { return };
//! println!("connect to {}", postgres.url());
//! ```
//!
//! `start` returns `None` if the program of the server is not installed. It then says on stderr
//! that the test did not run. If the environment variable `CI` is set, it panics instead.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs and waits for them"
)]

mod etcd;
mod kubernetes;
mod mariadb;
mod pgbouncer;
mod postgres;
mod process;
mod redis;
mod sentinel;

pub use etcd::Etcd;
pub use kubernetes::Kubernetes;
pub use mariadb::MariaDb;
pub use pgbouncer::PgBouncer;
pub use postgres::{Postgres, StoppedPostgres};
pub use redis::Redis;
pub use sentinel::Sentinel;
