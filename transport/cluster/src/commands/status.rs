//! `quorate status`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;

use super::limits::{self, Limit};
use super::{CommandError, Session, indented};
use crate::api::{Member, Status};
use crate::cli::StatusArgs;
use crate::client::{Client, Outcome, Route, normalize};
use crate::numbers::grouped;
use crate::terminal::{Table, print, visible};

/// How long each member has to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// What the node at an address says about itself.
struct Answer {
    status: Result<Status, String>,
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
    let members = members.await?;
    // Behind a proxy, only --server has the addresses of the nodes themselves.
    let told = members.members.iter().filter_map(address);
    let addresses: BTreeSet<_> = told.chain(args.connect.servers).collect();
    let asking: Vec<_> = addresses
        .into_iter()
        .filter_map(|address| {
            let client = session.client.only_for(&address)?;
            Some((address, tokio::spawn(ask(client))))
        })
        .collect();
    let mut answers = BTreeMap::new();
    for (address, answer) in asking {
        let answer = answer
            .await
            .expect("the task neither panics nor is aborted");
        let key = answer.status.as_ref().map(|status| status.id);
        answers.insert(key.map_err(|_| address), answer);
    }
    let members_asked = members.members.into_iter().map(|member| {
        let http = address(&member).unwrap_or_default();
        let answer = answers.remove(&Ok(member.id));
        let answer = answer.or_else(|| answers.remove(&Err(http)));
        let unknown = || Answer {
            status: Err(
                "it has not answered at a known address. Add its own address to --server"
                    .to_owned(),
            ),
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
    let leader = newest.and_then(|status| status.leader);
    print(if args.connect.json {
        as_json(&members.cluster, leader, &asked)
    } else {
        as_text(&members.cluster, leader, &asked)
    })?;
    Ok(ExitCode::from(u8::from(leader.is_none())))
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
    let (mut explanation, mut metrics) = (None, None);
    if status.is_ok() {
        // Nodes of earlier versions cannot explain.
        explanation = client.explain(0).await.ok();
        metrics = client.text("/metrics", 0).await.ok();
    }
    Answer {
        status,
        explanation: explanation.unwrap_or_default(),
        limits: limits::reached(&metrics.unwrap_or_default()),
    }
}

fn as_text(cluster: &str, leader: Option<u64>, asked: &[Asked]) -> String {
    let cluster = visible(cluster);
    let mut text = match leader {
        Some(leader) => format!("Node {leader} leads the cluster {cluster}.\n\n"),
        None => format!("The cluster {cluster} has no leader, so nothing can be written.\n\n"),
    };
    let mut rows = vec![["ID", "HTTP", "LOG", "COMMITTED", "APPLIED", "STATE"].map(str::to_owned)];
    rows.extend(asked.iter().map(row));
    text += &Table::new().lines(&rows);
    text.push('\n');
    for Asked { member, answer } in asked {
        if let Err(error) = &answer.status {
            text += &format!("n{}: {}\n", member.id, visible(error));
        }
    }
    let leads = |asked: &&Asked| Some(asked.member.id) == leader && asked.answer.status.is_ok();
    if let Some(Asked { answer, .. }) = asked.iter().find(leads) {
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

fn as_json(cluster: &str, leader: Option<u64>, asked: &[Asked]) -> String {
    let members: Vec<_> = asked
        .iter()
        .map(|asked| {
            json!({
                "member": asked.member,
                "status": asked.answer.status.as_ref().ok(),
                "error": asked.answer.status.as_ref().err(),
                "explanation": asked.answer.explanation,
                "limits_reached": asked.answer.limits,
            })
        })
        .collect();
    indented(&json!({ "cluster": cluster, "leader": leader, "members": members }))
}
