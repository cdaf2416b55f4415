//! Translates the answers of the members into the evidence for a verdict.

use quorate_raft::seam::HealthReport;
use quorate_raft::{Membership, NodeId, Verdict};
use quorate_raft_node::health::{Condition, Conditions, Evidence};
use quorate_transport::phrases::{
    IGNORE_EACH_OTHER, NEEDS_SNAPSHOT, RECEIVES_SNAPSHOT, RECOVERED_WITHOUT, REFUSES_SNAPSHOT,
};

use super::{Answer, Survey, answer_of};
use crate::api::{Member, MemberRole};
use crate::serve::verdict::Limit;

impl Survey {
    pub(crate) fn verdict(&self) -> Verdict {
        let evidence = self.evidence();
        let mut verdict = evidence.judge();
        if let Some(max) = self.leader().and_then(|it| it.health().max_tolerance) {
            verdict.failure_tolerance = verdict.failure_tolerance.min(Some(max));
        }
        // A voter that answers this command may still be cut off from the others.
        if let Some(id) = self.members.leader.filter(|_| evidence.is_from_follower) {
            verdict.failure_tolerance = Some(0);
            let role = answer_of(Some(id), &self.asked).map_or("", |_| " as the leader");
            verdict.findings.push(format!(
                "only node {id} knows who may fail, and has not answered{role}"
            ));
        }
        verdict
    }

    pub(crate) fn evidence(&self) -> Evidence {
        let mut evidence = Evidence::default();
        evidence.membership =
            Membership::of_voters(self.voters().map(|it| NodeId(it.id))).unwrap_or_default();
        evidence.leader = self.members.leader.map(NodeId);
        let of_leader = self.leader().map(Answer::health).unwrap_or_default();
        evidence.is_from_follower = evidence.leader.is_some() && self.leader().is_none();
        evidence.has_shrunk = of_leader.has_shrunk;
        evidence.broken_links.extend(of_leader.broken_links);
        evidence.running.extend(of_leader.running);
        for member in self.seats() {
            let id = NodeId(member.id);
            evidence.add(id, self.conditions_of(member));
            if let Some(own) = answer_of(Some(member.id), &self.asked) {
                evidence.running.insert(id);
                evidence.needed_bytes.extend(own.health().needed_bytes);
                evidence.add(id, own.own_conditions());
                // A follower may not have heard of its promotion yet.
                let told = own.conditions_of(id).iter();
                evidence.add(id, told.filter(|it| *it != Condition::LacksVote).collect());
            }
            if let Some(leader) = self.leader() {
                evidence.add(id, leader.conditions_of(id));
            }
        }
        let strangers = self.strangers.keys().map(|address| {
            format!("the node at {address} belongs to another cluster. Stop the wrong one")
        });
        let limits = self.reached_limits().map(Limit::to_string);
        let closed = self.closed_ports().into_iter().map(|id| {
            format!(
                "node {id} answers the leader, but not this command, so clients may not reach it \
                 when it leads. Check its address for clients, its certificate and its firewall"
            )
        });
        let troubles = strangers.chain(limits).chain(self.address_findings());
        evidence.troubles = troubles.chain(closed).collect();
        let empty = self.asked.iter().filter_map(|it| it.answer.empty);
        evidence.empty.extend(empty.map(NodeId));
        for member in self.seats() {
            if let Some(own) = answer_of(Some(member.id), &self.asked) {
                let findings = own.health().expiring.findings(NodeId(member.id));
                evidence.troubles.extend(findings);
            }
        }
        evidence
    }

    pub(super) fn reached_limits(&self) -> impl Iterator<Item = &Limit> {
        let limits = self.leader().into_iter().flat_map(|it| &it.limits);
        limits.filter(|it| it.needs_attention())
    }

    pub(super) fn silent_voters(&self) -> Vec<u64> {
        self.voters()
            .filter(|it| self.is_silent(it))
            .map(|it| it.id)
            .collect()
    }

    /// Whether this command and the leader disagree about a voter, or a voter may just have
    /// restarted or moved.
    pub(super) fn is_in_doubt(&self) -> bool {
        let is_disputed = |it| self.is_heard_by_leader(it) != Some(self.has_answered(it));
        let evidence = self.evidence();
        let may_pass = |it| evidence.members_with(it).next().is_some();
        self.members.leader.is_some()
            && (self.voters().any(is_disputed)
                || may_pass(Condition::Behind)
                || may_pass(Condition::CutOff)
                || !self.address_findings().is_empty())
    }

    /// The answer of the leader, if it still leads. Its followers also name it after its restart.
    fn leader(&self) -> Option<&Answer> {
        let named = self.members.leader;
        answer_of(named, &self.asked).filter(|it| it.view.leader == named)
    }

    /// The leader's list of members, because the first answer may have had an old one.
    pub(super) fn seats(&self) -> &[Member] {
        &self.leader().map_or(&self.members, |it| &it.view).members
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.seats()
            .iter()
            .filter(|it| it.role == MemberRole::Voter)
    }

    pub(super) fn has_answered(&self, member: &Member) -> bool {
        answer_of(Some(member.id), &self.asked).is_some()
    }

    /// `None` if the leader has not answered.
    pub(super) fn is_heard_by_leader(&self, member: &Member) -> Option<bool> {
        self.leader().and(member.progress).map(|it| it.active)
    }

    /// The leader decides, because this command may have no way to a member that works.
    fn is_silent(&self, member: &Member) -> bool {
        !self
            .is_heard_by_leader(member)
            .unwrap_or_else(|| self.has_answered(member))
    }

    /// What the list of members shows.
    fn conditions_of(&self, member: &Member) -> Conditions {
        let view = &self.members;
        let is_paused = view.leader == Some(member.id) && view.paused_by.is_some();
        let lacks_vote = member.role == MemberRole::Learner && !member.read_replica;
        let differs = member.progress.is_some_and(|it| it.diverged_at.is_some());
        Conditions::default()
            .with(Condition::Paused, is_paused)
            .with(Condition::Silent, self.is_silent(member))
            .with(Condition::LacksVote, lacks_vote)
            .with(Condition::Differs, differs)
            .with(Condition::OpenSeat, view.open_seats.contains(&member.id))
    }
}

impl Answer {
    fn health(&self) -> HealthReport {
        let health = self.view.health.clone().unwrap_or_default();
        serde_json::from_value(health).unwrap_or_default()
    }

    fn own_conditions(&self) -> Conditions {
        let stall = self.view.stall.as_deref().map(|part| match part {
            "disk" => Condition::DiskStalls,
            _ => Condition::StateMachineStalls,
        });
        Conditions::from_iter(stall)
            .with(Condition::SlowDisk, self.view.slow_disk)
            .with(Condition::Repairing, self.view.healing)
            .with(Condition::Diverged, self.view.diverged)
            .with(Condition::SeesOtherCluster, self.sees_other_cluster())
    }

    fn conditions_of(&self, id: NodeId) -> Conditions {
        let told = self
            .health()
            .conditions
            .into_iter()
            .find(|(of, _)| *of == id);
        let bits = told.map_or(0, |(_, bits)| bits);
        Conditions(bits).with(Condition::NeedsSnapshot, self.lacks_snapshot(id))
    }

    fn sees_other_cluster(&self) -> bool {
        if let Some(explained) = &self.explained {
            return explained.sees_other_cluster;
        }
        let phrases = [IGNORE_EACH_OTHER, RECOVERED_WITHOUT];
        phrases.iter().any(|it| self.explanation.contains(it))
    }

    fn lacks_snapshot(&self, id: NodeId) -> bool {
        if let Some(explained) = &self.explained {
            return explained.lack_snapshot.contains(&id);
        }
        let subject = format!("{id} ");
        let phrases = [NEEDS_SNAPSHOT, RECEIVES_SNAPSHOT, REFUSES_SNAPSHOT];
        let mut lines = self.explanation.lines();
        lines.any(|line| line.starts_with(&subject) && phrases.iter().any(|it| line.contains(it)))
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::seam::{AddressCheck, Expiring};
    use serde_json::{Value, json};

    use super::super::{Asked, Facts, Strangers};
    use super::{Answer, Evidence, HealthReport, MemberRole, NodeId, Survey};

    /// The answer of a node that knows node 1 as the leader. That one does not hear node 3.
    fn asked(id: u64, own: &Evidence) -> Asked {
        let progress = |of| (id == 1).then(|| json!({ "active": of != 3, "behind": 0 }));
        let member = |of| json!({ "id": of, "role": "voter", "progress": progress(of) });
        let mut answer = Answer::missing("");
        answer.view = serde_json::from_value(json!({
            "cluster": "test", "leader": 1, "members": ([1, 2, 3].map(member)),
            "last_entry": { "term": 1, "index": 1 },
            "health": HealthReport::of(own, Expiring::default()),
        }))
        .unwrap();
        answer.status = Ok(Facts {
            id,
            role: String::new(),
            term: 1,
            leader: Some(1),
            positions: [1; 3],
            summary: String::new(),
            json: Value::Null,
        });
        let member = answer.view.members[id as usize - 1].clone();
        Asked { member, answer }
    }

    fn findings(asked: Vec<Asked>) -> Vec<String> {
        let survey = Survey {
            members: asked[0].answer.view.clone(),
            strangers: Strangers::new(),
            asked,
            reached: AddressCheck::default(),
            is_raft: false,
        };
        survey.verdict().findings
    }

    fn first_finding(asked: Vec<Asked>) -> String {
        findings(asked).remove(0)
    }

    /// Whether the findings have node 1 beside another cluster, and node 2 without its snapshot.
    fn decisions(explanation: &str, explained: Value) -> [bool; 2] {
        let mut leader = asked(1, &Evidence::default());
        leader.answer.explanation = explanation.to_owned();
        leader.answer.explained = serde_json::from_value(explained).unwrap();
        let said = findings(vec![leader]).join("\n");
        let findings = [
            "node 1 has met a node of another",
            "node 2 needs a snapshot",
        ];
        findings.map(|it| said.contains(it))
    }

    #[test]
    fn the_typed_facts_decide_however_the_explanation_is_worded() {
        let facts = json!({ "sees_other_cluster": true, "lack_snapshot": [2] });
        assert_eq!(decisions("n2 waits for a copy", facts), [true; 2]);
        let text = "They ignore each other\nn2 needs a snapshot";
        assert_eq!(decisions(text, json!({})), [false; 2]);
    }

    #[test]
    fn the_phrases_decide_for_an_answer_without_typed_facts() {
        for (text, expected) in [
            (
                "n1 leads\nn2 is up to date\nn3 needs a snapshot",
                [false; 2],
            ),
            ("They ignore each other", [true, false]),
            ("n4 has recovered the cluster without n1", [true, false]),
            ("n2 needs a snapshot", [false, true]),
            ("n2 has received 1 of 2 bytes of a snapshot", [false, true]),
            ("n2 refuses its snapshot of 2 bytes", [false, true]),
        ] {
            assert_eq!(decisions(text, Value::Null), expected, "{text}");
        }
    }

    #[test]
    fn a_silent_node_is_not_replaced_if_the_leader_knows_that_it_runs() {
        let mut of_leader = Evidence::default();
        let finding = first_finding(vec![asked(1, &of_leader)]);
        assert!(finding.ends_with("Start it, or replace it"), "{finding}");
        of_leader.running.insert(NodeId(3));
        let finding = first_finding(vec![asked(1, &of_leader)]);
        assert!(finding.contains("It runs"), "{finding}");
    }

    #[test]
    fn a_single_voter_may_share_a_proxy_with_its_read_replica_but_not_its_own_port() {
        for is_own in [false, true] {
            let mut leader = asked(1, &Evidence::default());
            let facts = json!({ "owns_http_address": is_own });
            leader.answer.explained = serde_json::from_value(facts).unwrap();
            let members = &mut leader.answer.view.members;
            members.truncate(2);
            members[1].role = MemberRole::Learner;
            members[1].read_replica = true;
            for member in members {
                member.http = Some("shared:8101".to_owned());
            }
            let said = findings(vec![leader]).join("\n");
            assert_eq!(said.contains("advertises the HTTP"), is_own, "{said}");
        }
    }

    #[test]
    fn no_node_is_replaced_if_the_leader_has_not_answered() {
        let finding = first_finding([2, 3].map(|id| asked(id, &Evidence::default())).into());
        assert!(finding.starts_with("node 1 is silent"), "{finding}");
        assert!(finding.ends_with("keep its data"), "{finding}");
    }

    #[test]
    fn no_node_is_replaced_if_the_leader_has_restarted_as_a_follower() {
        let mut answers = Vec::from([2, 3, 1].map(|id| asked(id, &Evidence::default())));
        answers[1].answer.view.diverged = true;
        let restarted = &mut answers[2].answer.view;
        restarted.leader = None;
        for member in &mut restarted.members {
            member.progress = None;
        }
        let said = findings(answers).join("\n");
        assert!(said.starts_with("node 3 "), "{said}");
        assert!(!said.contains("replace"), "{said}");
        assert!(said.ends_with("has not answered as the leader"), "{said}");
    }
}
