//! Joining a running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use quorate_clocks::NodeId;

use super::access::Needs;
use super::direct::find_leader;
use super::{ServeError, Settings};
use crate::api::{Join, Members, Problem, ProblemKind};
use crate::client::{Client, Failure, Outcome, Route};
use crate::commands::{CommandError, Session};

/// How long a node tries to join. The members may start at the same time, and need a leader first.
const PATIENCE: Duration = Duration::from_secs(60);

/// Makes this node a learner of the cluster. Returns the addresses of the members for other nodes.
///
/// The leader makes the node a voter when it has caught up: see
/// [`promote_learners`](quorate_raft::seam::steps::promote_learners).
pub(super) async fn join(
    settings: &Settings,
    request: &Join,
) -> Result<BTreeMap<NodeId, String>, ServeError> {
    let anonymous = anonymous_client(settings)?;
    let client = with_token(settings, anonymous.clone(), Needs::Admin);
    let server = &settings.hints.joined_through.join(",");
    let mut joiner = Joiner {
        server: server.to_owned(),
        cluster: settings.options.cluster.clone(),
        request: request.clone(),
        anonymous,
        logged: BTreeSet::new(),
    };
    let mut session = Session::of(client, PATIENCE);
    let answered = session.write(async move |client| joiner.attempt(client).await);
    let members = answered
        .await
        .map_err(|error| ServeError::JoinUnanswered {
            server: server.to_owned(),
            what: match error {
                CommandError::Unknown { failure } | CommandError::NoAnswer { failure } => {
                    explain(&failure)
                }
                other => other.to_string(),
            },
        })??;
    tracing::info!(server, "joined the cluster");
    let others = members.members.into_iter();
    let others = others.filter(|member| member.id != request.id);
    Ok(others
        .filter_map(|member| Some((NodeId(member.id), member.address?)))
        .collect())
}

/// A client without a token. It follows redirects only to the addresses of `--join`.
pub(super) fn anonymous_client(settings: &Settings) -> Result<Client, ServeError> {
    let timeout = settings.options.request_timeout;
    let client = Client::new(&settings.hints.joined_through, timeout.min(PATIENCE / 10));
    let Some(path) = &settings.http_ca else {
        return Ok(client);
    };
    let pem = fs::read(path).map_err(|error| ServeError::file("--http-ca", path, error))?;
    let client = client.with_authorities(&pem);
    client.map_err(|error| ServeError::file("--http-ca", path, error))
}

pub(super) fn with_token(settings: &Settings, client: Client, needs: Needs) -> Client {
    match settings.credentials.tokens.required(needs) {
        Some(file) => client.with_bearer(file.token()),
        None => client,
    }
}

struct Joiner {
    server: String,
    cluster: String,
    request: Join,
    anonymous: Client,
    /// Each failure is logged once.
    logged: BTreeSet<String>,
}

impl Joiner {
    /// An error ends the attempts.
    async fn attempt(&mut self, client: &mut Client) -> Outcome<Result<Members, ServeError>> {
        let failure = match self.ask(client).await {
            Outcome::Ok(members) if members.cluster != self.cluster => {
                return Outcome::Ok(Err(self.refused(format!(
                    "its name is {:?}, not {:?}. Use --cluster {}",
                    members.cluster, self.cluster, members.cluster
                ))));
            }
            Outcome::Ok(members) => return Outcome::Ok(Ok(members)),
            Outcome::Refused(problem) => return Outcome::Ok(Err(self.error_of(*problem))),
            Outcome::Unknown(failure) | Outcome::Failed(failure) => failure,
        };
        let text = explain(&failure);
        if self.logged.insert(text.clone()) {
            tracing::warn!(
                server = self.server,
                failure = text,
                "cannot join the cluster yet"
            );
        }
        Outcome::Failed(failure)
    }

    /// Changes nothing in a cluster with another name.
    async fn ask(&self, client: &mut Client) -> Outcome<Members> {
        let members = match client.members(Route::Leader).await {
            Outcome::Ok(members) if members.cluster == self.cluster => members,
            other => return other,
        };
        let member = client.clone();
        let redirected = match client.join(&self.request).await {
            redirected @ Outcome::Failed(Failure::Redirect { .. }) => redirected,
            other => return other,
        };
        // A copy follows the redirect, so that `client` never adds an unusable address to its list.
        let mut following = member.clone().discovering_nodes();
        match following.join(&self.request).await {
            answered @ (Outcome::Ok(_)
            | Outcome::Refused(_)
            | Outcome::Failed(Failure::Unavailable(_))) => answered,
            _ => match find_leader(member, &members, &self.anonymous).await {
                Some(mut leader) => leader.join(&self.request).await,
                None => redirected,
            },
        }
    }

    fn error_of(&self, problem: Problem) -> ServeError {
        let advice = match problem.status {
            400 => "",
            401 | 403 => {
                ". Give this node the --admin-token-file and --data-token-file of the members"
            }
            _ => return self.refused(problem.detail),
        };
        ServeError::usage(format!(
            "cannot use --join {}: {}{advice}",
            self.server, problem.detail
        ))
    }

    fn refused(&self, what: String) -> ServeError {
        let server = self.server.clone();
        ServeError::Join { server, what }
    }
}

/// Adds advice in the terms of `quorate serve`.
fn explain(failure: &Failure) -> String {
    match failure {
        Failure::Redirect { location, .. } => format!(
            "this node cannot use the leader's address {location}. Name the --http addresses of all members in --join"
        ),
        _ if failure.needs_tls_advice() => {
            format!("{failure}. A private authority needs --http-ca")
        }
        _ if failure.problem() == Some(ProblemKind::NoLeader) => format!(
            "{failure}. If a majority has lost its data for good, run quorate members recover at a remaining node"
        ),
        other => other.to_string(),
    }
}
