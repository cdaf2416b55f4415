//! Thousands of groups of raft-rs.

use raft::{Config, StateRole};

use super::{Member, deliver_from};

/// Groups of three members in one thread. Each is driven separately, because groups of raft-rs
/// share nothing.
pub(crate) struct RaftRsGroups {
    groups: Vec<[Member; 3]>,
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
        let group = |at: u64| {
            let mut group = [1, 2, 3].map(member);
            let leader = &mut group[(at % 3) as usize].node;
            leader.campaign().expect("a voter can campaign");
            deliver_from(&mut group, (at % 3) as usize);
            assert_eq!(group[(at % 3) as usize].node.raft.state, StateRole::Leader);
            // raft-rs has this call for hosts of many idle groups.
            for member in &mut group {
                member.node.raft.maybe_free_inflight_buffers();
            }
            group
        };
        let mut groups = Self {
            groups: (0..groups).map(group).collect(),
        };
        groups.round();
        groups
    }

    /// Proposes `count` copies of `template` to the leader of `group`, at once. All members apply
    /// them.
    pub(crate) fn commit(&mut self, group: u64, count: usize, template: &[u8]) {
        let members = &mut self.groups[group as usize];
        let leader = &mut members[(group % 3) as usize];
        let goal = leader.applied + count as u64;
        leader.propose_batch(count, template);
        deliver_from(members, (group % 3) as usize);
        assert!(members.iter().all(|member| member.applied == goal));
    }

    /// Lets one heartbeat interval pass, and delivers the heartbeats and their answers.
    pub(crate) fn round(&mut self) {
        for group in &mut self.groups {
            for at in 0..group.len() {
                if group[at].node.tick() {
                    deliver_from(group, at);
                }
            }
        }
    }
}
