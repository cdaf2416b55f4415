//! One durable node of the service, with an HTTP API.
//!
//! ```sh
//! quorate serve --id 1 --data ./n1 --listen 127.0.0.1:7101 --http 127.0.0.1:8101 &
//! curl -X PUT --data-binary hello localhost:8101/v1/kv/greeting    # {"revision":4}
//! curl -i localhost:8101/v1/kv/greeting?consistency=lease          # Revision: 4
//! curl 'localhost:8101/v1/kv?prefix=gree'                         # the keys that begin so, with their values
//! curl -N 'localhost:8101/v1/watch/kv?prefix=gree' &                # their changes, as they happen
//! curl -X PUT -H 'If-Match: "4"' -d bye localhost:8101/v1/kv/greeting
//! curl -H 'Idempotency-Key: 1f7b' -d '{"add":5}' localhost:8101/v1/counters/visits
//! token=$(curl -d '{"owner":"ann","ttl_ms":10000}' localhost:8101/v1/leases/disk | jq .token)
//! curl -X PUT -H "Fencing-Token: disk:$token" -d mine localhost:8101/v1/kv/disk-owner
//! curl localhost:8101/v1/leases/disk                               # the holder, and the time that is left
//! curl -X DELETE "localhost:8101/v1/leases/disk?token=$token"
//! ```
//!
//! With several nodes, use `curl -L` to follow redirects to the leader. [`api`](crate::api)
//! documents requests and answers.
//!
//! A write becomes a command in the replicated log. When a majority of the nodes has it, each node
//! applies it to its [`Replica`]. A read is answered from the `Replica` of this node, or redirected
//! to the leader if the requested consistency level needs it.
//!
//! Nodes with `--init manual` wait until `quorate init` creates their cluster. Later ones join it
//! through `--join`, and `quorate members` removes and replaces them. The members and their
//! addresses are replicated, so each node can redirect clients to the leader. Without `--init`, a
//! cluster begins with a single node, or with the nodes that name each other with `--peer`.
//!
//! The data directory has the `log`, and an `identity` file with the name of the cluster. A node
//! does not start if its log was deleted: it would forget its vote and the writes that it has
//! acknowledged. With two such nodes of three, the cluster would lose acknowledged writes.
//! `docs/recovery.md` says how to replace such a node. A log that is only damaged is repaired from
//! the other nodes.
//!
//! `quorate-raft-log` lists the files in `log` and their format versions. The files `bootstrap`,
//! `diverged`, `tie` and `superseded` there have the [formats of a `Member`](quorate_raft#formats).
//! The file `duplicate-ID` is in the data directory itself.
//!
//! `docs/operations.md` says how to deploy the service. The rest of this page has the rare cases.
//!
//! # Variables
//!
//! An empty variable counts as unset. Variables for keys and tokens take the path of a file.
//! `QUORATE_PEER` and `QUORATE_FOUNDERS` take several nodes, separated by white space.
//!
//! A node refuses to start if a name is close to that of an option without a value, such as
//! `QUORATE_PEERS` or `QUORATE_DATA_TOKEN`. It also refuses `QUORATE_RESTORE`,
//! `QUORATE_RESTORE_AFTER`, `QUORATE_REPLACES` and `QUORATE_HOLD_VERSION`, which only the library
//! `quorate-raft` has. It ignores the names that Kubernetes sets, and warns of other unknown ones.
//!
//! # Certificates and tokens
//!
//! Beyond loopback, `--listen` needs `--tls-cert`, and `--http` needs `--http-cert` and
//! `--data-token-file`. On any address, `--admin-token-file` needs `--data-token-file`. Otherwise
//! the node exits with code 2, before it opens a port or its data. `--trusted-network` lifts these
//! rules for the ports that it lists.
//!
//! - At SIGHUP, a node reads all certificates and tokens again, and logs each result. With
//!   `LoadCredential` of systemd, a new file needs a restart instead.
//! - A new `--http-cert` with wrong dates is unusable. One with a wrong usage, or without the host
//!   of `--advertise-http`, does not replace a sound one. At a start, these flaws cause a warning.
//! - A token file has no comments. A node accepts all its tokens, and the commands send the first.
//!   A line of fewer than 16 characters that looks like the end of a wrapped token is ignored, with
//!   a warning.
//! - To join, a node sends its own first admin token. With a private certificate authority (CA),
//!   `--join` and `--replaces-itself` need `--http-ca`.
//! - The node's page asks for a token, and keeps it until its tab closes.
//! - A metrics token must differ from the data and admin tokens. Otherwise the node does not start,
//!   or logs an error at SIGHUP.
//! - Pages of other sites cannot make a browser write. A site can also point its own name at the
//!   node's address (DNS rebinding). So a node without tokens answers only requests for
//!   `localhost`, an IP address, or the host of `--advertise` or `--advertise-http`. With
//!   `--trusted-network http`, it answers for every host.
//!
//! A node notices a new certificate within a second. If the file is unusable, the node logs why,
//! and keeps the old content. The removal of a token ends the watches and backups that use it. A
//! running command reads its token file again when it is refused.
//!
//! On Kubernetes, the CA has a `ConfigMap` of its own, because a rotation needs the old and the new
//! CA in one file. With cert-manager, let trust-manager fill it.
//!
//! To add HTTPS and tokens to a running cluster, begin with the clients. Give them the token, the
//! CA, and each address with both `http://` and `https://`, because a node serves only one of the
//! two. Then restart the nodes one by one, without `http` in `--trusted-network`, and remove the
//! `http://` addresses.
//!
//! # Memory
//!
//! The service needs the sum of these parts. Tiny values cost more: 2 million keys take about 900
//! MiB.
//!
//! | for | memory | limit | default |
//! |---|---|---|--:|
//! | names and values | three times the limit | `--max-data` | 512 MiB |
//! | idempotency keys | up to 600 bytes each | `--max-idempotency-keys` | 1,000,000 |
//! | leases | up to 600 bytes each | `--max-leases` | 100,000 |
//! | request bodies that are arriving | twice the limit | `--max-uploads` | 1,024 MiB |
//! | clients | 16 KiB each, 800 KiB during an upload | `--max-connections` | 16,384 |
//! | the log, the history of watches, unsent answers | 512 MiB | | |
//!
//! The first three limits apply to the whole cluster. Beyond a limit, a write gets status 507, and
//! an upload, a list or a watch gets 503. The answer names the limit.
//!
//! # Limits of a node
//!
//! - The metrics show each limit as a pair of `quorate_X` and `quorate_max_X`, for
//!   `http_connections`, `watchers`, `open_requests`, `upload_bytes` and `list_bytes`.
//! - While the idempotency keys are used up, requests for leases still run and are safe to retry,
//!   and deletions have 100,000 more keys.
//! - A node takes `--max-connections` clients, and at most 256 fewer than the hard limit of file
//!   descriptors (`ulimit -Hn`). One more replaces the client that has been idle longest, or whose
//!   upload has stalled. Connections without a request close after 75 s.
//! - The head of a request has at most 400 KiB. With `--max-uploads` or `--max-connections` it has
//!   at most 64 KiB, and a client takes 200 KiB of memory during an upload instead of 800 KiB.
//! - A quarter of the connections can be watchers, by default 4,096. A node keeps up to about
//!   64 MiB of older values in `watch-history/`. It deletes these files at each start, and while
//!   the disk has less than 64 MiB free; new values then stay in memory. A watcher that needs a
//!   damaged or missing file must list the keys again.
//!
//! # Proxies and addresses
//!
//! A proxy can add users and passwords to the service. With this `Caddyfile` for Caddy 2.8 or
//! newer, clients need one name, avoid nodes that are down, and reach only keys, counters and
//! leases:
//!
//! ```caddy
//! kv.example.com {
//!     basic_auth {
//!         ann <the output of caddy hash-password>
//!     }
//!     @others not path_regexp ^(/[123])?/v1/(kv|watch|counters|leases)
//!     handle @others {
//!         respond 403
//!     }
//!     handle_path /1/* {
//!         reverse_proxy 10.0.0.1:8101
//!     }
//!     handle_path /2/* {
//!         reverse_proxy 10.0.0.2:8101
//!     }
//!     handle_path /3/* {
//!         reverse_proxy 10.0.0.3:8101
//!     }
//!     handle {
//!         reverse_proxy 10.0.0.1:8101 10.0.0.2:8101 10.0.0.3:8101 {
//!             health_uri /readyz
//!             health_interval 5s
//!             lb_try_duration 5s
//!         }
//!     }
//! }
//! ```
//!
//! Start node 1 with `--trusted-network http --advertise-http https://kv.example.com/1`, and the
//! others likewise. Let only the proxy, the nodes and the operators reach port 8101, because it
//! asks for no password. Redirects stay on one host, so `curl -L -u ann` sends the password again.
//! The `quorate` commands send no passwords, so they must reach the nodes directly.
//!
//! - If each node has its own host name in `--advertise-http`, clients must send a proxy's password
//!   after a redirect, too: `curl --location-trusted`.
//! - Write `//` in a name as `%2F%2F`, because a proxy may join slashes.
//! - Run the `quorate` commands where they reach the nodes, and name all nodes in `QUORATE_SERVER`.
//! - Give `--join` the `--http` address of a member. If the new node cannot use the proxy, it looks
//!   for the leader at the addresses in that member's `--peer` and `--join`, and at that member's
//!   port on the leader's host. If the leader listens elsewhere, name all members in `--join`.
//!
//! # Disks
//!
//! A node or a restore creates files with mode 0600, and directories with 0700. Each start closes
//! the node's existing files to other users, where it may. The data directory and `log` keep their
//! modes.
//!
//! **Room.** With less than 1 GiB free at its start, a node takes snapshots sooner to keep its log
//! short. With more room, the log can grow to about three times the data, up to about 400 MB or an
//! eighth of that room, whichever is more, and to about 2 GiB at most. A repair keeps one more copy
//! of the log, and needs room for a further one while it runs.
//!
//! **Damage.** A sector that stays unreadable after a retry counts as damage. The node logs the
//! start and the end of a repair. It keeps the newest folder `log/damaged-N/`. It deletes an older
//! one when it has got back all entries that it lost, so never after a recovery has dropped them.
//! With a log beyond repair and `--replaces-itself`, it asks the nodes of `--join` or `--peer`, and
//! also those in its log, for a new place before it moves the log. A node without other members
//! exits with code 4, and keeps its damaged log unchanged.
//!
//! During a repair, the node is not ready, and `quorate status` warns. It votes only for a node
//! that has all entries that it has lost. Afterwards, `quorate_repaired` is 1 until the next start.
//!
//! Without an intact `log/end` and `log/disk`, the log is *beyond repair*: the node does not know
//! what it has promised. With `QUORATE_REPLACES_ITSELF=true`, it moves the log to `damaged-N`, and
//! joins as after a lost disk. Otherwise it keeps the log, and exits with code 4, or with 7 if
//! `log/disk` is missing. A node whose log cannot grow exits with code 6.
//!
//! A damaged or missing file `identity` is written again, with the name in `--cluster`. If your
//! cluster has another name, the peers refuse the node: delete that file, and restart with the
//! option.
//!
//! **Loss.** If the log is deleted or moved while the node runs, or its newest segment is replaced,
//! the node exits with code 6 at its next write, or after about a second. It does not acknowledge
//! that write.
//!
//! **Delays.** A disk counts as slow if each fsync takes 190 ms or more for 1.5 s. The node then
//! logs a warning. The report ends with a fast fsync, or after 30 s without one. If all disks are
//! slow, the leader stays, unless its followers wait 1.5 s for one read of its log. After SIGTERM,
//! a node waits 20 s for a hanging disk, and then exits with code 6.
//!
//! A leader hands over if its disk hangs for 1.5 s or falls 32 MiB behind, or if its state machine
//! is stuck for 7.5 s. Open writes of the service get 504: retry them with their `Idempotency-Key`.
//!
//! A node with a slow disk stays ready, and sets `quorate_disk_slow`. A node that hangs is not
//! ready. `quorate status` reports both. `quorate_log_sync_duration_seconds` shows slow disks, and
//! the leader's `quorate_commit_duration_seconds` shows how long writes wait.
//!
//! Running requests get 5 seconds to finish after SIGTERM.
//!
//! # When a second cluster pauses
//!
//! In a split brain, the second cluster pauses in two cases, and only while the other node answers:
//!
//! - It reaches an initial member of the first cluster that has never taken part in the second one.
//! - It has had neither a second node nor a recovery, and a node answers whose cluster has this id
//!   on another disk. That happens to a sole initial member on an empty volume, and to a restore
//!   beside its old cluster. No node can join during this pause.
//!
//! A second cluster from `quorate init` with too few nodes does not pause once its second node has
//! joined.
//!
//! The nodes of a paused cluster are not ready, and refuse writes and linearizable reads. To keep
//! that cluster, stop the nodes of the first one. If the node that `quorate status` names is a
//! member of the second cluster, you can instead remove it there.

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
mod exposure;
mod failure;
mod faults;
mod first_state;
mod founder;
mod front;
mod gate;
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
mod own_names;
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
pub(crate) mod verdict;
mod watch;
mod write;

pub use args::Peer;
pub use error::ServeError;
pub use identity::IdentityError;
pub use options::{PeerAddresses, ServeOptions};
pub use quorate_raft::InitMode;
pub use quorate_raft_node::Founding;
pub use quorate_transport::TrustedNetwork;
pub use replica::Replica;
pub use server::Server;

pub(crate) use cards::HttpPeers;
pub(crate) use command::run;
pub(crate) use connections::Routes;
pub(crate) use directory::Directory;
use failure::Failure;
use faults::{FaultSwitch, Faulty};
pub(crate) use founder::Founder;
pub(crate) use front::Front;
pub(crate) use identity::{LOG_DIRECTORY, cluster_in};
pub(crate) use log_lines::LogLines;
pub(crate) use member::{Links, Member};
pub(crate) use options::MAX_CLUSTER_BYTES;
pub(crate) use quorate_transport::wrap::AnyTransport;
pub(crate) use settings::Settings;
pub(crate) use start::decide;
