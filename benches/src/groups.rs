//! Thousands of Raft groups, each with a member on all of three nodes.

use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{GroupId, MultiConfig, MultiEvent, MultiRaft, Parcel};
use quorate_raft_core::{Config, Entries, Event, Identity, Membership, Recovered, Role};
use quorate_transport::Transmit;

use crate::raft::first_bytes;
use crate::{COMPACT_EVERY, decoded};

/// Three nodes in one thread that host many Raft groups together. Their network and disks take no
/// time.
///
/// ```
/// use quorate_benches::MultiCluster;
///
/// let mut cluster = MultiCluster::new(10, None);
/// cluster.round();
/// cluster.command(7);
/// ```
#[derive(Clone, Debug)]
pub struct MultiCluster {
    nodes: Vec<MultiRaft>,
    network: Vec<(NodeId, Transmit<Parcel>)>,
    now: Instant,
    interval: Duration,
}

impl MultiCluster {
    /// Starts `groups` groups and waits until they are idle. Each node leads a third of them.
    ///
    /// Groups sleep after they were idle for `hibernate_after`; with `None` they stay awake.
    ///
    /// # Panics
    ///
    /// Panics if a group has no leader, which would be a bug in the Raft core.
    pub fn new(groups: u64, hibernate_after: Option<Duration>) -> Self {
        Self::on_disks(groups, hibernate_after, &None.into())
    }

    /// Like [`new`](Self::new), with this identity for each member.
    pub fn on_disks(groups: u64, hibernate_after: Option<Duration>, identity: &Identity) -> Self {
        let ids = [NodeId(0), NodeId(1), NodeId(2)];
        let founders = Membership::of_voters(ids).expect("three voters");
        let node = |id: NodeId| {
            let mut config = MultiConfig::new(Config::joining(id));
            config.hibernate_after = hibernate_after;
            let mut node =
                MultiRaft::new(config, id.0, Instant::ORIGIN).expect("the configuration is valid");
            for group in (0..groups).map(GroupId) {
                node.create(
                    group,
                    founders.clone(),
                    Recovered::default(),
                    identity.clone(),
                    Instant::ORIGIN,
                )
                .expect("a new group");
            }
            node
        };
        let mut cluster = Self {
            nodes: ids.map(node).into(),
            network: Vec::new(),
            now: Instant::ORIGIN,
            interval: Config::joining(NodeId(0)).heartbeat_interval,
        };
        // The members greet each other, and bootstrap their groups.
        cluster.round();
        for group in 0..groups {
            let leader = (group % 3) as usize;
            cluster.nodes[leader]
                .with(GroupId(group), cluster.now, |group| {
                    group.campaign(cluster.now)
                })
                .expect("the group exists")
                .expect("a voter can campaign");
            // Deliver after each group, so that `network` holds the messages of one group at most.
            cluster.deliver_all();
        }
        let idle_at = cluster.now + hibernate_after.unwrap_or_default() + Duration::from_secs(2);
        while cluster.now < idle_at {
            cluster.round();
        }
        for group in 0..groups {
            let leader = &mut cluster.nodes[(group % 3) as usize];
            let role = leader.with(GroupId(group), cluster.now, |group| group.role());
            assert_eq!(role, Ok(Role::Leader));
        }
        cluster.network = Vec::new();
        cluster
    }

    /// Lets one heartbeat interval pass, and delivers the heartbeats of all awake groups and their
    /// answers.
    pub fn round(&mut self) {
        self.now = self.now + self.interval;
        for node in &mut self.nodes {
            if node.poll_timeout().is_some_and(|due| due <= self.now) {
                node.handle_timeout(self.now);
            }
        }
        self.deliver_all();
    }

    /// Proposes a command to the leader of `group`. All its members apply the command.
    ///
    /// # Panics
    ///
    /// Panics if the leader refuses the command, which would be a bug in the Raft core.
    pub fn command(&mut self, group: u64) {
        let leader = &mut self.nodes[(group % 3) as usize];
        let command = Bytes::from_static(b"x = 1");
        leader
            .with(GroupId(group), self.now, |group| {
                group.propose(command, self.now)
            })
            .expect("the group exists")
            .expect("the leader accepts the command");
        self.deliver_all();
    }

    /// Proposes `count` copies of `template` to the leader of `group`, at once. Each member reads
    /// the first byte of each, and compacts its log every [`COMPACT_EVERY`] entries.
    ///
    /// # Panics
    ///
    /// Panics unless all members apply them, which would be a bug in the Raft core.
    pub fn commit(&mut self, group: u64, count: usize, template: &[u8]) {
        let leader = &mut self.nodes[(group % 3) as usize];
        let proposed = leader.with(GroupId(group), self.now, |group| {
            for command in decoded(count, template) {
                group
                    .propose(command, self.now)
                    .expect("the leader accepts the command");
            }
            group.applied()
        });
        let before = proposed.expect("the group exists").0;
        let mut applied = 0;
        self.deliver_and_apply(|entries| {
            let (commands, _) = black_box(first_bytes(entries));
            applied += commands;
        });
        assert_eq!(applied, 3 * count as u64);
        if before % COMPACT_EVERY + count as u64 >= COMPACT_EVERY {
            for node in &mut self.nodes {
                node.with(GroupId(group), self.now, |group| {
                    let applied = group.applied();
                    group.compact(applied);
                })
                .expect("the group exists");
            }
        }
    }

    fn deliver_all(&mut self) {
        self.deliver_and_apply(|_| {});
    }

    fn deliver_and_apply(&mut self, mut apply: impl FnMut(&Entries)) {
        loop {
            for (id, node) in (0..).map(NodeId).zip(&mut self.nodes) {
                while let Some(write) = node.poll_write() {
                    node.handle_written(write.receipt, self.now);
                }
                while let Some(transmit) = node.poll_transmit() {
                    self.network.push((id, transmit));
                }
                while let Some(event) = node.poll_event() {
                    if let MultiEvent::Group {
                        event: Event::Committed { entries },
                        ..
                    } = event
                    {
                        apply(&entries);
                    }
                }
            }
            if self.network.is_empty() {
                return;
            }
            for (from, transmit) in self.network.drain(..) {
                let node = &mut self.nodes[transmit.to.0 as usize];
                node.handle_message(from, transmit.message, self.now);
            }
        }
    }
}
