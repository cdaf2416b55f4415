//! Looks for the cluster at the HTTP addresses in the options. This needs no leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use futures_util::future::join_all;
use quorate_clocks::NodeId;
use quorate_raft_core::{ClusterId, Membership};
use quorate_raft_node::{Founding, Node};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::access::Needs;
use super::connections::{self, max_connections};
use super::direct::{health, member_id, probe};
use super::join::{anonymous_client, explain, with_token};
use super::router::routes_of;
use super::start::{Prepared, is_healing};
use super::{Failure, Replica, ServeError, Settings};
use crate::api::{ProblemKind, header as names};
use crate::client::seam::PAUSE;
use crate::client::{Client, Route};

const WAITING: &str =
    "this node has no data, and waits for the other founders to tell whether the cluster exists";

/// For a founder without data. Waits until another founder has a cluster, or until enough have none
/// to found one. Meanwhile, this node tells them on `http` that it has none.
///
/// A wrong result loses no data: the Raft node decides by itself whether it may found a cluster.
pub(super) async fn cluster_exists(
    settings: &Settings,
    http: TcpListener,
) -> Result<bool, ServeError> {
    tracing::info!("{WAITING}");
    let client = anonymous_client(settings)?;
    let empty = async || ([(names::EMPTY, "true")], "ok\n");
    let router = Router::new().route("/healthz", get(empty));
    let router = router.fallback(async || Failure::new(ProblemKind::NotReady, WAITING));
    let credentials = settings.credentials.clone();
    let tls = move || credentials.acceptor();
    // The drop of the sender ends the task and its connections.
    let (_stop, stopping) = watch::channel(false);
    let free = Arc::new(Semaphore::new(max_connections()));
    tokio::spawn(connections::serve(
        http,
        tls,
        routes_of(router),
        free,
        stopping,
    ));

    let others = &settings.hints.joined_through;
    let enough = match settings.node.raft.founding {
        Founding::Auto => others.len().div_ceil(2),
        Founding::All => others.len(),
        _ => usize::MAX,
    };
    let mut logged = BTreeSet::new();
    loop {
        let answers = join_all(others.iter().map(|other| probe(&client, other))).await;
        for failure in answers
            .iter()
            .filter_map(|it| it.as_ref().err())
            .map(explain)
        {
            if logged.insert(failure.clone()) {
                tracing::warn!(failure, "cannot ask another founder yet");
            }
        }
        let count = |name: &str| {
            answers
                .iter()
                .flatten()
                .filter(|it| it.contains_key(name))
                .count()
        };
        let exists = count(names::CLUSTER_ID) > 0;
        if exists || count(names::EMPTY) >= enough {
            return Ok(exists);
        }
        sleep(PAUSE).await;
    }
}

/// Refuses a node that has founded a cluster of its own, if its options lead to another one. Its
/// first start has probably lacked `--join`, or it was restored beside its cluster.
pub(super) async fn refuse_second_cluster(node: &mut Prepared) -> Result<(), ServeError> {
    // A repaired log may lack the other members.
    if is_healing(&mut node.log) {
        return Ok(());
    }
    let (id, servers) = (
        node.settings.options.id,
        &node.settings.hints.joined_through,
    );
    let founders = node.log.founders(id, &Membership::default());
    let founders = founders.map_err(|source| ServeError::NotOwner { source })?;
    let newest = node.opened.recovered.memberships.last();
    let members = newest.map_or(&founders, |(_, members)| members);
    // After a recovery, the addresses can lead to members that were given up.
    if members.was_recovered()
        || servers.is_empty()
        || founders.members() != [id]
        || members.members() != [id]
    {
        return Ok(());
    }
    let mut client = anonymous_client(&node.settings)?;
    // An address may be that of this node, which does not answer yet.
    client.timeout = Duration::from_secs(2);
    if !lead_to_another(&client, servers, members.cluster()).await {
        return Ok(());
    }
    let what = "the data directory has a cluster of its own. To join, use an empty directory. To keep that cluster, stop the other \
                one, or leave out --join and --replaces-itself";
    Err(ServeError::Join {
        server: servers.join(","),
        what: what.to_owned(),
    })
}

/// While the node has no leader, asks the nodes of `--join` where they listen for other nodes. All
/// addresses in the log may be outdated, and only a leader could correct them. While the node is
/// the only member, looks there for a second cluster.
pub(super) async fn follow_moves(
    settings: Settings,
    anonymous: Result<Client, ServeError>,
    node: Node<Replica>,
) {
    let anonymous = match anonymous {
        Ok(client) => client,
        Err(error) => return tracing::warn!(%error, "cannot ask for new addresses of the members"),
    };
    let (settings, node, anonymous) = (&settings, &node, &anonymous);
    let ask = |http: String| async move {
        let health = health(anonymous, &http).await;
        let ours = node.status().raft.cluster.map(|id| id.to_string());
        // The address may have passed to another cluster, which must not get the token. A new node
        // trusts it, as it did to join.
        let ours = ours
            .as_deref()
            .or_else(|| health.get(names::CLUSTER_ID)?.to_str().ok());
        let id = member_id(&health, ours).filter(|id| *id != node.id().0)?;
        let mut client = with_token(settings, anonymous.only_for(&http)?.unpinned(), Needs::Data);
        let members = client.members(Route::Only(0)).await.ok()?.members;
        let member = members.into_iter().find(|member| member.id == id)?;
        node.suggest_address(NodeId(id), member.address?);
        Some(())
    };
    let (servers, mut has_warned) = (&settings.hints.joined_through, false);
    loop {
        sleep(settings.options.election_timeout).await;
        let raft = node.status().raft;
        if raft.leader.is_none() {
            join_all(servers.clone().into_iter().map(ask)).await;
        } else if !has_warned
            && raft.membership.members() == [raft.id]
            && raft.cluster.is_some()
            && lead_to_another(anonymous, servers, raft.cluster).await
        {
            has_warned = true;
            tracing::error!(
                ?servers,
                "this node is alone, and its options name a node of another cluster. Keep one cluster, and let the other nodes join \
                 it with empty directories"
            );
        }
    }
}

/// Whether one of the addresses leads to another cluster than `ours`.
async fn lead_to_another(client: &Client, servers: &[String], ours: Option<ClusterId>) -> bool {
    let ours = ours.map(|id| id.to_string()).unwrap_or_default();
    let answers = join_all(servers.iter().map(|server| health(client, server))).await;
    let mut ids = answers.iter().filter_map(|it| it.get(names::CLUSTER_ID));
    ids.any(|theirs| *theirs != ours)
}
