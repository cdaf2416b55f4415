//! The transport on real sockets of this host.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "opens sockets and files"
)]

mod calls;
mod common;
mod dead_links;
mod exchange;
mod machines;
mod members;
mod own;
mod peers;
mod peers_file;
mod ports;
mod strangers;
#[cfg(feature = "tls-no-provider")]
mod tls;
mod versions;
