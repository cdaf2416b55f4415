//! `quorate members recover`: the plan, and the command's own check before a recovery.

use std::time::Duration;

use quorate_raft::seam::recovery::{PATIENCE, Survey};
use quorate_raft::{NodeId, RecoveryPlan};
use serde_json::json;

use crate::api::{MemberRole, Members, Recover};
use crate::client::{Client, Outcome, Route};
use crate::commands::args::MembersArgs;
use crate::commands::connect::{answer, connect};
use crate::commands::{CommandError, Embedded, indented, say};
use crate::serve::report::{answer_of, log_entry};
use crate::serve::survey::Surveyor;
use crate::terminal::{print, visible};

/// The least time that a node has for a recovery.
const RECOVERY: Duration = Duration::from_secs(90);

/// Who answers the command, and who answers the node that it has reached.
struct Surveys {
    /// The address of that node.
    address: String,
    of_command: Survey,
    /// `None` if the node does not answer, or refuses the token.
    of_node: Option<Survey>,
}

/// Prints the plan. Always fails, because no recovery has happened.
pub(super) async fn print_plan(
    args: &MembersArgs,
    embedded: Option<&Embedded>,
) -> Result<(), CommandError> {
    let lost = named_as_lost(args);
    let (plan, option) = if let Some(cluster) = embedded {
        let plan = cluster.admin.plan_recovery_without(lost.as_deref());
        (plan.await?, "--raft")
    } else {
        (plan_of_service(args, lost.as_deref()).await?, "--server")
    };
    let group = args.raft.group.map(|id| format!(" --group {id}"));
    // With a token, the address would otherwise mean HTTPS.
    let is_plain = |server: &String| server.starts_with("http://");
    let keeps_http = embedded.is_none() && super::servers(args)?.iter().any(is_plain);
    let command = command_for(&plan, option, keeps_http);
    let command = command.map(|it| it + &group.unwrap_or_default());
    let text = if args.json {
        let mut body = json!(plan);
        body["command"] = json!(command);
        indented(&body)
    } else if let Some((id, command)) = plan.recover_on.zip(command) {
        let command = visible(&command);
        let mut step = format!("To recover on {id}, run this with your other options");
        if plan.address.is_none() && embedded.is_some() {
            step += &format!(", and with the admin port of {id} as ADDRESS");
        }
        format!("{plan}\n{step}:\n  {command}\n")
    } else {
        plan.to_string()
    };
    // A script must not take the plan for a recovery, also if nobody reads it.
    let _ = print(text);
    let why = "this is only the plan, and nothing was changed. A recovery needs --accept-data-loss";
    Err(CommandError::Input(why.to_owned()))
}

/// Lets the only node of `client` recover, unless a member that answers the command forbids it.
pub(super) async fn run(
    args: &MembersArgs,
    client: &mut Client,
    before: &Members,
) -> Result<Outcome<Members>, CommandError> {
    let mut surveys = surveys(args, client).await?;
    let lost = named_as_lost(args);
    let lost = surveys
        .of_command
        .lost_to_send(surveys.of_node, lost.as_deref());
    let lost = lost.map_err(|why| CommandError::Refused(format!("{why}. Nothing was changed")))?;
    let mut request = Recover::new(true);
    request.lost = lost.map(|lost| lost.iter().map(|id| id.0).collect());
    client.timeout = RECOVERY.max(Duration::from_secs(args.timeout));
    let mut outcome = client.recover(0, &request).await;
    if let Outcome::Ok(after) = &mut outcome {
        add_losses(&surveys.of_command, after);
        note_new_voter(before, after);
    }
    Ok(outcome)
}

/// Adds the nodes that only the command has reached to the result.
fn add_losses(survey: &Survey, after: &mut Members) {
    let Some(recovery) = &mut after.recovery else {
        return;
    };
    let members = Vec::from_iter(after.members.iter().map(|it| NodeId(it.id)));
    for (NodeId(id), last) in survey.given_up(&members) {
        if !recovery.lost.contains(&id) {
            recovery.lost.push(id);
        }
        if let Some(last) = last {
            recovery
                .dropped
                .entry(id)
                .or_insert_with(|| log_entry(last));
        }
    }
}

/// A read replica that has recovered the cluster is a voter.
pub(super) fn note_new_voter(before: &Members, after: &Members) {
    let voters = after
        .members
        .iter()
        .filter(|it| it.role == MemberRole::Voter);
    for id in voters.map(|it| it.id) {
        if before
            .members
            .iter()
            .any(|it| it.id == id && it.read_replica)
        {
            let step = format!("When other voters have joined: quorate members demote {id}");
            say(
                "members",
                format!("the read replica {id} has become a voter. {step}"),
            );
        }
    }
}

pub(super) fn named_as_lost(args: &MembersArgs) -> Option<Vec<NodeId>> {
    Some(args.lost.as_ref()?.iter().copied().map(NodeId).collect())
}

pub(crate) async fn plan_of_service(
    args: &MembersArgs,
    lost: Option<&[NodeId]>,
) -> Result<RecoveryPlan, CommandError> {
    let mut client = connect(&super::servers(args)?, args.timeout, &args.client)?;
    let surveys = surveys(args, &mut client).await?;
    Ok(surveys
        .of_command
        .plan_with(surveys.of_node, surveys.address, lost))
}

async fn surveys(args: &MembersArgs, client: &mut Client) -> Result<Surveys, CommandError> {
    let first = client.read_with_sender("/v1/members", Route::Leader).await;
    let (address, id, members): (_, _, Members) = answer(first)?;
    let servers = super::servers(args)?;
    let surveyor = Surveyor {
        // Both must know the name behind each resolved address, for its certificate.
        anonymous: client.clone().without_token().unpinned(),
        with_token: client.clone(),
    };
    let name = members.cluster.clone();
    let of_command = surveyor.survey(&name, answer_of(id, members), &servers);
    let of_node = async {
        let mut client = client.only_for(&address)?;
        client.timeout = 8 * PATIENCE;
        let read = client.read_with_sender("/v1/recover", Route::Only(0));
        read.await.ok().map(|(_, _, survey)| survey)
    };
    let (of_command, of_node) = tokio::join!(of_command, of_node);
    Ok(Surveys {
        address,
        of_command,
        of_node,
    })
}

/// For the simulated operator, who has no token.
#[cfg(test)]
pub(crate) fn next_command(plan: &RecoveryPlan, option: &str) -> Option<String> {
    command_for(plan, option, false)
}

/// `None` if the recovery would be refused. `keeps_http` writes `http://` before an address for
/// plain HTTP.
fn command_for(plan: &RecoveryPlan, option: &str, keeps_http: bool) -> Option<String> {
    plan.recover_on?;
    let address = plan.address.as_deref().unwrap_or("ADDRESS");
    let address = address.trim_start_matches("http://");
    let lacks_scheme = keeps_http && !address.contains("://");
    let scheme = if lacks_scheme { "http://" } else { "" };
    let mut command = format!("quorate members recover {option} {scheme}{address}");
    if !plan.lost.is_empty() {
        let lost = Vec::from_iter(plan.lost.iter().map(|id| id.0.to_string()));
        command += &format!(" --lost {}", lost.join(","));
    }
    Some(command + " --accept-data-loss")
}
