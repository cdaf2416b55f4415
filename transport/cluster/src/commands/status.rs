//! `quorate status`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;

use super::limits::{self, Limit};
use super::{CommandError, Session, indented};
use crate::api::{Member, Members, Status};
use crate::cli::StatusArgs;
use crate::client::{Client, Outcome, Route, normalize};
use crate::numbers::grouped;
use crate::terminal::{Table, print, visible};

/// The exit code if the cluster works, but a member stalls or heals.
const AILING: u8 = 4;
/// How long each member has to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// The addresses at which other clusters answer, with their ids.
type Strangers = BTreeMap<String, String>;

/// What the node at an address says about itself.
struct Answer {
    status: Result<Status, String>,
    /// Its own view of its cluster. Empty if it has not answered.
    view: Members,
    /// What it waits for. Empty if it has not answered.
    explanation: String,
    /// The limits that it has reached, or nearly.
    limits: Vec<Limit>,
}

/// A member, and its own answer.
struct Asked {
    member: Member,
    answer: Answer,
}

pub(super) async fn run(args: StatusArgs) -> Result<ExitCode, CommandError> {
    let mut session = Session::new(&args.connect)?;
    let members = session.read(async |client| client.members(Route::Leader).await);
    let mut members = members.await?;
    // Behind a proxy, only --server has the addresses of the nodes themselves.
    let told = members.members.iter().filter_map(address);
    let addresses: BTreeSet<_> = told.chain(args.connect.servers).collect();
    let asking: Vec<_> = addresses
        .into_iter()
        .filter_map(|address| {
            let client = session.client.only_for(&address)?.unpinned();
            Some((address, tokio::spawn(ask(client))))
        })
        .collect();
    let mut answers = BTreeMap::new();
    let mut strangers = BTreeMap::new();
    for (address, answer) in asking {
        let mut answer = answer
            .await
            .expect("the task neither panics nor is aborted");
        // The terms and the leader of another cluster say nothing about this one.
        if let Some(theirs) = &answer.view.cluster_id
            && members.cluster_id.get_or_insert_with(|| theirs.clone()) != theirs
        {
            strangers.insert(address.clone(), theirs.clone());
            answer.status = Err(format!("it belongs to the cluster {theirs}"));
            answer.explanation.clear();
        }
        let key = answer.status.as_ref().map(|status| status.id);
        answers.insert(key.map_err(|_| address), answer);
    }
    let members_asked = members.members.iter().cloned().map(|member| {
        let http = address(&member).unwrap_or_default();
        let answer = answers.remove(&Ok(member.id));
        let answer = answer.or_else(|| answers.remove(&Err(http)));
        let unknown = || Answer {
            status: Err(
                "it has not answered at a known address. Add its own address to --server"
                    .to_owned(),
            ),
            view: Members::default(),
            explanation: String::new(),
            limits: Vec::new(),
        };
        Asked {
            member,
            answer: answer.unwrap_or_else(unknown),
        }
    });
    let asked: Vec<_> = members_asked.collect();
    // The member with the highest term knows the newest leader.
    let newest = asked
        .iter()
        .filter_map(|asked| asked.answer.status.as_ref().ok());
    let newest = newest.max_by_key(|status| (status.term, status.leader));
    members.leader = newest.and_then(|status| status.leader);
    if let Some(Answer { view, .. }) = answer_of(members.leader, &asked) {
        members.paused_by = view.paused_by;
        members.open_seats.clone_from(&view.open_seats);
    }
    print(if args.connect.json {
        as_json(&members, &strangers, &asked)
    } else {
        as_text(&members, &strangers, &asked)
    })?;
    let serves = members.leader.is_some() && members.paused_by.is_none();
    if serves && asked.iter().any(|it| it.answer.view.ailment().is_some()) {
        return Ok(ExitCode::from(AILING));
    }
    Ok(ExitCode::from(u8::from(!serves)))
}

fn answer_of(id: Option<u64>, asked: &[Asked]) -> Option<&Answer> {
    let asked = asked.iter().find(|asked| Some(asked.member.id) == id)?;
    asked.answer.status.is_ok().then_some(&asked.answer)
}

fn address(member: &Member) -> Option<String> {
    normalize(member.http.as_ref()?).ok()
}

async fn ask(mut client: Client) -> Answer {
    client.set_timeout(PATIENCE);
    let status = match client.status(0).await {
        Outcome::Ok(status) => Ok(status),
        Outcome::Refused(problem) => Err(problem.detail),
        Outcome::Unknown(failure) | Outcome::Failed(failure) => Err(failure.to_string()),
    };
    let (mut view, mut explanation, mut metrics) = (None, None, None);
    if status.is_ok() {
        view = client.members(Route::Only(0)).await.ok();
        // Nodes of earlier versions cannot explain.
        explanation = client.explain(0).await.ok();
        metrics = client.text("/metrics", 0).await.ok();
    }
    Answer {
        status,
        view: view.unwrap_or_default(),
        explanation: explanation.unwrap_or_default(),
        limits: limits::reached(&metrics.unwrap_or_default()),
    }
}

fn as_text(members: &Members, strangers: &Strangers, asked: &[Asked]) -> String {
    let cluster = visible(&members.cluster);
    let ours = members.cluster_id.as_deref().unwrap_or_default();
    let mut text = String::new();
    for (address, theirs) in strangers {
        text += &visible_line(&format!(
            "There are two clusters: {address} belongs to {theirs}. This is the status of {ours}; --cluster-id chooses."
        ));
    }
    text += &match (members.leader, members.paused_by) {
        (_, Some(by)) => format!(
            "The cluster {cluster} is paused, because its founder {by} runs in another cluster.\n\n"
        ),
        (Some(leader), _) => format!("Node {leader} leads the cluster {cluster}.\n\n"),
        (None, _) => format!("The cluster {cluster} has no leader, so nothing can be written.\n\n"),
    };
    let mut rows = vec![["ID", "HTTP", "LOG", "COMMITTED", "APPLIED", "STATE"].map(str::to_owned)];
    rows.extend(asked.iter().map(row));
    text += &Table::new().lines(&rows);
    text.push('\n');
    for Asked { member, answer } in asked {
        if let Err(error) = &answer.status {
            text += &format!("n{}: {}\n", member.id, visible(error));
        } else if let Some(ailment) = answer.view.ailment() {
            text += &visible_line(&format!("Warning: node {} {ailment}.", member.id));
        }
    }
    for id in &members.open_seats {
        text += &format!(
            "Warning: node {id} has never taken part, so it cannot stand in for a node that fails. Start it, or remove it.\n"
        );
    }
    if let Some(answer) = answer_of(members.leader, asked) {
        // The first line says who leads. The leader also knows what the others lack.
        text.extend(answer.explanation.lines().skip(1).map(visible_line));
        if let Ok(status) = &answer.status {
            let [keys, counters, leases] =
                [status.keys, status.counters, status.leases].map(grouped);
            text += &format!("keys: {keys}, counters: {counters}, leases: {leases}\n");
        }
    } else {
        let explanations = asked.iter().map(|asked| &asked.answer.explanation);
        text.extend(
            explanations
                .flat_map(|lines| lines.lines())
                .map(visible_line),
        );
    }
    if let Some(id) = &members.cluster_id {
        text += &visible_line(&format!("cluster id: {id}"));
    }
    text + &limit_lines(asked)
}

/// Names a limit of the cluster once, and a limit of a node with its id.
fn limit_lines(asked: &[Asked]) -> String {
    let mut named = BTreeSet::new();
    let mut text = String::new();
    for Asked { member, answer } in asked {
        for limit in &answer.limits {
            match limit.cluster_option() {
                Some(option) if named.insert(option) => text += &visible_line(&limit.to_string()),
                Some(_) => {}
                None => text += &visible_line(&format!("n{}: {limit}", member.id)),
            }
        }
    }
    text
}

fn visible_line(line: &str) -> String {
    visible(line).into_owned() + "\n"
}

fn row(Asked { member, answer }: &Asked) -> [String; 6] {
    let (positions, state) = match &answer.status {
        Ok(status) => {
            let positions = [status.last, status.commit, status.applied];
            (positions.map(|index| index.to_string()), &status.role[..])
        }
        Err(_) if answer.view.cluster_id.is_some() => {
            (["-"; 3].map(str::to_owned), "other cluster")
        }
        Err(_) => (["-"; 3].map(str::to_owned), "does not answer"),
    };
    let [last, commit, applied] = positions;
    let http = member.http.clone().unwrap_or_else(|| "-".to_owned());
    [
        member.id.to_string(),
        http,
        last,
        commit,
        applied,
        state.to_owned(),
    ]
}

fn as_json(view: &Members, strangers: &Strangers, asked: &[Asked]) -> String {
    let members: Vec<_> = asked
        .iter()
        .map(|asked| {
            json!({
                "member": asked.member,
                "status": asked.answer.status.as_ref().ok(),
                "error": asked.answer.status.as_ref().err(),
                "stall": asked.answer.view.stall,
                "healing": asked.answer.view.healing,
                "explanation": asked.answer.explanation,
                "limits_reached": asked.answer.limits,
            })
        })
        .collect();
    indented(&json!({
        "cluster": view.cluster,
        "cluster_id": view.cluster_id,
        "leader": view.leader,
        "paused_by": view.paused_by,
        "open_seats": view.open_seats,
        "other_clusters": strangers,
        "members": members,
    }))
}
