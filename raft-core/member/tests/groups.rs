//! Groups that are created, moved, split and deleted.
#![allow(clippy::disallowed_methods, reason = "the tests use files")]

mod copies;
mod hosts;
mod lost;
mod operators;
mod readiness;
mod restores;
mod slips;
mod turns;
mod verdicts;

use std::fmt::Debug;
use std::fs;
use std::future::pending;
use std::time::Duration;

use hosts::{BROKEN, FIRST, GROUP, Hosts, Lines, Newer, Sum, lines};
use quorate_raft::{Error, GroupId, Groups, NodeId};
use quorate_test_kit::{soon, until};
use tempfile::tempdir;

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, Error>, expected: &str) {
    let is_expected = matches!(&result, Err(Error::Refused(why)) if why.contains(expected));
    assert!(is_expected, "{result:?}");
}

fn one_line(line: &str) -> Lines {
    Lines(vec![line.to_owned()])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_first_state_moves_away_and_back() {
    let mut hosts = Hosts::start(4).await;
    let large = "x".repeat(3 << 20);
    hosts.create(one_line(&large)).await;
    let client = hosts.client().group(GROUP);
    assert_eq!(client.write((0, "a".into())).await.unwrap(), Some(2));

    // The member that leaves makes the call.
    hosts.change(1, 4, Some(1)).await.unwrap();
    assert!(matches!(hosts.next_end(1).await, (GROUP, Error::Removed)));
    hosts.await_deletion(1).await;
    assert!(lines(&hosts.member(4)).await == [&large, "a"]);
    assert_eq!(client.write((0, "b".into())).await.unwrap(), Some(3));
    let again = hosts.host(1).create(GROUP, &FIRST, Lines::default()).await;
    assert!(matches!(again, Err(Error::Removed)), "{again:?}");

    hosts.restart().await;
    assert_eq!(hosts.host(1).ids(), []);
    hosts.change(2, 1, Some(4)).await.unwrap();
    hosts.await_deletion(4).await;
    assert!(lines(&hosts.create(Lines::default()).await).await == [&large, "a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_and_its_client_write_many_commands() {
    let hosts = Hosts::start(1).await;
    let created = hosts.host(1).create(GROUP, &FIRST[..1], Lines::default());
    let member = created.await.unwrap();
    let client = hosts.client().group(GROUP);
    let commands = |lines: [&str; 2]| lines.map(|line| (0, line.to_owned()));
    let mut results = member.write_many(commands(["a", "b"])).await;
    results.extend(client.write_many(commands(["c", "d"])).await);
    let counts = Vec::from_iter(results.into_iter().map(Result::unwrap));
    assert_eq!(counts, [1, 2, 3, 4].map(Some));
    assert_eq!(lines(&member).await, ["a", "b", "c", "d"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_creation_and_a_move_go_on_after_a_restart() {
    let mut hosts = Hosts::<Sum>::start(4).await;
    let first = tempdir().unwrap();
    fs::write(hosts.path(2).join(BROKEN), "").unwrap();
    // The call may succeed before the fault.
    tokio::select! {
        () = async { hosts.create(Sum::first(&first, 1_000)).await; pending().await } => {}
        _ = hosts.next_end(2) => {}
    }
    drop(first);
    hosts.restart().await;
    hosts.await_voters(1, &[1, 2, 3]).await;
    assert_eq!(hosts.member(3).write(1).await.unwrap(), 1_001);

    fs::write(hosts.path(4).join(BROKEN), "").unwrap();
    tokio::select! {
        moved = hosts.change(2, 4, Some(3)) => panic!("host 4 has not opened the state: {moved:?}"),
        _ = hosts.next_end(4) => {}
    }
    assert!(hosts.member(3).status().raft.membership.is_voter(NodeId(3)));
    hosts.restart().await;
    hosts.change(1, 4, Some(3)).await.unwrap();
    hosts.await_voters(4, &[1, 2, 4]).await;
    hosts.await_deletion(3).await;
    assert_eq!(hosts.member(4).write(1).await.unwrap(), 1_002);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_was_down_deletes_its_copy_even_if_all_members_are_new() {
    let mut hosts = Hosts::start(4).await;
    let created = hosts.host(1).create(GROUP, &FIRST[..1], one_line("a"));
    created.await.unwrap();
    hosts.change(1, 2, None).await.unwrap();
    hosts.change(1, 4, None).await.unwrap();
    hosts.stop(2).await;
    hosts.member(1).change(None, Some(NodeId(2))).await.unwrap();
    hosts.change(4, 3, Some(1)).await.unwrap();
    hosts.member(3).change(None, Some(NodeId(4))).await.unwrap();
    hosts.await_deletion(1).await;
    hosts.await_deletion(4).await;
    hosts.open(2).await;
    assert!(matches!(hosts.next_end(2).await, (GROUP, Error::Removed)));
    hosts.await_deletion(2).await;
    assert_eq!(lines(&hosts.member(3)).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fault_ends_one_group_on_one_host() {
    let mut hosts = Hosts::<Sum>::start(3).await;
    let other = GroupId(8);
    let first = tempdir().unwrap();
    let member = hosts.create(Sum::first(&first, 10)).await;
    let first = tempdir().unwrap();
    let created = hosts.host(1).create(other, &FIRST, Sum::first(&first, 20));
    created.await.unwrap();
    for id in [GROUP, other] {
        hosts.host(3).get(id).unwrap().ready().await.unwrap();
    }
    fs::write(hosts.path(3).join(BROKEN), "").unwrap();
    assert_eq!(member.write(0).await.unwrap(), 10);
    assert!(matches!(hosts.next_end(3).await, (GROUP, Error::Fault(_))));
    assert!(hosts.host(3).get(GROUP).is_none());
    assert_eq!(
        hosts.host(3).get(other).unwrap().write(1).await.unwrap(),
        21
    );
    assert_refused(hosts.change(1, 3, None).await, "the disk is broken");

    // At a start, too.
    hosts.stop(3).await;
    hosts.open(3).await;
    assert_eq!(hosts.host(3).ids(), [GROUP, other]);
    assert!(matches!(hosts.next_end(3).await.1, Error::Fault(_)));
    fs::remove_file(hosts.path(3).join(BROKEN)).unwrap();
    member.change(None, Some(NodeId(3))).await.unwrap();
    hosts.change(1, 3, None).await.unwrap();
    assert_eq!(hosts.member(3).write(1).await.unwrap(), 11);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_parent_knows_whether_a_command_ran_before_a_split() {
    let hosts = Hosts::start(3).await;
    let member = hosts.create(Lines::default()).await;
    let write = async |group, number, line: &str| {
        let restarted = hosts.client().group(group);
        restarted.write((number, line.to_owned())).await.unwrap()
    };
    assert_eq!(write(GROUP, 1, "a").await, Some(1));
    member.write((0, String::new())).await.unwrap();
    let mut frozen = lines(&member).await;
    let child = GroupId(8);
    frozen.pop();
    let created = hosts.host(1).create(child, &FIRST, Lines(frozen));
    let member = created.await.unwrap();
    assert_eq!(write(GROUP, 1, "a").await, Some(1));
    assert_eq!(write(GROUP, 2, "b").await, None);
    assert_eq!(write(child, 2, "b").await, Some(2));
    assert_eq!(lines(&member).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_belongs_to_one_group() {
    let hosts = Hosts::start(4).await;
    let [one, two, three] = FIRST;
    let create = async |id, on: &[NodeId]| {
        let host = hosts.host(on[0].0);
        host.create(GroupId(id), on, one_line("a")).await
    };
    let left = [one, three];
    let right = [two, three];
    let (left, right) = tokio::join!(create(1, &left), create(1, &right));
    assert_ne!(left.is_ok(), right.is_ok());
    assert_refused(left.and(right), "has or had a group with the id 1");

    create(7, &[one]).await.unwrap();
    create(7, &[two]).await.unwrap();
    assert_refused(create(7, &[one, three]).await, "created on other hosts");
    assert_refused(hosts.change(1, 2, None).await, "n2 has another group");
    assert_refused(create(9, &[one, two, two]).await, "n2 twice");
    assert_refused(create(9, &[one, NodeId(4)]).await, "n4 has no address");
    let elsewhere = hosts.host(2).create(GroupId(9), &FIRST, one_line("a"));
    assert_refused(elsewhere.await, "not the first");
    let member = hosts.member(1);
    let wrong = (three, hosts.address(4));
    assert_refused(member.change(Some(wrong), None).await, "this is n4, not n3");

    hosts.host(2).delete(GROUP).await.unwrap();
    hosts.await_deletion(2).await;
    assert_refused(create(7, &[three, two]).await, "n2 has or had");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_fails_leaves_no_copy() {
    let mut hosts = Hosts::start(0).await;
    let mut hasty = hosts.settings(2);
    hasty.timeout = Duration::from_millis(100);
    hosts.open_with(hasty).await;
    let created = hosts
        .host(2)
        .create(GROUP, &FIRST[1..], Lines::default())
        .await;
    assert!(matches!(created, Err(Error::NotDone(_))), "{created:?}");
    assert_eq!(hosts.host(2).ids(), []);

    hosts.open(1).await;
    let created = hosts.host(1).create(GROUP, &FIRST[..1], Lines::default());
    created.await.unwrap();
    assert!(hosts.change(1, 2, Some(5)).await.is_err());
    assert!(matches!(hosts.next_end(2).await, (GROUP, Error::Removed)));

    let mut joining = hosts.settings(3);
    joining.join.push(hosts.address(1).to_owned());
    let opened = Groups::<Lines>::open(joining).await;
    assert!(matches!(opened, Err(Error::Start(why)) if why.contains("Unset `join`")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_copy_is_reported_and_returns_after_its_removal() {
    let mut hosts = Hosts::start(3).await;
    let member = hosts.create(one_line("a")).await;
    hosts.wipe(3).await;
    hosts.open(3).await;
    let event = hosts.next_end(3).await;
    assert!(matches!(event, (GROUP, Error::Start(why)) if why.contains("has lost its copy")));
    assert_refused(hosts.change(1, 3, None).await, "n3 has lost its copy");
    member.change(None, Some(NodeId(3))).await.unwrap();
    hosts.change(1, 3, None).await.unwrap();
    assert_eq!(lines(&hosts.member(3)).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_refuses_the_directory_of_another_one() {
    let mut hosts = Hosts::start(1).await;
    let created = hosts.host(1).create(GROUP, &FIRST[..1], one_line("a"));
    created.await.unwrap();
    hosts.stop(1).await;
    let mut mistaken = hosts.settings(4);
    mistaken.data = hosts.path(1);
    let opened = Groups::<Lines>::open(mistaken).await;
    assert!(matches!(opened, Err(Error::Start(why)) if why.contains("belongs to n1, but n4")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_host_takes_no_part_in_a_newer_group() {
    let hosts = Hosts::<Newer>::start(1).await;
    let older = Groups::<Lines>::open(hosts.settings(2)).await.unwrap();
    let expected = "needs `App::VERSION` 2, but n2 has 1";
    assert_refused(
        hosts.host(1).create(GROUP, &FIRST[..2], Newer).await,
        expected,
    );
    let created = hosts.host(1).create(GROUP, &FIRST[..1], Newer);
    // The command waits until the group has reached the version.
    created.await.unwrap().write(()).await.unwrap();
    assert_refused(hosts.change(1, 2, Some(1)).await, expected);
    assert_eq!(older.ids(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_reports_a_removal_only_when_the_copy_is_gone() {
    let hosts = Hosts::<Lines>::start(0).await;
    let host = Groups::open(hosts.settings(1)).await.unwrap();
    let id = GroupId(1);
    host.create(id, &FIRST[..1], one_line("a")).await.unwrap();
    // The event of the start still waits when the deletion begins.
    let reader = async { (host.next_event().await, host.ids()) };
    let both = async { tokio::join!(biased; host.delete(id), reader) };
    let (deleted, (event, ids)) = soon("a deletion", both).await;
    deleted.unwrap();
    assert!(matches!(event, Some((_, Err(Error::Removed)))));
    assert_eq!(ids, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_handle_stops_the_host_and_events_name_all_groups() {
    let hosts = Hosts::<Lines>::start(0).await;
    let host = Groups::open(hosts.settings(1)).await.unwrap();
    let ids = [1, 2].map(GroupId);
    let mut members = Vec::new();
    for id in ids {
        members.push(host.create(id, &FIRST[..1], one_line("a")).await.unwrap());
    }
    drop(host);
    until("the end", || {
        members.iter().all(|member| member.status().stopped)
    })
    .await;
    let open = async || Groups::<Lines>::open(hosts.settings(1)).await.ok();
    let host = quorate_test_kit::eventually("a free directory", open).await;
    for id in ids {
        let (started, member) = host.next_event().await.unwrap();
        assert_eq!(
            (started, lines(&member.unwrap()).await),
            (id, vec!["a".into()])
        );
    }
    let (event, ended) = soon("a shutdown", async {
        tokio::join!(host.next_event(), host.try_run_until(async {}))
    })
    .await;
    ended.unwrap();
    assert!(event.is_none());
}
