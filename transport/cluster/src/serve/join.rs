//! Joining a running cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::NodeId;
use tokio::time::{Instant, sleep};

use super::{ServeError, ServeOptions};
use crate::api::{AddMember, Members};
use crate::client::{Client, Outcome, Route};

/// How long a node tries to join. The members may start at the same time, and need a leader first.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// Makes this node a learner of the cluster of `server`, the HTTP address of any member. Returns the addresses of the
/// members for other nodes.
///
/// The leader makes the node a voter when it has caught up: see [`maintain`](super::members::maintain).
pub(super) async fn join(
    options: &ServeOptions,
    server: &str,
    request: &AddMember,
) -> Result<BTreeMap<NodeId, String>, ServeError> {
    let failed = |what: String| ServeError::Join {
        server: server.to_owned(),
        what,
    };
    // The leader answers within its request timeout, also if the change takes longer.
    let timeout = options.request_timeout + Duration::from_secs(5);
    let mut client = Client::new([server], timeout).discovering_nodes();
    let deadline = Instant::now() + PATIENCE;
    let mut logged = String::new();
    let members = loop {
        let failure = match ask(&mut client, options, request).await {
            Outcome::Ok(members) if members.cluster != options.cluster => {
                return Err(failed(format!(
                    "its name is {:?}, not {:?}. Use --cluster {}",
                    members.cluster, options.cluster, members.cluster
                )));
            }
            Outcome::Ok(members) => break members,
            Outcome::Refused(problem) => return Err(failed(problem.detail)),
            Outcome::Unknown(failure) | Outcome::Failed(failure) => failure.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(ServeError::JoinUnanswered {
                server: server.to_owned(),
                what: failure,
            });
        }
        if failure != logged {
            tracing::warn!(server, %failure, "cannot join the cluster yet, and tries again");
            logged = failure;
        }
        sleep(RETRY_AFTER).await;
    };
    tracing::info!(server, "joined the cluster");
    let others = members.members.into_iter();
    let others = others.filter(|member| member.id != options.id.0);
    Ok(others
        .filter_map(|member| Some((NodeId(member.id), member.address?)))
        .collect())
}

/// Changes nothing in a cluster with another name.
async fn ask(client: &mut Client, options: &ServeOptions, request: &AddMember) -> Outcome<Members> {
    match client.members(Route::Leader).await {
        Outcome::Ok(members) if members.cluster == options.cluster => {}
        other => return other,
    }
    client.add_member(request).await
}
