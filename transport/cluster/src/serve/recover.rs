//! `/v1/recover`: going on after a majority is lost for good.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use quorate_clocks::{Instant, NodeId};
use quorate_raft::seam::recovery::{self, Failed, Survey};
use quorate_raft_node::{RecoverError, RecoverFailed};
use quorate_transport::OLD_RELEASE_ADVICE;

use super::access::Needs;
use super::answer::{Answered, json};
use super::app::App;
use super::members::{conflict, members};
use super::survey::Surveyor;
use super::{Failure, request};
use crate::api::{ProblemKind, Recover};
use crate::serve::report::{answer_of, recovery_of};
use crate::service::{Command, Operation};

/// How long the survivors may take to answer and to vote, in election timeouts.
const TIMEOUT_IN_ELECTIONS: u32 = 10;

/// Who answers this node. The command makes its plan from that, and from its own survey.
pub(super) async fn list_answers(State(app): State<Arc<App>>) -> Answered {
    Ok(json(&survey(&app).await?))
}

async fn survey(app: &App) -> Result<Survey, Failure> {
    let node = app.fresh_status().await?;
    let own = answer_of(app.id.0, members(app, &node));
    let mut with_token = app.client.clone();
    if let Some(file) = app.credentials.tokens.required(Needs::Data) {
        with_token = with_token.with_bearer(file.token());
    }
    // A client that knows an address with HTTPS sends its token to no address without it.
    if let Some(url) = app.addresses.url(&node.raft.membership, app.id) {
        with_token.turn_to(url);
    }
    let surveyor = Surveyor {
        anonymous: app.client.clone(),
        with_token,
    };
    let further = &app.hints.joined_through;
    Ok(surveyor.survey(&app.cluster, own, further).await)
}

pub(super) async fn recover(State(app): State<Arc<App>>, body: Body) -> Answered {
    let Recover {
        accept_data_loss,
        lost,
        ..
    } = request::json(&app, body).await?;
    if !accept_data_loss {
        return Err(Failure::malformed(
            "writes that only the lost members had are lost. To accept that, set accept_data_loss \
             to true",
        ));
    }
    let lost = lost.map(|lost| lost.into_iter().map(NodeId).collect());
    let survey = survey(&app).await?;
    // The lost members may have granted leases. Like a restore, continue at the wall clock time in
    // microseconds.
    let next = app.env.wall().as_nanos() / 1_000;
    let newest = app.read_local(|service, _| service.last_token());
    recovery::check_clock(newest.await?, next).map_err(|why| failure(Failed::Guard(why)))?;
    let raise = Command {
        stamp: Instant::ORIGIN,
        idempotency_key: None,
        operation: Operation::RaiseTokens { next },
    };
    let limit = app.election_timeout * TIMEOUT_IN_ELECTIONS + app.request_timeout;
    let attempt = |lost| {
        let recovered = app.node.recover_with(lost, Some(raise.encode()));
        let recovered = app.env.timeout(limit, recovered);
        async { recovered.await.unwrap_or(Err(RecoverFailed::Unknown)) }
    };
    let recovered = recovery::run(&survey, lost, attempt).await;
    let mut recovered = recovered.map_err(failure)?;
    let node = app.fresh_status().await?;
    survey.complete(&mut recovered, node.raft.membership.members());
    let mut members = members(&app, &node);
    members.recovery = Some(recovery_of(&recovered));
    Ok(json(&members))
}

fn failure(failed: Failed) -> Failure {
    match failed {
        Failed::Guard(refusal) => conflict(format!("{refusal}. Nothing was changed")),
        Failed::Node(RecoverFailed::Refused(error)) => {
            conflict(format!("{}. Nothing was changed", advice(&error)))
        }
        Failed::Node(RecoverFailed::Stopped) => Failure::stopped(),
        Failed::Node(_) => Failure::new(
            ProblemKind::UnknownOutcome,
            "this node cannot tell whether the recovery completes. If quorate members shows no \
             leader, retry",
        ),
    }
}

fn advice(error: &RecoverError) -> String {
    const REMOVE: &str = "Remove lost members one by one: quorate members remove ID";
    match error {
        RecoverError::HasLeader { leader } => format!(
            "node {} leads, so a majority still works. {REMOVE}",
            leader.0
        ),
        RecoverError::HasQuorum => {
            format!("a majority answers, and is electing a leader. {REMOVE}")
        }
        RecoverError::OthersAreSilent { silent } => {
            let silent = Vec::from_iter(silent.iter().map(|id| id.0.to_string()));
            let silent = if silent.is_empty() {
                "none".to_owned()
            } else {
                silent.join(", ")
            };
            format!(
                "the members that do not answer are: {silent}. Start those that are not lost, and \
                 name exactly the others with --lost"
            )
        }
        RecoverError::Behind { newer } => format!(
            "node {0} has newer writes than this node, which would be lost. Run the command with \
             --server set to node {0}",
            newer.0
        ),
        RecoverError::CanNotLead => "this node has not caught up since it joined, or no longer \
                                     belongs to the cluster. Run the command at another node, or \
                                     restore a backup"
            .to_owned(),
        RecoverError::OldVersion { member } => {
            format!("node {} is not lost: {OLD_RELEASE_ADVICE}", member.0)
        }
        other => other.to_string(),
    }
}
