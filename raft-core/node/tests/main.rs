//! Nodes and hosts with real logs, threads, sockets and processes.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests use files, threads, sockets and processes"
)]

mod anywhere;
mod bad;
mod behind;
mod bundles;
mod cluster;
mod common;
mod copies;
mod digests;
mod durable;
mod ends;
mod flood;
mod founders;
mod founding;
#[cfg(target_os = "linux")]
mod full;
mod group_commit;
mod growth;
mod host;
mod joining;
mod kills;
mod known_bugs;
mod large;
mod late_snapshot;
mod many;
mod membership;
#[cfg(feature = "metrics")]
mod metrics;
mod old_peers;
#[cfg(unix)]
mod private;
mod purges;
mod reads;
mod recorder;
mod recovery;
mod removed;
mod restore;
mod shutdown;
mod slow_disk;
mod spares;
mod status;
mod stopped;
mod successors;
mod tcp;
// Each run has its own loopback address. Only Linux accepts every address that begins with 127.
#[cfg(target_os = "linux")]
mod tcp_example;
mod voters;
mod warnings;
mod witness;
