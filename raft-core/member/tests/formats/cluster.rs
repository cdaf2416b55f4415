//! A cluster of three that a release has written.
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

use super::{Add, GROUP, OnDisk, assert_answer, copy_of, pinned, settings};

pub(super) const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

pub(super) struct Cluster {
    pub(super) name: &'static str,
    directory: TempDir,
    pub(super) addresses: BTreeMap<NodeId, String>,
}

impl Cluster {
    pub(super) fn copy_of(release: &str, name: &'static str) -> Self {
        Self {
            name,
            directory: copy_of(&format!("format-{release}/{name}")),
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
                    let answer = calls.call(
                        &self.addresses[&member.id()],
                        pinned(file("request")).into(),
                    );
                    answer.await.ok().filter(|answer| answer[0] == 0)
                });
                assert_answer(&without_leader(&answer.await), &file("answer"), call);
            }
            let sum = member.read(ReadLevel::Linearizable, move |state, _| sum(state));
            assert_eq!(sum.await.unwrap(), first + 1_116);
        }
    }
}

/// In its answer to a bundle, a follower names the leader. The stored answers are the leader's.
fn without_leader(answer: &[u8]) -> Vec<u8> {
    const BEGINNING: &[u8] = b"\0\x81\xa6Bundle\x93\xc4\x10";
    const CLUSTER_ID_BYTES: usize = 16;
    const NIL: u8 = 0xc0;
    let mut answer = answer.to_vec();
    if answer.starts_with(BEGINNING) {
        answer[BEGINNING.len() + CLUSTER_ID_BYTES] = NIL;
    }
    answer
}

/// The ids of a cluster, and of the disks of its members.
pub(super) type Ids = (&'static str, [&'static str; 3]);

fn assert_ids<A: Stored>(members: &[Member<A>], (cluster, disks): Ids) {
    for (member, disk) in members.iter().zip(disks) {
        let status = member.status();
        assert_eq!(status.raft.membership.to_string(), "voters n1 n2 n3");
        assert_eq!(status.raft.cluster.unwrap().to_string(), cluster);
        assert_eq!(status.disk.unwrap().0.to_string(), disk);
    }
}

pub(super) async fn check_members<A: Stored<Command = Add, Response = u64>>(
    cluster: &Cluster,
    ids: Ids,
    sum: fn(&A) -> u64,
) {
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

pub(super) async fn check_hosts(cluster: &Cluster, ids: Ids) {
    let own = tempfile::tempdir().unwrap();
    let dropped = || OnDisk::open(own.path()).unwrap();
    for _ in 0..2 {
        let mut hosts = Vec::new();
        let mut members = Vec::new();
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
        assert_ids(&members, ids);
        for host in hosts {
            soon("a shutdown", host.shutdown()).await;
        }
    }
}
