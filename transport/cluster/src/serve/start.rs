//! The steps of a start that need no sockets: from the options to the open data directory.
//!
//! [`Server`](super::Server) and `quorate sim --real` both take these steps, and go on with a
//! [`Member`](super::Member).

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft_core::{
    Config, Contact, DiskRecord, DiskState, HardState, Membership, Persist, Recovered, Term,
};
use quorate_raft_log::files::{FileSystem, Kind};
use quorate_raft_log::{
    ClaimError, Log, LogOptions, OpenError, Opened, WriteError, last_members, set_aside,
};
use quorate_raft_node::env::Env;
use quorate_raft_node::{FlightRecorder, NodeOptions};

use super::addresses::{Advertised, Hints};
use super::args::SNAPSHOT_EVERY;
use super::changes::{ChangeLimits, remove_history};
use super::credentials::Credentials;
use super::identity::{Identity, LOG_DIRECTORY};
use super::options::WantedLimits;
use super::{IdentityError, MemberOptions, ServeError, ServeOptions};
use crate::api::Join;
use crate::client::seam::normalize;
use crate::service::{COMMAND_VERSION, MAX_COMMAND_BYTES};

/// However small the volume is, the log may grow by this much before its size causes a snapshot.
const MIN_LOG_BYTES: u64 = 16 << 20;
/// An empty log must mean that data was lost. So a new log gets this first record before the node
/// takes part.
const FIRST: HardState = HardState {
    term: Term(1),
    vote: None,
};

/// The options of a node, and the settings of its parts that follow from them.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(super) options: ServeOptions,
    pub(super) own: Advertised,
    pub(super) replaces_itself: bool,
    pub(super) hints: Hints,
    pub(super) http_ca: Option<PathBuf>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) wanted_limits: WantedLimits,
    /// [`open`](Self::open) sets its seed.
    pub(crate) node: NodeOptions,
    pub(crate) log: LogOptions,
    pub(crate) changes: ChangeLimits,
}

/// A node whose data directory is open and locked.
pub(crate) struct Prepared {
    pub(super) env: Arc<dyn Env>,
    pub(super) settings: Settings,
    pub(super) log: Log,
    pub(super) opened: Opened,
    pub(super) identity: Identity,
}

impl Settings {
    /// `raft` and `http` are the addresses on which the node listens.
    pub(crate) fn new(
        member: MemberOptions,
        raft: SocketAddr,
        http: SocketAddr,
    ) -> Result<Self, ServeError> {
        let mut own = Advertised::new(
            member.advertise.as_deref(),
            member.advertise_http.as_deref(),
            raft,
            http,
            !member.serve.peers.is_empty(),
        )
        .map_err(ServeError::usage)?;
        let credentials = Credentials::read(&member, &own.http)?;
        if credentials.https.is_some() {
            own.use_https().map_err(ServeError::usage)?;
        }
        Ok(Self {
            credentials: Arc::new(credentials),
            hints: Hints {
                joined_through: member.join_addresses()?,
                port: http.port(),
            },
            wanted_limits: WantedLimits::of(&member),
            node: node_options(&member, &own),
            log: LogOptions::default(),
            changes: ChangeLimits::default(),
            options: member.serve,
            replaces_itself: member.replaces_itself,
            http_ca: member.http_ca,
            own,
        })
    }

    /// At the first start with `--join` or `--replaces-itself`, returns the request that makes this
    /// node a learner. Unless the node founds the cluster, the request must succeed before
    /// [`open`](Self::open).
    pub(crate) fn request_to_join(&self, env: &dyn Env) -> Result<Option<Join>, ServeError> {
        if self.hints.joined_through.is_empty() {
            return Ok(None);
        }
        let (files, data) = (&**env.files(), &self.options.data);
        let is_first = match Identity::find(files, data, &self.options.cluster) {
            Err(IdentityError::Damaged { .. }) => false,
            // A log gets its owner after the identity file is written.
            found => {
                let owner = data.join(LOG_DIRECTORY).join("owner");
                found?.is_none() && !matches!(files.kind(&owner), Ok(Some(_)))
            }
        };
        Ok(is_first.then(|| self.as_member()))
    }

    /// After [`open`](Self::open) has failed: returns the request that replaces this member, if
    /// its data is beyond repair and it has `--replaces-itself`. Otherwise returns the error.
    ///
    /// The request must succeed before [`open_empty`](Self::open_empty). So the files stay in their
    /// place until a majority has gone on without them, and this node founds no second cluster.
    pub(crate) fn request_to_replace(
        &mut self,
        env: &dyn Env,
        error: ServeError,
    ) -> Result<Join, ServeError> {
        if !error.is_damage() || !self.replaces_itself {
            return Err(error);
        }
        let dir = self.options.data.join(LOG_DIRECTORY);
        // The options of a sole founder name no other node.
        if self.hints.joined_through.is_empty() && !matches!(env.files().kind(&dir), Ok(None)) {
            let members = last_members(env.files(), &dir);
            let members = members.map_err(|source| ServeError::Log { dir, source })?;
            let others = members
                .contacts()
                .iter()
                .filter(|(id, _)| *id != self.options.id);
            let addresses = others.filter_map(|(_, it)| normalize(&it.client_address).ok());
            self.hints.joined_through = addresses.collect();
        }
        if self.hints.joined_through.is_empty() {
            tracing::warn!("--replaces-itself knows no other node. If there is one, add --join");
            return Err(error);
        }
        tracing::error!(%error, "this node cannot repair its data, so it replaces itself");
        Ok(self.as_member())
    }

    fn may_replace_itself(&self, opened: &Opened) -> bool {
        let newest = opened.recovered.memberships.last();
        let has_others = newest.is_some_and(|(_, it)| it.contacts().len() > 1);
        self.replaces_itself && (has_others || !self.hints.joined_through.is_empty())
    }

    /// Moves the files of the log aside, and opens the data directory as a node that has joined.
    pub(crate) fn open_empty(mut self, env: Arc<dyn Env>) -> Result<Prepared, ServeError> {
        let (files, path) = (env.files(), self.options.data.join(LOG_DIRECTORY));
        let dir = || path.clone();
        let unopened = |source| ServeError::Log { dir: dir(), source };
        let unwritten = |source| ServeError::Begin { dir: dir(), source };
        let kept_in = set_aside(files.clone(), &path).map_err(unopened)?;
        tracing::warn!(kept_in = %kept_in.display(), "moved the damaged log aside. Check the disk");
        let (mut log, _) =
            Log::open_in(files.clone(), &path, self.log.clone()).map_err(unopened)?;
        // After a crash before `begin`, the log counts as lost, and the node replaces itself again.
        // After a later crash, the claim shows that the node is no founder.
        self.node.raft.founders = Membership::default();
        log.disk_record().map_err(unwritten)?;
        let claimed = log.claim(self.options.id, &self.node.raft.founders);
        claimed.map_err(|source| ServeError::NotOwner { source })?;
        begin(&mut log).map_err(unwritten)?;
        drop(log);
        self.open(env)
    }

    pub(super) fn as_member(&self) -> Join {
        let Self { options, own, .. } = self;
        Join {
            id: options.id.0,
            address: own.raft.clone(),
            http: (!own.http.is_empty()).then(|| own.http.clone()),
            replaces_itself: self.replaces_itself,
        }
    }

    /// Opens the data directory, repairs it if needed, and counts the start in it.
    pub(crate) fn open(mut self, env: Arc<dyn Env>) -> Result<Prepared, ServeError> {
        let (mut log, opened, identity) = open(env.files(), &mut self)?;
        if !is_healing(&mut log) {
            check_addresses(&self, &log, &opened)?;
        }
        if let Some(recorded) = recorded_contact(&opened, self.options.id) {
            self.own.note_move(&recorded.client_address);
            self.node.client_address.clone_from(&self.own.http);
        }
        // On a small volume, a snapshot must shorten the log before the log fills the volume.
        let mut growth_bytes = u64::MAX;
        if let Ok(free) = env.files().free_bytes(&self.options.data) {
            let bytes = (free / 4).clamp(MIN_LOG_BYTES, self.node.snapshot_every_bytes);
            (self.node.snapshot_every_bytes, self.node.keep_bytes) = (bytes, bytes / 4);
            growth_bytes = (free / 16).max(bytes / 2);
        }
        if self.options.snapshot_every != SNAPSHOT_EVERY {
            growth_bytes = 0;
        }
        self.node.grow_with_state(growth_bytes);
        // It differs for each node and each start, so that nodes do not start elections or
        // reconnect at the same time.
        self.node.seed = (self.options.id.0 << 32) ^ identity.incarnation.0;
        Ok(Prepared {
            env,
            settings: self,
            log,
            opened,
            identity,
        })
    }
}

impl Prepared {
    /// Whether a node that may join has started here before without taking part. It may have told
    /// a wrong address.
    pub(super) fn may_still_join(&mut self) -> bool {
        !self.settings.hints.joined_through.is_empty()
            && (!self.settings.options.peers.is_empty() || self.opened.recovered.last.0 == 0)
            && self.opened.recovered.memberships.is_empty()
            && self.log.disk_record().is_ok_and(is_new)
    }
}

/// The addresses that a node had at its last start, if the log has them.
pub(super) fn recorded_contact(opened: &Opened, id: NodeId) -> Option<&Contact> {
    let (_, members) = opened.recovered.memberships.last()?;
    members.contact(id)
}

fn node_options(member: &MemberOptions, own: &Advertised) -> NodeOptions {
    let options = &member.serve;
    let mut raft = match member.join {
        Some(_) => Config::joining(options.id),
        None => Config::new(options.id, options.voters()),
    };
    raft.founding = member.founding;
    raft.clock_drift_ppm = u32::from(member.clock_drift) * 10_000;
    raft.election_timeout = options.election_timeout;
    raft.heartbeat_interval = options.election_timeout / 5;
    raft.max_command_bytes = MAX_COMMAND_BYTES;
    let mut node = NodeOptions::new(raft);
    node.address = own.raft.clone();
    node.client_address = own.http.clone();
    node.snapshot_every = options.snapshot_every;
    node.keep_entries = options.snapshot_every / 4;
    node.state_version = COMMAND_VERSION.into();
    node.flight_recorder = (options.flight_recorder_bytes > 0).then(|| FlightRecorder {
        path: options.data.join("raft.flight"),
        max_bytes: options.flight_recorder_bytes,
    });
    node
}

/// Opens and locks the data directory. Refuses the directory of another node or cluster.
fn open(
    files: &Arc<dyn FileSystem>,
    settings: &mut Settings,
) -> Result<(Log, Opened, Identity), ServeError> {
    let options = &settings.options;
    let kind_of_data = || files.kind(&options.data).ok().flatten();
    let no_directory = |source| ServeError::DataDirectory {
        dir: options.data.clone(),
        source,
    };
    if kind_of_data() == Some(Kind::File) {
        return Err(no_directory(ErrorKind::NotADirectory.into()));
    }
    let (last, damage) = match Identity::find(&**files, &options.data, &options.cluster) {
        Err(damage @ IdentityError::Damaged { .. }) => (None, Some(damage)),
        found => (found?, None),
    };
    let has_run = last.is_some() || damage.is_some();
    // On a full disk, the next steps need this room. A file that remains is never read.
    let _ = remove_history(&**files, &options.data);
    let dir = options.data.join(LOG_DIRECTORY);
    let log_options = LogOptions {
        must_exist: has_run,
        ..settings.log.clone()
    };
    let (mut log, mut opened) =
        Log::repair_in(files.clone(), &dir, log_options).map_err(|source| {
            let dir = dir.clone();
            match source {
                OpenError::Missing { .. } => IdentityError::LogLost { dir }.into(),
                // The log creates the data directory, too, and makes it durable.
                OpenError::Io { source, .. } if kind_of_data().is_none() => no_directory(source),
                source => ServeError::Log { dir, source },
            }
        })?;
    // `Node::start` checks this, too, but only after `Identity::begin` has changed the directory.
    match log.founders(options.id, &settings.node.raft.founders) {
        Ok(_) => {}
        // The list only gives addresses. This node has joined, or the others have joined it.
        Err(ClaimError::OtherFounders { found, .. })
            if found.members().is_empty()
                || names_members(settings, &opened)
                || is_healing(&mut log) =>
        {
            settings.node.raft.founders = Membership::default();
        }
        Err(source) => return Err(ServeError::NotOwner { source }),
    }
    // A log that has lost its file `disk` opens, but the others would refuse it.
    let has_entries = opened.recovered.last.0 > 0;
    if settings.may_replace_itself(&opened) && has_entries && log.disk_record().is_ok_and(is_new) {
        let (path, what) = (dir, "it has lost its file disk".to_owned());
        return Err(IdentityError::Damaged { path, what }.into());
    }
    let had_disk = recorded_contact(&opened, options.id).is_some_and(|it| it.disk.is_some());
    if had_disk && log.disk_record().is_ok_and(is_new) {
        tracing::warn!(
            "the file log/disk is lost, so this directory may be an older copy. A node without other members then repeats fencing \
             tokens: stop it, and use quorate restore --accept-data-loss"
        );
    }
    let begun = Recovered {
        hard_state: FIRST,
        ..Recovered::default()
    };
    if opened.recovered == Recovered::default() {
        if has_run {
            return Err(IdentityError::LogLost { dir }.into());
        }
        begin(&mut log).map_err(|source| ServeError::Begin { dir, source })?;
        opened.recovered = begun;
    } else if last.is_none() && opened.recovered != begun {
        let dir = options.data.clone();
        let error = damage.unwrap_or(IdentityError::Missing { dir });
        // Without a cluster id, only the name in the lost file kept this log from other clusters.
        if !log.disk_record().is_ok_and(|disk| disk.cluster().is_some()) {
            return Err(error.into());
        }
        tracing::warn!(
            cluster = options.cluster,
            "the file identity is damaged or missing, so this node writes it again. Check the disk. If the cluster has \
             another name, delete that file, and restart with --cluster"
        );
    }
    let identity = Identity::begin(&**files, &options.data, &options.cluster, last.as_ref())?;
    Ok((log, opened, identity))
}

fn is_new(record: DiskRecord) -> bool {
    record.state == DiskState::New
}

/// A repaired log may lack the members and their addresses. The others then connect to this node.
pub(super) fn is_healing(log: &mut Log) -> bool {
    log.disk_record().is_ok_and(|disk| disk.lost().is_some())
}

/// Whether `--peer` names a member, or nodes that will join by themselves. Otherwise the operator
/// probably tries to add nodes with it, and those would found a second cluster.
fn names_members(settings: &Settings, opened: &Opened) -> bool {
    let mut peers = settings.options.peers.keys();
    let newest = opened.recovered.memberships.last();
    newest.is_some_and(|(_, members)| {
        settings.replaces_itself || peers.any(|id| members.contains(*id))
    })
}

/// Refuses to start a member that the others cannot reach, or that could reach none of them.
fn check_addresses(settings: &Settings, log: &Log, opened: &Opened) -> Result<(), ServeError> {
    let Settings { options, own, .. } = settings;
    let founders = log.founders(options.id, &Membership::default());
    let founders = founders.map_err(|source| ServeError::NotOwner { source })?;
    let newest = opened.recovered.memberships.last();
    let members = newest.map_or(&founders, |(_, members)| members);
    if !options.peers.is_empty() || members.members().iter().all(|id| *id == options.id) {
        return Ok(());
    }
    if own.raft.is_empty() {
        return Err(ServeError::no_address(options.listen));
    }
    let mut contacts = members.contacts().iter();
    // A node that has joined may have only the first memberships. The others know its address, and
    // connect to it.
    if founders.contains(options.id)
        && settings.hints.joined_through.is_empty()
        && contacts.all(|(id, contact)| *id == options.id || contact.address.is_empty())
    {
        return Err(ServeError::usage(
            "the addresses of the other nodes are not in the log yet. Start this node with its original list of --peer",
        ));
    }
    Ok(())
}

fn begin(log: &mut Log) -> Result<(), WriteError> {
    log.write(&Persist {
        hard_state: Some(FIRST),
        ..Persist::default()
    })?;
    log.sync()
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::Index;
    use quorate_raft_node::env::System;

    use super::*;

    /// Its log has only a membership without addresses.
    #[tokio::test]
    async fn a_node_that_is_killed_while_it_joins_starts_again() {
        let (data, address) = (tempfile::tempdir().unwrap(), "127.0.0.1:1".parse().unwrap());
        let mut options = MemberOptions::from(ServeOptions::new(4, data.path()));
        options.join = Some("127.0.0.1:2".to_owned());
        let settings = Settings::new(options, address, address).unwrap();
        let mut node = settings.open(System::current().unwrap()).unwrap();
        let founders = Config::new(NodeId(1), [1, 2, 3].map(NodeId)).founders;
        node.opened.recovered.memberships.push((Index(1), founders));
        check_addresses(&node.settings, &node.log, &node.opened).unwrap();
        node.settings.hints.joined_through.clear();
        check_addresses(&node.settings, &node.log, &node.opened).unwrap();
    }
}
