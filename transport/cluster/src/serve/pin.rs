//! Keeps the clients of one cluster away from another one at the same addresses.

use axum::http::HeaderValue;
use quorate_raft_core::ClusterId;

use super::Failure;
use super::app::App;
use crate::api::ProblemKind;

/// Returns the id of this node's cluster. Fails if a request is `pinned` to another cluster, unless
/// the last recovery has made this cluster from that one.
pub(super) fn check(app: &App, pinned: Option<&HeaderValue>) -> Result<Option<ClusterId>, Failure> {
    let raft = &app.statuses.borrow().raft;
    let mut accepted = raft.cluster.iter().chain(&raft.previous_cluster);
    let Some(pinned) = pinned.filter(|pinned| accepted.all(|id| **pinned != id.to_string())) else {
        return Ok(raft.cluster);
    };
    let ours = raft.cluster.map(|id| format!("the cluster {id}"));
    let detail = format!(
        "the request is for the cluster {}, but node {} belongs to {}. Ask another node, and check this node's data \
         directory. If the cluster was restored or founded again on purpose, restart the client, without the old --cluster-id",
        String::from_utf8_lossy(pinned.as_bytes()),
        app.id.0,
        ours.as_deref().unwrap_or("no cluster yet")
    );
    Err(Failure::new(ProblemKind::OtherCluster, detail))
}
