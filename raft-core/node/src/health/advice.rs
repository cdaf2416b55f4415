//! The findings of a verdict, each with its advice.
//!
//! An operator may follow any alternative. So advice that destroys the data of a member appears
//! only if the cluster [can spare](Evidence::can_spare) that member. Advice to remove a member
//! appears only if the cluster keeps the tolerance that it would have with that member.

use quorate_clocks::NodeId;

use super::{Condition, Evidence};

/// Takes the place of each advice to replace a member that the cluster cannot spare.
const KEEP: &str =
    "keep its data until the leader finds that the other voters are a working majority";

impl Evidence {
    pub(super) fn findings(&self) -> Vec<String> {
        let mut findings = Vec::new();
        match self.leader {
            Some(leader) => findings.extend(self.dead_end(leader)),
            None => findings.push("no leader is known. Check that most voters run".to_owned()),
        }
        for (&id, conditions) in &self.conditions {
            let named = conditions
                .iter()
                .filter(|it| it.needs_attention() && !self.is_implied(id, *it));
            findings.extend(named.map(|it| self.describe(id, it)));
        }
        findings.extend(self.broken_links.iter().map(|(one, other)| {
            format!(
                "nodes {} and {} cannot reach each other, so they cannot elect a leader together. \
                 Check the network and the firewalls between their Raft ports, and that the MTU \
                 lets large packets pass",
                one.0, other.0
            )
        }));
        if self.has_shrunk {
            findings.push(
                "the cluster was recovered, and has only one voter left. Add voters. To stay with \
                 one, restore a backup as a new cluster"
                    .to_owned(),
            );
        }
        findings.extend_from_slice(&self.troubles);
        findings
    }

    /// Whether another finding says more.
    fn is_implied(&self, id: NodeId, condition: Condition) -> bool {
        let has_any = |others: &[Condition]| others.iter().any(|it| self.has(id, *it));
        match condition {
            Condition::Differs => has_any(&[Condition::Diverged, Condition::Tied]),
            Condition::Unverified => has_any(&[Condition::Diverged, Condition::OlderCopy]),
            Condition::Behind => has_any(&[
                Condition::Silent,
                Condition::OpenSeat,
                Condition::NeedsSnapshot,
                Condition::DiskStalls,
                Condition::Repairing,
                Condition::OlderCopy,
            ]),
            Condition::CutOff => !self.broken_links.is_empty(),
            _ => false,
        }
    }

    /// The way out for a marked leader that cannot hand over.
    fn dead_end(&self, leader: NodeId) -> Option<String> {
        let mut members = self.membership.members().iter();
        if self.passes(leader, Condition::may_answer) || members.any(|id| self.may_lead(*id)) {
            return None;
        }
        let id = leader.0;
        Some(format!(
            "no sound voter can take over from node {id}, which is marked as diverged. Start a \
             voter with the right data. If none is left, accept the data of node {id} with \
             `quorate members clear-diverged {id}`"
        ))
    }

    /// Scripts search the output of `quorate status` for the diagnoses.
    fn describe(&self, id: NodeId, condition: Condition) -> String {
        let node = id.0;
        let withholding = self
            .leader
            .filter(|it| !self.passes(*it, Condition::may_send_state));
        let advice = match condition {
            Condition::Diverged => {
                return format!(
                    "node {node} has different data, and sends no snapshot or backup: {}",
                    self.advice_on_diverged(id)
                );
            }
            Condition::NeedsSnapshot if withholding.is_some() => {
                ", which the marked leader withholds"
            }
            Condition::NeedsSnapshot if self.has(id, Condition::ShortOfSpace) => {
                ", for which its disk has no room"
            }
            Condition::NeedsSnapshot
                if (self.leader).is_some_and(|it| self.has(it, Condition::ShortOfSpace)) =>
            {
                ", for which the disk of the leader may have no room"
            }
            Condition::NeedsSnapshot => ". Wait until it has caught up",
            Condition::Silent if self.membership.is_voter(id) => &format!(
                ", so the cluster survives one failure less. {}",
                self.advice_on_absent(id, false)
            ),
            Condition::Silent => &format!(". {}", self.advice_on_absent(id, true)),
            Condition::OpenSeat => &format!(
                ", so it cannot stand in for a node that fails. {}",
                self.advice_on_absent(id, true)
            ),
            Condition::LacksVote if self.is_surplus(id) => {
                ". If it stays a learner, check that the leader reaches its address, or remove it"
            }
            Condition::LacksVote => {
                ". If it stays a learner, check that the leader reaches its address"
            }
            Condition::AwaitsSecondVoter => ". Start the other nodes",
            Condition::Differs if self.can_spare(id) => {
                ". Find out which of them is wrong, and replace that one"
            }
            Condition::Differs => &format!(". Find out which of them is wrong, but {KEEP}"),
            Condition::Tied if self.tolerance() > 0 => {
                ". Fix the cause, let a node with the right data lead, and replace those that \
                 differ from it, one at a time. A later comparison that agrees ends this finding"
            }
            Condition::Tied => {
                ". Fix the cause, and let a node with the right data lead. Keep the data of all \
                 nodes until the leader finds that a voter may fail. A later comparison that agrees ends this finding"
            }
            Condition::SeesOtherCluster => ". There are two clusters: stop the wrong one",
            Condition::SlowDisk => ": check whether its volume is throttled or failing",
            Condition::OlderCopy if self.leader.is_none() => {
                ". Start the other voters. If they elect no leader, run `quorate members recover`"
            }
            Condition::DiskStalls => ". Check its volume",
            Condition::StateMachineStalls => ". Restart it if that lasts",
            Condition::Behind => ". Wait until it has caught up, and check its link and its disk",
            Condition::CutOff => ". Check the network and the firewalls between the Raft ports",
            Condition::CertificateExpired => ", so others refuse its new connections. Renew it",
            Condition::ShortOfSpace => match self.needed_bytes.get(&id) {
                Some(bytes) => &format!(
                    ". Enlarge the volume of its data directory, until {} MiB are free",
                    bytes.div_ceil(1 << 20)
                ),
                None => ". Check its free bytes and inodes (`df`, `df -i`), and enlarge its volume",
            },
            Condition::Unverified if self.can_spare(id) => {
                ". If this finding lasts, no comparison is possible, as with a state on disk. Then \
                 replace it"
            }
            Condition::Unverified => &format!(
                ": {KEEP}. If they never are, add a voter, or accept its data with `quorate \
                 members clear-diverged {node}`"
            ),
            Condition::UnsavedState => {
                ". Its log grows, and names the cause. Fix the program, or roll it back"
            }
            Condition::LateCopy => {
                ". Acknowledged writes may be lost, so check the data. Then restart the node to \
                 end this finding"
            }
            Condition::Stopping
            | Condition::Drained
            | Condition::Paused
            | Condition::Repairing
            | Condition::OlderCopy => "",
        };
        format!("node {node} {condition}{advice}")
    }

    fn advice_on_diverged(&self, id: NodeId) -> &'static str {
        let mut members = self.membership.members().iter();
        if self.can_spare(id) {
            "replace it"
        } else if self.leader.is_some() && members.any(|it| self.may_lead(*it)) {
            KEEP
        } else {
            "keep it until a sound voter leads, because only it may have the last writes"
        }
    }

    /// `may_leave` says that the member has no part in the quorum yet.
    fn advice_on_absent(&self, id: NodeId, may_leave: bool) -> &'static str {
        if self.empty.contains(&id) {
            self.advice_on_empty(id)
        } else if self.running.contains(&id) {
            "It runs, so check that it and the leader reach each other's Raft port"
        } else if !self.can_spare(id) {
            "Start it, and keep its data"
        } else if may_leave && self.is_surplus(id) {
            "Start it, or remove it"
        } else {
            "Start it, or replace it"
        }
    }

    /// The data may still exist, on a volume that is not mounted.
    fn advice_on_empty(&self, id: NodeId) -> &'static str {
        if self.can_spare(id) {
            "It is empty. Check that its volume is mounted. If its data is lost, replace it"
        } else if self.leader.is_none() {
            "It is empty. Check that its volume is mounted. If most voters have lost their data, \
             see `quorate members recover`"
        } else {
            "It is empty. Check that its volume is mounted, and read its output"
        }
    }

    /// Whether a member is a read replica, or would be the fourth, sixth or a later even voter.
    fn is_surplus(&self, id: NodeId) -> bool {
        let members = &self.membership;
        let learners = self.members_with(Condition::LacksVote);
        let learners = learners.filter(|it| !members.is_voter(*it));
        let intended = members.voters().members().len() + learners.count();
        let is_replica = !members.is_voter(id) && !self.has(id, Condition::LacksVote);
        self.can_spare(id) && (is_replica || intended > 2 && intended.is_multiple_of(2))
    }
}
