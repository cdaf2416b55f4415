//! Thousands of groups of raft-rs.

use raft::eraftpb::Message;
use raft::{Config, StateRole};

use super::Member;

/// Groups of three members in one thread. Each is driven separately, because groups of raft-rs
/// share nothing.
pub(crate) struct RaftRsGroups {
    groups: Vec<[Member; 3]>,
    network: Vec<Message>,
}

impl RaftRsGroups {
    /// Starts `groups` groups and waits until they are idle. A third of them is led by each of the
    /// three members.
    pub(crate) fn new(groups: u64) -> Self {
        let member = |id| {
            let config = Config {
                id,
                heartbeat_tick: 1,
                election_tick: 10,
                max_size_per_msg: u64::MAX,
                pre_vote: true,
                check_quorum: true,
                ..Config::default()
            };
            Member::new(&config, &[1, 2, 3])
        };
        let mut network = Vec::new();
        let group = |at: u64| {
            let mut group = [1, 2, 3].map(member);
            let leader = &mut group[(at % 3) as usize].node;
            leader.campaign().expect("a voter can campaign");
            deliver_all(&mut group, &mut network);
            assert_eq!(group[(at % 3) as usize].node.raft.state, StateRole::Leader);
            group
        };
        let mut groups = Self {
            groups: (0..groups).map(group).collect(),
            network: Vec::new(),
        };
        for _ in 0..20 {
            groups.round();
        }
        groups.network = Vec::new();
        groups
    }

    /// Proposes `count` copies of `template` to the leader of `group`, at once. All members apply
    /// them.
    pub(crate) fn commit(&mut self, group: u64, count: usize, template: &[u8]) {
        let members = &mut self.groups[group as usize];
        let leader = &mut members[(group % 3) as usize];
        let goal = leader.applied + count as u64;
        leader.propose_batch(count, template);
        leader.dirty = true;
        deliver_all(members, &mut self.network);
        assert!(members.iter().all(|member| member.applied == goal));
    }

    /// Lets one heartbeat interval pass, and delivers the heartbeats and their answers.
    pub(crate) fn round(&mut self) {
        for group in &mut self.groups {
            for member in &mut *group {
                member.dirty = member.node.tick();
            }
            deliver_all(group, &mut self.network);
        }
    }
}

fn deliver_all(group: &mut [Member; 3], network: &mut Vec<Message>) {
    loop {
        for member in &mut *group {
            if std::mem::take(&mut member.dirty) {
                member.drain(network);
            }
        }
        if network.is_empty() {
            return;
        }
        for message in network.drain(..) {
            let member = &mut group[message.to as usize - 1];
            let taken = member.node.step(message);
            taken.expect("the message is valid");
            member.dirty = true;
        }
    }
}
