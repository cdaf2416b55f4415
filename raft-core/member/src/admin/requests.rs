//! The requests of an [`Admin`](super::Admin), who may make them, and how a member answers them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::{NodeId, ReadLevel};
use quorate_tcp::{CallError, Origin};
use serde::{Deserialize, Serialize};

use super::{MAX_RTT, RelayAsk, Report, download};
use crate::audience::Audience;
use crate::calls::{Link, Request, Topic, reply};
use crate::format::Format;
use crate::local::Local;
use crate::roster::handle::NotReady;
use crate::start::Desk;
use crate::start::machine::{InitAnswer, InitRequest};
use crate::{Error, Settings};

/// The body of a call with [`Topic::Admin`](crate::calls::Topic::Admin).
#[derive(Deserialize, Serialize)]
pub(crate) struct Envelope {
    /// The cluster id that the caller expects. An address can pass to another cluster.
    pub(super) cluster: Option<String>,
    /// How long the caller waits.
    pub(super) wait: Duration,
    pub(crate) ask: Ask,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Ask {
    Status,
    Leader,
    Change {
        add: Option<(NodeId, String)>,
        remove: Option<NodeId>,
    },
    Transfer {
        from: NodeId,
        to: Option<NodeId>,
    },
    Verify,
    UpgradeEncoding,
    Recover(Option<Vec<NodeId>>),
    /// Begins a current backup. The answer is its key.
    Backup,
    StaleBackup,
    /// The key of a backup, and the number of one of its chunks, from 1.
    Chunk(u64, u64),
    /// Who answers this member, for the plan of a recovery.
    Survey,
    Init(InitRequest),
    /// Like `Backup` or `StaleBackup`, also from a member that is marked as diverged.
    ForcedBackup {
        is_current: bool,
    },
    ClearDiverged(NodeId),
    Demote(NodeId),
    /// The addresses of the hosts that a host of groups knows.
    Hosts,
    HostStatus,
}

impl Ask {
    /// Whether a lost answer leaves the caller in doubt.
    pub(super) const fn is_change(&self) -> bool {
        !matches!(
            self,
            Self::Status
                | Self::Leader
                | Self::Verify
                | Self::Backup
                | Self::Survey
                | Self::Hosts
                | Self::HostStatus
                | Self::ForcedBackup { .. }
                | Self::ClearDiverged(_)
        )
    }

    /// Without TLS, every caller counts as a node.
    fn check_rights(&self, origin: Origin, settings: &Settings) -> Result<(), &'static str> {
        match self {
            Self::Status | Self::Leader | Self::Survey | Self::Hosts | Self::HostStatus => Ok(()),
            _ if origin == Origin::Client && settings.connections.is_some() => Err(
                "the stream of a client only permits the status. The program must accept it as \
                 `Origin::Admin`",
            ),
            _ if !matches!(origin, Origin::Node | Origin::Admin) => Err("the certificate of a \
                                                                         client only permits the \
                                                                         status. Use the \
                                                                         certificate of a node"),
            Self::Change { .. }
            | Self::Transfer { .. }
            | Self::Verify
            | Self::UpgradeEncoding
            | Self::ClearDiverged(_)
            | Self::Demote(_) => Ok(()),
            Self::Init(request) if request.from.is_none() => Ok(()),
            _ if settings.authenticates() || settings.insecure_admin => Ok(()),
            _ => Err(
                "without TLS, remote backup, restore and recovery are disabled. Use TLS, or \
                 restart this member with `insecure_admin` (QUORATE_INSECURE_ADMIN=true)",
            ),
        }
    }
}

/// Sends a request to create the cluster once.
pub(crate) async fn request_init(
    link: &Link,
    address: &str,
    request: &InitRequest,
) -> Result<InitAnswer, CallError> {
    let envelope = Envelope {
        cluster: None,
        wait: Duration::ZERO,
        ask: Ask::Init(request.clone()),
    };
    link.ask(address, Topic::Admin, &envelope, MAX_RTT).await
}

/// Answers a request to create the cluster, which needs no Raft node. `None` for any other request.
pub(crate) fn answer_init(
    desk: &Desk,
    settings: &Settings,
    request: &Request,
) -> Option<Result<Bytes, CallError>> {
    let Envelope { ask, .. } = request.body().ok()?;
    let rights = ask.check_rights(request.origin, settings);
    let Ask::Init(init) = ask else {
        return None;
    };
    let rights = rights.map_err(|why| CallError::Refused(why.to_owned()));
    Some(rights.and_then(|()| reply(&desk.request_init(init))))
}

pub(crate) async fn answer(local: &Arc<Local>, request: &Request) -> Result<Bytes, CallError> {
    if let Some(relay) = RelayAsk::of(request) {
        let (_, members) = local.members();
        let members = Vec::from_iter(members.into_values());
        let seeds = local.settings.contacts();
        return relay
            .answer(request.origin, &local.link, &members, &seeds)
            .await;
    }
    let Envelope { cluster, wait, ask } = request.body()?;
    let rights = ask.check_rights(request.origin, &local.settings);
    rights.map_err(|why| CallError::Refused(why.to_owned()))?;
    let roster = local.roster.with_timeout(wait);
    let raft = roster.status().raft;
    if cluster.is_some() && cluster != raft.cluster.map(|id| id.to_string()) {
        return Err(CallError::NotSent("its cluster has changed".to_owned()));
    }
    let audience = match ask {
        Ask::ForcedBackup { .. } => Audience::Maintenance,
        _ => Audience::User,
    };
    if matches!(ask, Ask::Backup | Ask::StaleBackup)
        && let refused @ Err(_) = local.check_backup(audience)
    {
        return send(refused);
    }
    match ask {
        Ask::Status => send(report(local).await),
        Ask::Recover(lost) => send(roster.recover_without(lost).await),
        Ask::Survey => send(roster.survey().await),
        Ask::Hosts | Ask::HostStatus => Err(CallError::Refused(
            "this is a single member, and no host of groups".to_owned(),
        )),
        Ask::Init(init) => match local.roster.desk() {
            Some(desk) => reply(&desk.request_init(init)),
            None => reply(&InitAnswer::Exists),
        },
        Ask::StaleBackup | Ask::ForcedBackup { is_current: false } => {
            send(download::begin(local, audience, false))
        }
        Ask::ClearDiverged(id) if id != raft.id => {
            Err(CallError::NotSent(format!("{} is not {id}", raft.id)))
        }
        Ask::ClearDiverged(_) => send(local.set_mark(None).await.map_err(Error::NotDone)),
        Ask::Chunk(key, number) => reply(&download::chunk(local, key, number).await),
        // This member may be cut off, so let the caller try another one.
        _ if raft.leader.is_none() => Err(CallError::NotSent(NotReady::NoLeader.to_string())),
        Ask::Leader => send(roster.leader().await),
        Ask::Change { add, remove } => {
            let add = add.as_ref().map(|(id, address)| (*id, &address[..]));
            send(roster.change(add, remove).await)
        }
        Ask::Demote(id) => send(roster.demote(id).await),
        Ask::Transfer { from, to } => send(roster.transfer_from(from, to).await),
        Ask::Verify => send(local.verify(wait).await),
        Ask::UpgradeEncoding => send(local.upgrade_encoding(wait).await),
        Ask::Backup | Ask::ForcedBackup { is_current: true } => send(
            roster
                .ready_for(audience)
                .await
                .and_then(|()| download::begin(local, audience, true)),
        ),
    }
}

fn send(result: Result<impl Serialize, Error>) -> Result<Bytes, CallError> {
    reply(&result.map_err(|error| match error {
        Error::NotDone(why) => CallError::NotSent(why),
        Error::Unknown(why) => CallError::Unanswered(why),
        Error::Refused(why) => CallError::Refused(why),
        Error::NeedsUpgrade(_) => CallError::Refused(error.to_string()),
        // This member has ended, but another one may answer.
        _ => CallError::NotSent(error.to_string()),
    })?)
}

async fn report(local: &Local) -> Result<Report, Error> {
    // A member that applies slowly must not pass for a silent one.
    let state = local.read_once(ReadLevel::Local, |replica, at| {
        let is_exact = replica.control.format() == Format::Exact;
        (
            replica.control.version(),
            if is_exact { 2 } else { 1 },
            at.applied,
        )
    });
    let state = local.link.env.timeout(MAX_RTT / 4, state).await;
    let (Ok(of_raft), Ok(node)) = (local.node.explain().await, local.node.fresh_status().await)
    else {
        // No limit: a recovery can give up a member that hangs only if that member is silent.
        return Err(local.roster.end().await);
    };
    let mut report = Report::of(&node);
    if let Some(details) = &mut report.survivor {
        details.seeds = local.roster.seeds(&node);
    }
    report.explanation = Report::explain(&of_raft, &node);
    report.explanation.extend(local.roster.hindrance());
    report.explained = Some(super::Explained::of(&of_raft, &node));
    let evidence = local.roster.evidence(&node);
    report.health = super::HealthReport::of(&evidence, local.link.expiring());
    report.program_version = local.program.version;
    report.hold_version = local.settings.hold_version;
    if let Ok(Ok((version, encoding, applied))) = state {
        report.state_version = Some(version);
        report.encoding = Some(encoding);
        // A state on disk can be ahead of its repaired log.
        report.applied = report.applied.max(applied);
    }
    let (_, mut addresses) = local.members();
    for seat in &mut report.members {
        seat.address = seat.address.take().or_else(|| addresses.remove(&seat.id));
    }
    Ok(report)
}
