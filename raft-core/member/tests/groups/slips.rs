//! Lost disks, new addresses, and mistakes of operators.

use quorate_raft::{Member, Settings};
use quorate_test_kit::{copy_directory, eventually};

use super::*;

fn votes_on_its_disk(member: &Member<Lines>) -> bool {
    let id = member.id();
    let node = member.status();
    let seat = node.raft.membership.contact(id).and_then(|it| it.disk);
    node.raft.membership.is_voter(id) && seat == node.disk.map(|(disk, _)| disk)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_a_host_that_has_the_group_is_refused() {
    let hosts = Hosts::start(3).await;
    hosts.create(one_line("a")).await;
    for (new, old) in [(1, 2), (2, 3)] {
        assert_refused(hosts.change(1, new, Some(old)).await, "votes already");
    }
    hosts.await_voters(1, &[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_replace_lost_copies_but_no_deleted_ones() {
    let mut hosts = Hosts::start(3).await;
    let deleted = GroupId(6);
    hosts.create(one_line("a")).await;
    for id in [1, 2, 3] {
        hosts.wipe(id).await;
        let mut settings = hosts.settings(id);
        settings.replaces_itself = true;
        hosts.open_with(settings.clone()).await;
        if id == 3 {
            let created = hosts.host(1).create(deleted, &FIRST, Lines::default());
            created.await.unwrap();
            hosts.host(3).delete(deleted).await.unwrap();
        }
        until("an empty copy", || hosts.host(id).get(GROUP).is_some()).await;
        hosts.stop(id).await;
        hosts.open_with(settings).await;
        let member = hosts.member(id);
        assert_eq!(lines(&member).await, ["a"]);
        until("a vote", || votes_on_its_disk(&member)).await;
    }
    // The hosts look for lost copies every 2 s.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(hosts.host(3).ids(), [GROUP]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_host_repeats_a_creation_after_the_first_one_is_lost() {
    let mut hosts = Hosts::start(3).await;
    hosts.create(one_line("a")).await;
    hosts.wipe(1).await;
    let repeated = hosts.host(2).create(GROUP, &FIRST, one_line("b")).await;
    assert_eq!(lines(&repeated.unwrap()).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_all_its_hosts_have_moved_the_old_addresses_of_a_group_disturb_no_other_one() {
    let mut hosts = Hosts::start(4).await;
    let other = GroupId(8);
    hosts.create(one_line("a")).await;
    let on = [4, 1].map(NodeId);
    let other = hosts
        .host(4)
        .create(other, &on, one_line("b"))
        .await
        .unwrap();
    for id in 1..=3 {
        hosts.stop(id).await;
        hosts.change_address(id);
    }
    for id in 1..=3 {
        hosts.open(id).await;
    }
    assert_eq!(lines(&other).await, ["b"]);
    hosts.change(1, 4, Some(3)).await.unwrap();
    assert_eq!(lines(&hosts.member(4)).await, ["a"]);
    assert_eq!(lines(&other).await, ["b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_does_not_open_is_deleted_after_its_removal_but_not_after_a_recovery() {
    let mut hosts = Hosts::<Sum>::start(2).await;
    let removed = GroupId(8);
    let mut members = Vec::new();
    let lost = NodeId(2);
    hosts.open(3).await;
    for (id, on) in [(GROUP, &FIRST[..2]), (removed, &FIRST)] {
        let first = tempdir().unwrap();
        let created = hosts.host(1).create(id, on, Sum::first(&first, 1));
        members.push(created.await.unwrap());
    }
    hosts.stop(2).await;
    members[1].change(None, Some(lost)).await.unwrap();
    eventually("a recovery", async || {
        members[0].recover(&[lost]).await.ok()
    })
    .await;
    fs::write(hosts.path(2).join(BROKEN), "").unwrap();
    hosts.open(2).await;
    // A host asks about its copies in the order of their ids.
    until("a deletion", || !hosts.host(2).ids().contains(&removed)).await;
    assert_eq!(hosts.host(2).ids(), [GROUP]);
}

/// Host 3 gets an invitation, and is not added.
async fn invited() -> Hosts<Lines> {
    let hosts = Hosts::start(3).await;
    let created = hosts.host(1).create(GROUP, &FIRST[..2], one_line("a"));
    created.await.unwrap();
    assert_refused(hosts.change(1, 3, Some(9)).await, "node 9 is not a member");
    assert_eq!(hosts.host(3).ids(), [GROUP]);
    hosts
}

/// Host 3 becomes a voter on another volume. Then it is stopped, and has the first volume again.
async fn vote_on_another_disk(hosts: &mut Hosts<Lines>) {
    hosts.stop(3).await;
    fs::rename(hosts.path(3), hosts.path(9)).unwrap();
    hosts.open(3).await;
    hosts.change(1, 3, None).await.unwrap();
    hosts.wipe(3).await;
    fs::rename(hosts.path(9), hosts.path(3)).unwrap();
}

async fn invited_on_another_disk() -> Hosts<Lines> {
    let mut hosts = invited().await;
    vote_on_another_disk(&mut hosts).await;
    hosts
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_that_has_expired_does_not_keep_a_host_from_replacing_a_lost_copy() {
    let mut hosts = invited().await;
    hosts.stop(3).await;
    let mut settings = hosts.settings(3);
    settings.timeout = Duration::from_millis(100);
    hosts.open_with(settings).await;
    deletes_its_copy_and_replaces_a_later_one(hosts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invited_copy_that_has_ended_does_not_keep_a_host_from_replacing_a_lost_copy() {
    let mut hosts = invited_on_another_disk().await;
    hosts.open(3).await;
    hosts.next_end(3).await;
    hosts.member(1).change(None, Some(NodeId(3))).await.unwrap();
    deletes_its_copy_and_replaces_a_later_one(hosts).await;
}

async fn deletes_its_copy_and_replaces_a_later_one(mut hosts: Hosts<Lines>) {
    hosts.await_deletion(3).await;
    vote_on_another_disk(&mut hosts).await;

    let mut settings = hosts.settings(3);
    settings.replaces_itself = true;
    hosts.open_with(settings).await;
    until("an empty copy", || hosts.host(3).get(GROUP).is_some()).await;
    let member = hosts.member(3);
    until("a vote", || votes_on_its_disk(&member)).await;
    assert_eq!(lines(&member).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_remembers_an_invited_copy_that_the_program_has_deleted() {
    let hosts = invited().await;
    hosts.host(3).delete(GROUP).await.unwrap();
    let again = hosts.host(3).create(GROUP, &FIRST[2..], one_line("b"));
    let error = again.await.unwrap_err();
    assert!(matches!(error, Error::Removed));
    let advice = error.to_string();
    assert!(advice.contains("Use another id") && !advice.contains("empty directory"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invited_copy_replaces_the_voter_that_had_its_id_on_another_disk() {
    let mut hosts = invited_on_another_disk().await;
    let mut settings = hosts.settings(3);
    settings.replaces_itself = true;
    // Only the other hosts can tell it where the group runs.
    settings.founders.clear();
    hosts.open_with(settings).await;
    let member = hosts.member(3);
    until("a vote", || votes_on_its_disk(&member)).await;
    assert_eq!(lines(&member).await, ["a"]);
    hosts.await_voters(1, &[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invited_copy_is_lost_if_its_id_has_taken_part_on_another_disk() {
    let mut hosts = invited_on_another_disk().await;
    // No other host knows this address.
    hosts.change_address(3);
    hosts.open(3).await;
    let advice = "n3 has lost its copy of g7. Remove n3 from the group, and then add it again";
    let waiting = hosts.member(3).with_timeout(Duration::from_millis(50));
    eventually("the advice on the host", async || {
        let why = waiting.ready().await.unwrap_err().to_string();
        why.contains(advice).then_some(())
    })
    .await;
    super::readiness::await_reason(&hosts, 3, advice).await;
    assert_refused(hosts.change(1, 3, None).await, advice);
    hosts.member(1).change(None, Some(NodeId(3))).await.unwrap();
    hosts.change(1, 3, None).await.unwrap();
    hosts.host(3).ready().await.unwrap();
    assert_eq!(lines(&hosts.member(3)).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_an_invited_copy_names_the_repair_of_a_group() {
    let mut hosts = invited_on_another_disk().await;
    hosts.open(3).await;
    let why = hosts.next_end(3).await.1.to_string();
    assert!(
        why.contains("n3 has taken part in g7 on another disk"),
        "{why}"
    );
    hosts.member(1).change(None, Some(NodeId(3))).await.unwrap();
    hosts.change(1, 3, None).await.unwrap();
    assert_eq!(lines(&hosts.member(3)).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_duplicate_does_not_replace_the_stopped_host() {
    let mut hosts = Hosts::start(3).await;
    let ids = [GROUP, GroupId(8)];
    let mut settings = hosts.settings(4);
    settings.id = NodeId(3);
    settings.replaces_itself = true;
    let open = async |settings: &Settings| Groups::<Lines>::open(settings.clone()).await.unwrap();
    let assert_ends = async |twin: Groups<Lines>, expected: &str| {
        for _ in ids {
            let next = async || twin.next_event().await.unwrap().1.err();
            let why = eventually("the end of a copy", next).await.to_string();
            assert!(why.contains(expected), "{why}");
        }
        twin.shutdown().await;
    };
    let twin = open(&settings).await;
    for id in ids {
        let created = hosts.host(1).create(id, &FIRST[..2], one_line("a"));
        let member = created.await.unwrap();
        let [real, other] = [3, 4].map(|at| Some((NodeId(3), hosts.address(at))));
        let invited = member.change(other, Some(NodeId(9))).await;
        assert_refused(invited, "node 9 is not a member");
        member.change(real, None).await.unwrap();
    }
    assert_ends(twin, "duplicate-3, and restart").await;

    hosts.stop(3).await;
    // The other hosts look for n3 there.
    settings.listen = hosts.address(3).to_owned();
    assert_ends(open(&settings).await, "at an earlier start").await;

    fs::remove_file(settings.data.join("duplicate-3")).unwrap();
    let twin = open(&settings).await;
    for id in ids {
        until("a vote", || votes_on_its_disk(&twin.get(id).unwrap())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_ends_if_its_snapshot_has_entries_that_older_copies_have_lost() {
    let mut hosts = Hosts::start(2).await;
    let mut third = hosts.settings(3);
    third.tune(|options| {
        options.snapshot_every = 8;
        options.keep_entries = 0;
    });
    hosts.open_with(third.clone()).await;
    hosts.create(one_line("old")).await;
    for id in [1, 2, 3] {
        until("a vote", || votes_on_its_disk(&hosts.member(id))).await;
    }
    hosts.member(1).write((0, "kept".into())).await.unwrap();
    for id in [1, 2, 3] {
        assert_eq!(lines(&hosts.member(id)).await, ["old", "kept"]);
    }
    // The counts of starts do not reveal a copy that is made while the host runs.
    let copies = [1, 2].map(|id| (id, hosts.path(id).with_extension("copy")));
    for (id, copy) in &copies {
        copy_directory(&hosts.path(*id), copy);
    }
    soon("a compacted log", async {
        while hosts.member(3).status().raft.start.index.0 < 40 {
            hosts.member(3).write((0, "lost".into())).await.unwrap();
        }
    })
    .await;
    let member = hosts.member(3);
    hosts.stop(3).await;
    let term = member.status().raft.term;
    drop(member);

    for (id, copy) in &copies {
        hosts.stop(*id).await;
        copy_directory(copy, &hosts.path(*id));
    }
    hosts.open(1).await;
    hosts.open(2).await;
    loop {
        hosts.member(1).write((0, "new".into())).await.unwrap();
        if hosts.member(1).status().raft.term > term {
            break;
        }
        hosts.restart().await;
    }
    hosts.open_with(third).await;
    let (_, end) = hosts.next_end(3).await;
    assert!(end.to_string().contains("is committed here"), "{end}");
}
