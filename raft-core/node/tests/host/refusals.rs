//! Mistakes in the use of a host.

use std::path::Path;

use quorate_raft_node::{
    Config, Fault, FlightRecorder, GroupId, Host, HostOptions, Memory, Node, NodeId, ProposeFailed,
    StartError,
};

use super::cluster::propose;
use crate::common::{Ledger, alone};

const ID: NodeId = NodeId(1);

fn open(directory: &Path, options: impl Into<HostOptions>) -> Result<Host, StartError> {
    Host::open(directory, options, Memory::mesh([ID], 8).remove(0))
}

#[track_caller]
fn assert_says<T: std::fmt::Debug>(
    result: Result<T, impl ToString + std::fmt::Debug>,
    expected: &str,
) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(expected), "{message}");
}

#[tokio::test]
async fn settings_that_cannot_work_are_named() {
    let directory = tempfile::tempdir().unwrap();
    let with = |adjust: fn(&mut HostOptions)| {
        let mut options = HostOptions::new(ID);
        adjust(&mut options);
        open(&directory.path().join("host"), options)
    };
    assert_says(
        with(|options| options.apply_threads = 0),
        "apply_threads is 0",
    );
    assert_says(
        with(|options| options.groups.raft = Config::new(ID, [ID])),
        "pass them to Host::group",
    );
    assert_says(
        with(|options| options.groups.max_open_reads = 0),
        "max_open_reads",
    );
    let records = |options: &mut HostOptions| {
        options.groups.flight_recorder = Some(FlightRecorder::new("flight", 1));
    };
    assert_says(with(records), "only a single node can record");
    assert!(!directory.path().join("host").exists());
}

#[tokio::test]
async fn a_group_runs_once_and_keeps_its_founders() {
    let directory = tempfile::tempdir().unwrap();
    let host = open(directory.path(), ID).unwrap();
    let start =
        |founders: &[NodeId]| host.group(GroupId(7), founders.iter().copied(), Ledger::default());
    assert_says(start(&[NodeId(2)]), "n1");
    assert_eq!(host.groups(), []);
    let node = start(&[ID]).unwrap();
    assert_says(start(&[ID]), "g7 is in use");
    assert_says(host.remove(GroupId(7)), "g7 is in use");
    node.shutdown().await.unwrap();
    assert_says(start(&[ID, NodeId(2)]), "other initial members");
    host.shutdown().await;
    assert_says(start(&[ID]), "has been shut down");
    assert_says(host.remove(GroupId(7)), "has been shut down");

    let other = open(directory.path(), NodeId(2)).unwrap();
    assert_says(
        other.group(GroupId(7), [], Ledger::default()),
        "belongs to n1",
    );
}

/// Otherwise the member could vote a second time in a term.
#[tokio::test]
async fn a_member_that_has_voted_is_remembered_also_if_it_is_called_unused() {
    let directory = tempfile::tempdir().unwrap();
    let host = open(directory.path(), ID).unwrap();
    let start = |id, founders: &[NodeId]| {
        host.group(GroupId(id), founders.iter().copied(), Ledger::default())
    };
    let voter = [start(7, &[ID]).unwrap()];
    super::propose(&voter, "x").await;
    for (id, member) in [(7, &voter[0]), (8, &start(8, &[]).unwrap())] {
        member.shutdown().await.unwrap();
        host.remove_unused(GroupId(id)).unwrap();
    }
    assert_says(start(7, &[ID]), "removed");
    start(8, &[ID]).unwrap();
}

#[tokio::test]
async fn a_host_and_a_single_node_refuse_each_others_directories() {
    let [of_host, of_node] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let single = |directory| {
        let transport = alone(ID);
        Node::open(
            directory,
            Config::new(ID, [ID]),
            transport,
            Ledger::default(),
        )
    };
    open(of_host.path(), ID).unwrap().shutdown().await;
    single(of_node.path()).unwrap().shutdown().await.unwrap();
    assert_says(open(of_node.path(), ID), "belongs to the single member n1");
    assert_says(single(of_host.path()), "shared log");
}

#[test]
fn groups_outlive_the_handle_of_their_host_but_not_its_runtime() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let other = tempfile::tempdir().unwrap();
    let dead = runtime().block_on(async { open(other.path(), ID).unwrap() });
    assert_says(
        dead.group(GroupId(7), [ID], Ledger::default()),
        "has been shut down",
    );
    let members = runtime().block_on(async {
        let host = open(directory.path(), ID).unwrap();
        let members = [host.group(GroupId(7), [ID], Ledger::default()).unwrap()];
        drop(host);
        assert_eq!(propose(&members, "x").await.response, 1);
        members
    });
    runtime().block_on(async {
        assert!(matches!(members[0].failed().await, Some(Fault::Abandoned)));
        assert_eq!(
            members[0].propose("y".into()).await,
            Err(ProposeFailed::Stopped)
        );
    });
}

/// The group may live on other hosts by now.
#[tokio::test]
async fn a_removed_group_is_not_founded_again_but_can_be_joined() {
    let directory = tempfile::tempdir().unwrap();
    let mut host = open(directory.path(), ID).unwrap();
    let start = |host: &Host, group, founders: &[NodeId]| {
        host.group(GroupId(group), founders.iter().copied(), Ledger::default())
    };
    start(&host, 7, &[ID]).unwrap().shutdown().await.unwrap();
    for group in [7, 8] {
        host.remove(GroupId(group)).unwrap();
    }
    for _ in 0..2 {
        assert!(matches!(
            start(&host, 7, &[ID]),
            Err(StartError::Removed { .. })
        ));
        assert_eq!(host.groups(), []);
        host.shutdown().await;
        host = open(directory.path(), ID).unwrap();
    }
    start(&host, 7, &[]).unwrap();
    start(&host, 8, &[ID]).unwrap();
}

#[tokio::test]
async fn a_first_state_never_replaces_a_group() {
    let directory = tempfile::tempdir().unwrap();
    let host = open(directory.path(), ID).unwrap();
    let found = |group, commands| {
        let first = Ledger(crate::common::commands(commands));
        host.found(GroupId(group), first, Ledger::default())
    };
    found(1, 10).unwrap().shutdown().await.unwrap();
    let again = [found(1, 20).unwrap()];
    assert_eq!(propose(&again, "x").await.response, 11);
    assert!(matches!(found(1, 30), Err(StartError::InUse(_))));
    again[0].shutdown().await.unwrap();
    host.remove(GroupId(1)).unwrap();
    assert!(matches!(found(1, 40), Err(StartError::Removed { .. })));
    assert_eq!(host.groups(), []);

    let joiner = host.group(GroupId(2), [], Ledger::default()).unwrap();
    joiner.shutdown().await.unwrap();
    assert_says(found(2, 10), "other initial members");
}
