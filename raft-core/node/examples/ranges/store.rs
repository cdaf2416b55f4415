//! A key-value store whose keys are split into ranges. Each range is a Raft group on three of the hosts.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use quorate_raft_node::{
    ChangeError, ChangeFailed, GroupId, Host, HostOptions, Membership, MembershipChange, Node,
    NodeId, Parcel,
};
use quorate_tcp::{TcpOptions, TcpTransport};

use crate::Outcome;
use crate::range::Range;

pub(crate) const RANGES: u64 = 64;

/// Any number, the same on all hosts. The transport refuses other clusters.
const CLUSTER: u128 = 0x7261_6e67_6573;

/// All hosts are in this process. In yours, each process has one, and clients reach it through your own protocol.
pub(crate) struct Store {
    hosts: BTreeMap<NodeId, Host>,
    /// The members of each range, for clients.
    members: Mutex<BTreeMap<GroupId, Vec<Node<Range>>>>,
}

impl Store {
    /// Starts all ranges on the `founders`. The other hosts are empty.
    pub(crate) async fn start(
        directory: &Path,
        ids: &[NodeId],
        founders: &[NodeId],
    ) -> Outcome<Self> {
        let (mut listeners, mut addresses) = (Vec::new(), BTreeMap::new());
        for &id in ids {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            addresses.insert(id, listener.local_addr()?.to_string());
            listeners.push((id, listener));
        }
        let mut hosts = BTreeMap::new();
        for (id, listener) in listeners {
            let mut tcp = TcpOptions::new(id, CLUSTER, listener.local_addr()?, addresses.clone());
            tcp.listener = Some(listener);
            let transport = TcpTransport::<Parcel>::bind(tcp).await?;
            let mut options = HostOptions::new(id);
            // So short that the range moves as a snapshot.
            options.groups.snapshot_every = 100;
            options.groups.keep_entries = 10;
            hosts.insert(
                id,
                Host::open(&directory.join(id.to_string()), options, transport)?,
            );
        }
        let mut members = BTreeMap::new();
        for range in (0..RANGES).map(GroupId) {
            let start = |id| hosts[id].group(range, founders.iter().copied(), Range::default());
            members.insert(range, founders.iter().map(start).collect::<Result<_, _>>()?);
        }
        let members = Mutex::new(members);
        Ok(Self { hosts, members })
    }

    /// Keys are split by their first character, in its order.
    pub(crate) fn range_of(key: &str) -> GroupId {
        let first = key.bytes().next().unwrap_or(0).saturating_sub(b'0');
        GroupId(u64::from(first).min(RANGES - 1))
    }

    pub(crate) fn members(&self, range: GroupId) -> Vec<Node<Range>> {
        self.members.lock().unwrap()[&range].clone()
    }

    fn edit_members(&self, range: GroupId, edit: impl FnOnce(&mut Vec<Node<Range>>)) {
        edit(self.members.lock().unwrap().entry(range).or_default());
    }

    /// Moves a member of a range to another host. The range has three voters with all its data before and after each step.
    pub(crate) async fn move_range(&self, range: GroupId, from: NodeId, to: NodeId) -> Outcome<()> {
        let new = self.hosts[&to].group(range, [], Range::default())?;
        self.change(
            range,
            |change| change.learner(to),
            |members| members.contains(to),
        )
        .await?;
        self.edit_members(range, |members| members.push(new));
        // This is refused until the learner has caught up.
        let is_moved = |members: &Membership| !members.contains(from);
        self.change(range, |change| change.voter(to).remove(from), is_moved)
            .await?;

        let members = self.members(range);
        self.edit_members(range, |members| members.retain(|node| node.id() != from));
        for old in members.iter().filter(|node| node.id() == from) {
            // It may have stopped by itself, with `Fault::Rejected`.
            let _ = old.shutdown().await;
        }
        Ok(self.hosts[&from].remove(range)?)
    }

    /// Asks the members in turn, until a leader has committed members that are as wanted.
    async fn change(
        &self,
        range: GroupId,
        change: impl Fn(MembershipChange) -> MembershipChange,
        is_done: impl Fn(&Membership) -> bool,
    ) -> Outcome<()> {
        for node in self.members(range).iter().cycle() {
            let status = node.status().raft;
            let is_wanted = is_done(&status.membership);
            if is_wanted && status.membership_index <= status.commit {
                break;
            }
            if !is_wanted {
                let changed = node.change_membership(change(node.change())).await;
                // After any other failure, the status tells whether the change has happened.
                if let Err(ChangeFailed::Refused(ChangeError::Invalid(error))) = changed {
                    Err(error)?;
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    pub(crate) async fn shutdown(&self) {
        for host in self.hosts.values() {
            host.shutdown().await;
        }
    }

    pub(crate) fn host(&self, id: NodeId) -> &Host {
        &self.hosts[&id]
    }
}
