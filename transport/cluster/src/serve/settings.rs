//! The options of a node, and the settings of its parts that follow from them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_raft::InitMode;
use quorate_raft::seam::cluster_number;
use quorate_raft::seam::start::{Bootstrap, Kind, Plan};
use quorate_raft_core::Config;
use quorate_raft_log::LogOptions;
use quorate_raft_node::{FlightRecorder, NodeOptions};

use super::addresses::{Advertised, Hints};
use super::changes::ChangeLimits;
use super::credentials::Credentials;
use super::options::{PPM_PER_PERCENT, WantedLimits};
use super::{ServeError, ServeOptions};
use crate::api::AddMember;
use crate::service::{COMMAND_VERSION, FIRST_COMMAND_VERSION, MAX_COMMAND_BYTES};

/// The options of a node, and the settings of its parts that follow from them.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(super) options: ServeOptions,
    pub(super) own: Advertised,
    pub(super) replaces_itself: bool,
    pub(super) plan: Plan,
    /// Whether the node asks to be a read replica. It takes the role that its id has, and keeps it
    /// while the leader removes and adds that id.
    pub(super) is_read_replica: Arc<AtomicBool>,
    pub(super) hints: Hints,
    pub(super) credentials: Arc<Credentials>,
    pub(super) wanted_limits: WantedLimits,
    pub(super) max_connections: Option<u32>,
    /// The start sets its seed, and how it takes part in a bootstrap.
    pub(crate) node: NodeOptions,
    pub(crate) log: LogOptions,
    pub(crate) changes: ChangeLimits,
}

impl Settings {
    /// `raft` and `http` are the addresses on which the node listens.
    pub(crate) fn new(
        options: ServeOptions,
        raft: SocketAddr,
        http: SocketAddr,
    ) -> Result<Self, ServeError> {
        let mut own = Advertised::new(
            options.advertise.as_deref(),
            options.advertise_http.as_deref(),
            raft,
            http,
            !options.peers.is_empty(),
        )
        .map_err(ServeError::usage)?;
        let credentials = Credentials::read(&options, &own.http)?;
        if credentials.https.is_some() {
            own.use_https().map_err(ServeError::usage)?;
        }
        let joined_through = options.join_addresses()?;
        Ok(Self {
            credentials: Arc::new(credentials),
            plan: plan(&options, &joined_through),
            hints: Hints {
                joined_through,
                http,
            },
            wanted_limits: WantedLimits::of(&options),
            max_connections: options.max_connections,
            node: node_options(&options, &own),
            log: LogOptions::default(),
            changes: ChangeLimits::default(),
            replaces_itself: options.replaces_itself,
            is_read_replica: Arc::new(options.read_replica.into()),
            options,
            own,
        })
    }

    pub(super) fn as_member(&self) -> AddMember {
        let Self { options, own, .. } = self;
        let mut request = AddMember::new(options.id.0, own.raft.clone());
        request.http = (!own.http.is_empty()).then(|| own.http.clone());
        request.replaces_itself = self.replaces_itself;
        request.read_replica = self.is_read_replica.load(Ordering::Relaxed);
        request
    }
}

/// `addresses` are the [`ServeOptions::join_addresses`].
fn plan(options: &ServeOptions, addresses: &[String]) -> Plan {
    let mut plan = Plan {
        id: options.id,
        kind: Kind::Service,
        bootstrap: Bootstrap::Never,
        founding: options.founding,
        list: [].into(),
        seeds: Vec::new(),
        replaces_itself: options.replaces_itself,
        is_read_replica: options.read_replica,
        brings_data: false,
        name: cluster_number(&options.cluster) as u64,
        version: FIRST_COMMAND_VERSION.into(),
    };
    if options.join.is_none() {
        let has_first_state = false;
        plan.bootstrap = Bootstrap::Listed { has_first_state };
        // These are the addresses of all peers in their order, or none.
        let mut addresses = addresses.iter().cloned();
        let peers = options.peers.keys().map(|id| (*id, addresses.next()));
        plan.list = peers.chain([(options.id, None)]).collect();
    } else {
        plan.seeds = addresses.to_vec();
    }
    if options.init == InitMode::Manual {
        plan.bootstrap = Bootstrap::Manual;
    }
    plan
}

fn node_options(options: &ServeOptions, own: &Advertised) -> NodeOptions {
    let mut raft = Config::joining(options.id);
    raft.clock_drift_ppm = u32::from(options.clock_drift) * PPM_PER_PERCENT;
    raft.leases = options.read_leases;
    raft.election_timeout = options.election_timeout;
    raft.heartbeat_interval = options.election_timeout / 5;
    raft.max_command_bytes = MAX_COMMAND_BYTES;
    let mut node = NodeOptions::new(raft);
    node.address = own.raft.clone();
    node.client_address = own.http.clone();
    node.snapshot_every = options.snapshot_every;
    node.keep_entries = options.snapshot_every / 4;
    node.state_version = COMMAND_VERSION.into();
    node.marks_diverged = true;
    node.flight_recorder = (options.flight_recorder_bytes > 0).then(|| {
        FlightRecorder::new(
            options.data.join("raft.flight"),
            options.flight_recorder_bytes,
        )
    });
    node
}
