//! The options of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft::InitMode;
use quorate_raft_node::{Config, Founding};
use quorate_tcp::TlsOptions;
use quorate_tcp::secrets::without_credentials;
use quorate_transport::TrustedNetwork;

use super::ServeError;
use super::args::{Peer, SNAPSHOT_EVERY, ServeArgs};
use crate::api::MAX_VALUE_BYTES;
use crate::client::seam::normalize;
use crate::service::Limits;

/// Maximum length of [`ServeOptions::cluster`].
pub(crate) const MAX_CLUSTER_BYTES: usize = 255;

/// The options of a node.
///
/// ```
/// use quorate::serve::ServeOptions;
///
/// let alone = ServeOptions::new(1, "/var/lib/quorate");
/// assert_eq!(alone.voters().len(), 1);
///
/// let mut joining = ServeOptions::new(4, "/var/lib/quorate");
/// joining.join = Some("10.0.0.1:8101".to_owned());
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServeOptions {
    /// The id of this node. Each node has a different one.
    pub id: NodeId,
    /// The data directory. It belongs to this node forever.
    pub data: PathBuf,
    /// The address for other nodes. Default: a free port on 127.0.0.1.
    pub listen: SocketAddr,
    /// The address for clients. Default: a free port on 127.0.0.1.
    pub http: SocketAddr,
    /// The other nodes. Default: none.
    pub peers: BTreeMap<NodeId, PeerAddresses>,
    /// The name of the cluster: one line of 1 to 255 bytes. Default: `quorate`.
    pub cluster: String,
    /// The certificates for connections between nodes. Either all nodes have them, or none.
    /// Default: none.
    pub tls: Option<TlsOptions>,
    /// Whether `PUT /v1/faults` works. Default: false.
    pub allow_faults: bool,
    /// Maximum time to answer a request. Default: 5 s.
    pub request_timeout: Duration,
    /// How long a follower waits until it has seen what a session has seen, before it redirects the
    /// client to the leader. Default: 1 s.
    pub session_wait: Duration,
    /// Maximum number of reads and writes at the same time. Others get 503. Default: 4,096.
    pub max_requests: usize,
    /// Memory for request bodies that are still arriving, in values of the maximum size. Bodies
    /// beyond it get 503. Default: 1,024.
    pub max_bodies: usize,
    /// A follower that hears nothing from a leader for one to two times this long starts an
    /// election. Use the same on all nodes, except while you change it. Default: 500 ms.
    pub election_timeout: Duration,
    /// The number of log entries between two snapshots. Default: 19,997. With that value, a
    /// snapshot also waits until the log has about twice the size of the data.
    pub snapshot_every: u64,
    /// How many bytes of the last calls to the Raft core are kept. If the node fails, they are
    /// written to `raft.flight` in the data directory. Default: 0, which disables the recorder.
    pub flight_recorder_bytes: usize,
    /// The `host:port` at which other nodes reach this one. Default: [`ServeOptions::listen`],
    /// unless that is unspecified, such as `0.0.0.0`.
    pub advertise: Option<String>,
    /// The `host:port` or URL at which clients reach this node. Default: [`ServeOptions::http`], or
    /// its port on the host for other nodes if it is unspecified.
    pub advertise_http: Option<String>,
    /// Who decides that the cluster is created. Use [`InitMode::Manual`] in production. It needs
    /// [`join`](Self::join), which must lead to all nodes. A start on an empty directory then
    /// returns only when a cluster exists. Default: [`InitMode::Auto`].
    pub init: InitMode,
    /// The HTTP address of any member of a running cluster, or several with commas between them. At
    /// its first start, the node joins this cluster. Later starts need no answer. Default: none, so
    /// the node bootstraps a cluster with its [peers](ServeOptions::peers).
    pub join: Option<String>,
    /// When initial members without data begin a new cluster. Default: [`Founding::All`].
    pub founding: Founding,
    /// Whether a node without data, or with data beyond repair, takes the place of a silent member
    /// with its id. The first start of an initial member then waits until its peers tell whether
    /// the cluster exists. Default: false.
    pub replaces_itself: bool,
    /// Whether a node without data joins as a member that serves reads and never votes. It needs
    /// [`join`](Self::join). Default: false.
    pub read_replica: bool,
    /// By how many percent the clock rate of each node may be wrong, at most 50. If one is further
    /// off, lease reads may be stale; the [`api`](crate::api) says when else. Default: 10, as NTP
    /// clients may change the rate by up to 8 %.
    pub clock_drift: u8,
    /// Whether this node, as the leader, asks the others not to vote while it serves lease reads.
    /// With false it never asks: those reads are linearizable ones, and do not delay the failover
    /// after a crash. Default: true.
    pub read_leases: bool,
    /// The maximum size of all names and values, in bytes, from 1 to 128 GiB.
    ///
    /// The limits are those of the cluster. The leader sets them in the log, so give all nodes the
    /// same. Default: the cluster keeps its limit, which is 512 MiB in a new cluster.
    pub max_data: Option<u64>,
    /// Like [`max_data`](Self::max_data), the maximum number of leases that are held, from 1 to
    /// 4,000,000. 100,000 in a new cluster.
    pub max_leases: Option<u32>,
    /// Like [`max_data`](Self::max_data), the maximum number of idempotency keys that are kept,
    /// from 1 to 8,000,000. 1,000,000 in a new cluster.
    pub max_idempotency_keys: Option<u32>,
    /// The maximum number of connected clients, from 16 to 16,384. A quarter of them can watch
    /// keys. The limit of open files can lower it. Default: 16,384.
    pub max_connections: Option<u32>,
    /// The PEM file with the certificate for clients, followed by intermediate ones. With it, the
    /// node speaks only HTTPS to clients. Default: none.
    pub http_cert: Option<PathBuf>,
    /// The PEM file with the private key of [`http_cert`](Self::http_cert).
    pub http_key: Option<PathBuf>,
    /// The PEM file with the certificate authorities (CAs) that this node trusts for HTTPS to other
    /// nodes, beside those of the system. A changed file applies without a restart.
    pub http_ca: Option<PathBuf>,
    /// The file with the bearer tokens for reading and writing, one on each line. Default: none, so
    /// the data is open to all clients.
    pub data_token_file: Option<PathBuf>,
    /// The file with the bearer tokens for administration, which also work for data. It needs
    /// [`data_token_file`](Self::data_token_file), unless the port for clients is
    /// [trusted](Self::trusted_network). Default: none, so administration needs the data token, if
    /// there is one.
    pub admin_token_file: Option<PathBuf>,
    /// The file with the bearer tokens that permit only `/metrics`. It needs
    /// [`data_token_file`](Self::data_token_file), and its tokens must differ from the others,
    /// which also permit metrics. Default: none.
    pub metrics_token_file: Option<PathBuf>,
    /// The ports that something else protects, such as a service mesh or a proxy. Beyond loopback,
    /// [`listen`](Self::listen) otherwise needs [`tls`](Self::tls), and [`http`](Self::http) needs
    /// [`http_cert`](Self::http_cert) and [`data_token_file`](Self::data_token_file). Without
    /// tokens, only a trusted port answers requests for other hosts than `localhost`, IP addresses
    /// and the advertised names. Default: none.
    pub trusted_network: TrustedNetwork,
}

/// The addresses of another node.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PeerAddresses {
    /// `host:port` for other nodes.
    pub raft: String,
    /// `host:port` for clients, if known.
    pub http: Option<String>,
}

const EXCLUDES_LISTS: &str = "--init manual (QUORATE_INIT) excludes --peer and --founder. Move \
                              their HTTP addresses to --join (QUORATE_JOIN)";

pub(super) const PPM_PER_PERCENT: u32 = 10_000;

/// The default of [`ServeOptions::clock_drift`], which is that of the Raft core.
fn default_clock_drift() -> u8 {
    let ppm = Config::joining(NodeId(1)).clock_drift_ppm;
    ppm.div_ceil(PPM_PER_PERCENT) as u8
}

impl ServeOptions {
    /// A cluster of one node, with the defaults of `quorate serve`.
    pub fn new(id: u64, data: impl Into<PathBuf>) -> Self {
        let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
        Self {
            id: NodeId(id),
            data: data.into(),
            listen: loopback,
            http: loopback,
            peers: BTreeMap::new(),
            cluster: "quorate".to_owned(),
            tls: None,
            allow_faults: false,
            request_timeout: Duration::from_secs(5),
            session_wait: Duration::from_secs(1),
            max_requests: 4_096,
            max_bodies: 1_024,
            election_timeout: Duration::from_millis(500),
            snapshot_every: SNAPSHOT_EVERY,
            flight_recorder_bytes: 0,
            advertise: None,
            advertise_http: None,
            init: InitMode::Auto,
            join: None,
            founding: Founding::All,
            replaces_itself: false,
            read_replica: false,
            clock_drift: default_clock_drift(),
            read_leases: true,
            max_data: None,
            max_leases: None,
            max_idempotency_keys: None,
            max_connections: None,
            http_cert: None,
            http_key: None,
            http_ca: None,
            data_token_file: None,
            admin_token_file: None,
            metrics_token_file: None,
            trusted_network: TrustedNetwork::default(),
        }
    }

    /// Reads and checks the command-line options.
    pub(super) fn from_args(args: ServeArgs) -> Result<Self, ServeError> {
        // Clap has checked that there are all three or none.
        let files = args.tls_cert.zip(args.tls_key).zip(args.tls_ca);
        let tls = files.map(|((certificate, key), authorities)| TlsOptions {
            domain: args.cluster.clone(),
            certificate,
            key,
            authorities,
        });
        let mut options = Self {
            tls,
            listen: args.listen,
            http: args.http,
            cluster: args.cluster,
            allow_faults: args.allow_faults,
            request_timeout: Duration::from_millis(args.request_timeout_ms),
            election_timeout: Duration::from_millis(args.election_timeout_ms),
            snapshot_every: args.snapshot_every,
            flight_recorder_bytes: usize::try_from(args.flight_recorder << 20)
                .unwrap_or(usize::MAX),
            advertise: args.advertise,
            advertise_http: args.advertise_http,
            init: args.init.unwrap_or_default(),
            join: args.join,
            founding: args.found.unwrap_or_default(),
            replaces_itself: args.replaces_itself,
            read_replica: args.read_replica,
            clock_drift: args.clock_drift.unwrap_or_else(default_clock_drift),
            read_leases: args.read_leases.unwrap_or(true),
            max_data: args.max_data.map(|mib| mib << 20),
            max_leases: args.max_leases,
            max_idempotency_keys: args.max_idempotency_keys,
            max_connections: args.max_connections,
            http_cert: args.http_cert,
            http_key: args.http_key,
            http_ca: args.http_ca,
            data_token_file: args.data_token_file,
            admin_token_file: args.admin_token_file,
            metrics_token_file: args.metrics_token_file,
            trusted_network: args.trusted_network.unwrap_or_default(),
            ..Self::new(args.id, args.data)
        };
        for peer in args.peers {
            options.add_peer(peer)?;
        }
        if let Some(mib) = args.max_uploads {
            options.max_bodies = (mib as usize).saturating_mul(1 << 20) / MAX_VALUE_BYTES;
            // That gives the connections small buffers.
            options
                .max_connections
                .get_or_insert(super::connections::MAX_CONNECTIONS as u32);
        }
        if options.init == InitMode::Manual && !args.founders.is_empty() {
            return Err(ServeError::usage(EXCLUDES_LISTS));
        }
        options.add_founders(args.founders)?;
        options.check()?;
        Ok(options)
    }

    /// Adds another node. Fails if the id is taken.
    pub fn add_peer(&mut self, peer: Peer) -> Result<(), ServeError> {
        let id = NodeId(peer.id);
        if id == self.id {
            return Err(ServeError::usage(format!(
                "--peer {}=… has the id of this node. Use --peer only for the other nodes",
                peer.id
            )));
        }
        let addresses = PeerAddresses {
            raft: peer.raft,
            http: peer.http,
        };
        if self.peers.insert(id, addresses).is_some() {
            return Err(ServeError::usage(format!(
                "--peer {}=… is given twice. Each node needs its own id",
                peer.id
            )));
        }
        Ok(())
    }

    /// All nodes of the cluster, including this one.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.peers.keys().copied().chain([self.id]).collect()
    }

    /// The initial members are the peers of an initial member. Any other node joins through them.
    fn add_founders(&mut self, founders: Vec<Peer>) -> Result<(), ServeError> {
        let ids = BTreeSet::from_iter(founders.iter().map(|founder| founder.id));
        let http = Vec::from_iter(founders.iter().filter_map(|founder| founder.http.clone()));
        if ids.len().min(http.len()) < founders.len() {
            return Err(ServeError::usage(
                "each --founder needs its own id and both addresses: ID=ADDR,HTTP_ADDR",
            ));
        }
        for founder in founders {
            if founder.id == self.id.0 {
                self.advertise.get_or_insert(founder.raft);
                self.advertise_http = self.advertise_http.take().or(founder.http);
            } else if ids.contains(&self.id.0) {
                self.add_peer(founder)?;
            } else {
                self.join = Some(http.join(","));
            }
        }
        Ok(())
    }

    /// The addresses through which this node may join, in their normal form.
    pub(super) fn join_addresses(&self) -> Result<Vec<String>, ServeError> {
        let parse = |text: &str| {
            // Without the scheme, the token would travel unencrypted.
            let lacks_scheme = self.http_cert.is_some() && !text.contains("://");
            let scheme = if lacks_scheme { "https://" } else { "" };
            normalize(&format!("{scheme}{}", text.trim())).map_err(|what| {
                let text = without_credentials(text);
                ServeError::usage(format!("--join has the address {text:?}: {what}"))
            })
        };
        let texts = self.join.iter().flat_map(|list| list.split(','));
        let peers = self.peers.values().filter(|_| self.replaces_itself);
        let lacking = || ServeError::usage("--replaces-itself needs the HTTP_ADDR of each --peer");
        let of_peers = peers.map(|peer| parse(peer.http.as_deref().ok_or_else(lacking)?));
        texts.map(parse).chain(of_peers).collect()
    }

    pub(super) fn check(&self) -> Result<(), ServeError> {
        if self.cluster.is_empty() || self.cluster.len() > MAX_CLUSTER_BYTES {
            return Err(ServeError::usage(format!(
                "--cluster has {} bytes; it must have 1 to {MAX_CLUSTER_BYTES}",
                self.cluster.len()
            )));
        }
        if self.cluster.contains(['\n', '\r']) {
            return Err(ServeError::usage("--cluster must be a single line"));
        }
        if self.clock_drift > 50 {
            return Err(ServeError::usage(format!(
                "--clock-drift is {} %; the limit is 50. With clocks that are further off, use \
                 linearizable reads only",
                self.clock_drift
            )));
        }
        let max = Limits::MAX;
        for (option, value, max) in [
            ("--max-data", self.max_data, max.bytes),
            (
                "--max-leases",
                self.max_leases.map(u64::from),
                max.leases.into(),
            ),
            (
                "--max-idempotency-keys",
                self.max_idempotency_keys.map(u64::from),
                max.idempotency_keys.into(),
            ),
        ] {
            if value.is_some_and(|value| !(1..=max).contains(&value)) {
                return Err(ServeError::usage(format!(
                    "{option} is out of range; it must be 1 to {max}"
                )));
            }
        }
        if self.http_cert.is_some() != self.http_key.is_some() {
            return Err(ServeError::usage(
                "--http-cert and --http-key need each other. Set both, or neither",
            ));
        }
        if self.metrics_token_file.is_some() && self.data_token_file.is_none() {
            return Err(ServeError::usage(
                "--metrics-token-file needs --data-token-file. Without that, everybody can read \
                 and write all data",
            ));
        }
        let advertised = self.advertise_http.as_deref().unwrap_or_default();
        if self.http_cert.is_some() && advertised.to_lowercase().starts_with("http://") {
            return Err(ServeError::usage(format!(
                "--advertise-http is {advertised}, but with --http-cert this node speaks only \
                 HTTPS. Use https://"
            )));
        }
        self.join_addresses()?;
        if self.read_replica && self.join.is_none() {
            return Err(ServeError::usage(
                "--read-replica needs --join, because a read replica never bootstraps a cluster",
            ));
        }
        // So no single mistake bootstraps a cluster, not even after a rollback that ignores --init.
        if self.init == InitMode::Manual && !self.peers.is_empty() {
            return Err(ServeError::usage(EXCLUDES_LISTS));
        }
        if self.init == InitMode::Manual && self.join.is_none() {
            return Err(ServeError::usage(
                "--init manual (QUORATE_INIT) needs --join (QUORATE_JOIN), with HTTP addresses or \
                 a name that lead to all nodes",
            ));
        }
        if self.join.is_some() && !self.peers.is_empty() {
            return Err(ServeError::usage(
                "--join and --peer exclude each other. Use --join for a running cluster, and \
                 --peer for a new one",
            ));
        }
        let listen = self.listen;
        if self.join.is_some() && self.advertise.is_none() && listen.ip().is_unspecified() {
            return Err(ServeError::no_address(listen));
        }
        Ok(())
    }
}

/// The limits in the options of this node. `None` leaves a limit as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct WantedLimits {
    pub(super) bytes: Option<u64>,
    pub(super) leases: Option<u32>,
    pub(super) idempotency_keys: Option<u32>,
}

impl WantedLimits {
    pub(super) fn of(options: &ServeOptions) -> Self {
        Self {
            bytes: options.max_data,
            leases: options.max_leases,
            idempotency_keys: options.max_idempotency_keys,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_its_own_id() {
        let mut options = ServeOptions::new(1, "x");
        options.add_peer("2=a:1,a:2".parse().unwrap()).unwrap();
        let twice = options.add_peer("2=b:1".parse().unwrap()).unwrap_err();
        assert!(twice.to_string().contains("given twice"), "{twice}");
        let itself = options.add_peer("1=b:1".parse().unwrap()).unwrap_err();
        assert!(itself.to_string().contains("id of this node"), "{itself}");
    }
}
