//! The servers that the harness starts as programs of their own, and their clients.

pub mod etcd;
pub mod service;
