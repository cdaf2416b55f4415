//! Keeps the clients of one cluster away from another one at the same addresses.

use axum::http::HeaderValue;
use quorate_raft_core::ClusterId;

use super::Failure;
use super::app::App;
use crate::api::ProblemKind;
use crate::sync::lock;

fn header_value(app: &App, id: ClusterId) -> Option<HeaderValue> {
    let mut last = lock(&app.cluster_header);
    if last.as_ref().is_none_or(|(last, _)| *last != id) {
        *last = Some((id, id.to_string().try_into().ok()?));
    }
    last.as_ref().map(|(_, value)| value.clone())
}

/// Returns the id of this node's cluster. Fails if a request is `pinned` to another cluster, unless
/// the last recovery has made this cluster from that one.
pub(super) fn check(
    app: &App,
    pinned: Option<&HeaderValue>,
) -> Result<Option<HeaderValue>, Failure> {
    let raft = &app.statuses.borrow().raft;
    let current = raft.cluster.and_then(|id| header_value(app, id));
    let is_other = |pinned: &&HeaderValue| {
        Some(*pinned) != current.as_ref()
            && raft
                .previous_cluster
                .is_none_or(|id| **pinned != id.to_string())
    };
    let Some(pinned) = pinned.filter(is_other) else {
        return Ok(current);
    };
    let ours = raft.cluster.map(|id| format!("the cluster {id}"));
    let detail = format!(
        "the request is for the cluster {}, but node {} belongs to {}. Ask another node, and check \
         this node's data directory. If the cluster was restored or bootstrapped again on purpose, \
         restart the client, without the old --cluster-id",
        String::from_utf8_lossy(pinned.as_bytes()),
        app.id.0,
        ours.as_deref().unwrap_or("no cluster yet")
    );
    Err(Failure::new(ProblemKind::OtherCluster, detail))
}
