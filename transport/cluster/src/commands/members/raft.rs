//! `quorate members --raft`.

use quorate_raft::NodeId;

use crate::api::Members;
use crate::commands::args::MembersCommand;
use crate::commands::{CommandError, Embedded, say};
use crate::serve::report::recovery_of;

/// Runs the command, and returns the members after it.
pub(super) async fn run(
    cluster: &Embedded,
    command: MembersCommand,
    lost: Option<Vec<NodeId>>,
) -> Result<Members, CommandError> {
    let admin = &cluster.admin;
    let mut recovery = None;
    let promote = async |id, old| -> Result<(), CommandError> {
        let member = cluster.first.members.iter().find(|member| member.id == id);
        let address = member.and_then(|member| member.address.as_deref());
        let why = format!("node {id} is not a member. Start it with QUORATE_JOIN first");
        let address = address.ok_or(CommandError::Refused(why))?;
        Ok(admin.change(Some((NodeId(id), address)), old).await?)
    };
    match command {
        MembersCommand::Verify | MembersCommand::UndoRecovery { .. } => {}
        MembersCommand::List => return Ok(cluster.first.clone()),
        MembersCommand::Add { http: Some(_), .. } => {
            return Err(CommandError::Input("--raft takes no --http".to_owned()));
        }
        MembersCommand::Add { id, address, .. } => {
            admin.change(Some((NodeId(id), &address)), None).await?
        }
        MembersCommand::Promote { id } => promote(id, None).await?,
        MembersCommand::Replace { old, new } => promote(new, Some(NodeId(old))).await?,
        MembersCommand::Remove { id } => admin.change(None, Some(NodeId(id))).await?,
        MembersCommand::Demote { id } => admin.demote(NodeId(id)).await?,
        MembersCommand::Transfer { id } => _ = admin.transfer(id.map(NodeId)).await?,
        MembersCommand::UpgradeEncoding => admin.upgrade_encoding().await?,
        MembersCommand::ClearDiverged { id } => admin.clear_diverged(NodeId(id)).await?,
        MembersCommand::Recover { .. } => {
            recovery = Some(recovery_of(&admin.recover(lost.as_deref()).await?));
        }
    }
    // The change is done, also if it has removed the only member that can be reached from here.
    let report = admin.status().await;
    let report = report.inspect_err(|_| say("members", "done, but this list is from before"));
    let mut members = report.map_or_else(|_| cluster.first.clone(), |it| cluster.view(&it));
    if recovery.is_some() {
        super::recover::note_new_voter(&cluster.first, &members);
    }
    members.recovery = recovery;
    Ok(members)
}

/// Compares the states, and says the result.
pub(super) async fn have_same_state(cluster: &Embedded) -> Result<bool, CommandError> {
    let differing = cluster.admin.verify().await?;
    if differing.is_empty() {
        say(
            "members",
            "all members have the same state (silent read replicas are skipped)",
        );
    } else {
        let names = Vec::from_iter(differing.iter().map(NodeId::to_string)).join(", ");
        let advice = "Correct the program, and then replace them. If `quorate status` reports a \
                      tie, first find out whose state is right";
        say(
            "members",
            format!("these members have a different state: {names}. {advice}"),
        );
    }
    Ok(differing.is_empty())
}
