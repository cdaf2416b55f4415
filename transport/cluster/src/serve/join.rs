//! Joining a running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyper::HeaderMap;
use quorate_clocks::NodeId;
use quorate_raft::seam::start::{FormerMembers, Phase, duplicate};
use quorate_raft_node::env::Env;

use super::access::Needs;
use super::cards::card_in;
use super::direct::find_leader;
use super::{ServeError, ServeOptions, Settings};
use crate::api::{MemberRole, Members, Problem, ProblemKind};
use crate::client::seam::{Repeat, Retries};
use crate::client::{Client, Failure, Outcome, Route};

/// The longest timeout of a request to another node.
const MAX_TIMEOUT: Duration = Duration::from_secs(6);
/// The first timeout of an attempt. Then the next member is asked.
const FIRST_ATTEMPT: Duration = Duration::from_secs(3);

/// Makes this node a learner of the cluster. Returns the addresses of the members for other nodes.
///
/// The leader makes the node a voter when it has caught up: see
/// [`promote_learners`](quorate_raft::seam::steps::promote_learners).
///
/// `anonymous` has no token. The request goes to the addresses in `through`.
pub(super) async fn join(
    env: &Arc<dyn Env>,
    anonymous: &Client,
    settings: &Settings,
    former: &FormerMembers,
    through: &[String],
    patience: Duration,
) -> Result<BTreeMap<NodeId, String>, ServeError> {
    let anonymous = anonymous.for_nodes(through);
    let mut client = with_token(settings, anonymous.clone(), Needs::Admin);
    client.timeout = FIRST_ATTEMPT;
    let server = through.join(",");
    let ServeOptions { id, data, .. } = &settings.options;
    let is_duplicate = settings.replaces_itself && duplicate::was_refused(env, data, *id).await;
    let cluster = &settings.options.cluster;
    let mut retries = Retries::new(&client, patience, Repeat::Harmless);
    let mut logged = BTreeSet::new();
    let outcome = loop {
        client.timeout = retries.timeout();
        let asked = match check_node(&mut client, settings, former).await {
            Ok(()) => ask(&mut client, &anonymous, settings, is_duplicate).await,
            Err(outcome) => outcome,
        };
        let outcome = match asked {
            Outcome::Unknown(failure) | Outcome::Failed(failure) => {
                if let Some(failure) =
                    Some(explain(&failure)).filter(|it| logged.insert(it.clone()))
                {
                    tracing::warn!(server, failure, "cannot join the cluster yet");
                }
                Outcome::Failed(failure)
            }
            // The next attempt lists the members again.
            Outcome::Refused(problem) if problem.kind() == Some(ProblemKind::RevisionMismatch) => {
                Outcome::Failed(Failure::Unavailable(problem))
            }
            answered => break answered,
        };
        if let Some(outcome) = retries.judge(&client, outcome).await {
            break outcome;
        }
        // The cluster that has answered may be gone, and this node is not bound to it yet.
        client = client.unpinned();
    };
    let members = match outcome {
        Outcome::Ok(members) if members.cluster == *cluster => members,
        Outcome::Ok(Members { cluster: name, .. }) => {
            let what = format!("its name is {name:?}, not {cluster:?}. Use --cluster {name}");
            return Err(ServeError::Join {
                server,
                what,
                running_member: None,
            });
        }
        Outcome::Refused(problem)
            if is_duplicate && problem.kind() == Some(ProblemKind::MembershipConflict) =>
        {
            let what = duplicate::explain(data, *id);
            return Err(ServeError::Join {
                server,
                what,
                running_member: None,
            });
        }
        Outcome::Refused(problem) => return Err(refusal(server, *problem)),
        Outcome::Unknown(failure) | Outcome::Failed(failure) => {
            let what = explain(&failure);
            return Err(ServeError::JoinUnanswered { server, what });
        }
    };
    if is_duplicate {
        duplicate::forget(env, data, *id).await;
    }
    tracing::info!(server, "joined the cluster");
    let others = members.members.into_iter();
    let others = others.filter(|member| member.id != settings.options.id.0);
    Ok(others
        .filter_map(|member| Some((NodeId(member.id), member.address?)))
        .collect())
}

/// Keeps this node from asking again if the leader has refused it as a duplicate.
pub(super) async fn note_refusal(env: &Arc<dyn Env>, settings: &Settings, error: &mut ServeError) {
    if let ServeError::Join {
        what,
        running_member,
        ..
    } = error
    {
        let ServeOptions { id, data, .. } = &settings.options;
        // A leader of 0.1.4 names no member, so then its text decides.
        let still_answers = running_member.map(|member| member == *id);
        duplicate::remember(env, data, *id, still_answers, what).await;
    }
}

/// A client without a token. It follows redirects only to the addresses of `--join`.
pub(super) fn anonymous_client(settings: &Settings) -> Client {
    let timeout = settings.options.request_timeout;
    let client = Client::new(&settings.hints.joined_through, timeout.min(MAX_TIMEOUT))
        .with_trusted_network(settings.options.trusted_network);
    // The seeds get the scheme that they have with a token.
    let client = with_token(settings, client, Needs::Admin).without_token();
    match &settings.credentials.http_ca {
        Some(file) => client.with_loader(file.clone()),
        None => client,
    }
}

pub(super) fn with_token(settings: &Settings, client: Client, needs: Needs) -> Client {
    match settings.credentials.tokens.required(needs) {
        Some(file) => client.with_bearer(file.token()),
        None => client,
    }
}

/// Asks the next node of `client` without the token which cluster it belongs to. After a success,
/// `client` stays with that node and its cluster. After a failure, it goes on to the next node.
#[expect(
    clippy::result_large_err,
    reason = "the error is the outcome of the attempt"
)]
async fn check_node(
    client: &mut Client,
    settings: &Settings,
    former: &FormerMembers,
) -> Result<(), Outcome<Members>> {
    // Nothing can leak, and `ask` compares the names.
    if settings.credentials.tokens.required(Needs::Admin).is_none() && former.is_empty() {
        return Ok(());
    }
    let mut probe = client.clone().without_token().unpinned();
    let checked = match probe.open("/healthz", Route::Leader).await {
        Outcome::Ok((node, answer)) => {
            check_card(&node, answer.headers(), settings, former).map(|id| (node, id))
        }
        Outcome::Refused(problem) => Err(Outcome::Failed(Failure::Unavailable(problem))),
        Outcome::Unknown(failure) | Outcome::Failed(failure) => Err(Outcome::Failed(failure)),
    };
    let (node, cluster) = checked.inspect_err(|_| client.leave_node())?;
    client.turn_to(node);
    let pinned = cluster.map(|id| client.clone().with_cluster_id(&format!("{id:08x}")));
    if let Some(Ok(pinned)) = pinned {
        *client = pinned;
    }
    Ok(())
}

/// Returns the id of the node's cluster, if it has one. `headers` are those of its `/healthz`.
#[expect(
    clippy::result_large_err,
    reason = "the error is the outcome of the attempt"
)]
fn check_card(
    node: &str,
    headers: &HeaderMap,
    settings: &Settings,
    former: &FormerMembers,
) -> Result<Option<u32>, Outcome<Members>> {
    let other = |detail: String| Box::new(Problem::new(ProblemKind::OtherCluster, detail));
    let later = |detail| Outcome::Failed(Failure::Unavailable(other(detail)));
    let card = card_in(headers).map_err(|why| {
        Outcome::Failed(Failure::Unintelligible {
            node: node.to_owned(),
            status: 200,
            detail: format!("it {why}"),
        })
    })?;
    former.check(node, &card).map_err(later)?;
    let has_name = card.process.is_some_and(|it| it.name == settings.plan.name);
    let other_name = || {
        format!(
            "the cluster at {node} is not named {:?}. Correct --join, or set --cluster to the name \
             of that cluster",
            settings.options.cluster
        )
    };
    match card.phase {
        Phase::Member(cluster) if has_name => Ok(cluster.id),
        Phase::Member(_) => Err(Outcome::Refused(other(other_name()))),
        _ if has_name => Ok(None),
        _ => Err(later(other_name())),
    }
}

/// Changes nothing in a cluster with another name. A duplicate asks only for a free id.
async fn ask(
    client: &mut Client,
    anonymous: &Client,
    settings: &Settings,
    is_duplicate: bool,
) -> Outcome<Members> {
    let members = match client.members(Route::Leader).await {
        Outcome::Ok(members) if members.cluster == settings.options.cluster => members,
        other => return other,
    };
    let id = settings.options.id.0;
    if let Some(own) = members.members.iter().find(|member| member.id == id)
        && (own.read_replica || own.role == MemberRole::Voter && !members.open_seats.contains(&id))
    {
        (settings.is_read_replica).store(own.read_replica, Ordering::Relaxed);
    }
    let mut request = settings.as_member();
    request.replaces_itself &= !is_duplicate;
    request.seen = Some(members.last_entry.index);
    let request = &request;
    let member = client.clone();
    let redirected = match client.add_member(request).await {
        redirected @ Outcome::Failed(Failure::Redirect { .. } | Failure::Unencrypted { .. }) => {
            redirected
        }
        other => return other,
    };
    // A copy follows the redirect, so that `client` never adds an unusable address to its list.
    let mut following = member.clone().discovering_nodes();
    match following.add_member(request).await {
        answered @ (Outcome::Ok(_)
        | Outcome::Refused(_)
        | Outcome::Failed(Failure::Unavailable(_))) => answered,
        _ => match find_leader(member, &members, anonymous, None).await {
            Some(mut leader) => leader.add_member(request).await,
            None => redirected,
        },
    }
}

fn refusal(server: String, problem: Problem) -> ServeError {
    let what = problem.detail;
    let advice = match problem.status {
        400 => "",
        401 | 403 => ". Give this node the --admin-token-file and --data-token-file of the members",
        _ => {
            let running_member = problem.running_member.map(NodeId);
            return ServeError::Join {
                server,
                what,
                running_member,
            };
        }
    };
    ServeError::usage(format!("cannot use --join {server}: {what}{advice}"))
}

/// Adds advice in the terms of `quorate serve`.
pub(super) fn explain(failure: &Failure) -> String {
    match failure {
        Failure::Redirect { location, .. } => format!(
            "this node cannot use the leader's address {location}. Name the --http addresses of \
             all members in --join"
        ),
        _ if failure.needs_tls_advice() => {
            format!("{failure}. A private CA needs --http-ca")
        }
        _ if failure.problem() == Some(ProblemKind::NoLeader) => format!(
            "{failure}. If a majority has lost its data for good, run quorate members recover at \
             a remaining node"
        ),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::seam::steps::Obstacle;
    use quorate_raft_node::env::System;

    use super::*;

    async fn is_remembered(detail: &str, running_member: Option<u64>) -> bool {
        let data = tempfile::tempdir().unwrap();
        let options = ServeOptions::new(2, data.path());
        let address = options.listen;
        let settings = Settings::new(options, address, address).unwrap();
        let mut problem = Problem::new(ProblemKind::MembershipConflict, detail);
        problem.running_member = running_member;
        let mut error = refusal(String::new(), problem);
        note_refusal(&System::current().unwrap(), &settings, &mut error).await;
        data.path().join("duplicate-2").exists()
    }

    #[tokio::test]
    async fn a_duplicate_is_remembered_by_the_typed_field_or_else_by_the_phrase() {
        assert!(is_remembered("reworded", Some(2)).await);
        assert!(!is_remembered("another conflict", None).await);
        assert!(is_remembered(&Obstacle::Answers(NodeId(2)).to_string(), None).await);
    }
}
