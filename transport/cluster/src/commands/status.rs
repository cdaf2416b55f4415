//! `quorate status`.

mod addresses;
mod evidence;
mod hosts;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_raft::seam::start::{Card, Peers, Phase};
use quorate_raft::seam::{AddressCheck, Explained};
use quorate_raft::{Error, NodeId, Verdict};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::args::StatusArgs;
use super::connect::answer;
use super::{CommandError, Embedded, indented, limits};
use crate::api::{Member, MemberRole, Members, header as names};
use crate::client::seam::normalize;
use crate::client::{Client, Outcome, Route};
use crate::numbers::grouped;
use crate::serve::HttpPeers;
use crate::serve::verdict::{Limit, verdict_body};
use crate::terminal::{Table, print, visible};

/// The exit code if the cluster works, but needs attention.
const AILING: u8 = 4;
/// How long each member has to answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// The addresses at which other clusters answer, with their ids.
type Strangers = BTreeMap<String, String>;

/// What the node at an address says about itself.
struct Answer {
    status: Result<Facts, String>,
    /// Its own view of its cluster. Empty if it has not answered.
    view: Members,
    /// What it waits for. Empty if it has not answered.
    explanation: String,
    /// The facts in that text. `None` from a node of 0.1.4.
    explained: Option<Explained>,
    /// The limits that it has reached, or nearly.
    limits: Vec<Limit>,
    /// The id of a node that has no status, because it has no data.
    empty: Option<u64>,
}

/// The status of a node of the service, or of a program on `quorate-raft`.
struct Facts {
    id: u64,
    role: String,
    term: u64,
    /// The leader of `term`.
    leader: Option<u64>,
    /// The last, the committed and the applied index.
    positions: [u64; 3],
    /// A line with the size of the service's data, or with the versions of the program.
    summary: String,
    json: Value,
}

/// A member, and its own answer.
struct Asked {
    member: Member,
    answer: Answer,
}

/// The answers of all members.
pub(crate) struct Survey {
    members: Members,
    strangers: Strangers,
    asked: Vec<Asked>,
    /// Who has answered at which address.
    reached: AddressCheck,
    is_raft: bool,
}

pub(super) async fn run(args: StatusArgs) -> Result<ExitCode, CommandError> {
    if let Some(summary) = hosts::find(&args).await? {
        return hosts::show(&summary, args.connect.json);
    }
    let found = settled_survey(&args, sleep).await?;
    let verdict = found.verdict();
    print(if args.connect.json {
        as_json(&found, &verdict)
    } else {
        as_text(&found, &verdict)
    })?;
    Ok(if !found.evidence().is_led() {
        ExitCode::FAILURE
    } else if verdict.needs_attention() {
        ExitCode::from(AILING)
    } else {
        ExitCode::SUCCESS
    })
}

/// Asks a second time in doubt, because the leader notices a change only after an election timeout.
pub(crate) async fn settled_survey<F: Future>(
    args: &StatusArgs,
    sleep: impl FnOnce(Duration) -> F,
) -> Result<Survey, CommandError> {
    let found = survey(args).await?;
    if !found.is_in_doubt() {
        return Ok(found);
    }
    sleep(PATIENCE).await;
    survey(args).await
}

async fn survey(args: &StatusArgs) -> Result<Survey, CommandError> {
    let embedded =
        Embedded::connect(&args.raft, args.connect.timeout, &args.connect.client).await?;
    let is_raft = embedded.is_some();
    let address = |member: &Member| address_to_ask(member, is_raft);
    // Behind a proxy, only the option has the addresses of the nodes themselves.
    let addresses = |view: &Members, named: &[String]| {
        let told = view.members.iter().filter_map(address);
        BTreeSet::from_iter(told.chain(named.to_vec())).into_iter()
    };
    let (mut members, all, option) = if let Some(cluster) = &embedded {
        let all = addresses(&cluster.first, &args.raft.raft);
        let all = all.map(async |address| (ask_embedded(cluster, &address).await, address));
        (cluster.first.clone(), join_all(all).await, "--raft")
    } else {
        let mut client = args.connect.to_client()?;
        let members = answer(client.members(Route::Leader).await)?;
        let all = addresses(&members, &args.connect.servers).map(async |address| {
            let answer = match client.try_only_for(&address) {
                Ok(client) => ask(client.unpinned(), &address).await,
                Err(failure) => Answer::missing(failure),
            };
            (answer, address)
        });
        (members, join_all(all).await, "--server")
    };
    let mut answers = BTreeMap::new();
    let mut strangers = BTreeMap::new();
    let mut empty = BTreeMap::new();
    let listed = if is_raft {
        &args.raft.raft
    } else {
        &args.connect.servers
    };
    let mut reached = AddressCheck::new(listed);
    for (mut answer, address) in all {
        // The terms and the leader of another cluster say nothing about this one.
        if let Some(theirs) = &answer.view.cluster_id
            && members.cluster_id.get_or_insert_with(|| theirs.clone()) != theirs
        {
            strangers.insert(address.clone(), theirs.clone());
            answer.status = Err(format!("it belongs to the cluster {theirs}"));
            answer.explanation.clear();
        }
        let key = answer.status.as_ref().map(|status| status.id);
        reached.note(&address, key.ok().or(answer.empty).map(NodeId));
        match answer.empty {
            Some(id) => empty.insert(id, answer),
            None => answers.insert(key.map_err(|_| address), answer),
        };
    }
    let members_asked = members.members.iter().cloned().map(|member| {
        let address = address(&member).unwrap_or_default();
        let answer = answers.remove(&Ok(member.id));
        let answer = answer.or_else(|| empty.remove(&member.id));
        let answer = answer.or_else(|| answers.remove(&Err(address)));
        let why =
            format!("it has not answered at a known address. Add its own address to {option}");
        Asked {
            member,
            answer: answer.unwrap_or_else(|| Answer::missing(why)),
        }
    });
    let asked: Vec<_> = members_asked.collect();
    // The member with the highest term knows the newest leader.
    let newest = asked
        .iter()
        .filter_map(|asked| asked.answer.status.as_ref().ok());
    let newest = newest.map(|status| (status.term, status.leader)).max();
    members.leader = newest.and_then(|(_, leader)| leader);
    if let Some(Answer { view, .. }) = answer_of(members.leader, &asked) {
        members.paused_by = view.paused_by;
        members.open_seats.clone_from(&view.open_seats);
    }
    Ok(Survey {
        members,
        strangers,
        asked,
        reached,
        is_raft,
    })
}

/// The advertised address of the port that this command uses.
fn address_to_ask(member: &Member, is_raft: bool) -> Option<String> {
    if is_raft {
        member.address.clone()
    } else {
        normalize(member.http.as_ref()?).ok()
    }
}

fn answer_of(id: Option<u64>, asked: &[Asked]) -> Option<&Answer> {
    let asked = asked.iter().find(|asked| Some(asked.member.id) == id)?;
    asked.answer.status.is_ok().then_some(&asked.answer)
}

impl Answer {
    fn missing(why: impl ToString) -> Self {
        Self {
            status: Err(why.to_string()),
            view: Members::default(),
            explanation: String::new(),
            explained: None,
            limits: Vec::new(),
            empty: None,
        }
    }

    /// From a process that has told no status, and perhaps a card.
    fn unready(why: String, card: Option<Card>) -> Self {
        let card = card.filter(|it| matches!(it.phase, Phase::Empty { .. } | Phase::Undecided));
        Self {
            empty: card.and_then(|it| it.id).map(|id| id.0),
            ..Self::missing(why)
        }
    }
}

async fn ask(mut client: Client, address: &str) -> Answer {
    client.timeout = PATIENCE;
    // Both at once, so that a silent address costs one timeout.
    let peers = HttpPeers::new(client.clone(), ToString::to_string);
    let (status, card) = tokio::join!(client.status(0), peers.card(address));
    let status = match status {
        Outcome::Ok(status) => status,
        Outcome::Refused(problem) => return Answer::missing(problem.detail),
        Outcome::Unknown(failure) | Outcome::Failed(failure) => {
            return Answer::unready(failure.to_string(), card.ok());
        }
    };
    let [keys, counters, leases] = [status.keys, status.counters, status.leases].map(grouped);
    let view = client.members(Route::Only(0)).await.ok();
    let (headers, explanation) = client.text("/v1/explain", 0).await.ok().unwrap_or_default();
    let explained = headers.get(names::EXPLAINED);
    let explained = explained.and_then(|it| serde_json::from_slice(it.as_bytes()).ok());
    let (_, metrics) = client.text("/metrics", 0).await.ok().unwrap_or_default();
    let mut json = json!(status);
    // The command prints one verdict, for which it has asked all members.
    if let Some(fields) = json.as_object_mut() {
        fields.remove("verdict");
    }
    Answer {
        status: Ok(Facts {
            id: status.id,
            term: status.term,
            leader: status.leader,
            positions: [status.last, status.commit, status.applied],
            summary: format!("keys: {keys}, counters: {counters}, leases: {leases}\n"),
            json,
            role: status.role,
        }),
        view: view.unwrap_or_default(),
        explanation,
        explained,
        limits: limits::reached(&metrics),
        empty: None,
    }
}

async fn ask_embedded(cluster: &Embedded, address: &str) -> Answer {
    // Both at once, so that a silent address costs one timeout.
    let admin = &cluster.admin;
    let (report, card) = tokio::join!(admin.status_of(address), admin.card_of(address));
    let report = match report {
        Ok(report) => report,
        Err(Error::NotDone(why) | Error::Refused(why)) => return Answer::unready(why, card),
        Err(error) => return Answer::missing(error),
    };
    let mut summary = format!("{}: program version {}", report.id, report.program_version);
    summary.extend(report.hold_version.map(|held| format!(", held at {held}")));
    let state = report.state_version.zip(report.encoding);
    summary.extend(state.map(|it| format!(", state version {}, encoding {}", it.0, it.1)));
    Answer {
        view: cluster.view(&report),
        status: Ok(Facts {
            id: report.id.0,
            term: report.term.0,
            leader: report.leader.map(|id| id.0),
            positions: [report.last.index.0, report.commit.0, report.applied.0],
            summary: summary + "\n",
            json: json!(report),
            role: report.role,
        }),
        explanation: report.explanation,
        explained: report.explained,
        limits: Vec::new(),
        empty: None,
    }
}

fn as_text(survey: &Survey, verdict: &Verdict) -> String {
    let Survey {
        members,
        strangers,
        asked,
        is_raft,
        ..
    } = survey;
    let is_raft = *is_raft;
    let cluster = visible(&members.cluster);
    let ours = members.cluster_id.as_deref().unwrap_or_default();
    let tolerance = verdict.failure_tolerance.unwrap_or(0);
    let mut text = format!("Failure tolerance: {tolerance} (how many more voters may fail)\n");
    for (address, theirs) in strangers {
        text += &visible_line(&format!(
            "There are two clusters: {address} belongs to {theirs}. This is the status of {ours}; \
             --cluster-id chooses."
        ));
    }
    text += &match (members.leader, members.paused_by) {
        (_, Some(by)) => format!(
            "The cluster {cluster} is paused, because node {by} belongs to another cluster.\n\n"
        ),
        (Some(leader), _) => format!("Node {leader} leads the cluster {cluster}.\n\n"),
        (None, _) => format!("The cluster {cluster} has no leader, so nothing can be written.\n\n"),
    };
    let port = if is_raft { "ADDRESS" } else { "HTTP" };
    let mut rows = vec![["ID", port, "LOG", "COMMITTED", "APPLIED", "STATE"].map(str::to_owned)];
    rows.extend(asked.iter().map(|asked| row(asked, is_raft)));
    text += &Table::new().lines(&rows);
    text.push('\n');
    for Asked { member, answer } in asked {
        if let Err(error) = &answer.status {
            text += &format!("n{}: {}\n", member.id, visible(error));
        }
        if answer.status.is_ok() && answer.view.repaired {
            let id = member.id;
            text += &format!(
                "Node {id} has replaced damaged files since it was started. Check its disk.\n"
            );
        }
    }
    for finding in &verdict.findings {
        text += &visible_line(&format!("Warning: {finding}."));
    }
    if let Some(answer) = answer_of(members.leader, asked) {
        // The first line says who leads. The leader also knows what the others lack.
        text.extend(answer.explanation.lines().skip(1).map(visible_line));
    } else {
        let explanations = asked.iter().map(|asked| &asked.answer.explanation);
        text.extend(
            explanations
                .flat_map(|lines| lines.lines())
                .map(visible_line),
        );
    }
    for status in asked.iter().flat_map(|asked| &asked.answer.status) {
        if is_raft || members.leader == Some(status.id) {
            text += &status.summary;
        }
    }
    if let Some(id) = &members.cluster_id {
        text += &visible_line(&format!("cluster id: {id}"));
    }
    text + &limit_lines(survey)
}

/// The limits that the verdict omits. Names one of the cluster once, and one of a node with its id.
fn limit_lines(survey: &Survey) -> String {
    let mut named = BTreeSet::from_iter(survey.reached_limits().filter_map(Limit::cluster_option));
    let mut text = String::new();
    for Asked { member, answer } in &survey.asked {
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

fn row(Asked { member, answer }: &Asked, is_raft: bool) -> [String; 6] {
    let (positions, state) = match &answer.status {
        Ok(status) if member.read_replica => {
            (status.positions.map(|it| it.to_string()), "read replica")
        }
        Ok(status) if member.role == MemberRole::Learner => {
            (status.positions.map(|it| it.to_string()), "learner")
        }
        Ok(status) => (status.positions.map(|it| it.to_string()), &status.role[..]),
        Err(_) if answer.view.cluster_id.is_some() => {
            (["-"; 3].map(str::to_owned), "other cluster")
        }
        Err(_) if answer.empty.is_some() => (["-"; 3].map(str::to_owned), "empty"),
        Err(_) => (["-"; 3].map(str::to_owned), "does not answer"),
    };
    let [last, commit, applied] = positions;
    let Member { address, http, .. } = member;
    let address = if is_raft { address } else { http };
    [
        member.id.to_string(),
        address.clone().unwrap_or_else(|| "-".to_owned()),
        last,
        commit,
        applied,
        state.to_owned(),
    ]
}

fn as_json(survey: &Survey, verdict: &Verdict) -> String {
    let view = &survey.members;
    let members: Vec<_> = (survey.asked)
        .iter()
        .map(|asked| {
            json!({
                "member": asked.member,
                "status": asked.answer.status.as_ref().ok().map(|status| &status.json),
                "error": asked.answer.status.as_ref().err(),
                "empty": asked.answer.empty.is_some(),
                "stall": asked.answer.view.stall,
                "slow_disk": asked.answer.view.slow_disk,
                "healing": asked.answer.view.healing,
                "repaired": asked.answer.view.repaired,
                "diverged": asked.answer.view.diverged,
                "explanation": asked.answer.explanation,
                "limits_reached": asked.answer.limits,
            })
        })
        .collect();
    indented(&json!({
        "verdict": verdict_body(verdict),
        "cluster": view.cluster,
        "cluster_id": view.cluster_id,
        "leader": view.leader,
        "paused_by": view.paused_by,
        "open_seats": view.open_seats,
        "silent_voters": survey.silent_voters(),
        "other_clusters": survey.strangers,
        "members": members,
    }))
}
