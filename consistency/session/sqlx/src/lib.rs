#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod caches;
mod epoch;
mod error;
mod events;
mod extract;
mod lag;
mod layer;
mod lineage;
mod loan;
mod probe;
mod replicas;
mod server;
mod session;
mod standbys;
mod status;
mod token;

pub use error::SessionError;
pub use layer::{SessionLayer, SessionService};
pub use loan::{Reader, Writer};
pub use quorate_session::session::Guarantees;
pub use replicas::PgReplicas;
pub use session::PgSession;
