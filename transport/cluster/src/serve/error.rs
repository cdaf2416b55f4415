//! Why a node does not start, or has stopped.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use quorate_clocks::NodeId;
use quorate_raft::seam::start::superseded;
use quorate_raft_core::{Membership, Rejection};
use quorate_raft_log::{ClaimError, OpenError, WriteError};
use quorate_raft_node::StartError;
use quorate_tcp::secrets::shown;

use super::IdentityError;
use super::identity::REPLACE;

const SALVAGE: &str = "If no other node has the data, restore a backup, or keep the intact part: \
                       quorate restore OLD_DIR --accept-data-loss --id ID --data NEW_DIR";

/// Why a node does not start, or has stopped by itself.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ServeError {
    /// A command-line option is invalid.
    #[error("{what}")]
    Usage { what: String },
    #[error(
        "cannot use the data directory {}: {source}. Choose another one with --data",
        dir.display()
    )]
    DataDirectory { dir: PathBuf, source: io::Error },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be opened. It is unchanged.
    #[error("cannot open the log in {}: {}", dir.display(), log_advice(source))]
    Log { dir: PathBuf, source: OpenError },
    /// The log belongs to another node, or to a cluster with other nodes. It is unchanged.
    #[error("{}", claim_advice(source))]
    NotOwner { source: ClaimError },
    /// The first record of a new log cannot be written.
    #[error("cannot create the log in {}: {source}", dir.display())]
    Begin { dir: PathBuf, source: WriteError },
    #[error(
        "cannot listen for other nodes on --listen {address}: {source}{}",
        address_advice(source)
    )]
    Listen {
        address: SocketAddr,
        source: io::Error,
    },
    #[error("{source}. Check --tls-cert, --tls-key, --tls-ca and --cluster")]
    Tls { source: quorate_tcp::TlsError },
    #[error("cannot connect to the other nodes: {source}. Check --peer")]
    Transport { source: quorate_tcp::BindError },
    #[error(
        "cannot listen for clients on --http {address}: {source}{}",
        address_advice(source)
    )]
    Http {
        address: SocketAddr,
        source: io::Error,
    },
    /// The log does not fit the options, its snapshot cannot be restored, or the node was removed
    /// from the cluster.
    #[error("{}", start_advice(source))]
    Start { source: StartError },
    /// The node could not become a member of the cluster.
    #[error("cannot join the cluster through --join {server}: {what}")]
    #[non_exhaustive]
    Join {
        server: String,
        what: String,
        /// The running member whose place this node has asked for, if the leader has named it.
        running_member: Option<NodeId>,
    },
    /// No leader of the cluster has answered in time. A restart may succeed.
    #[error(
        "cannot join the cluster through --join {server}: {what}. Start this node again when the \
         cause is fixed"
    )]
    JoinUnanswered { server: String, what: String },
    /// The other members do not let this node take part.
    #[error("{}", rejection_advice(*id, data, source))]
    Rejected {
        id: NodeId,
        /// The data directory.
        data: PathBuf,
        source: Rejection,
    },
    /// The node has stopped by itself, usually because its disk failed.
    #[error("the node has failed: {source}. Restart it when the cause is fixed")]
    Failed { source: quorate_raft_node::Fault },
    #[error("the HTTP server has failed: {source}. Restart the node")]
    HttpFailed { source: io::Error },
    /// The data directory is a copy of that of a running node.
    #[error(
        "{} is a copy of the data of node {}, which runs at {original}. A copy lacks the newest \
         writes, so delete it. To move a node, stop it before you copy its data. To add one, use \
         an unused --id, an empty directory and --join ADDR",
        data.display(),
        id.0
    )]
    Copy {
        id: NodeId,
        data: PathBuf,
        original: String,
    },
    #[error("the node did not stop within {seconds} s. Check whether its disk hangs")]
    StopTimeout { seconds: u64 },
    /// A recovery has given up this node. Its data directory is kept.
    #[error("{}", superseded::advice(data))]
    #[non_exhaustive]
    Superseded { data: PathBuf },
}

fn log_advice(error: &OpenError) -> String {
    match error {
        OpenError::Corrupt {
            path,
            offset,
            what,
            intact,
        } => format!(
            "{} is damaged at byte {offset}: {what}. The log is intact up to entry {intact}. \
             Nothing was changed. To continue, {REPLACE}. {SALVAGE}",
            path.display()
        ),
        OpenError::SnapshotMissing { start, what, .. } => format!(
            "it starts after {start}, and no intact snapshot contains the entries before: {what}. \
             Nothing was changed. To continue, {REPLACE}"
        ),
        other => other.to_string(),
    }
}

fn start_advice(error: &StartError) -> String {
    match error {
        StartError::Removed { id, directory } => {
            removed_advice(*id, directory.parent().unwrap_or(directory))
        }
        other => format!("cannot start the node from its log: {other}"),
    }
}

fn rejection_advice(id: NodeId, data: &Path, rejection: &Rejection) -> String {
    let id_number = id.0;
    let keep = format!(
        "If {} is from quorate restore, keep it: stop all nodes of the old cluster, and start \
         this one again. Otherwise,",
        data.display()
    );
    match rejection {
        Rejection::OtherFounders { peer, ours, theirs } => format!(
            "--id and --peer of this node name the nodes {}, but node {} was started with {}. \
             Both lists would make two clusters. {keep} use the same --peer list on all nodes, or \
             start node {id_number} with an empty --data directory and --join ADDR, the HTTP \
             address of node {}",
            ids(ours),
            peer.0,
            ids(theirs),
            peer.0
        ),
        Rejection::OtherDisk { peer, found, known } => format!(
            "node {} knows node {id_number} with another data directory (disk {known}, not \
             {found}). Without the old one, node {id_number} has forgotten its vote and writes \
             that it has acknowledged, so it must not take part. {keep} use the old directory \
             with --data if it still exists. If this is the old one, and the other nodes are a \
             working majority, empty it, and use --replaces-itself. Or start a new node instead, \
             with an unused id: quorate serve \
             --id NEW --data DIR --listen ADDR --http ADDR --join ADDR. Then run: quorate members \
             replace {id_number} NEW",
            peer.0
        ),
        // Only a node of the same cluster has its own removal in its log.
        Rejection::Removed { by } if *by != id => format!(
            "node {} says that node {id_number} was removed from the cluster. {keep} delete its \
             data directory. To take part again, start it with an empty directory and --join \
             ADDR, the HTTP address of a member",
            by.0
        ),
        Rejection::Removed { .. } => removed_advice(id, data),
        other => other.to_string(),
    }
}

fn removed_advice(id: NodeId, data: &Path) -> String {
    format!(
        "node {} was removed from the cluster. Delete its data directory {}. To take part again, \
         start it with an empty directory and --join ADDR, the HTTP address of a member",
        id.0,
        data.display()
    )
}

fn claim_advice(error: &ClaimError) -> String {
    match error {
        ClaimError::OtherMember {
            directory,
            found,
            asked,
        } => format!(
            "the log in {} belongs to node {}, not to node {}. Nothing was changed. Use --id {}, \
             or another directory with --data",
            directory.display(),
            found.0,
            asked.0,
            found.0
        ),
        ClaimError::OtherFounders {
            directory,
            found,
            asked,
            ..
        } => format!(
            "the log in {} belongs to a cluster that was started with the nodes {}, but --id and \
             --peer name {}. Nothing was changed. Use the original list of --peer, or none after \
             a restore. To add or remove nodes, use --join and quorate members",
            directory.display(),
            ids(found),
            ids(asked)
        ),
        other => other.to_string(),
    }
}

fn ids(members: &Membership) -> String {
    let ids: Vec<String> = members
        .members()
        .iter()
        .map(|id| id.0.to_string())
        .collect();
    ids.join(", ")
}

fn address_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => ". Stop the process that uses it, or choose another port",
        io::ErrorKind::AddrNotAvailable => ". Choose an address of this machine",
        io::ErrorKind::PermissionDenied => ". Choose a port above 1023",
        _ => "",
    }
}

impl ServeError {
    pub(super) fn usage(what: impl Into<String>) -> Self {
        Self::Usage { what: what.into() }
    }

    /// The file of an option cannot be used.
    pub(super) fn file(option: &str, path: &Path, why: impl Display) -> Self {
        let path = shown(path).display();
        Self::usage(format!("cannot use {option} {path}: {why}"))
    }

    /// The other nodes could not reach this one.
    pub(super) fn no_address(listen: SocketAddr) -> Self {
        Self::usage(format!(
            "the other nodes cannot reach --listen {listen}. Set --advertise HOST:PORT, the \
             address at which they reach this node"
        ))
    }

    /// Whether data of the node is damaged or lost.
    pub(super) fn is_damage(&self) -> bool {
        use IdentityError::{Damaged, LogLost, Missing};
        match self {
            Self::Log { source, .. } => source.is_damage(),
            Self::Identity(error) => {
                matches!(error, Damaged { .. } | Missing { .. } | LogLost { .. })
            }
            _ => false,
        }
    }

    /// The exit code of `quorate serve`. `quorate serve --help` lists them.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage { .. } | Self::Tls { .. } => 2,
            Self::DataDirectory { .. }
            | Self::NotOwner { .. }
            | Self::Begin { .. }
            | Self::Identity(
                IdentityError::Io { .. }
                | IdentityError::Foreign { .. }
                | IdentityError::LogLost { .. }
                | IdentityError::UnfinishedRestore { .. },
            )
            | Self::Log {
                source:
                    OpenError::Io { .. } | OpenError::NotADirectory { .. } | OpenError::Locked { .. },
                ..
            } => 3,
            Self::Join { .. }
            | Self::Copy { .. }
            | Self::Superseded { .. }
            | Self::Rejected { .. }
            | Self::Start {
                source: StartError::Removed { .. },
            } => 7,
            // The cause may pass, and exit code 4 would keep the node from being restarted.
            Self::Start {
                source:
                    StartError::Claim(ClaimError::Write(_) | ClaimError::Store(_))
                    | StartError::Store(_)
                    | StartError::Log(OpenError::Io { .. }),
            } => 3,
            Self::Start {
                source: StartError::Restore { source, .. },
            } if source.is_of_disk() => 3,
            Self::Start {
                source: StartError::Thread { .. },
            } => 6,
            Self::Identity(_) | Self::Log { .. } | Self::Start { .. } => 4,
            Self::Listen { .. } | Self::Http { .. } | Self::Transport { .. } => 5,
            Self::Failed { .. }
            | Self::HttpFailed { .. }
            | Self::JoinUnanswered { .. }
            | Self::StopTimeout { .. } => 6,
        }
    }
}
