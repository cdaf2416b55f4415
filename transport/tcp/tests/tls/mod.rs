//! Nodes that use TLS, and strangers without a valid certificate.

mod authority;
mod calls;
mod nodes;
mod renewals;
mod strangers;
