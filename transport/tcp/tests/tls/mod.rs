//! Nodes that use TLS, and strangers without a valid certificate.

mod authority;
mod nodes;
mod strangers;
