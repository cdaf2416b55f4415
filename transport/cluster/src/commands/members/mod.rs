//! `quorate members`.

mod raft;
pub(crate) mod recover;
mod undo;

use std::io::ErrorKind;
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::api::{AddMember, Member, MemberRole, Members, Recovery, Transfer};
use crate::client::seam::{PAUSE, normalize};
use crate::client::{Client, Outcome, Route};
use crate::commands::args::{MembersArgs, MembersCommand};
use crate::commands::connect::{answer, connect};
use crate::commands::{CommandError, Embedded, indented, say};
use crate::terminal::{Table, print};

/// The time that the leader has for a change. Longer than the default `--request-timeout-ms` of a
/// node.
const CHANGE: Duration = Duration::from_secs(8);
/// How long the command waits for the end of an election.
const ELECTION: Duration = Duration::from_secs(5);
/// How long each member has to answer, and how long a majority must be silent before it counts as
/// lost.
const SILENCE: Duration = Duration::from_secs(2);

/// Runs the command, and prints the members after it.
pub(crate) async fn run(args: MembersArgs) -> ExitCode {
    // For a comparison, 1 means that the states differ.
    let is_comparison = matches!(args.command, Some(MembersCommand::Verify));
    let failure = if is_comparison { 3 } else { 1 };
    match ask_and_print(args).await {
        Ok(code) => code,
        // The change is done, also if nobody reads the output any more.
        Err(CommandError::Output(error)) if error.kind() == ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => {
            say("members", &error);
            ExitCode::from(if error.exit_code() == 2 { 2 } else { failure })
        }
    }
}

async fn ask_and_print(args: MembersArgs) -> Result<ExitCode, CommandError> {
    let deadline = Instant::now() + Duration::from_secs(args.timeout);
    let command = args.command.clone().unwrap_or(MembersCommand::List);
    let is_list = matches!(command, MembersCommand::List);
    if args.lost.is_some() && !matches!(command, MembersCommand::Recover { .. }) {
        return Err(CommandError::Input(
            "only `quorate members recover` takes --lost".to_owned(),
        ));
    }
    if let MembersCommand::UndoRecovery { directory } = &command {
        return undo::run(directory).map(|()| ExitCode::SUCCESS);
    }
    let embedded = Embedded::connect(&args.raft, args.timeout, &args.client).await?;
    if matches!(command, MembersCommand::Recover { accept_data_loss } if !accept_data_loss) {
        recover::print_plan(&args, embedded.as_ref()).await?;
        return Ok(ExitCode::SUCCESS);
    }
    if let (MembersCommand::Verify, Some(cluster)) = (&command, &embedded)
        && !raft::have_same_state(cluster).await?
    {
        return Ok(ExitCode::FAILURE);
    }
    let (mut members, silent) = if let Some(cluster) = &embedded {
        let members = raft::run(cluster, command, recover::named_as_lost(&args)).await?;
        let ask = async |address: &String| {
            let report = cluster.admin.status_of(address).await;
            // A member that refuses the question runs, so it must not count as lost.
            if matches!(report, Err(quorate_raft::Error::Refused(_))) {
                return Reply::CannotAsk;
            }
            let report = report.ok().filter(|it| it.cluster_id == members.cluster_id);
            report.map_or(Reply::Silent, |it| Reply::Members(cluster.view(&it)))
        };
        await_leader(ask, |it| &it.address, &args.raft.raft, &members, deadline).await
    } else {
        ask_service(&args, command, deadline).await?
    };
    // Only the plan of a recovery needs this.
    members.survivor = None;
    // A change has just been confirmed by a majority.
    let silent = if is_list { &silent[..] } else { &[] };
    print(if args.json {
        indented(&members)
    } else {
        table(&members, silent)
    })?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn servers(args: &MembersArgs) -> Result<Vec<String>, CommandError> {
    let servers = args.server.split(',').map(|server| {
        normalize(server).map_err(|what| {
            CommandError::Input(format!(
                "cannot use {server:?} in --server or QUORATE_SERVER: {what}"
            ))
        })
    });
    servers.collect()
}

async fn ask_service(
    args: &MembersArgs,
    command: MembersCommand,
    deadline: Instant,
) -> Result<(Members, Vec<u64>), CommandError> {
    let servers = servers(args)?;
    let client = connect(&servers, args.timeout, &args.client)?;
    let members = execute(args, command, &client, &servers).await?;
    let ask = async |address: &String| {
        let Some(mut client) = client.only_for(address) else {
            return Reply::CannotAsk;
        };
        client.timeout = SILENCE;
        let answer = client.members(Route::Only(0)).await.ok();
        let answer = answer.filter(|answer| answer.cluster == members.cluster);
        answer.map_or(Reply::Silent, Reply::Members)
    };
    Ok(await_leader(ask, |it| &it.http, &servers, &members, deadline).await)
}

/// Sends the command to the service, and returns the members in the answer.
pub(crate) async fn execute(
    args: &MembersArgs,
    command: MembersCommand,
    client: &Client,
    servers: &[String],
) -> Result<Members, CommandError> {
    let deadline = client.env.now() + Duration::from_secs(args.timeout);
    let mut asking = client.clone();
    match command {
        MembersCommand::Verify | MembersCommand::UpgradeEncoding => {
            let why = "this command is for a program on quorate-raft. Add --raft HOST:PORT";
            return Err(CommandError::Input(why.to_owned()));
        }
        MembersCommand::Recover { .. } if servers.len() > 1 => {
            return Err(CommandError::Input(format!(
                "only one node can recover the cluster, but --server names {}. Name the one with \
                 the newest data",
                servers.len()
            )));
        }
        _ => {}
    }
    // A change may take long, so it goes to a node that has just answered.
    let listed = answer(asking.members(Route::Leader).await)?;
    asking.timeout = CHANGE;
    asking.patience = Some(deadline.saturating_sub(client.env.now()));
    answer(match command {
        MembersCommand::Add { id, address, http } => {
            let mut request = AddMember::new(id, address);
            request.http = http;
            asking.add_member(&request).await
        }
        MembersCommand::Promote { id } => asking.promote_member(id, None).await,
        MembersCommand::Demote { id } => asking.demote_member(id).await,
        MembersCommand::Remove { id } => asking.remove_member(id).await,
        MembersCommand::Replace { old, new } => asking.promote_member(new, Some(old)).await,
        MembersCommand::Transfer { id } => {
            let from = listed.leader;
            asking.transfer(&Transfer { from, to: id }).await
        }
        MembersCommand::ClearDiverged { id } => {
            let mut member = client_of(id, client, servers, &listed).await?;
            member.clear_diverged(id).await
        }
        MembersCommand::Recover { .. } => recover::run(args, &mut asking, &listed).await?,
        _ => Outcome::Ok(listed),
    })
}

/// A client for one member. Behind a proxy, only `servers` have the member's own address.
async fn client_of(
    id: u64,
    client: &Client,
    servers: &[String],
    listed: &Members,
) -> Result<Client, CommandError> {
    let Some(member) = listed.members.iter().find(|member| member.id == id) else {
        return Err(CommandError::Refused(format!("node {id} is not a member")));
    };
    for address in member.http.iter().chain(servers) {
        if let Some(mut only) = client.only_for(address)
            && only.status(0).await.ok().is_some_and(|it| it.id == id)
        {
            return Ok(only);
        }
    }
    Err(CommandError::Refused(format!(
        "node {id} has not answered at a known address. Start it, or add its own address to \
         --server"
    )))
}

/// The result of asking one address for the members.
#[allow(clippy::large_enum_variant)] // why: there is only one reply for each address
enum Reply {
    Members(Members),
    /// No node of this cluster has answered.
    Silent,
    /// The address is missing or unusable, or the node refuses the question.
    CannotAsk,
}

impl Reply {
    const fn members(&self) -> Option<&Members> {
        match self {
            Self::Members(members) => Some(members),
            Self::Silent | Self::CannotAsk => None,
        }
    }
}

/// Returns the members as the leader knows them, with their progress. Waits for the end of an
/// election.
///
/// Without a leader, returns the `first` answer and the voters that do not answer.
async fn await_leader(
    ask: impl AsyncFn(&String) -> Reply,
    address: fn(&Member) -> &Option<String>,
    servers: &[String],
    first: &Members,
    deadline: Instant,
) -> (Members, Vec<u64>) {
    let start = Instant::now();
    let mut led = first.clone();
    while leader(&led).is_none() {
        let told = first.members.iter();
        let told = join_all(told.map(async |member| match address(member) {
            Some(address) => ask(address).await,
            None => Reply::CannotAsk,
        }));
        let (told, named) = tokio::join!(told, join_all(servers.iter().map(|it| ask(it))));
        let mut answers = told.iter().chain(&named).filter_map(Reply::members);
        if let Some(answer) = answers.find(|answer| is_led_and_current(answer, first)) {
            led = answer.clone();
            break;
        }
        // A voter that could not be asked may be running.
        let silent = first.members.iter().zip(&told);
        let silent =
            silent.filter(|(member, answer)| is_voter(member) && matches!(answer, Reply::Silent));
        let silent: Vec<_> = silent.map(|(member, _)| member.id).collect();
        let wait = if lacks_majority(first, &silent) {
            SILENCE
        } else {
            ELECTION
        };
        if Instant::now() >= deadline.min(start + wait) {
            return (first.clone(), silent);
        }
        sleep(PAUSE).await;
    }
    if let Some(leader) = leader(&led).filter(|leader| leader.progress.is_none())
        && let Some(address) = address(leader)
        && let Reply::Members(own) = ask(address).await
        && is_led_and_current(&own, first)
    {
        led = own;
    }
    led.recovery.clone_from(&first.recovery);
    (led, Vec::new())
}

/// `None` also if the leader has just removed itself.
fn leader(members: &Members) -> Option<&Member> {
    members
        .members
        .iter()
        .find(|member| Some(member.id) == members.leader)
}

/// A follower may not know the newest change yet.
fn is_led_and_current(answer: &Members, first: &Members) -> bool {
    let role = |member: &Member| (member.id, member.role);
    let has_same_members = answer
        .members
        .iter()
        .map(role)
        .eq(first.members.iter().map(role));
    leader(answer).is_some_and(|leader| leader.progress.is_some() || has_same_members)
}

fn is_voter(member: &Member) -> bool {
    member.role == MemberRole::Voter
}

fn lacks_majority(members: &Members, silent: &[u64]) -> bool {
    let voters = members.members.iter().filter(|member| is_voter(member));
    !silent.is_empty() && 2 * silent.len() >= voters.count()
}

/// `silent` are the voters that do not answer.
fn table(members: &Members, silent: &[u64]) -> String {
    let mut rows = vec![["ID", "ROLE", "ADDRESS", "HTTP", "STATE"].map(str::to_owned)];
    for member in &members.members {
        let role = match member.role {
            MemberRole::Voter => "voter",
            _ if member.read_replica => "read replica",
            _ => "learner",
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
    if let Some(recovery) = &members.recovery {
        table += &losses(recovery);
    }
    if leader(members).is_some() {
        return table;
    }
    let last = members.last_entry;
    table += &format!(
        "\nNo leader is known. The last entry of this node has term {} and index {}.\n",
        last.term, last.index
    );
    if lacks_majority(members, silent) {
        let silent: Vec<_> = silent.iter().map(u64::to_string).collect();
        table += &format!(
            "Too few voters answer; these do not: {}. Start them again. If they are lost for \
             good, run\n`quorate members recover` at one of the others. It shows a plan first.\n",
            silent.join(", ")
        );
    } else {
        table += "An election may be running. `quorate status` shows what the cluster waits for.\n";
    }
    table
}

fn losses(recovery: &Recovery) -> String {
    let lost = Vec::from_iter(recovery.lost.iter().map(u64::to_string));
    let mut text = match &*lost.join(", ") {
        "" => String::new(),
        lost => format!(
            "\nLost members: {lost}. Do not start them on their old data, which can cause a split \
             brain. Only that data can undo the recovery.\n"
        ),
    };
    for (id, last) in &recovery.dropped {
        text += &format!(
            "Node {id} had entries up to index {} of term {}, which were dropped. They may have \
             been acknowledged. If its log was damaged, keep the folder damaged-* beside it.\n",
            last.index, last.term
        );
    }
    text
}

fn state(member: &Member, leader: Option<u64>) -> String {
    match member.progress {
        Some(progress) if progress.diverged_at.is_some() => "has different data".to_owned(),
        _ if leader == Some(member.id) => "leads".to_owned(),
        None => "-".to_owned(),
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
        assert_eq!(table(&members, &[]), expected);
        members.leader = None;
        let said = table(&members, &[]);
        assert!(
            said.contains("has term 2 and index 9") && !said.contains("recover"),
            "{said}"
        );
        let said = table(&members, &[3]);
        assert!(said.contains("members recover"), "{said}");
    }
}
