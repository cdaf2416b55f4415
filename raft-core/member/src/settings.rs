//! The settings of a member.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::{Config, Founding, HostOptions, NodeId, NodeOptions};
#[cfg(feature = "tls-no-provider")]
use quorate_tcp::TlsOptions;
use quorate_transport::TrustedNetwork;

use crate::address::{cluster_number, host_and_port};
use crate::agreement::digest_every;
use crate::entry::{MAX_HEAD_BYTES, commands_in};
use crate::history::DEFAULT_HISTORY_BYTES;
use crate::start::machine::{Bootstrap, Kind, Plan};
use crate::variables::{Unsupported, Variables};
use crate::{App, Connections, Error, Handles, InitMode};

pub(crate) const CLUSTER: &str = "quorate-raft";
/// The advice for a member that announces a lower version than its cluster has.
pub(crate) const RAISE_VERSION: &str =
    "Upgrade it, or raise its `hold_version` (QUORATE_HOLD_VERSION)";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The variables that [`Settings::from_env`] reads.
const VARIABLES: [&str; 25] = [
    "QUORATE_ID",
    "QUORATE_INIT",
    "QUORATE_FOUNDERS",
    "QUORATE_FOUNDER",
    "QUORATE_JOIN",
    "QUORATE_REPLACES",
    "QUORATE_REPLACES_ITSELF",
    "QUORATE_READ_REPLICA",
    "QUORATE_READ_LEASES",
    "QUORATE_FOUND",
    "QUORATE_DATA",
    "QUORATE_LISTEN",
    "QUORATE_ADVERTISE",
    "QUORATE_CLUSTER",
    "QUORATE_HOLD_VERSION",
    "QUORATE_RESTORE",
    "QUORATE_RESTORE_AFTER",
    "QUORATE_MAX_READ_BACK_BYTES",
    "QUORATE_VERIFY_EVERY",
    "QUORATE_INSECURE_ADMIN",
    TrustedNetwork::VARIABLE,
    "QUORATE_TLS_DOMAIN",
    "QUORATE_TLS_CERT",
    "QUORATE_TLS_KEY",
    "QUORATE_TLS_CA",
];

const USE_TLS: &str = "A member checks no tokens. Remove it, and set QUORATE_TLS_* instead";

/// The variables of `quorate serve` that a member must not ignore.
const OF_THE_SERVICE: [Unsupported; 4] = [
    Unsupported {
        name: "QUORATE_PEER",
        advice: "Remove it, and list all initial members in QUORATE_FOUNDERS",
    },
    Unsupported {
        name: "QUORATE_DATA_TOKEN_FILE",
        advice: USE_TLS,
    },
    Unsupported {
        name: "QUORATE_ADMIN_TOKEN_FILE",
        advice: USE_TLS,
    },
    Unsupported {
        name: "QUORATE_CLOCK_DRIFT",
        advice: "Remove it, and set `raft.clock_drift_ppm` with `Settings::tune`",
    },
];

/// The settings of a [`Member`](crate::Member). The same ones are right for its first start and for
/// every later one.
///
/// In production, all members have these settings, apart from their ids and addresses. A member
/// with data continues. An empty one joins the cluster at its seeds, or waits until
/// [`Admin::init`](crate::Admin::init) creates it.
///
/// ```
/// use quorate_raft::{InitMode, NodeId, Settings};
///
/// let mut settings = Settings::new(NodeId(2), "/var/lib/bank", "n2.example:7000");
/// settings.init = InitMode::Manual;
/// settings.join = vec!["bank.example:7000".into()];
/// settings.replaces_itself = true;
/// ```
///
/// Without `init`, an empty member bootstraps the cluster if it is one of the
/// [`founders`](Self::founders), replaces nobody, and finds no cluster. Otherwise it joins.
///
/// # Split brain
///
/// An empty directory looks the same on the first day and after a lost volume, so some operator
/// errors bootstrap a second cluster (split brain). The two clusters never mix, and a
/// [`Client`](crate::Client) stays with the one that answered it first. A new client knows the
/// right one only from [`ClientSettings::cluster_id`](crate::ClientSettings::cluster_id).
///
/// | situation | result | protection |
/// |---|---|---|
/// | all of several `founders` are empty, and the members with data are not in `join` | they bootstrap a second cluster | a manual `init` |
/// | with [`Founding::Auto`], most `founders` are empty, and the others are silent | they bootstrap a second cluster. `Status::paused_by` says when it pauses | the default of `founding` |
/// | `quorate init` names too few members, and those with data are missing from `join` | it creates a second cluster | name the number of all members |
/// | a job or the program itself repeats `init`, and all volumes are lost | it creates an empty cluster | run `init` once, by hand |
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// This member.
    pub id: NodeId,
    /// A directory of its own, on a disk that honours fsync.
    ///
    /// **Never start a member on a copy of it.** The copy lacks the newest votes and entries, and
    /// the others recognise only some copies, so the cluster can lose commands. Give the member an
    /// empty directory instead. If a tool backs up whole machines, leave out the file `disk`, or
    /// for [`Groups`](crate::Groups) the whole directory.
    pub data: PathBuf,
    /// The `host:port` on which this member listens for members and clients. Beyond loopback, it
    /// needs `tls` or [`trusted_network`](Self::trusted_network).
    ///
    /// With the port 0, a [`Member`](crate::Member::address) takes a free one. That port also
    /// replaces a 0 in `advertise` and in its own address in `founders`.
    pub listen: String,
    /// The `host:port` at which others reach this member. The default is its address in `founders`,
    /// or else `listen`.
    pub advertise: Option<String>,
    /// The name of the cluster. Members and clients with another name are refused. The default is
    /// `quorate-raft`.
    ///
    /// Give each cluster its own name if an address can pass from one to another. A new client or
    /// an empty member cannot tell two clusters with one name apart.
    pub cluster: String,
    /// Who decides that the cluster is created. The default is `Auto`. Use `Manual` in production.
    /// That needs [`join`](Self::join), excludes `founders` and `restore`, and ignores `founding`.
    pub init: InitMode,
    /// The initial members of a cluster without `init`, with their `host:port`. All of them need
    /// the same ids, also after the members have changed. The addresses may change. On a directory
    /// with data, the list only gives addresses, and may also name later members.
    ///
    /// **If the listed members all lose their disks, they bootstrap a second cluster** (split
    /// brain), even beside later members that still have the data. So a member that is the only one
    /// in this list, and has no [`join`](Self::join), takes no second member. If it has other
    /// members already, it refuses to start. To grow such a cluster:
    ///
    /// 1. Restart the member without `founders`, and with the addresses of all members in `join`.
    /// 2. Start the new members with the same `join`.
    pub founders: BTreeMap<NodeId, String>,
    /// When one of the `founders` with an empty directory may bootstrap a cluster. The default is
    /// `All`. It replaces a value from [`tune`](Self::tune).
    ///
    /// | value | bootstraps when these have answered that they are empty |
    /// |---|---|
    /// | `All` | all initial members and all `join` addresses |
    /// | `Auto` | a majority of the initial members, and each further `join` address that answers within 10 s |
    /// | `Never` | never: the member joins or waits |
    pub founding: Founding,
    /// The seeds: the `host:port` of members, besides the initial members. An empty member asks any
    /// of them for a place. A member without a leader looks there for members that have moved.
    ///
    /// With a manual [`init`](Self::init), the seeds must lead to all members, and may include this
    /// one. A name then stands for all of its IP addresses, as that of a headless Service does.
    ///
    /// The only member of a cluster refuses to start while another cluster answers at a seed.
    pub join: Vec<String>,
    /// The lost member whose place this one takes. It may be its own id, after the loss of a disk.
    pub replaces: Option<NodeId>,
    /// Whether a member with an empty directory takes the place that its id has or had. The cluster
    /// refuses that while the old disk answers. Unlike `replaces`, which overrides it, this may be
    /// set from the first start on. The default is false.
    ///
    /// After that refusal, the file `duplicate-<id>` in the directory ends each further start until
    /// the id is free. So a member with a duplicate id does not take over while the real one
    /// restarts.
    ///
    /// A damaged log that cannot be repaired then moves to a folder `damaged-<number>`, and the
    /// member starts empty, unless it is the only initial member. With a manual `init`, the log
    /// moves only when the seeds show a leader. No cluster is bootstrapped beside that folder.
    ///
    /// A host of `Groups` fetches its [lost copies](crate::Groups#lost-copies), except those that
    /// your program has deleted. There, the file `duplicate-<id>` ends only the replacements.
    /// Otherwise a replacement that has begun is completed, even if you move the group away
    /// meanwhile. A move to that host waits for the replacement, and then fails, because the host
    /// votes already.
    pub replaces_itself: bool,
    /// Whether a member with an empty directory joins as a read replica, a learner that stays one.
    /// It serves every read level and forwards writes, but never votes, and no commit waits for it.
    /// The default is false.
    ///
    /// The cluster records the role, and only [`promote`](crate::Roster::promote) and
    /// [`demote`](crate::Roster::demote) change it, also if the member replaces itself. This
    /// setting decides only for an id that is no member, as after a crash in the middle of a
    /// replacement. A [recovery](crate::Roster::recover) makes the member on which it runs a voter.
    ///
    /// The first read replica needs an answer from all members, and is refused while one is too old
    /// to support read replicas. A read replica never bootstraps a cluster, and replaces no other
    /// id.
    pub read_replica: bool,
    /// Whether this member, as the leader, serves [`ReadLevel::Lease`](crate::ReadLevel::Lease)
    /// without a round trip. The default is true.
    ///
    /// While it serves such reads, it asks the other members not to vote. They then replace it only
    /// an election timeout after a crash, instead of at once. With false it never asks, and a lease
    /// read costs as much as a linearizable one.
    pub read_leases: bool,
    /// Streams that your program makes and accepts, so that Raft shares its port, its TLS and its
    /// service discovery. The member then opens no socket: `listen` only names its address, and
    /// `tls` must be `None`. Each seed in `join` stands for one member. The default is `None`.
    ///
    /// | [`Origin`](crate::Origin) of a stream | may |
    /// |---|---|
    /// | `Client`, the default | write, read, follow changes, and ask for the status |
    /// | `Admin` | also make every call of [`Admin`](crate::Admin), with backups and recoveries |
    /// | `Node` | also take part in Raft, under any id |
    ///
    /// Clients need [the same kind of streams](crate::ClientSettings::connections). The member
    /// cannot check a port that the program opens, so the program must protect it beyond loopback.
    ///
    /// For the command `quorate`, give each member an *admin port*: listen on loopback, and accept
    /// the plain sockets as `Admin`. The member relays the command's calls to the other members and
    /// to its seeds, so **one admin port grants control of the whole cluster.** A restore
    /// or a recovery needs the admin port of the member that runs it.
    pub connections: Option<Connections>,
    /// Values of your program for its state. The default is none.
    pub handles: Handles,
    /// Certificates for members and clients. Changed files are read again, so a renewal needs no
    /// restart. The command `quorate certs` creates them. The default is `None`.
    #[cfg(feature = "tls-no-provider")]
    pub tls: Option<TlsOptions>,
    /// Whether this member may listen beyond loopback without TLS. Set it only if something else
    /// protects the port, such as a service mesh: every process that reaches it can read and change
    /// the state. The default is false.
    pub trusted_network: bool,
    /// Whether other processes may take a backup and start a recovery without TLS. Neither this nor
    /// [`trusted_network`](Self::trusted_network) implies the other. The default is false.
    pub insecure_admin: bool,
    /// How long a write, a read or a change of the members retries. The default is 30 s.
    pub timeout: Duration,
    /// The highest [`App::VERSION`] that this member announces. While any member holds the old
    /// version, no new command and no migration runs, and the old program can return. It does not
    /// lower a version that the cluster has reached: a member that holds less cannot join, or
    /// restore a backup. Set it on all members, since one that is being replaced may not count. The
    /// default is `None`.
    ///
    /// A value below `App::VERSION` also holds back the [switch to bundles](crate#bundles), after
    /// which Quorate 0.1.4 cannot return. For that alone, 0 serves a program of version 1.
    pub hold_version: Option<u32>,
    /// A [backup](crate::Member::backup) with which the `founders` begin a **new cluster**. The
    /// default is `None`. With a manual `init`, use [`Init::from`](crate::Init::from) instead.
    ///
    /// Stop the old members. Give all initial members an empty directory and the same file. They
    /// wait for each other as with [`Founding::All`]. The one with the lowest id restores the
    /// state, and the others join it. Writes wait until a majority of the initial members votes: if
    /// a disk is lost before that, begin again. A new version waits for all initial members. Keep
    /// the setting on all members until all initial members vote. A state on disk needs room for
    /// two copies meanwhile.
    ///
    /// Only a member that would bootstrap a cluster reads the file. One that has data continues,
    /// and one that finds a cluster joins it. If a cluster appears or vanishes while an initial
    /// member waits, that member stops with [`Error::Start`]: start it again. **Remove the setting
    /// afterwards**, or initial members that have all lost their disks go back to this backup.
    ///
    /// The cluster gets a new id, so old members and running clients cannot take part. The writers
    /// keep their [numbers](App::number) as of the backup. Fencing tokens continue at the wall
    /// clock time in microseconds, so they keep growing if the clocks are right.
    pub restore: Option<PathBuf>,
    /// The fencing tokens of a restored cluster are above this number, too. A restore needs it if
    /// the wall clock is behind the backup. Choose it above all tokens that were ever given out,
    /// also after earlier restores: **a number that is used twice repeats tokens.** Until the wall
    /// clock has passed it, [`Admin::recover`](crate::Admin::recover) refuses. The default is
    /// `None`.
    pub restore_after: Option<u64>,
    /// The size above which a snapshot or a backup of a state in memory is not read back. That
    /// saves the memory for a second state. **But a snapshot that the program cannot read, or that
    /// comes back changed, then replaces the log.** A member that starts from a larger snapshot
    /// also skips the [check at its start](crate::App#snapshots). So leave one member without a
    /// limit.
    ///
    /// A state with a value such as `Some(None)` is always read back, and so is one that has failed
    /// the check since the start. The default is `None`, which reads back all.
    pub max_read_back_bytes: Option<u64>,
    /// How often the leader [compares the whole states](crate::Member::verify), which finds a
    /// difference that no response shows. Commands wait while the members hash their states, unless
    /// those have a [`cheap_copy`](App::cheap_copy). Zero disables this.
    ///
    /// With `None`, the default, the leader compares them once an hour, and commands wait for at
    /// most a heartbeat. A member without `cheap_copy` gives up after that time. A group takes part
    /// only if it had a write in the last ten minutes.
    ///
    /// A new leader first waits for the interval. It leaves out the members that do not answer, and
    /// those whose state has other fields than its own. A state on disk is not compared. With
    /// [`SNAPSHOTS_MAY_CHANGE_STATE`](App::SNAPSHOTS_MAY_CHANGE_STATE), equal states can look
    /// different, so the leader ignores a difference.
    pub verify_every: Option<Duration>,
    /// How many bytes of commands a state on disk applies before a note has
    /// [`must_sync`](crate::Note::must_sync). 0 syncs after each batch. The default is 4 MiB.
    ///
    /// The member also syncs the state for each snapshot, before it shortens its log. So no value
    /// loses a command: after a crash, the member applies the unsynced ones again. With
    /// `usize::MAX`, only snapshots sync. [`tune`](Self::tune) sets how often they come.
    pub sync_every_bytes: usize,
    /// See [`bootstrap_in_format_1`](crate::seam::bootstrap_in_format_1).
    pub(crate) bootstraps_format_1: bool,
    /// How many bytes of its newest changes a member keeps for [`Client::changes`]. A consumer that
    /// falls further behind loses its stream, so allow for the largest burst. Each group that a
    /// client has asked keeps this much. The default is 4 MiB.
    ///
    /// [`Client::changes`]: crate::Client::changes
    pub history_bytes: usize,
    /// How many clients may be connected at once. Each takes a file descriptor, also while it only
    /// waits for changes. Further ones are refused, with a warning in the log, and try another
    /// member. An [`Admin`](crate::Admin) has 16 connections beside these. The default is 512.
    pub max_client_connections: usize,
    /// Whether a host of [`Groups`](crate::Groups) moves leaders until each host leads about the
    /// same share. That undoes a [transfer](crate::Roster::transfer) after ten election timeouts.
    /// To place the leaders yourself, set it to false on all hosts. The default is true.
    pub spread_leaders: bool,
    /// Whether the start was given a backup or a first state, even one that it does not use.
    pub(crate) has_first_state: bool,
    tune: Tune,
}

#[derive(Clone)]
struct Tune(Arc<dyn Fn(&mut NodeOptions) + Send + Sync>);

impl fmt::Debug for Tune {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl Settings {
    /// The default settings. Set `init` and `join`, or `founders`, before the first start.
    pub fn new(id: NodeId, data: impl Into<PathBuf>, listen: impl ToString) -> Self {
        Self {
            id,
            data: data.into(),
            listen: listen.to_string(),
            advertise: None,
            cluster: CLUSTER.to_owned(),
            init: InitMode::Auto,
            founders: BTreeMap::new(),
            founding: Founding::default(),
            join: Vec::new(),
            replaces: None,
            replaces_itself: false,
            read_replica: false,
            read_leases: true,
            connections: None,
            handles: Handles::default(),
            #[cfg(feature = "tls-no-provider")]
            tls: None,
            trusted_network: false,
            insecure_admin: false,
            timeout: TIMEOUT,
            hold_version: None,
            restore: None,
            restore_after: None,
            max_read_back_bytes: None,
            verify_every: None,
            sync_every_bytes: 4 << 20,
            bootstraps_format_1: false,
            history_bytes: DEFAULT_HISTORY_BYTES,
            max_client_connections: 512,
            spread_leaders: true,
            has_first_state: false,
            tune: Tune(Arc::new(|_| {})),
        }
    }

    /// Reads the settings from environment variables. An empty variable counts as unset.
    ///
    /// | variable | example | default |
    /// |---|---|---|
    /// | `QUORATE_ID` | `2`, or the name of a pod: `bank-2` | required |
    /// | `QUORATE_INIT` | `manual` | `auto` |
    /// | `QUORATE_FOUNDERS`, or `QUORATE_FOUNDER` | `1=n1:7000,2=n2:7000,3=n3:7000` | none |
    /// | `QUORATE_JOIN` | `n1:7000,n3:7000` | none |
    /// | `QUORATE_REPLACES` | `2` | none |
    /// | `QUORATE_REPLACES_ITSELF` | `true` | `false` |
    /// | `QUORATE_READ_REPLICA` | `true` | `false` |
    /// | `QUORATE_READ_LEASES` | `false` | `true` |
    /// | `QUORATE_FOUND` | `all`, `auto` or `never` | `all` |
    /// | `QUORATE_DATA` | `/var/lib/bank` | `quorate-data/n2` |
    /// | `QUORATE_LISTEN` | `0.0.0.0:7000` | the address at which others reach this member |
    /// | `QUORATE_ADVERTISE` | `n2:7000` | its address in `founders`, or else `QUORATE_LISTEN` |
    /// | `QUORATE_CLUSTER` | `bank` | `quorate-raft` |
    /// | `QUORATE_HOLD_VERSION` | `1` | none |
    /// | `QUORATE_RESTORE` | `/backups/bank` | none |
    /// | `QUORATE_RESTORE_AFTER` | `1900000000000000` | none |
    /// | `QUORATE_MAX_READ_BACK_BYTES` | `10000000` | none |
    /// | `QUORATE_VERIFY_EVERY` | `90s`, `30m` or `1h`; `0s` for never | hourly, if that is cheap |
    /// | `QUORATE_TRUSTED_NETWORK` | `raft`. The service's `http` may be listed too, and has no effect | none |
    /// | `QUORATE_INSECURE_ADMIN` | `true` | `false` |
    /// | `QUORATE_TLS_DOMAIN`, `QUORATE_TLS_CERT`, `QUORATE_TLS_KEY`, `QUORATE_TLS_CA` | the fields of `TlsOptions` | no TLS |
    ///
    /// Without an id, `QUORATE_FOUNDERS`, `QUORATE_JOIN` and `QUORATE_REPLACES`, the program is the
    /// only member of its cluster, with the id 1, at `127.0.0.1:7001`.
    ///
    /// Commas or white space separate the items of a list.
    ///
    /// # Errors
    ///
    /// Fails for an invalid value, and for a variable that would be unsafe to ignore:
    ///
    /// - a name that is close to one of these, such as `QUORATE_JOINS` or `QUORATE_DATA_DIR`,
    ///   unless the right one is set too;
    /// - `QUORATE_PEER`, `QUORATE_DATA_TOKEN_FILE`, `QUORATE_ADMIN_TOKEN_FILE` and
    ///   `QUORATE_CLOCK_DRIFT`, which only `quorate serve` has.
    ///
    /// Other names are ignored, so your program can have its own.
    pub fn from_env() -> Result<Self, Error> {
        Self::from_variables(&Variables::from_env()).map_err(Error::Start)
    }

    /// Sets a function that changes the options of the Raft node, such as timeouts and the
    /// frequency of snapshots. It replaces the one before.
    ///
    /// ```
    /// # let mut settings = quorate_raft::Settings::new(quorate_raft::NodeId(1), "data", "n1.example:7000");
    /// settings.tune(|options| options.snapshot_every = 1_000_000);
    /// ```
    pub fn tune(&mut self, tune: impl Fn(&mut NodeOptions) + Send + Sync + 'static) {
        self.tune = Tune(Arc::new(tune));
    }

    fn from_variables(variables: &Variables) -> Result<Self, String> {
        variables.check_names(&VARIABLES, &OF_THE_SERVICE)?;
        // The name of a cluster can be any text.
        variables.check_secrets(VARIABLES.into_iter().filter(|it| *it != "QUORATE_CLUSTER"))?;
        let path = |name: &str| variables.get(name).map(PathBuf::from);
        let text = |name: &str| variables.text(name);
        let id_in = |name: &str, value: &str| {
            let pod = value
                .trim()
                .rsplit_once('-')
                .filter(|(set, _)| !set.is_empty());
            let id = pod
                .map_or_else(|| value.trim(), |(_, number)| number)
                .parse()
                .map(NodeId);
            id.map_err(|_| {
                format!(
                    "{name} has the id {value:?}; it must be a number such as 2, or a name such \
                     as bank-2"
                )
            })
        };
        let id = |name: &str| text(name).map(|value| id_in(name, &value)).transpose();

        let mut founders = BTreeMap::new();
        let name = variables.name_of_founders()?;
        // White space beside a `=` separates nothing.
        let list = variables.list(name).join(",");
        let list = list.replace(",=", "=").replace("=,", "=");
        for founder in list.split_terminator(',') {
            let Some((id, address)) = founder.split_once('=') else {
                return Err(format!("{name} has {founder:?}; write ID=HOST:PORT"));
            };
            let id = id_in(name, id)?;
            if founders.insert(id, address.to_owned()).is_some() {
                return Err(format!("{name} has the id {} twice", id.0));
            }
        }
        let join = variables.list("QUORATE_JOIN");
        let replaces = id("QUORATE_REPLACES")?;
        let flag = |name| parse(text, name, "true or false").map(Option::unwrap_or_default);
        let advertise = text("QUORATE_ADVERTISE");
        let mut listen = text("QUORATE_LISTEN").or_else(|| advertise.clone());
        let init = parse(text, "QUORATE_INIT", "manual or auto")?.unwrap_or_default();
        let is_alone = founders.is_empty() && join.is_empty() && replaces.is_none();
        let id = match id("QUORATE_ID")? {
            Some(id) => id,
            None if is_alone && init == InitMode::Auto => {
                let listen = listen.get_or_insert_with(|| "127.0.0.1:7001".to_owned());
                founders.insert(NodeId(1), advertise.as_ref().unwrap_or(listen).clone());
                NodeId(1)
            }
            None => return Err("set QUORATE_ID to the number of this member".to_owned()),
        };
        let listen = listen.or_else(|| founders.get(&id).cloned());
        let listen = listen.ok_or("set QUORATE_LISTEN to the HOST:PORT of this member")?;
        let data = path("QUORATE_DATA").unwrap_or_else(|| format!("quorate-data/{id}").into());
        let files = ["QUORATE_TLS_CERT", "QUORATE_TLS_KEY", "QUORATE_TLS_CA"].map(path);
        #[cfg(not(feature = "tls-no-provider"))]
        if files.iter().any(Option::is_some) {
            Err(
                "the variables QUORATE_TLS_* need the feature `tls`, `tls-aws-lc-rs` or \
                 `tls-no-provider` of quorate-raft",
            )?;
        }
        #[cfg(feature = "tls-no-provider")]
        let tls = match (text("QUORATE_TLS_DOMAIN"), files) {
            (None, [None, None, None]) => None,
            (Some(domain), [Some(certificate), Some(key), Some(authorities)]) => Some(TlsOptions {
                domain,
                certificate,
                key,
                authorities,
            }),
            _ => Err(
                "set all of QUORATE_TLS_DOMAIN, QUORATE_TLS_CERT, QUORATE_TLS_KEY and \
                 QUORATE_TLS_CA, or none",
            )?,
        };
        let trusted: Option<TrustedNetwork> =
            parse(text, TrustedNetwork::VARIABLE, "raft, or remove it")?;
        Ok(Self {
            advertise,
            cluster: text("QUORATE_CLUSTER").unwrap_or_else(|| CLUSTER.to_owned()),
            init,
            founders,
            founding: parse(text, "QUORATE_FOUND", "auto, all or never")?.unwrap_or_default(),
            join,
            replaces,
            replaces_itself: flag("QUORATE_REPLACES_ITSELF")?,
            read_replica: flag("QUORATE_READ_REPLICA")?,
            read_leases: parse(text, "QUORATE_READ_LEASES", "true or false")?.unwrap_or(true),
            restore: path("QUORATE_RESTORE"),
            restore_after: parse(text, "QUORATE_RESTORE_AFTER", "a number")?,
            max_read_back_bytes: parse(text, "QUORATE_MAX_READ_BACK_BYTES", "a number")?,
            verify_every: parse(
                text,
                "QUORATE_VERIFY_EVERY",
                "a time such as 90s, 30m or 1h",
            )?
            .map(|Interval(every)| every),
            trusted_network: trusted.is_some_and(|trusted| trusted.raft),
            insecure_admin: flag("QUORATE_INSECURE_ADMIN")?,
            hold_version: parse(text, "QUORATE_HOLD_VERSION", "a number such as 1")?,
            #[cfg(feature = "tls-no-provider")]
            tls,
            ..Self::new(id, data, listen)
        })
    }

    /// Whether this member is one of the initial members, and may bootstrap.
    fn is_founder(&self) -> bool {
        self.founders.contains_key(&self.id) && self.replaces.is_none() && !self.read_replica
    }

    /// Whether an [`Origin`](crate::Origin) is proved.
    pub(crate) const fn authenticates(&self) -> bool {
        #[cfg(feature = "tls-no-provider")]
        if self.tls.is_some() {
            return true;
        }
        self.connections.is_some()
    }

    /// Fails for settings of a single member that exclude each other.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(old) = self
            .replaces
            .filter(|old| self.read_replica && *old != self.id)
        {
            return Err(Error::Start(format!(
                "a read replica cannot take the place of {old}. Unset `replaces` \
                 (QUORATE_REPLACES), and remove that member"
            )));
        }
        self.check_init()
    }

    /// With `init`, no single mistake in the other settings may bootstrap a cluster, not even after
    /// a rollback to a release that ignores it.
    fn check_init(&self) -> Result<(), Error> {
        let advice = if self.init == InitMode::Auto {
            return Ok(());
        } else if !self.founders.is_empty() {
            "excludes `founders` (QUORATE_FOUNDERS). Move their addresses to `join` (QUORATE_JOIN)"
        } else if self.restore.is_some() {
            "excludes `restore` (QUORATE_RESTORE). Remove it, and use `quorate init --from FILE`"
        } else if self.join.is_empty() {
            "needs `join` (QUORATE_JOIN), with addresses or a name that lead to all members"
        } else {
            return Ok(());
        };
        Err(Error::Start(format!(
            "a manual `init` (QUORATE_INIT) {advice}"
        )))
    }

    /// What these settings ask of the start of a program with this [`App::VERSION`].
    pub(crate) fn plan(&self, version: u32) -> Plan {
        let has_first_state = self.has_first_state;
        let list = self.founders.iter();
        Plan {
            id: self.id,
            kind: Kind::Member,
            bootstrap: match self.init {
                InitMode::Manual => Bootstrap::Manual,
                InitMode::Auto if self.is_founder() => Bootstrap::Listed { has_first_state },
                InitMode::Auto => Bootstrap::Never,
            },
            founding: self.founding,
            list: list.map(|(id, at)| (*id, Some(at.clone()))).collect(),
            seeds: self.join.clone(),
            replaces_itself: self.replaces_itself,
            is_read_replica: self.read_replica,
            brings_data: self.restore.is_some(),
            name: cluster_number(&self.cluster) as u64,
            version: self.held(version),
        }
    }

    /// The addresses of other members that these settings know.
    pub(crate) fn contacts(&self) -> Vec<String> {
        let others = self.founders.iter().filter(|(id, _)| **id != self.id);
        let others = others.map(|(_, address)| address);
        self.join.iter().chain(others).cloned().collect()
    }

    /// Checks all addresses, and returns the one at which others reach this member.
    pub(crate) fn address(&self) -> Result<String, Error> {
        let check = |name: &str, address: &String| {
            host_and_port(address).map_err(|what| Error::Start(format!("in `{name}`, {what}")))
        };
        for address in self.founders.values() {
            check("founders", address)?;
        }
        for address in &self.join {
            check("join", address)?;
        }
        match (&self.advertise, self.founders.get(&self.id)) {
            (Some(address), _) => check("advertise", address),
            (None, Some(address)) => Ok(address.clone()),
            (None, None) => host_and_port(&self.listen).map_err(|what| {
                Error::Start(format!(
                    "in `listen`, {what}, or set `advertise` (QUORATE_ADVERTISE)"
                ))
            }),
        }
    }

    /// Like [`fill`](Self::fill), for a host of groups.
    pub(crate) fn fill_host(&self, options: &mut HostOptions, version: u32) -> Result<(), Error> {
        options.spread_leaders = self.spread_leaders;
        options.sets_damage_aside = self.replaces_itself
            && (self.founders.len() > 1 || !self.is_founder() && !self.contacts().is_empty());
        // A group may have grown to those hosts since an older copy of this directory was made.
        let has_others = self.founders.keys().any(|id| *id != self.id) || !self.join.is_empty();
        options.groups.has_unlisted_members = Some(has_others);
        self.fill(&mut options.groups, version)
    }

    /// The version that this member announces.
    pub(crate) fn version<A: App>(&self) -> u32 {
        self.held(A::VERSION)
    }

    pub(crate) fn held(&self, version: u32) -> u32 {
        version.min(self.hold_version.unwrap_or(u32::MAX)).max(1)
    }

    /// The default options, as [`tune`](Self::tune) changes them.
    pub(crate) fn tuned(&self) -> NodeOptions {
        let mut options = NodeOptions::new(Config::joining(self.id));
        (self.tune.0)(&mut options);
        options
    }

    /// Completes the options of a node whose application has this version.
    pub(crate) fn fill(&self, options: &mut NodeOptions, version: u32) -> Result<(), Error> {
        options.raft.leases &= self.read_leases;
        (self.tune.0)(options);
        options.address = self.address()?;
        options.state_version = self.held(version);
        options.raft.waits_for_seat = self.replaces_itself || self.founding == Founding::Never;
        options.digest_every = digest_every(options.digest_every);
        options.keeps_diverged = true;
        options.marks_diverged = true;
        options.compares_responses = true;
        options.commands_in = Some(commands_in);
        // The user's limit is for the command alone.
        let limit = &mut options.raft.max_command_bytes;
        *limit = limit.saturating_add(MAX_HEAD_BYTES);
        Ok(())
    }
}

/// A number of seconds, minutes or hours, with its unit.
struct Interval(Duration);

impl FromStr for Interval {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let seconds = [('s', 1), ('m', 60), ('h', 3_600)].map(|(unit, seconds)| {
            let count: u32 = text.strip_suffix(unit)?.trim_end().parse().ok()?;
            Some(u64::from(count) * seconds)
        });
        let seconds = seconds.into_iter().flatten().next().ok_or(())?;
        Ok(Self(Duration::from_secs(seconds)))
    }
}

/// Reads the variable `name` with `text`. `form` describes a valid value.
fn parse<T: FromStr>(
    text: impl Fn(&str) -> Option<String>,
    name: &str,
    form: &str,
) -> Result<Option<T>, String> {
    let parse = |value: String| {
        let wrong = |_| format!("{name} is {value:?}; write {form}");
        value.parse().map_err(wrong)
    };
    text(name).map(parse).transpose()
}
