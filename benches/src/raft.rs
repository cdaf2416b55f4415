//! A cluster of Quorate's Raft core in one thread: replication, elections and reads.

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    Config, Entries, Event, EventRef, Identity, LeasePermit, Payload, Raft, Recovered, Role,
};
use quorate_transport::{Transmit, Write};

use crate::{COMPACT_EVERY, Due, Replicated, decoded};

/// A Raft cluster in one thread, whose network and disks take no time.
///
/// ```
/// use quorate_benches::{RaftCluster, Replicated};
///
/// let mut cluster = RaftCluster::new(3);
/// cluster.commit(10, &[7; 256]);
/// assert_eq!((cluster.applied(), cluster.checksum()), (10, 3 * 10 * 7));
/// ```
#[derive(Clone)]
pub struct RaftCluster {
    members: Vec<Member>,
    now: Instant,
    leader: usize,
    due: Due,
}

#[derive(Clone)]
struct Member {
    raft: Raft,
    applied: u64,
    compacted: u64,
    checksum: u64,
    confirmed_reads: u64,
}

impl RaftCluster {
    /// Starts a cluster and elects its first member as the leader.
    ///
    /// # Panics
    ///
    /// Panics if no leader is elected, which would be a bug in the Raft core.
    pub fn new(members: u64) -> Self {
        Self::on_disks(members, &None.into())
    }

    /// Like [`new`](Self::new), with this identity for each member.
    pub fn on_disks(members: u64, identity: &Identity) -> Self {
        let ids = (0..members).map(NodeId);
        let start = |id: NodeId| {
            let mut config = Config::new(id, ids.clone());
            config.window_bytes = 1 << 30;
            config.max_append_bytes = 1 << 30;
            config.max_committed_bytes = 1 << 30;
            let raft = Raft::new(
                config,
                Recovered::default(),
                identity.clone(),
                id.0,
                Instant::ORIGIN,
            )
            .expect("the configuration is valid");
            Member {
                raft,
                applied: 0,
                compacted: 0,
                checksum: 0,
                confirmed_reads: 0,
            }
        };
        let mut cluster = Self {
            members: ids.clone().map(start).collect(),
            now: Instant::ORIGIN,
            leader: 0,
            due: Due::first(members),
        };
        // The members greet each other, and bootstrap the cluster.
        for at in 0..cluster.members.len() {
            cluster.members[at].raft.handle_timeout(cluster.now);
            cluster.due.add(at);
        }
        cluster.deliver_all();
        let first = &mut cluster.members[0].raft;
        first.campaign(cluster.now).expect("a voter can campaign");
        cluster.deliver_all();
        assert_eq!(cluster.members[0].raft.role(), Role::Leader);
        cluster
    }

    /// Lets time pass until the next heartbeats are due, and delivers them and their answers.
    pub fn heartbeat(&mut self) {
        self.pass_time_until_timeout(self.leader);
        self.deliver_all();
    }

    /// Does `count` linearizable reads on the leader. One round of heartbeats confirms them all.
    ///
    /// # Panics
    ///
    /// Panics if a read is not confirmed, which would be a bug in the Raft core.
    pub fn read(&mut self, count: u64) {
        let goal = self.members[self.leader].confirmed_reads + count;
        let leader = &mut self.members[self.leader].raft;
        for _ in 0..count {
            leader.read(self.now).expect("the leader accepts a read");
        }
        self.deliver_all();
        assert_eq!(self.members[self.leader].confirmed_reads, goal);
    }

    /// Makes the leader ask for promises, and delivers them. The leader then holds a lease.
    pub fn take_lease(&mut self) {
        let _ = self.members[self.leader].raft.lease_read(self.now);
        self.deliver_all();
    }

    /// Does a linearizable read on the leader's lease, without messages.
    ///
    /// # Panics
    ///
    /// Panics if the leader has no lease. Call [`take_lease`](Self::take_lease) first.
    pub fn lease_read(&mut self) -> LeasePermit {
        let leader = &mut self.members[self.leader].raft;
        leader
            .lease_read(self.now)
            .expect("a majority has promised not to vote")
    }

    /// Disconnects the leader. The other members elect a new one, which commits the first entry of
    /// its term.
    ///
    /// Call this once for each cluster: the old leader keeps its state, but has missed the
    /// election.
    ///
    /// # Panics
    ///
    /// Panics if no leader is elected, which would be a bug in the Raft core.
    pub fn elect(&mut self) {
        let old = self.leader;
        let due = |at: &usize| self.members[*at].raft.poll_timeout();
        let others = (0..self.members.len()).filter(|&at| at != old);
        self.leader = others.min_by_key(due).expect("two members at least");
        self.pass_time_until_timeout(self.leader);
        self.deliver_among(|at| at != old);
        let leader = &self.members[self.leader].raft;
        assert_eq!(leader.role(), Role::Leader);
        assert_eq!(leader.applied(), leader.status().last.index);
    }

    fn pass_time_until_timeout(&mut self, at: usize) {
        let member = &mut self.members[at].raft;
        self.now = member.poll_timeout().expect("every member has a timer");
        member.handle_timeout(self.now);
    }

    fn deliver_all(&mut self) {
        self.deliver_among(|_| true);
    }

    /// Like `deliver_all`, but messages to members that are not connected are lost.
    #[inline]
    fn deliver_among(&mut self, is_connected: impl Fn(usize) -> bool) {
        self.due.add(self.leader);
        while !self.due.is_empty() {
            for at in std::mem::take(&mut self.due) {
                self.drain(at, &is_connected);
            }
        }
    }

    /// Completes the writes of a member, delivers its messages and applies its entries.
    fn drain(&mut self, at: usize, is_connected: impl Fn(usize) -> bool) {
        let now = self.now;
        let member = &mut self.members[at];
        while let Some(Write { receipt, .. }) = member.raft.poll_write_ref() {
            member.raft.handle_written(receipt, now);
        }
        while let Some(Transmit { to, message, .. }) = self.members[at].raft.poll_transmit() {
            let to = to.0 as usize;
            if is_connected(to) {
                self.due.add(to);
                let from = NodeId(at as u64);
                self.members[to].raft.handle_message(from, message, now);
            }
        }
        self.members[at].take_events();
    }
}

impl Member {
    fn take_events(&mut self) {
        while let Some(event) = self.raft.poll_event_ref() {
            match event {
                EventRef::Committed { entries } => {
                    let (count, sum) = first_bytes(entries);
                    self.applied += count;
                    self.checksum += sum;
                    if self.applied >= self.compacted + COMPACT_EVERY {
                        self.compacted = self.applied;
                        self.raft.compact(self.raft.applied());
                    }
                }
                EventRef::Other(Event::ReadReady { .. }) => self.confirmed_reads += 1,
                EventRef::Other(_) => {}
            }
        }
    }
}

/// Returns the number of commands, and the sum of their first bytes.
pub(crate) fn first_bytes(entries: &Entries) -> (u64, u64) {
    let mut count = 0;
    let mut sum = 0;
    for entry in entries {
        if let Payload::Command(command) = entry.payload {
            count += 1;
            sum += u64::from(command.first().copied().unwrap_or_default());
        }
    }
    (count, sum)
}

impl Replicated for RaftCluster {
    fn commit(&mut self, count: usize, template: &[u8]) {
        let goal = self.members[self.leader].applied + count as u64;
        let leader = &mut self.members[self.leader].raft;
        for command in decoded(count, template) {
            leader
                .propose(command, self.now)
                .expect("the leader accepts the command");
        }
        self.deliver_all();
        assert_eq!(self.applied(), goal, "every member has applied the batch");
    }

    fn applied(&self) -> u64 {
        self.members
            .iter()
            .map(|member| member.applied)
            .min()
            .unwrap_or_default()
    }

    fn checksum(&self) -> u64 {
        self.members.iter().map(|member| member.checksum).sum()
    }
}
