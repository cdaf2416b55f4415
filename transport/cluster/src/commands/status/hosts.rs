//! `quorate status` on hosts of groups.

use std::collections::BTreeMap;
use std::process::ExitCode;

use quorate_raft::{GroupId, HostReport, Summary};
use serde_json::json;

use super::{AILING, visible_line};
use crate::commands::args::StatusArgs;
use crate::commands::{CommandError, indented, raft};
use crate::numbers::grouped;
use crate::terminal::{Table, print};

/// The text names this many groups for one finding, and this many findings. The JSON has all.
const MAX_NAMED_GROUPS: usize = 5;
const MAX_FINDINGS: usize = 20;

/// `None` unless the options name hosts, and no group.
pub(super) async fn find(args: &StatusArgs) -> Result<Option<Summary>, CommandError> {
    if args.raft.raft.is_empty() || args.raft.group.is_some() {
        return Ok(None);
    }
    let (admin, _) = raft::admin(&args.raft, args.connect.timeout, &args.connect.client)?;
    // Both retry while an address is silent, and only one of them can succeed.
    let mut failure = None;
    let status = async { admin.status().await.map_err(|it| failure = Some(it)) };
    tokio::select! {
        biased;
        Ok(_) = status => Ok(None),
        Ok(summary) = admin.summary() => Ok(Some(summary)),
        else => failure.map_or(Ok(None), |it| Err(CommandError::NoMember(it))),
    }
}

pub(super) fn show(summary: &Summary, is_json: bool) -> Result<ExitCode, CommandError> {
    print(if is_json {
        as_json(summary)
    } else {
        as_text(summary)
    })?;
    Ok(if count_leaderless(summary) > 0 {
        ExitCode::FAILURE
    } else if summary.needs_attention() {
        ExitCode::from(AILING)
    } else {
        ExitCode::SUCCESS
    })
}

fn count_leaderless(summary: &Summary) -> usize {
    let groups = summary.groups.iter();
    groups.filter(|it| it.leader.is_none()).count()
}

/// Each finding once, with the groups that have it. Those of the weakest groups come first.
fn findings(summary: &Summary) -> Vec<String> {
    let mut all: BTreeMap<&str, (usize, Vec<GroupId>)> = BTreeMap::new();
    for group in &summary.groups {
        let strength = group.leader.map_or(0, |_| 1 + group.failure_tolerance);
        for finding in &group.findings {
            let (lowest, ids) = all.entry(finding).or_insert((strength, Vec::new()));
            *lowest = strength.min(*lowest);
            ids.push(group.id);
        }
    }
    let mut all = Vec::from_iter(all);
    all.sort_by(|(_, one), (_, other)| one.cmp(other));
    let of_groups = all.into_iter().map(|(finding, (_, ids))| {
        let named = ids.iter().take(MAX_NAMED_GROUPS).map(|id| id.0.to_string());
        let named = Vec::from_iter(named).join(", ");
        match ids.len() {
            1 => format!("group {named}: {finding}"),
            ..=MAX_NAMED_GROUPS => format!("groups {named}: {finding}"),
            count => {
                let more = grouped((count - MAX_NAMED_GROUPS) as u64);
                format!("groups {named} and {more} more: {finding}")
            }
        }
    });
    let hosts = || summary.hosts.iter();
    let of_hosts = hosts().flat_map(|it| it.address_finding.iter().chain(&it.finding).cloned());
    let of_certificates = hosts().flat_map(|it| it.certificate_findings.clone());
    of_hosts.chain(of_groups).chain(of_certificates).collect()
}

fn as_text(summary: &Summary) -> String {
    let ailing = summary.groups.iter().filter(|it| !it.findings.is_empty());
    let counts = [
        summary.groups.len(),
        count_leaderless(summary),
        ailing.count(),
    ];
    let [all, leaderless, ailing] = counts.map(|it| grouped(it as u64));
    let mut text = match summary.failure_tolerance() {
        Some(tolerance) => format!(
            "Failure tolerance: {tolerance} (how many more hosts may fail)\nGroups: {all}, without \
             a leader: {leaderless}, needing attention: {ailing}\n\n"
        ),
        None => "The hosts that have answered have no groups.\n\n".to_owned(),
    };
    let mut rows = vec![["ID", "ADDRESS", "GROUPS", "LEADS", "STATE"].map(str::to_owned)];
    rows.extend(summary.hosts.iter().map(row));
    text += &Table::new().lines(&rows);
    let findings = findings(summary);
    if !findings.is_empty() {
        text.push('\n');
    }
    for finding in findings.iter().take(MAX_FINDINGS) {
        text += &visible_line(&format!("Warning: {finding}."));
    }
    if findings.len() > MAX_FINDINGS {
        text += "There are more warnings. --json lists all, and --group ID shows one group.\n";
    }
    text
}

fn row(host: &HostReport) -> [String; 5] {
    let count = |count: Option<usize>| count.map_or_else(|| "-".into(), |it| grouped(it as u64));
    let state = match (host.copies, &host.finding) {
        (None, _) => "does not answer",
        (_, Some(_)) => "not ready",
        _ if host.is_drained => "drained",
        _ => "ready",
    };
    [
        host.id.0.to_string(),
        host.address.clone(),
        count(host.copies),
        count(host.copies.map(|_| host.leaders)),
        state.to_owned(),
    ]
}

fn as_json(summary: &Summary) -> String {
    let ailing = summary.groups.iter().filter(|it| !it.findings.is_empty());
    indented(&json!({
        "verdict": {
            "failure_tolerance": summary.failure_tolerance(),
            "needs_attention": summary.needs_attention(),
            "findings": findings(summary),
        },
        "hosts": summary.hosts,
        "groups": summary.groups.len(),
        "groups_needing_attention": Vec::from_iter(ailing),
    }))
}
