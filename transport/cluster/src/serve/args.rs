use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, ValueEnum};
use quorate_raft::InitMode;
use quorate_raft_node::Founding;
use quorate_transport::TrustedNetwork;

/// It is not round, so that it differs from the values that operators choose.
pub(crate) const SNAPSHOT_EVERY: u64 = 19_997;

/// The options of `quorate serve`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ServeArgs {
    /// This node's number, unique in the cluster. The name of a pod also works: quorate-2 is 2.
    #[arg(long, value_name = "N", value_parser = id_in_name)]
    pub(crate) id: u64,
    /// The data directory, created if it does not exist. It always belongs to the same node.
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// The address to listen on for the other nodes. Beyond loopback, it needs --tls-cert or
    /// --trusted-network raft.
    #[arg(long, value_name = "ADDR")]
    pub(crate) listen: SocketAddr,
    /// Another node that bootstraps the cluster: its number, its --listen address as this node
    /// reaches it, and its --http address as clients reach it. Repeat the option for each other
    /// initial member, with the same numbers on all of them and at every start. Without HTTP_ADDR,
    /// clients may get status 503 instead of a redirect to that node. Without --peer and --join,
    /// this node bootstraps a cluster alone. Others can join it after a restart with --join. On a
    /// directory with data, --peer may also name other members, to tell their new addresses.
    #[arg(long = "peer", value_name = "ID=ADDR[,HTTP_ADDR]")]
    pub(crate) peers: Vec<Peer>,
    /// The address to listen on for clients. Beyond loopback, it needs --http-cert and
    /// --data-token-file, or --trusted-network http.
    #[arg(long, value_name = "ADDR")]
    pub(crate) http: SocketAddr,
    /// The cluster's name, the same on all nodes. Nodes refuse connections from clusters with
    /// another name. Without this option, a directory with data keeps its name.
    #[arg(long, value_name = "NAME", default_value = "quorate")]
    pub(crate) cluster: String,
    /// This node's certificate in PEM, for mutual TLS between the nodes. Its DNS name is
    /// node-ID.CLUSTER, for example node-1.prod.example with --id 1 and --cluster prod.example. Use
    /// certificates on all nodes or on none. Changed files apply without a restart.
    #[arg(long, value_name = "FILE", requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The private key of --tls-cert, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// The certificate authorities that sign the nodes' certificates, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Enable `PUT /v1/faults`, which cuts and delays the links of this node. For tests only.
    #[arg(long)]
    pub(crate) allow_faults: bool,
    /// The longest time to answer a request, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(10..=600_000))]
    pub(crate) request_timeout_ms: u64,
    /// The election timeout in milliseconds. A node that hears no leader for one to two election
    /// timeouts stands for election. Use the same on all nodes. To change it, restart one node
    /// after the other.
    #[arg(long, value_name = "MS", default_value_t = 500, value_parser = clap::value_parser!(u64).range(20..=60_000))]
    pub(crate) election_timeout_ms: u64,
    /// The number of log entries between two snapshots. With the default, a snapshot also waits
    /// until the log has about twice the size of the data.
    #[arg(long, value_name = "N", default_value_t = SNAPSHOT_EVERY, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) snapshot_every: u64,
    /// Keep the last calls of the Raft machine in this many MiB of memory. If the node fails, it
    /// writes them to `raft.flight` in the data directory, for `quorate replay`. 0 disables the
    /// recorder.
    #[arg(long, value_name = "MIB", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=4_096))]
    pub(crate) flight_recorder: u64,
    /// With `manual`, only `quorate init` creates a cluster. A node without data joins the cluster
    /// at --join, or waits for one without a time limit. Use this in production, with the same
    /// --join on all nodes. That must lead to all of them: a name stands for each of its IP
    /// addresses. Default: auto, which lets empty nodes bootstrap alone, or with --peer or
    /// --founder.
    #[arg(long, value_name = "manual|auto")]
    pub(crate) init: Option<InitMode>,
    /// Join a running cluster through this HTTP address of any member: HOST:PORT or a URL, or
    /// several, separated by commas. With --http-cert, HOST:PORT means HTTPS. The node becomes a
    /// voter when it has caught up. Only the first start needs an answer: a data directory that
    /// belongs to a member does not join again. Without --init manual and without an answer in
    /// 60 s, the node exits with code 6. A member without a leader asks these nodes for their new
    /// addresses.
    #[arg(long, value_name = "ADDR", conflicts_with = "peers")]
    pub(crate) join: Option<String>,
    /// Like --peer, but the list has all initial members, so it is the same on every node. An
    /// initial member advertises its own entry. Any other node joins through the initial members.
    #[arg(long = "founder", value_name = "ID=ADDR,HTTP_ADDR", conflicts_with_all = ["peers", "join"])]
    pub(crate) founders: Vec<Peer>,
    /// When initial members without data begin a new cluster. `all`: when all of them run without
    /// data. `auto`: when a majority does, which risks a second cluster after lost disks. `never`:
    /// they wait for an existing cluster. --init manual ignores it. Default: all.
    #[arg(long, value_name = "all|auto|never")]
    pub(crate) found: Option<Founding>,
    /// With a data directory that is empty or damaged beyond repair, take the place of the member
    /// that had this --id. The leader refuses that while the member answers. An initial member asks
    /// the others, so it needs their HTTP addresses.
    #[arg(long)]
    pub(crate) replaces_itself: bool,
    /// With an empty data directory, join as a read replica: a member that serves reads and never
    /// votes. It needs --join. `quorate members promote` and `demote` change the role later. The
    /// cluster keeps it, also for a node that replaces itself.
    #[arg(long)]
    pub(crate) read_replica: bool,
    /// The address at which the other nodes reach this one. Required if --listen is 0.0.0.0 and the
    /// others do not name this node with --peer. Default: the address of --listen.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// The address at which clients reach this node, for redirects. Behind a proxy, use its URL,
    /// such as `https://api.example.com`. Overrides HTTP_ADDR in --peer. Default: the address of
    /// --http, or its port on the host of --advertise.
    #[arg(long, value_name = "HOST:PORT|URL")]
    pub(crate) advertise_http: Option<String>,
    /// The certificate for clients in PEM, followed by intermediate ones. With it, --http speaks
    /// only HTTPS (TLS 1.3). It must name the host at which clients reach this node: see
    /// --advertise-http. A changed file applies without a restart.
    #[arg(long, value_name = "FILE", requires = "http_key")]
    pub(crate) http_cert: Option<PathBuf>,
    /// The private key of --http-cert, in PEM.
    #[arg(long, value_name = "FILE", requires = "http_cert")]
    pub(crate) http_key: Option<PathBuf>,
    /// The certificate authorities that this node trusts for HTTPS to other nodes, in PEM, beside
    /// those of the system. A changed file applies without a restart.
    #[arg(long, value_name = "FILE")]
    pub(crate) http_ca: Option<PathBuf>,
    /// A file with the token that clients need for data, status and metrics, the same on all nodes.
    /// Clients send it as `Authorization: Bearer TOKEN`. For a rotation, the file can have several
    /// tokens, one on each line. SIGHUP reloads it. Default: no token is needed, and requests must
    /// be for localhost, an IP address or an advertised name, unless http is in --trusted-network.
    #[arg(long, value_name = "FILE")]
    pub(crate) data_token_file: Option<PathBuf>,
    /// A file with the token for backups, recovery, faults and changes of the members, the same on
    /// all nodes. It also works for data, and --join sends it. Further lines can have more tokens.
    /// SIGHUP reloads it. It needs --data-token-file, unless http is in --trusted-network. Default:
    /// the token of --data-token-file.
    #[arg(long, value_name = "FILE")]
    pub(crate) admin_token_file: Option<PathBuf>,
    /// A file with a token that permits only /metrics, for Prometheus. It needs --data-token-file,
    /// and must differ from the other tokens, which also permit metrics. Further lines can have
    /// more tokens. SIGHUP reloads it.
    #[arg(long, value_name = "FILE")]
    pub(crate) metrics_token_file: Option<PathBuf>,
    /// The ports that something else protects, such as a service mesh or a proxy: raft (--listen),
    /// http (--http), or raft,http. Beyond loopback, --listen otherwise needs --tls-cert, and
    /// --http needs --http-cert and --data-token-file. Everybody who reaches an unprotected port
    /// can read and change all data. Default: none.
    #[arg(long, value_name = "PORTS")]
    pub(crate) trusted_network: Option<TrustedNetwork>,
    /// By how many percent the clock rate of each node may be wrong. If one is further off, reads
    /// with `consistency=lease` may be stale. NTP clients may change the rate by up to 8 % to
    /// correct the time. Default: 10.
    ///
    /// No setting helps if the host pauses the virtual machine of the leader, because its clocks
    /// stand still: such reads may be stale for up to an election timeout after the pause.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=50))]
    pub(crate) clock_drift: Option<u8>,
    /// Whether this node, as the leader, serves reads with `consistency=lease` without a round
    /// trip. While it serves them, it asks the others not to vote, so they replace it only an
    /// election timeout after a crash. With false it never asks, and these reads are linearizable
    /// ones. Default: true.
    #[arg(long, value_name = "true|false")]
    pub(crate) read_leases: Option<bool>,
    /// The maximum size of all keys, counters and values in MiB. At first 512.
    ///
    /// The limits are those of the cluster, and the leader sets them, so give all nodes the same.
    /// Without this option, the cluster keeps its limit.
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=131_072))]
    pub(crate) max_data: Option<u64>,
    /// The maximum number of leases that are held at the same time. At first 100,000. See
    /// --max-data.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4_000_000))]
    pub(crate) max_leases: Option<u32>,
    /// The maximum number of idempotency keys whose response is stored. At first 1,000,000. See
    /// --max-data.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=8_000_000))]
    pub(crate) max_idempotency_keys: Option<u32>,
    /// The maximum size of all request bodies that are still arriving at this node, in MiB. They
    /// take up to twice as much memory. Further uploads get status 503. Default: 1,024.
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub(crate) max_uploads: Option<u32>,
    /// The maximum number of clients that are connected to this node. A quarter of them can watch
    /// keys. Default: 16,384, or 256 fewer than the limit of open files. With this option or
    /// --max-uploads, the head of a request has at most 64 KiB.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(16..=16_384))]
    pub(crate) max_connections: Option<u32>,
    /// The format of the log lines on stderr, and of the line "ready" on stdout. Default: text.
    #[arg(long, value_enum, value_name = "FORMAT")]
    pub(crate) log_format: Option<LogFormat>,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum LogFormat {
    /// For people.
    Text,
    /// A JSON object on each line, for collectors of logs.
    Json,
}

/// The value of `--peer`.
///
/// ```
/// use quorate::serve::Peer;
///
/// let peer: Peer = "2=10.0.0.2:7100,10.0.0.2:8100".parse().unwrap();
/// assert_eq!(peer.id, 2);
/// assert_eq!(peer.http.as_deref(), Some("10.0.0.2:8100"));
/// assert!("2=nowhere".parse::<Peer>().is_err());
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Peer {
    /// The number of the node.
    pub id: u64,
    /// `host:port` for the other nodes.
    pub raft: String,
    /// `host:port` for clients.
    pub http: Option<String>,
}

impl FromStr for Peer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (id, addresses) = text
            .split_once('=')
            .ok_or("it has no `=`; write ID=ADDR,HTTP_ADDR")?;
        if addresses.contains('=') {
            Err("it names several nodes; repeat the option, or use spaces in a variable")?;
        }
        let id = id
            .parse()
            .map_err(|_| format!("the id {id:?} is not a number"))?;
        let (raft, http) = match addresses.split_once(',') {
            Some((raft, http)) => (raft, Some(http)),
            None => (addresses, None),
        };
        Ok(Self {
            id,
            raft: host_and_port(raft)?,
            http: http.map(host_and_port).transpose()?,
        })
    }
}

fn id_in_name(text: &str) -> Result<u64, &'static str> {
    let named = text.rsplit_once('-').filter(|(name, _)| !name.is_empty());
    let id = named.map_or(text, |(_, number)| number).parse();
    id.map_err(|_| "write a number, or a name that ends with one, such as quorate-2")
}

fn host_and_port(text: &str) -> Result<String, String> {
    match text.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) =>
        {
            Ok(text.to_owned())
        }
        _ => Err(format!("{text:?} is not host:port")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_peer_says_what_is_wrong() {
        for (text, expected) in [
            ("2", "has no `=`"),
            ("two=a:1", "not a number"),
            ("2=a:1,3=b:1", "several nodes"),
            ("2=a", "not host:port"),
            ("2=a:0", "not host:port"),
            ("2=a:1,b", "not host:port"),
            ("2=:1", "not host:port"),
        ] {
            let error = text.parse::<Peer>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
