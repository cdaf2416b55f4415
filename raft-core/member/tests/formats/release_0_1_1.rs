//! The release 0.1.1 (commit b2e991ff) wrote the clusters in `format-0.1.1`, which never change.
//!
//! They had the same calls as [those of 0.1.0](super::release_0_1_0). Their entries, snapshots and
//! states are in format 2, and their logs have the file `end`. At last, n1 of `memory` and `stored`
//! saved the file `backup`.

use quorate_raft::{Member, ReadLevel, Stored};
use quorate_test_kit::soon;

use super::cluster::{Cluster, check_hosts, check_members};
use super::{Add, InMemory, OnDisk, copy_of, settings};

#[tokio::test]
async fn members_keep_their_states_in_memory_sessions_and_ids() {
    let cluster = Cluster::copy_of("0.1.1", "memory");
    let ids = ("8454d681", ["4bd5f50c", "02ecce1b", "690260b3"]);
    check_members(&cluster, ids, |state: &InMemory| state.sum).await;
}

#[tokio::test]
async fn members_keep_their_states_on_disk_sessions_and_ids() {
    let cluster = Cluster::copy_of("0.1.1", "stored");
    let ids = ("57643a0b", ["e0610fdc", "36e948f7", "c979d404"]);
    check_members(&cluster, ids, |disk: &OnDisk| disk.state.sum).await;
}

#[tokio::test]
async fn hosts_keep_their_groups_sessions_and_ids() {
    let ids = ("081b8bfa", ["11609735", "268d9e2c", "89a6bf0c"]);
    check_hosts(&Cluster::copy_of("0.1.1", "groups"), ids).await;
}

pub(super) async fn check_backup<A: Stored<Command = Add, Response = u64>>(
    folder: &str,
    sum: fn(&A) -> u64,
) {
    let directory = copy_of(folder);
    let mut settings = settings(directory.path());
    settings.restore = Some(directory.path().join("backup"));
    // The wall clock of this machine may be behind that of the backup.
    settings.restore_after = Some(1_900_000_000_000_000);
    let member = Member::<A>::start(settings).await.unwrap();
    for (more, writer, response) in [(10, 1, 11), (1_000, 2, 1_111), (5, 3, 1_116)] {
        let writer = Some(writer);
        assert_eq!(member.write(Add { more, writer }).await.unwrap(), response);
    }
    let sum = member.read(ReadLevel::Linearizable, move |state, _| sum(state));
    assert_eq!(sum.await.unwrap(), 1_116);
    soon("a shutdown", member.shutdown()).await.unwrap();
}

#[tokio::test]
async fn backups_keep_their_states_and_numbers() {
    check_backup("format-0.1.1/memory", |state: &InMemory| state.sum).await;
    check_backup("format-0.1.1/stored", |disk: &OnDisk| disk.state.sum).await;
}
