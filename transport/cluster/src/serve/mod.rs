//! One durable node of the service, with an HTTP API.
//!
//! ```sh
//! quorate serve --id 1 --data ./n1 --listen 127.0.0.1:7101 --http 127.0.0.1:8101 &
//! curl -X PUT --data-binary hello localhost:8101/v1/kv/greeting    # {"revision":2}
//! curl -i localhost:8101/v1/kv/greeting?consistency=lease          # Revision: 2
//! curl 'localhost:8101/v1/kv?prefix=gree'                         # the keys that begin so, with their values
//! curl -N 'localhost:8101/v1/watch/kv?prefix=gree' &                # their changes, as they happen
//! curl -X PUT -H 'If-Match: "2"' -d bye localhost:8101/v1/kv/greeting
//! curl -H 'Idempotency-Key: 1f7b' -d '{"add":5}' localhost:8101/v1/counters/visits
//! curl -d '{"owner":"ann","ttl_ms":10000}' localhost:8101/v1/leases/disk   # "token":1
//! curl -X PUT -H 'Fencing-Token: disk:1' -d mine localhost:8101/v1/kv/disk-owner
//! curl localhost:8101/v1/leases/disk                               # the holder, and the time that is left
//! curl -X DELETE localhost:8101/v1/leases/disk?token=1
//! ```
//!
//! With several nodes, use `curl -L` to follow redirects to the leader. [`api`](crate::api)
//! documents requests and answers.
//!
//! A write becomes a [`Command`](crate::service::Command) in the replicated log. When a majority of
//! the nodes has it, each node applies it to its [`Replica`]. A read is answered from the `Replica`
//! of this node, or redirected to the leader if the requested consistency level needs it.
//!
//! Nodes with `--init manual` wait until `quorate init` creates their cluster. Later ones join it
//! through `--join`, and `quorate members` removes and replaces them. The members and their
//! addresses are replicated, so each node can redirect clients to the leader. Without `--init`, a
//! cluster begins with a single node, or with the nodes that name each other with `--peer`.
//!
//! The data directory has the `log`, and an `identity` file with the name of the cluster. A node
//! does not start if its log was deleted: it would forget its vote and the writes that it has
//! acknowledged. With two such nodes of three, the cluster would lose acknowledged writes.
//! `transport/cluster/RECOVERY.md` says how to replace such a node. A log that is only damaged is
//! repaired from the other nodes.

mod access;
mod addresses;
mod admin;
mod answer;
mod app;
pub(crate) mod args;
mod backup;
mod cards;
mod changes;
mod command;
mod connections;
mod credentials;
mod direct;
mod directory;
mod error;
mod failure;
mod faults;
mod first_state;
mod founder;
mod front;
mod https;
mod identity;
mod join;
mod latencies;
mod leftover;
mod limits;
mod list;
mod log_lines;
mod member;
mod members;
mod metrics;
pub(crate) mod numbering;
mod options;
mod other_sites;
mod page;
mod permits;
mod pin;
mod preconditions;
mod prometheus;
mod read;
mod recover;
mod replica;
pub(crate) mod report;
mod request;
mod router;
mod server;
mod settings;
mod socket;
mod start;
pub(crate) mod survey;
mod unsent;
mod watch;
mod write;

pub use command::{run, run_member};
pub use error::ServeError;
pub use faults::{FaultSwitch, Faulty};
pub use identity::IdentityError;
pub(crate) use identity::{LOG_DIRECTORY, cluster_in};
#[doc(hidden)]
pub use log_lines::LogLines;
pub use options::{MemberOptions, PeerAddresses, ServeOptions};
pub use quorate_raft::InitMode;
pub use quorate_raft_node::Founding;
pub use replica::Replica;
pub use server::Server;

pub(crate) use cards::HttpPeers;
pub(crate) use connections::Routes;
pub(crate) use directory::Directory;
use failure::Failure;
pub(crate) use founder::Founder;
pub(crate) use front::Front;
pub(crate) use member::{Links, Member};
pub(crate) use options::MAX_CLUSTER_BYTES;
pub(crate) use quorate_transport::wrap::AnyTransport;
pub(crate) use settings::Settings;
pub(crate) use start::decide;
