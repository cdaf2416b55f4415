//! The status of all groups, from the answers of their hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_raft_node::small::SmallMap;
use quorate_raft_node::{GroupId, NodeId, Term};
use serde::{Deserialize, Serialize};

use super::{AddressCheck, Admin, Ask, Expiring, MAX_RTT, PAUSE};
use crate::Error;
use crate::start::peers::join_all;

/// The hosts answer at slightly different times, so a leadership that moves can be in no answer.
/// They are then asked again after this time.
const SETTLES_WITHIN: Duration = Duration::from_secs(1);

/// The hosts of [`Groups`](crate::Groups) and all their groups. [`Admin::summary`] returns it.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Summary {
    /// Sorted by id.
    pub hosts: Vec<HostReport>,
    /// The groups of the hosts that have answered, sorted by id.
    pub groups: Vec<GroupReport>,
}

/// A host in a [`Summary`].
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct HostReport {
    /// The id of the host.
    pub id: NodeId,
    /// Where it was asked.
    pub address: String,
    /// How many copies of groups run on it. `None` if it has not answered.
    pub copies: Option<usize>,
    /// How many of those lead.
    pub leaders: usize,
    /// See [`Groups::drain`](crate::Groups::drain).
    pub is_drained: bool,
    /// Why it needs attention: it is silent or not ready, or its log has failed.
    pub finding: Option<String>,
    /// A warning for its certificate, and one for its CAs, from a week before they expire.
    #[serde(default)]
    pub certificate_findings: Vec<String>,
    /// A warning if the address that it advertises does not lead to it.
    #[serde(default)]
    pub address_finding: Option<String>,
}

/// A group in a [`Summary`].
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct GroupReport {
    /// The id of the group.
    pub id: GroupId,
    /// Its leader, which need not have answered.
    pub leader: Option<NodeId>,
    /// As in a [`Verdict`](crate::Verdict). It is 0 unless the leader has answered.
    pub failure_tolerance: usize,
    /// What an operator should look at, with advice. The wording can change.
    pub findings: Vec<String>,
}

impl Summary {
    /// The lowest tolerance of all groups, so this many more hosts may fail. `None` without groups.
    pub fn failure_tolerance(&self) -> Option<usize> {
        self.groups.iter().map(|it| it.failure_tolerance).min()
    }

    /// Whether a host or a group has a finding.
    pub fn needs_attention(&self) -> bool {
        (self.hosts.iter()).any(|it| it.finding.is_some() || it.address_finding.is_some())
            || (self.hosts.iter()).any(|it| !it.certificate_findings.is_empty())
            || self.groups.iter().any(|it| !it.findings.is_empty())
    }
}

/// The answer to [`Ask::HostStatus`].
#[derive(Deserialize, Serialize)]
pub(crate) struct HostStatus {
    id: NodeId,
    hosts: BTreeSet<(NodeId, String)>,
    /// Continues a sentence about the host.
    trouble: Option<String>,
    is_drained: bool,
    #[serde(default, skip_serializing_if = "Expiring::is_empty")]
    pub(crate) expiring: Expiring,
    /// The address that it advertises. A host of 0.1.4 does not tell it.
    #[serde(default)]
    pub(crate) address: Option<String>,
    /// The copies that share their findings, as thousands do when a host fails.
    copies: Vec<(Findings, Vec<(GroupId, Part)>)>,
}

type Findings = Vec<String>;

/// The part that a copy plays in its group.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) enum Part {
    /// With the failure tolerance.
    Leads(Term, usize),
    /// With the leader that it knows.
    Follows(Option<NodeId>),
    /// It has failed, or is lost.
    Ended,
}

impl HostStatus {
    pub(crate) fn new(
        id: NodeId,
        hosts: BTreeSet<(NodeId, String)>,
        trouble: Option<String>,
        is_drained: bool,
    ) -> Self {
        Self {
            id,
            hosts,
            trouble,
            is_drained,
            expiring: Expiring::default(),
            address: None,
            copies: Vec::new(),
        }
    }

    pub(crate) fn add_copies(&mut self, all: impl Iterator<Item = (GroupId, Part, Vec<String>)>) {
        let mut alike: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, part, findings) in all {
            alike.entry(findings).or_default().push((id, part));
        }
        self.copies.extend(alike);
    }

    fn copies(&self) -> impl Iterator<Item = (GroupId, Part, &[String])> {
        let alike = self.copies.iter();
        alike.flat_map(|(findings, all)| all.iter().map(|&(id, part)| (id, part, &findings[..])))
    }
}

/// By address.
type Answers = BTreeMap<String, Result<HostStatus, Error>>;

impl Admin {
    /// Asks the hosts of [`Groups`](crate::Groups) about all their groups. It also asks each host
    /// that they know. The call needs no majority, and wakes no idle group.
    ///
    /// It retries until one host has answered. A single [`Member`](crate::Member) refuses it.
    pub async fn summary(&self) -> Result<Summary, Error> {
        let mut admin = self.clone();
        admin.link.group = None;
        let listed = &self.settings.addresses;
        let (summary, is_in_doubt) = summarize(&admin.await_hosts().await?, listed);
        if !is_in_doubt {
            return Ok(summary);
        }
        self.link.env.sleep(SETTLES_WITHIN).await;
        Ok(summarize(&admin.await_hosts().await?, listed).0)
    }

    async fn await_hosts(&self) -> Result<Answers, Error> {
        let env = &self.link.env;
        let timeout = self.link.timeout;
        let deadline = env.now().saturating_add(timeout);
        loop {
            let answers = self.ask_hosts().await;
            if answers.values().any(Result::is_ok) {
                return Ok(answers);
            }
            let errors = || answers.values().filter_map(|it| it.as_ref().err());
            let why = Vec::from_iter(errors().map(reason)).join("; ");
            if errors().all(|it| matches!(it, Error::Refused(_))) {
                return Err(Error::Refused(why));
            }
            env.sleep(PAUSE).await;
            if env.now() >= deadline {
                return Err(Error::NotDone(format!("gave up after {timeout:?}: {why}")));
            }
        }
    }

    /// Asks each address once, beginning with the named ones.
    async fn ask_hosts(&self) -> Answers {
        let mut answers = Answers::new();
        let mut unasked = BTreeSet::from_iter(self.settings.addresses.iter().cloned());
        while !unasked.is_empty() {
            let calls = unasked.into_iter().map(|address| async move {
                self.link.await_address(&address).await;
                let answer = self.call(&address, None, Ask::HostStatus, MAX_RTT).await;
                (address, answer)
            });
            answers.extend(join_all(calls.collect()).await);
            let answered = BTreeSet::from_iter(answers.values().flatten().map(|it| it.id));
            let known = answers.values().flatten().flat_map(|it| &it.hosts);
            let missing = known.filter(|(id, _)| !answered.contains(id));
            let advertised = answers.values().flatten().flat_map(|it| &it.address);
            let all = missing.map(|(_, address)| address).chain(advertised);
            unasked = all
                .filter(|it| !answers.contains_key(*it))
                .cloned()
                .collect();
        }
        answers
    }
}

fn reason(error: &Error) -> String {
    match error {
        Error::NotDone(why) | Error::Unknown(why) | Error::Refused(why) => why.clone(),
        error => error.to_string(),
    }
}

/// Also returns whether a second look may find less: an address has failed, or a host has answered,
/// but not as the leader that others take it for.
fn summarize(answers: &Answers, listed: &[String]) -> (Summary, bool) {
    let answered = answers.iter();
    let answered = answered.filter_map(|(at, it)| it.as_ref().ok().map(|it| (it.id, (at, it))));
    let answered = SmallMap::from_iter(answered);
    let mut address_findings = check_addresses(answers, listed);
    let mut is_in_doubt = !address_findings.is_empty();
    let mut hosts = SmallMap::new();
    let mut copies: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
    for (&id, &(address, status)) in answered.iter() {
        hosts.insert(id, report_of(address, status, address_findings.remove(&id)));
        for &(other, ref address) in &status.hosts {
            let silent = || report_of_silent(other, address, answers.get(address));
            hosts.get_or_insert_with(other, silent);
        }
        for (group, part, findings) in status.copies() {
            copies.entry(group).or_default().push((id, part, findings));
        }
    }
    let groups = Vec::from_iter(copies.into_iter().map(|(id, copies)| {
        let (group, has_verdict) = judge(id, &copies);
        is_in_doubt |= !has_verdict && group.leader.is_none_or(|it| answered.contains_key(&it));
        group
    }));
    let hosts = hosts.into_values().collect();
    (Summary { hosts, groups }, is_in_doubt)
}

fn check_addresses(answers: &Answers, listed: &[String]) -> BTreeMap<NodeId, String> {
    let mut check = AddressCheck::new(listed);
    for (address, answer) in answers {
        let host = answer.as_ref().ok();
        check.note(address, host.map(|it| it.id));
        (check.advertised).extend(host.and_then(|it| Some((it.id, it.address.clone()?))));
    }
    check.findings("Raft", "QUORATE_ADVERTISE")
}

fn report_of(address: &str, status: &HostStatus, address_finding: Option<String>) -> HostReport {
    let count = |fits: fn(Part) -> bool| status.copies().filter(|(_, it, _)| fits(*it)).count();
    HostReport {
        id: status.id,
        address: address.to_owned(),
        copies: Some(count(|it| !matches!(it, Part::Ended))),
        leaders: count(|it| matches!(it, Part::Leads(..))),
        is_drained: status.is_drained,
        finding: (status.trouble.as_ref()).map(|it| format!("node {} {it}", status.id.0)),
        certificate_findings: status.expiring.findings(status.id).collect(),
        address_finding,
    }
}

fn report_of_silent(
    id: NodeId,
    address: &str,
    answer: Option<&Result<HostStatus, Error>>,
) -> HostReport {
    let why = match answer {
        Some(Err(error)) => reason(error),
        _ => "another host has its address".to_owned(),
    };
    HostReport {
        id,
        address: address.to_owned(),
        copies: None,
        leaders: 0,
        is_drained: false,
        finding: Some(format!(
            "node {} has not answered: {why}. A group that only it has is missing from this status",
            id.0
        )),
        certificate_findings: Vec::new(),
        address_finding: None,
    }
}

/// Also returns whether the leader has answered. Only it knows who may fail, and what advice is
/// safe. But it does not know why a copy is silent.
fn judge(id: GroupId, copies: &[(NodeId, Part, &[String])]) -> (GroupReport, bool) {
    let leaders = copies
        .iter()
        .filter_map(|&(host, part, findings)| match part {
            Part::Leads(term, tolerance) => Some((term, host, tolerance, findings)),
            _ => None,
        });
    let named = copies.iter().find_map(|(_, part, _)| match part {
        Part::Follows(leader) => *leader,
        _ => None,
    });
    let verdict = leaders.max();
    let (leader, failure_tolerance, mut findings) = match (verdict, named) {
        (Some((_, host, tolerance, findings)), _) => (Some(host), tolerance, findings.to_vec()),
        (None, Some(NodeId(host))) => {
            let finding = format!("only node {host} knows who may fail, and has not said so");
            (named, 0, vec![finding])
        }
        (None, None) => {
            let finding = "no leader is known. Check that most voters run";
            (None, 0, vec![finding.to_owned()])
        }
    };
    let ended = copies.iter().filter(|(_, it, _)| matches!(it, Part::Ended));
    findings.extend(ended.flat_map(|(_, _, findings)| findings.to_vec()));
    let report = GroupReport {
        id,
        leader,
        failure_tolerance,
        findings,
    };
    (report, verdict.is_some())
}
