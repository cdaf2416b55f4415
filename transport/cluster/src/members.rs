//! `quorate members`: lists and changes the members of a running cluster.

use std::io::ErrorKind;
use std::process::ExitCode;
use std::time::Duration;

use crate::api::{AddMember, Member, MemberRole, Members};
use crate::cli::{MembersArgs, MembersCommand};
use crate::client::{Client, Outcome, Route};
use crate::terminal::{Table, print};

/// Longer than the default `--request-timeout-ms` of a node.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the command, and prints the members after it.
pub async fn run(args: MembersArgs) -> ExitCode {
    let servers: Vec<_> = args.server.split(',').collect();
    let mut client = Client::new(servers.clone(), TIMEOUT).discovering_nodes();
    let outcome = match args.command.unwrap_or(MembersCommand::List) {
        MembersCommand::List => list(&mut client).await,
        MembersCommand::Add { id, address, http } => {
            client.add_member(&AddMember { id, address, http }).await
        }
        MembersCommand::Promote { id } => client.promote_member(id, None).await,
        MembersCommand::Remove { id } => client.remove_member(id).await,
        MembersCommand::Replace { old, new } => client.promote_member(new, Some(old)).await,
        MembersCommand::Recover { .. } if servers.len() > 1 => {
            eprintln!(
                "quorate members: only one node can recover the cluster, but --server names {}. Name the one with the \
                 newest data",
                servers.len()
            );
            return ExitCode::from(2);
        }
        MembersCommand::Recover { accept_data_loss } => client.recover(0, accept_data_loss).await,
    };
    let error = match outcome {
        Outcome::Ok(members) => {
            let printed = print(if args.json {
                // Cannot fail: the members have only text and numbers.
                serde_json::to_string_pretty(&members).unwrap_or_default() + "\n"
            } else {
                table(&members)
            });
            match printed {
                // The change is done, also if nobody reads the output any more.
                Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                    format!("cannot write to standard output: {error}")
                }
                _ => return ExitCode::SUCCESS,
            }
        }
        Outcome::Refused(problem) => problem.detail,
        Outcome::Unknown(failure) | Outcome::Failed(failure) => failure.to_string(),
    };
    eprintln!("quorate members: {error}");
    ExitCode::FAILURE
}

/// Prefers the answer of the leader, which knows the progress of the members.
async fn list(client: &mut Client) -> Outcome<Members> {
    let asked = client.members(Route::Leader).await;
    let Outcome::Ok(members) = &asked else {
        return asked;
    };
    let leader = members
        .members
        .iter()
        .find(|m| Some(m.id) == members.leader);
    match leader {
        Some(Member {
            progress: None,
            http: Some(http),
            ..
        }) if !http.contains("://") => {
            let mut leader = Client::new([http], TIMEOUT);
            match leader.members(Route::Only(0)).await {
                Outcome::Ok(members) => Outcome::Ok(members),
                _ => asked,
            }
        }
        _ => asked,
    }
}

fn table(members: &Members) -> String {
    let mut rows = vec![["ID", "ROLE", "ADDRESS", "HTTP", "STATE"].map(str::to_owned)];
    for member in &members.members {
        let role = match member.role {
            MemberRole::Voter => "voter",
            MemberRole::Learner => "learner",
        };
        let or_unknown = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        rows.push([
            member.id.to_string(),
            role.to_owned(),
            or_unknown(&member.address),
            or_unknown(&member.http),
            state(member, members.leader),
        ]);
    }
    let mut table = Table::new().lines(&rows);
    if members.leader.is_none() {
        let last = members.last_entry;
        table.push_str(&format!(
            "\nNo leader is known. The last entry of this node has term {} and index {}. If a majority is lost for good, run\n\
             `quorate members recover` at the node with the highest term and, among these, the highest index.\n",
            last.term, last.index
        ));
    }
    table
}

fn state(member: &Member, leader: Option<u64>) -> String {
    match member.progress {
        _ if leader == Some(member.id) => "leads".to_owned(),
        None => "-".to_owned(),
        Some(progress) if progress.diverged_at.is_some() => "has different data".to_owned(),
        Some(progress) if !progress.active => "does not answer".to_owned(),
        Some(progress) if progress.behind == 0 => "has all entries".to_owned(),
        Some(progress) if progress.behind == 1 => "1 entry behind".to_owned(),
        Some(progress) => format!("{} entries behind", progress.behind),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_who_lags_and_what_to_do_without_a_leader() {
        let json = r#"{"cluster":"c","leader":1,"last_entry":{"term":2,"index":9},"members":[
            {"id":1,"role":"voter","address":"a:1","http":"a:2","progress":{"active":true,"behind":0}},
            {"id":12,"role":"learner","address":"b:1","http":null,"progress":{"active":true,"behind":3}},
            {"id":3,"role":"voter","address":null,"http":null,"progress":{"active":false,"behind":0}}]}"#;
        let mut members: Members = serde_json::from_str(json).unwrap();
        let expected = "\
ID  ROLE     ADDRESS  HTTP  STATE
1   voter    a:1      a:2   leads
12  learner  b:1      -     3 entries behind
3   voter    -        -     does not answer
";
        assert_eq!(table(&members), expected);
        members.leader = None;
        let said = table(&members);
        assert!(said.contains("has term 2 and index 9"), "{said}");
    }
}
