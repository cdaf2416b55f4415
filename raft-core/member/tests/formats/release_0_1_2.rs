//! The release 0.1.2 (commit cb5bbe81) wrote the cluster in `format-0.1.2`, which never changes.
//!
//! `Admin::init` bootstrapped n1, n2 and n3, and n4 joined as a read replica. Before the snapshots,
//! writer 1 added 10, but the program of n3 added 17. After them, writer 2 added 1,000, and
//! `Member::verify` marked n3.

use quorate_raft::{Index, InitMode, Member, NodeId, ReadLevel};
use quorate_test_kit::{nowhere, soon};

use super::cluster::Cluster;
use super::{Add, InMemory};

const DIVERGED: NodeId = NodeId(3);
const REPLICA: NodeId = NodeId(4);

async fn start(cluster: &Cluster, id: NodeId) -> Member<InMemory> {
    let mut settings = cluster.settings(id);
    settings.founders.clear();
    settings.init = InitMode::Manual;
    settings.join = cluster.addresses.values().cloned().collect();
    soon("a start", Member::start(settings)).await.unwrap()
}

#[tokio::test]
async fn a_cluster_from_init_keeps_its_state_its_ids_and_its_read_replica() {
    let mut cluster = Cluster::copy_of("0.1.2", "init");
    cluster.addresses.insert(REPLICA, nowhere());
    // The second start reads what the first has written.
    for _ in 0..2 {
        let mut members = Vec::new();
        for id in [NodeId(1), NodeId(2), REPLICA] {
            members.push(start(&cluster, id).await);
        }
        for (member, disk) in members.iter().zip(["2b54dca9", "46171bc0", "5b38740d"]) {
            for (more, writer, response) in [(10, 1, 10), (1_000, 2, 1_010), (5, 3, 1_015)] {
                let writer = Some(writer);
                assert_eq!(member.write(Add { more, writer }).await.unwrap(), response);
            }
            let sum = member.read(ReadLevel::Linearizable, |state, _| state.sum);
            assert_eq!(sum.await.unwrap(), 1_015);
            let status = member.status();
            let membership = status.raft.membership;
            assert_eq!(membership.to_string(), "voters n1 n2 n3, learners n4");
            assert!(membership.is_read_replica(REPLICA));
            assert_eq!(status.raft.cluster.unwrap().to_string(), "d8555399");
            assert_eq!(status.disk.unwrap().0.to_string(), disk);
        }
        for member in members {
            soon("a shutdown", member.shutdown()).await.unwrap();
        }
    }
}

/// The member runs alone, so only its file can tell it of the mark.
#[tokio::test]
async fn a_diverged_member_keeps_its_mark() {
    let cluster = Cluster::copy_of("0.1.2", "init");
    let backup = cluster.settings(DIVERGED).data.with_file_name("backup");
    for _ in 0..2 {
        let member = start(&cluster, DIVERGED).await;
        assert_eq!(member.status().diverged, [(DIVERGED, Index(26))]);
        let why = member.backup_stale(&backup).await.unwrap_err().to_string();
        assert!(why.contains("the state of n3 has differed"), "{why}");
        soon("a shutdown", member.shutdown()).await.unwrap();
    }
}
