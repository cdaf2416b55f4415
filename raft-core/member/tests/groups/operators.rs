//! The status of hosts, their readiness, and draining.

use quorate_raft::{Role, Summary};
use quorate_test_kit::{eventually, run_with_small_files};

use super::readiness::{assert_stays_unready, await_reason, is_ready};
use super::*;

async fn summary_with(
    hosts: &Hosts<impl quorate_raft::Stored>,
    fits: fn(&Summary) -> bool,
) -> Summary {
    let summary = async || Some(hosts.admin(1).summary().await.unwrap()).filter(fits);
    eventually("a summary", summary).await
}

fn is_healthy(summary: &Summary) -> bool {
    summary.failure_tolerance() == Some(1) && !summary.needs_attention()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_finds_all_hosts_and_a_group_that_has_moved_away() {
    let mut hosts = Hosts::start(4).await;
    hosts.create(one_line("a")).await;
    hosts.change(1, 4, Some(1)).await.unwrap();
    hosts.await_deletion(1).await;
    let summary = summary_with(&hosts, is_healthy).await;
    let copies = Vec::from_iter(summary.hosts.iter().map(|it| it.copies.unwrap()));
    assert_eq!(copies, [0, 1, 1, 1]);

    assert_refused(hosts.admin(1).status().await, "`Admin::group`");
    let admin = hosts.admin(1).group(GROUP);
    assert_eq!(admin.status().await.unwrap().members.len(), 3);
    assert_refused(admin.backup(hosts.path(9)).await, "insecure_admin");

    hosts.stop(4).await;
    let is_noticed = |it: &Summary| it.groups[0].findings.concat().contains("node 4 is silent");
    let summary = summary_with(&hosts, is_noticed).await;
    assert_eq!(summary.failure_tolerance(), Some(0));
    assert!(summary.hosts[3].copies.is_none() && summary.hosts[3].finding.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_summary_finds_a_host_at_an_address_that_the_settings_lack() {
    let mut hosts = Hosts::start(3).await;
    hosts.create(one_line("a")).await;
    hosts.stop(2).await;
    hosts.change_address(2);
    hosts.open(2).await;
    let summary = summary_with(&hosts, is_healthy).await;
    assert_eq!(summary.hosts[1].address, hosts.address(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_copy_has_a_verdict_and_leaves_its_host_ready() {
    let hosts = Hosts::<Sum>::start(3).await;
    let member = hosts.host(1).create_empty(GROUP, &FIRST).await.unwrap();
    fs::write(hosts.path(3).join(BROKEN), "").unwrap();
    member.write(0).await.unwrap();
    hosts.next_end(3).await;
    let verdicts = hosts.host(3).verdicts().await;
    assert!(verdicts[0].1.findings[0].contains("the disk is broken"));
    hosts.host(3).ready().await.unwrap();
    summary_with(&hosts, |it| {
        let findings = it.groups[0].findings.concat();
        it.failure_tolerance() == Some(0) && findings.contains("the disk is broken")
    })
    .await;

    let mut settings = quorate_raft::ClientSettings::new([hosts.address(3)]);
    settings.timeout = Duration::from_millis(300);
    let client = quorate_raft::Client::<Sum>::new(settings).unwrap();
    for (id, cause) in [(GROUP, "the disk is broken"), (GroupId(9), "has no copy")] {
        let says = async || {
            client
                .group(id)
                .write(1)
                .await
                .err()
                .map(|it| it.to_string())
        };
        eventually(cause, async || says().await.filter(|it| it.contains(cause))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_host_is_ready_only_when_it_has_fetched_its_copies() {
    let mut hosts = Hosts::start(3).await;
    hosts.create(one_line("a")).await;
    summary_with(&hosts, is_healthy).await;
    hosts.wipe(1).await;
    hosts.open(1).await;
    let created = hosts.host(1).create(GROUP, &FIRST, Lines::default()).await;
    assert_refused(created, "has lost its copy");
    await_reason(&hosts, 1, "it has lost 1 of its copies").await;
    let verdicts = hosts.host(1).verdicts().await;
    assert!(verdicts[0].1.findings[0].contains("has lost its copy"));

    hosts.stop(1).await;
    let mut settings = hosts.settings(1);
    settings.replaces_itself = true;
    hosts.open_with(settings).await;
    hosts.host(1).ready().await.unwrap();
    assert!(hosts.member(1).status().raft.membership.is_voter(NodeId(1)));
    assert_eq!(lines(&hosts.create(Lines::default()).await).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_ends_when_the_group_removes_the_host_or_is_deleted() {
    let mut hosts = Hosts::start(3).await;
    let member = hosts.create(one_line("a")).await;
    let deleted = GroupId(8);
    hosts.host(1).create_empty(deleted, &FIRST).await.unwrap();
    hosts.wipe(3).await;
    hosts.open(3).await;
    await_reason(&hosts, 3, "it has lost 2 of its copies").await;
    member.change(None, Some(NodeId(3))).await.unwrap();
    await_reason(&hosts, 3, "1 of its copies. n3 has lost its copy of g8").await;
    for id in [1, 2] {
        hosts.host(id).delete(deleted).await.unwrap();
    }
    hosts.host(3).ready().await.unwrap();
    assert!(hosts.host(3).verdicts().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_host_leads_only_where_no_other_voter_can() {
    let mut hosts = Hosts::start(3).await;
    let ids = (1..=6).map(GroupId);
    for id in ids.clone() {
        let created = hosts.host(1).create(id, &FIRST, Lines::default());
        created.await.unwrap();
    }
    let alone = hosts.host(1).create(GROUP, &FIRST[..1], Lines::default());
    alone.await.unwrap().write((0, "a".into())).await.unwrap();
    assert_eq!(hosts.host(1).drain().await, [GROUP]);
    assert_eq!(hosts.host(2).drain().await, []);
    summary_with(&hosts, |it| {
        it.hosts[2].leaders == 6 && !it.needs_attention()
    })
    .await;

    hosts.stop(3).await;
    for id in ids.clone() {
        let member = hosts.host(1).get(id).unwrap();
        member.write((0, "b".into())).await.unwrap();
    }
    hosts.open(3).await;
    summary_with(&hosts, |it| it.hosts[2].leaders == 6).await;

    assert!(is_ready(hosts.host(1)).await);
    hosts.host(1).undrain();
    let leads = |id| hosts.host(1).get(id).unwrap().status().raft.role == Role::Leader;
    until("a group that returns", || ids.clone().any(leads)).await;
}

#[test]
#[cfg(unix)]
fn a_failed_log_ends_all_groups_and_the_run() {
    run_with_small_files("groups::operators::fill_the_disk");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in a child process"]
async fn fill_the_disk() {
    let hosts = Hosts::<Lines>::start(1).await;
    let host = hosts.host(1);
    let idle = GroupId(8);
    host.create_empty(idle, &FIRST[..1]).await.unwrap();
    let member = host.create_empty(GROUP, &FIRST[..1]).await.unwrap();
    while member.write((0, "x".repeat(500_000))).await.is_ok() {}
    let has_failed = async || host.ready().await.err();
    assert!(matches!(
        eventually("the failure", has_failed).await,
        Error::Fault(_)
    ));
    until("the end of the idle group", || host.get(idle).is_none()).await;
    let verdicts = host.verdicts().await;
    assert!(verdicts.len() == 2 && verdicts.iter().all(|(_, it)| it.needs_attention()));
    let summary = hosts.admin(1).summary().await.unwrap();
    assert!(
        summary.hosts[0]
            .finding
            .as_ref()
            .unwrap()
            .contains("failed log")
    );
    // Its stopped groups must not look like no groups to an empty host.
    let mut empty = hosts.settings(2);
    empty.founders.remove(&NodeId(3));
    assert_stays_unready(&Groups::<Lines>::open(empty).await.unwrap()).await;
    let ended = soon("the end", host.try_run_until(pending::<()>())).await;
    assert!(matches!(ended, Err(Error::Fault(_))), "{ended:?}");
}
