//! Other users of the machine cannot read the files of a member, also if 0.1.4 wrote them.

use std::fs;

use quorate_raft::{Groups, Member, Settings};
use quorate_test_kit::{share, shared_in, soon};

use super::cluster::Cluster;
use super::{Add, GROUP, ID, InMemory, OnDisk, settings};

const ADD: Add = Add {
    more: 1,
    writer: None,
};

/// Adds a file of the user to the data directory, and lets everybody read all files.
fn shared(settings: Settings) -> Settings {
    fs::create_dir_all(&settings.data).unwrap();
    fs::write(settings.data.join("notes"), "").unwrap();
    share(&settings.data);
    settings
}

#[tokio::test]
async fn a_new_member_has_private_files_in_a_directory_that_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let settings = shared(settings(directory.path()));
    let member = Member::<InMemory>::start(settings.clone()).await.unwrap();
    member.write(ADD).await.unwrap();
    soon("a shutdown", member.shutdown()).await.unwrap();
    assert_eq!(shared_in(&settings.data), ["notes"]);
}

#[tokio::test]
async fn a_new_host_has_private_files_in_a_directory_that_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let settings = shared(settings(directory.path()));
    let host = Groups::<InMemory>::open(settings.clone()).await.unwrap();
    let group = host.create(GROUP, &[ID], InMemory::default()).await;
    group.unwrap().write(ADD).await.unwrap();
    soon("a shutdown", host.shutdown()).await;
    assert_eq!(shared_in(&settings.data), ["notes"]);
}

#[tokio::test]
async fn a_member_closes_the_files_of_0_1_4() {
    let cluster = Cluster::copy_of("0.1.4", "tie");
    let settings = shared(cluster.settings(ID));
    let _member = Member::<InMemory>::start(settings.clone()).await.unwrap();
    assert_eq!(shared_in(&settings.data), ["notes"]);

    let cluster = Cluster::copy_of("0.1.4", "stored");
    let settings = shared(cluster.settings(ID));
    let _member = Member::<OnDisk>::start(settings.clone()).await.unwrap();
    assert_eq!(shared_in(&settings.data), ["notes"]);
}

#[tokio::test]
async fn a_host_closes_the_files_of_0_1_4() {
    let cluster = Cluster::copy_of("0.1.4", "groups");
    let settings = shared(cluster.settings(ID));
    let _host = Groups::<OnDisk>::open(settings.clone()).await.unwrap();
    assert_eq!(shared_in(&settings.data), ["notes"]);
}
