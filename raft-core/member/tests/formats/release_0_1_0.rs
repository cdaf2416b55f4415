//! The release 0.1.0 (commit 616a96d9) wrote three clusters of n1, n2 and n3. They are in
//! `format-0.1.0`, and never change.
//!
//! | cluster | started by |
//! |---|---|
//! | `memory` | `Member::<InMemory>::start` |
//! | `stored` | `Member::<OnDisk>::start` |
//! | `groups` | `Groups::<OnDisk>::open`, and `create` of group 7 with the sum 10,000 |
//!
//! Each has the four writes of the parent module, by `Client::write` and `Member::write`. All
//! members restarted before and after their snapshots. n3 was shut down before the last write. The
//! host n1 has also created and deleted group 8.
//!
//! The logs have loopback ports on which no test listens. So the members find each other at the
//! new addresses in their settings.

use std::collections::BTreeMap;
use std::fs;

use quorate_raft::seam::cluster_number;
use quorate_raft::{Error, GroupId, Groups, Member, NodeId, ReadLevel, Settings, Stored};
use quorate_tcp::TcpCalls;
use quorate_test_kit::{eventually, nowhere, soon};
use tempfile::TempDir;

use super::{Add, GROUP, InMemory, OnDisk, copy_of, settings};

pub(super) const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

pub(super) struct Cluster {
    name: &'static str,
    directory: TempDir,
    addresses: BTreeMap<NodeId, String>,
}

impl Cluster {
    pub(super) fn copy_of(name: &'static str) -> Self {
        Self {
            name,
            directory: copy_of(&format!("format-0.1.0/{name}")),
            addresses: IDS.map(|id| (id, nowhere())).into(),
        }
    }

    pub(super) fn settings(&self, id: NodeId) -> Settings {
        let mut settings = settings(self.directory.path());
        settings.id = id;
        settings.data.set_file_name(id.to_string());
        settings.cluster = self.name.to_owned();
        settings.listen = self.addresses[&id].clone();
        settings.founders = self.addresses.clone();
        settings
    }

    /// Repeats all four writes on each member, and checks that none runs again. `first` is the sum
    /// before them. Then writer 3 adds 5, which is a retry in each later call.
    pub(super) async fn check<A: Stored<Command = Add, Response = u64>>(
        &self,
        members: &[Member<A>],
        first: u64,
        sum: fn(&A) -> u64,
    ) {
        let calls = TcpCalls::new(cluster_number(self.name));
        for member in members {
            for (more, writer, response) in [(10, 1, 11), (1_000, 2, 1_111), (5, 3, 1_116)] {
                let writer = Some(writer);
                let written = member.write(Add { more, writer }).await;
                assert_eq!(written.unwrap(), first + response);
            }
            for call in ["first", "second"] {
                let path = self.directory.path().join(call);
                let file = |kind| fs::read(path.with_extension(kind)).unwrap();
                // The first byte is 0 unless the attempt has failed, as during an election.
                let answer = eventually("an answer", async || {
                    let answer = calls.call(&self.addresses[&member.id()], file("request").into());
                    answer.await.ok().filter(|answer| answer[0] == 0)
                });
                assert_eq!(answer.await, file("answer"), "{call}");
            }
            let sum = member.read(ReadLevel::Linearizable, move |state, _| sum(state));
            assert_eq!(sum.await.unwrap(), first + 1_116);
        }
    }
}

/// The ids of a cluster, and of the disks of its members.
type Ids = (&'static str, [&'static str; 3]);

fn assert_ids<A: Stored>(members: &[Member<A>], (cluster, disks): Ids) {
    for (member, disk) in members.iter().zip(disks) {
        let status = member.status();
        assert_eq!(status.raft.membership.to_string(), "voters n1 n2 n3");
        assert_eq!(status.raft.cluster.unwrap().to_string(), cluster);
        assert_eq!(status.disk.unwrap().0.to_string(), disk);
    }
}

async fn check_members<A: Stored<Command = Add, Response = u64>>(
    name: &'static str,
    ids: Ids,
    sum: fn(&A) -> u64,
) {
    let cluster = Cluster::copy_of(name);
    // The second start reads what the first has written.
    for _ in 0..2 {
        let mut members = Vec::new();
        for id in IDS {
            members.push(Member::start(cluster.settings(id)).await.unwrap());
        }
        cluster.check(&members, 0, sum).await;
        assert_ids(&members, ids);
        for member in members {
            soon("a shutdown", member.shutdown()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn members_keep_their_states_in_memory_sessions_and_ids() {
    let ids = ("7585d699", ["331690cb", "334cdc2f", "634e1525"]);
    check_members("memory", ids, |state: &InMemory| state.sum).await;
}

#[tokio::test]
async fn members_keep_their_states_on_disk_sessions_and_ids() {
    let ids = ("21fd51b8", ["519e02fd", "cd72d7cb", "51698b59"]);
    check_members("stored", ids, |disk: &OnDisk| disk.state.sum).await;
}

#[tokio::test]
async fn two_members_are_a_quorum_and_remember_the_disk_of_the_third() {
    let cluster = Cluster::copy_of("memory");
    let start = async |id| {
        Member::<InMemory>::start(cluster.settings(NodeId(id)))
            .await
            .unwrap()
    };
    let members = [start(1).await, start(3).await];
    cluster.check(&members, 0, |state| state.sum).await;

    fs::remove_dir_all(cluster.settings(NodeId(2)).data).unwrap();
    let _wiped = start(2).await;
    let conflict = eventually("a conflict", async || {
        (members.iter()).find_map(|member| member.status().raft.conflicts.pop())
    });
    let conflict = conflict.await.to_string();
    assert!(conflict.contains("on disk 334cdc2f"), "{conflict}");
    for member in members {
        soon("a shutdown", member.shutdown()).await.unwrap();
    }
}

#[tokio::test]
async fn hosts_keep_their_groups_sessions_and_ids() {
    let cluster = Cluster::copy_of("groups");
    let own = tempfile::tempdir().unwrap();
    let dropped = || OnDisk::open(own.path()).unwrap();
    for _ in 0..2 {
        let (mut hosts, mut members) = (Vec::new(), Vec::new());
        for id in IDS {
            let host = Groups::<OnDisk>::open(cluster.settings(id)).await.unwrap();
            assert_eq!(host.ids(), [GROUP]);
            members.push(host.get(GROUP).unwrap());
            hosts.push(host);
        }
        // Only a call with the hosts in the group's record returns the group.
        hosts[0].create(GROUP, &IDS, dropped()).await.unwrap();
        let deleted = hosts[0].create(GroupId(8), &IDS[..1], dropped()).await;
        assert!(matches!(deleted, Err(Error::Removed)), "{deleted:?}");
        cluster.check(&members, 10_000, |disk| disk.state.sum).await;
        assert_ids(&members, ("a9bda973", ["3b734a82", "9ef94996", "10c9a38a"]));
        for host in hosts {
            soon("a shutdown", host.shutdown()).await;
        }
    }
}

#[tokio::test]
async fn an_admin_switches_the_encoding() {
    let (cluster, mut members) = (Cluster::copy_of("memory"), Vec::new());
    for id in IDS {
        members.push(
            Member::<InMemory>::start(cluster.settings(id))
                .await
                .unwrap(),
        );
    }
    let mut settings = quorate_raft::ClientSettings::new(cluster.addresses.values());
    settings.cluster = cluster.name.to_owned();
    let admin = quorate_raft::Admin::new(settings).unwrap();
    let encoding = async || admin.status().await.unwrap().encoding;
    members[0].ready().await.unwrap();
    assert_eq!(eventually("the encoding", encoding).await, 1);
    admin.upgrade_encoding().await.unwrap();
    members[0].ready().await.unwrap();
    assert_eq!(eventually("the encoding", encoding).await, 2);
}
