#![doc = include_str!("../README.md")]

mod caches;
mod epoch;
mod error;
mod extract;
mod layer;
mod loan;
mod replicas;
mod server;
mod session;
mod status;

pub use error::SessionError;
pub use layer::{SessionLayer, SessionService};
pub use loan::{Reader, Writer};
pub use quorate_session::session::Guarantees;
pub use replicas::PgReplicas;
pub use session::PgSession;
