// The README links to files. These definitions come first, so the documentation links to items
// instead.
//! [`TcpTransport`]: TcpTransport
//! [`Transport`]: quorate_transport::Transport
//! [`TcpOptions::trusted_network`]: TcpOptions::trusted_network
//! [`TcpOptions::write_timeout`]: TcpOptions::write_timeout
//! [reference]: #connections
#![cfg_attr(
    feature = "tls-no-provider",
    doc = "[`TcpOptions::tls`]: TcpOptions::tls\n[`TlsOptions`]: TlsOptions\n"
)]
#![doc = include_str!("../README.md")]
//!
//! # Connections
//!
//! Snapshots use a connection of their own, and urgent messages overtake queued log messages. A
//! broken connection is retried with growing, random delays, or at once when the peer itself
//! connects. Two nodes use the newest message version that both support. [`TcpOptions`] has the
//! limits and timeouts, and [`TcpTransport::stats`] shows the connections and their traffic.
//!
//! With [`Connections`] in its options, a transport opens no socket. Your program connects, accepts
//! and authenticates byte streams of any kind, and the transport runs its handshakes, messages and
//! calls over them.
//!
//! # Dead links
//!
//! Both sides of each connection send a sign of life every 500 ms, also while a call or the
//! receiver is slow. After a silent second, the dialing side tries whether a new connection gets
//! through. If so, it replaces the silent one, about 2 s after the failure. Otherwise a connection
//! ends after a silence of [`TcpOptions::write_timeout`], and open calls wait for another 30 s. A
//! blocked runtime is silent too. The first failure to reach a peer logs one warning with its
//! cause.
//!
//! Every 3 s, the connection for snapshots also sends one packet of the full size. If that
//! connection dies twice in a row while the other one works, the transport logs a warning, and
//! reports that the link [loses large packets](quorate_transport::Transport::loses_large_packets).
//!
//! On Linux, a socket also ends if its receiver reads nothing for the write timeout. Behind a load
//! balancer, another node can answer the new connection, so a pause of 2 s can fail open calls.
//!
//! # Addresses
//!
//! A protocol that knows the addresses of its members passes them to the transport. In
//! `quorate-raft-node`, the membership contains the addresses, so set them there. With any other
//! protocol, add, move and remove all peers through [`TcpTransport::peers`]. The transport looks up
//! a host name for each connection, so a host can get a new IP address. If the lookup fails or
//! takes over 200 ms, it dials the last address that this process has found. The lookup goes on,
//! and the next attempt uses its answer.
//!
//! If all addresses change at once, no leader can be elected that could change the membership. So
//! restart the nodes with the new addresses in [`TcpOptions::peers`]: the transport tries both.
//! While a node runs, [`TcpPeers::set`] gives it an address that takes precedence over the others,
//! and [`TcpOptions::peers_file`] saves it.
//!
//! # Calls
//!
//! [`TcpCalls`] sends a request to the node at an address, and returns the answer. Calls use the
//! port and the certificates of the transport, but connections of their own: one for each address,
//! opened on demand. A transport refuses calls until you `serve` them. A request is sent at most
//! once, and each error says whether the node may have handled it.
//!
//! | limit | beyond it |
//! |---|---|
//! | 16 MiB for a request, 32 MiB for an answer | a request is `Refused`; an answer is dropped, and the call is `Unanswered` |
//! | 64 MiB of open calls for each connection, and 256 MiB in total. A call counts as at least 32 KiB, so at most 2,048 and 8,192 are open | a request is `NotSent` at once; an answer above 32 KiB is dropped, and the call is `Unanswered` |
//! | 512 connections, or for clients [`TcpOptions::max_client_connections`] | the call is `NotSent`, and the node logs a warning |
//! | 64 KiB of a message must move within [`TcpOptions::write_timeout`], or within 5 s in a client process | the connection ends |
//! | a connection without calls lasts for 15 s, and at most for 60 s if the caller does not close it | the next call opens a new one |
//!
//! These limits apply separately to outgoing calls, calls from nodes, and calls from clients. So
//! clients cannot use up the room of the nodes. Only the handshakes share a limit,
//! `TcpOptions::max_handshakes`.
//!
//! A node whose version has no calls refuses the connection. `src/calls/hello.rs` and
//! `src/calls/message.rs` describe the wire format, whose version 2 adds the signs of life.
//!
//! # Metrics
//!
//! The feature `metrics` reports these through the facade
//! [`metrics`](https://docs.rs/metrics/0.25), with the label `node`:
//!
//! | metric | meaning |
//! |---|---|
//! | `quorate_certificate_expiry_timestamp_seconds` | the first expiry among the certificates in use, in Unix time. The label `file` is `certificate` or `authorities` |
//! | `quorate_certificate_reloads_failed_total` | grows with each check while the files are unusable |
#![cfg_attr(docsrs, feature(doc_cfg))]
// why: this is the package that has the sockets.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod accept;
mod acks;
mod arriving;
mod attempt;
mod caller;
mod calls;
mod connection;
mod counters;
mod dial;
mod handshake;
mod inbox;
mod inquiry;
mod large_packets;
mod liveness;
#[cfg(feature = "tls-no-provider")]
#[doc(hidden)]
pub mod loader;
#[cfg(all(feature = "metrics", feature = "tls-no-provider"))]
mod metrics;
#[cfg(feature = "tls-no-provider")]
mod names;
#[doc(hidden)]
pub mod net;
mod options;
mod outbox;
mod own;
mod panics;
mod peer;
mod peers;
mod peers_file;
mod presence;
mod probe;
mod receive;
mod registry;
#[doc(hidden)]
pub mod secrets;
mod security;
mod seldom;
mod setup;
mod socket;
mod stats;
mod strangers;
mod stream;
#[cfg(feature = "tls-no-provider")]
mod tls;
mod transport;
mod twin;

#[doc(hidden)]
pub use calls::{Backing, yield_by_waking};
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
