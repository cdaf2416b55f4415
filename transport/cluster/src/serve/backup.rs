//! `GET /v1/backup`: all keys, counters and idempotency keys at one moment.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Uri, header};
use futures_util::future::join_all;
use futures_util::stream;
use quorate_clocks::NodeId;
use quorate_consistency::Level;
use quorate_raft_node::ReadLevel;
use quorate_raft_node::health::Condition;

use super::Failure;
use super::access::Needs;
use super::answer::{Answered, typed};
use super::app::App;
use super::cards::BACKUP_VERSION;
use super::direct::{health, member_id};
use super::read::read;
use super::request::{BackupRequest, Head};
use crate::api::ProblemKind;
use crate::service::backup_file::{self, Stale, Version};
use crate::service::{Service, millis_up};
use crate::sync::lock;

/// How long another node may take to tell its version.
pub(super) const VERSION_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two questions for the versions of the other members.
const VERSION_PAUSE: Duration = Duration::from_secs(10);

pub(super) async fn get_backup(
    State(app): State<Arc<App>>,
    headers: HeaderMap,
    head: Head,
) -> Answered {
    // Each backup keeps the values in memory that are replaced meanwhile.
    let turn = app.backup.clone().try_acquire_owned().map_err(|_| {
        Failure::new(
            ProblemKind::Overloaded,
            "this node is sending another backup. Retry when it is complete",
        )
    })?;
    let BackupRequest { level, is_forced } = head.backup()?;
    let uri = head.uri.clone();
    let check = || {
        if is_forced {
            Ok(())
        } else {
            check_conditions(&app, level, &uri)
        }
    };
    check()?;
    let is_confirmed = level == Level::Linearizable && catch_up_as_follower(&app).await;
    let level = if is_confirmed { Level::Eventual } else { level };
    let (contents, mut freshness) = read(&app, head, level, Service::contents).await?;
    // The mark can come during the read.
    check()?;
    if is_confirmed {
        freshness.served = Level::Linearizable;
        freshness.staleness = Some(Duration::ZERO);
    }
    let is_current = matches!(freshness.served, Level::Linearizable | Level::Lease);
    let stale = (!is_current).then(|| Stale {
        max_age_ms: freshness.staleness.map(millis_up),
    });
    // The command of 0.1.4 sends no `Accept` header, unlike this command and curl.
    let version = if headers.contains_key(header::ACCEPT) && are_all_upgraded(&app).await {
        Version::Complete
    } else {
        Version::WithoutIdempotencyKeys
    };
    let revision = freshness.applied.0;
    let pieces = backup_file::write(version, app.cluster.clone(), revision, stale, contents);
    let pieces = pieces.map(move |piece| {
        let _until_the_last_piece = &turn;
        // A reload may have removed the token. The error aborts the connection.
        let allowed = app.credentials.tokens.check(Needs::Admin, &headers);
        allowed.map(|()| piece).map_err(|failure| failure.json())
    });
    let mut response = typed("application/jsonl", Body::from_stream(stream::iter(pieces)));
    freshness.set(response.headers_mut());
    Ok(response)
}

/// Keeps the versions of the other members current, so that a backup has the idempotency keys
/// although a member is down. Runs forever.
pub(super) async fn track_versions(app: &App) {
    let mut were_upgraded = false;
    loop {
        app.env.sleep(VERSION_PAUSE).await;
        let are_upgraded = are_all_upgraded(app).await;
        if are_upgraded && !were_upgraded {
            tracing::debug!("all members restore backups with idempotency keys");
        }
        were_upgraded = are_upgraded;
    }
}

/// Whether every member restores [`Version::Complete`]. Until then, the cluster may roll back, and
/// 0.1.4 must restore its backups. A member that does not answer counts with its last answer to
/// this process.
///
/// The log cannot record this: a new command would end the rollback.
async fn are_all_upgraded(app: &App) -> bool {
    let mut others = app.node.status().raft.membership.members().to_vec();
    others.retain(|id| *id != app.id);
    let asked = Vec::from_iter(others.iter().map(|id| ask_if_upgraded(app, *id)));
    let answers = join_all(asked).await;
    let mut upgraded = lock(&app.upgraded);
    upgraded.extend(answers.into_iter().flatten());
    upgraded.retain(|id, _| others.contains(id));
    others.iter().all(|id| upgraded.get(id) == Some(&true))
}

/// `None` if the member does not answer.
async fn ask_if_upgraded(app: &App, id: NodeId) -> Option<(NodeId, bool)> {
    let raft = app.node.status().raft;
    let address = app.addresses.http(&raft.membership, id)?;
    let answer = health(&app.client, &address);
    let headers = app.env.timeout(VERSION_TIMEOUT, answer).await.ok()?;
    let cluster = raft.cluster.map(|id| id.to_string());
    let is_member = member_id(&headers, cluster.as_deref()) == Some(id.0);
    is_member.then(|| (id, headers.contains_key(BACKUP_VERSION)))
}

/// A node that has diverged sends the client to the leader, unless that wants this node's state.
fn check_conditions(app: &App, level: Level, uri: &Uri) -> Result<(), Failure> {
    let node = app.node.status();
    let Some(condition) = node.conditions(app.id).against(Condition::may_send_state) else {
        return Ok(());
    };
    let leader = node.raft.leader.filter(|leader| *leader != app.id);
    if leader.is_some() && level == Level::Linearizable {
        return Err(app.redirect(leader, uri));
    }
    let id = app.id.0;
    let why = match node.mark() {
        Some(index) => format!(
            "the state of node {id} has differed from that of the others since index {index} or \
             earlier"
        ),
        None => format!("node {id} {condition}"),
    };
    let detail =
        format!("{why}. Take the backup from another node, or use `quorate backup --force`");
    Err(Failure::new(ProblemKind::NotReady, detail))
}

/// Returns true when this follower has applied every write that was acknowledged before the call.
/// It then needs no redirect, which a client behind a proxy may be unable to follow.
async fn catch_up_as_follower(app: &App) -> bool {
    let leader = app.node.status().raft.leader;
    if leader.is_none_or(|leader| leader == app.id) {
        return false;
    }
    let confirmed = app.node.read(ReadLevel::Anywhere, |_, _| ());
    let confirmed = app.env.timeout(app.election_timeout, confirmed).await;
    matches!(confirmed, Ok(Ok(())))
}
