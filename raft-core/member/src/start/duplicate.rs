//! The empty file `duplicate-ID` in the directory of a node or host that has asked for the place
//! of a running member.
//!
//! A supervisor such as Kubernetes restarts a refused node forever. Without the file, that node
//! would replace the real member as soon as the member stops for a moment. With the file, it asks
//! only for a free id, so it joins once the operator has removed that member.

use std::path::Path;
use std::sync::Arc;

use quorate_raft_log::files::Mode;
use quorate_raft_node::NodeId;
use quorate_raft_node::env::Env;
use quorate_transport::phrases::STILL_ANSWERS;

use crate::backup::blocking;

/// Whether an earlier start in the directory `data` was refused as a duplicate of `id`.
pub async fn was_refused(env: &Arc<dyn Env>, data: &Path, id: NodeId) -> bool {
    let files = Arc::clone(env.files());
    let path = data.join(name(id));
    // A disk that fails here also keeps the node from opening its log.
    blocking(env, move || matches!(files.kind(&path), Ok(Some(_)))).await
}

/// Explains why a node that [was refused](was_refused) has not replaced the member with its id.
pub fn explain(data: &Path, id: NodeId) -> String {
    format!(
        "at an earlier start, another node was running with the id {}. Use another id. {}",
        id.0,
        advice(data, id)
    )
}

/// Removes the file of a node that has got its place, and so may replace itself later.
pub async fn forget(env: &Arc<dyn Env>, data: &Path, id: NodeId) {
    let files = Arc::clone(env.files());
    let path = data.join(name(id));
    // If the file stays, a later refusal names it.
    let _ = blocking(env, move || files.remove(&path)).await;
}

/// Writes the file if the leader has refused because `id` runs, and adds advice to the `refusal`.
///
/// `still_answers` is what the leader's answer says in typed form. It is `None` for a leader of
/// 0.1.4, which says so only in the text.
pub async fn remember(
    env: &Arc<dyn Env>,
    data: &Path,
    id: NodeId,
    still_answers: Option<bool>,
    refusal: &mut String,
) {
    if !still_answers.unwrap_or_else(|| has_phrase(refusal, id)) {
        return;
    }
    let files = Arc::clone(env.files());
    let directory = data.to_owned();
    let write = move || {
        // The service asks for its place before it creates its directory.
        files.establish(&directory)?;
        // The groups of a host write at the same time, and would share a temporary file.
        let file = files.open(&directory.join(name(id)), Mode::Create)?;
        file.sync()?;
        files.sync_directory(&directory)
    };
    let advice = match blocking(env, write).await {
        Ok(()) => advice(data, id),
        Err(error) => format!("Do not restart this node: it cannot save the refusal ({error})"),
    };
    *refusal = format!("{refusal}. {advice}");
}

/// Whether the `refusal` by a leader of 0.1.4 says that `id` runs.
pub(crate) fn has_phrase(refusal: &str, id: NodeId) -> bool {
    refusal.contains(&format!("node {} {STILL_ANSWERS}", id.0))
}

fn name(id: NodeId) -> String {
    format!("duplicate-{}", id.0)
}

fn advice(data: &Path, id: NodeId) -> String {
    let file = data.join(name(id));
    format!(
        "To replace that node after it has stopped, delete {}, and restart this one",
        file.display()
    )
}
