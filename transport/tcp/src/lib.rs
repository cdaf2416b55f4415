// The README links to files. These definitions come first, so the documentation links to items
// instead.
//! [`TcpTransport`]: TcpTransport
//! [`Transport`]: quorate_transport::Transport
//! [`TcpCalls`]: TcpCalls
//! [`Connections`]: Connections
//! [`TcpOptions`]: TcpOptions
//! [`TcpOptions::peers_file`]: TcpOptions::peers_file
//! [`TcpOptions::write_timeout`]: TcpOptions::write_timeout
//! [`TcpTransport::peers`]: TcpTransport::peers
//! [`TcpPeers::set`]: TcpPeers::set
//! [`TcpTransport::stats`]: TcpTransport::stats
#![cfg_attr(
    feature = "tls-no-provider",
    doc = "[`TcpOptions::tls`]: TcpOptions::tls\n[`TlsOptions`]: \
           TlsOptions\n[`Certificates::reload`]: Certificates::reload\n"
)]
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
// why: this is the package that has the sockets.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod accept;
mod acks;
mod caller;
mod calls;
mod connection;
mod counters;
mod dial;
mod handshake;
mod inbox;
#[cfg(feature = "tls-no-provider")]
#[doc(hidden)]
pub mod loader;
#[cfg(all(feature = "metrics", feature = "tls-no-provider"))]
mod metrics;
#[cfg(feature = "tls-no-provider")]
mod names;
mod options;
mod outbox;
mod own;
mod peer;
mod peers;
mod peers_file;
mod presence;
mod registry;
#[doc(hidden)]
pub mod secrets;
mod security;
mod setup;
mod socket;
mod stats;
mod strangers;
mod stream;
#[cfg(feature = "tls-no-provider")]
mod tls;
mod transport;
mod twin;

pub use calls::{CallError, Origin, TcpCalls};
pub use counters::TcpCounts;
pub use options::{BindError, TcpOptions};
pub use own::Connections;
pub use peers::{PeerError, TcpPeers};
pub use peers_file::PeersFileError;
pub use stats::TcpStats;
#[cfg(feature = "tls-no-provider")]
pub use tls::{Certificates, TlsError, TlsOptions};
pub use transport::TcpTransport;
