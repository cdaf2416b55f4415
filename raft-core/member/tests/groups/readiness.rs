//! When a host is ready.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_raft::{App, Settings, StoreError, Stored};
use quorate_test_kit::eventually;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::*;

/// Longer than the five election timeouts after which a silent host counts as dead.
const LONG: Duration = Duration::from_secs(3);

pub(super) async fn is_ready(host: &Groups<impl Stored>) -> bool {
    matches!(timeout(Duration::ZERO, host.ready()).await, Ok(Ok(())))
}

pub(super) async fn assert_stays_unready(host: &Groups<impl Stored>) {
    let end = Instant::now() + LONG;
    while Instant::now() < end {
        assert!(!is_ready(host).await, "{} is ready", host.id());
        sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until the status gives this reason why a host is not ready.
pub(super) async fn await_reason(hosts: &Hosts<impl Stored>, id: u64, reason: &str) {
    eventually(reason, async || {
        let summary = hosts.admin(id).summary().await.unwrap();
        let host = summary.hosts.into_iter().find(|it| it.id.0 == id)?;
        host.finding.filter(|it| it.contains(reason))
    })
    .await;
}

async fn assert_cannot_start(host: &Groups<impl Stored>, cause: &str) {
    let ready = host.ready().await;
    let names_all = |why: &str| why.contains("cannot start. g7: ") && why.contains(cause);
    assert!(
        matches!(&ready, Err(Error::Start(why)) if names_all(why)),
        "{ready:?}"
    );
}

pub(super) fn replacing(mut settings: Settings) -> Settings {
    settings.replaces_itself = true;
    settings
}

/// A release of [`Lines`] that applies no command until its test allows that.
#[derive(Default, Deserialize, Serialize)]
#[serde(transparent)]
pub(super) struct Held<const TEST: usize>(Lines);

static MAY_APPLY: [AtomicBool; 2] = [const { AtomicBool::new(false) }; 2];

/// Lets the [`Held`] of a test go on when it is dropped, also after a panic.
pub(super) struct Hold(pub(super) usize);

impl Drop for Hold {
    fn drop(&mut self) {
        MAY_APPLY[self.0].store(true, Ordering::Relaxed);
    }
}

impl<const TEST: usize> App for Held<TEST> {
    type Command = (u64, String);
    type Response = Option<usize>;

    fn apply(&mut self, command: (u64, String)) -> Result<Option<usize>, StoreError> {
        while !MAY_APPLY[TEST].load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(20));
        }
        self.0.apply(command)
    }
}

/// A release that reads the state of [`Lines`] if `S` is that type, and none of its commands.
#[derive(Default, Deserialize, Serialize)]
#[serde(transparent)]
struct Bad<S>(S);

impl<S: Send + 'static> App for Bad<S> {
    type Command = bool;
    type Response = ();

    fn apply(&mut self, _: bool) -> Result<(), StoreError> {
        Ok(())
    }
}

/// A release of [`Lines`] that drops the lines when it reads a snapshot.
#[derive(Default, Serialize)]
#[serde(transparent)]
struct Forgetful(Lines);

impl<'de> Deserialize<'de> for Forgetful {
    fn deserialize<D: serde::Deserializer<'de>>(snapshot: D) -> Result<Self, D::Error> {
        Lines::deserialize(snapshot).map(|_| Self::default())
    }
}

impl App for Forgetful {
    type Command = (u64, String);
    type Response = Option<usize>;

    fn apply(&mut self, command: (u64, String)) -> Result<Option<usize>, StoreError> {
        self.0.apply(command)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_whose_state_changes_in_a_snapshot_is_not_ready() {
    let mut hosts = Hosts::start(3).await;
    let member = hosts.create(Lines::default()).await;
    member.write((0, "a".into())).await.unwrap();
    hosts.stop(3).await;
    let third = Groups::<Forgetful>::open(hosts.settings(3)).await.unwrap();
    assert_cannot_start(&third, "cannot be saved").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_hosts_are_ready_when_all_have_answered() {
    let mut hosts = Hosts::<Lines>::start(2).await;
    await_reason(&hosts, 1, "has no answer from n3").await;
    // The host that answers may have lost its disk too.
    assert_stays_unready(hosts.host(1)).await;
    hosts.open(3).await;
    for id in 1..=3 {
        hosts.host(id).ready().await.unwrap();
    }

    let mut single = hosts.settings(4);
    single.founders = [(NodeId(4), hosts.address(4).to_owned())].into();
    hosts.open_with(single).await;
    hosts.host(4).ready().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_host_whose_peers_answer_late_is_ready_only_with_its_copies() {
    let mut hosts = Hosts::start(3).await;
    hosts.create(one_line("a")).await;
    for id in 1..=3 {
        lines(&hosts.member(id)).await;
    }
    hosts.stop(1).await;
    hosts.stop(2).await;
    hosts.wipe(3).await;
    hosts.open_with(replacing(hosts.settings(3))).await;
    assert_stays_unready(hosts.host(3)).await;

    // The group has no majority, and then the only host that knows of the loss falls silent.
    hosts.open(1).await;
    await_reason(&hosts, 3, "g7 is not replaced yet").await;
    assert_stays_unready(hosts.host(3)).await;
    hosts.stop(1).await;
    assert_stays_unready(hosts.host(3)).await;

    hosts.open(1).await;
    hosts.open(2).await;
    hosts.host(3).ready().await.unwrap();
    assert!(hosts.member(3).status().raft.membership.is_voter(NodeId(3)));
    hosts.wipe(1).await;
    assert_eq!(lines(&hosts.member(3)).await, ["a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_dead_host_leaves_the_others_ready() {
    let mut hosts = Hosts::start(3).await;
    hosts.create(one_line("a")).await;
    let needs_third = [FIRST[0], FIRST[2]];
    let created = hosts.host(1).create_empty(GroupId(8), &needs_third);
    created.await.unwrap();
    for id in 1..=3 {
        hosts.host(id).ready().await.unwrap();
    }
    hosts.stop(3).await;
    let member = hosts.host(1).get(GroupId(8)).unwrap();
    until("no leader", || member.status().raft.leader.is_none()).await;
    assert!(is_ready(hosts.host(1)).await && is_ready(hosts.host(2)).await);

    // Also after their restart, and a new host too.
    hosts.restart().await;
    hosts.open(4).await;
    for id in [1, 2, 4] {
        hosts.host(id).ready().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_of_all_hosts_their_groups_need_leaders_and_a_probe_reads_nothing() {
    let mut hosts = Hosts::start(3).await;
    hosts.create(one_line("a")).await;
    for id in 1..=3 {
        hosts.stop(id).await;
    }
    hosts.open(1).await;
    await_reason(&hosts, 1, "g7: no leader is known").await;
    assert_stays_unready(hosts.host(1)).await;
    hosts.open(2).await;
    for id in [1, 2] {
        hosts.host(id).ready().await.unwrap();
        assert!(hosts.member(id).status().raft.leader.is_some());
    }

    let reads = || [1, 2].map(|id| hosts.member(id).status().counters.reads_confirmed);
    eventually("probes without a read", async || {
        let before = reads();
        assert!(is_ready(hosts.host(1)).await && is_ready(hosts.host(2)).await);
        sleep(Duration::from_millis(200)).await;
        (reads() == before).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_host_is_ready_when_it_has_applied_what_it_has_missed() {
    let mut hosts = Hosts::start(3).await;
    let member = hosts.create(Lines::default()).await;
    hosts.stop(3).await;
    member.write((0, "a".into())).await.unwrap();
    let missed = member.status().raft.commit;

    let third = Groups::<Held<0>>::open(hosts.settings(3)).await.unwrap();
    let hold = Hold(0);
    let copy = third.get(GROUP).unwrap();
    until("the entries", || copy.status().raft.commit >= missed).await;
    assert_stays_unready(&third).await;
    drop(hold);
    third.ready().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_that_cannot_read_the_state_or_the_log_is_not_ready() {
    let mut hosts = Hosts::start(3).await;
    let member = hosts.create(one_line("a")).await;
    member.write((0, "b".into())).await.unwrap();
    hosts.stop(3).await;

    let third = Groups::<Bad<u8>>::open(hosts.settings(3)).await.unwrap();
    assert_cannot_start(&third, "expected u8").await;
    third.shutdown().await;
    let third = Groups::<Bad<Lines>>::open(hosts.settings(3)).await.unwrap();
    assert_cannot_start(&third, "expected a boolean").await;
    third.shutdown().await;
    hosts.open(3).await;
    hosts.host(3).ready().await.unwrap();

    // Nor if it gets the state from the others.
    hosts.wipe(3).await;
    let third = Groups::<Bad<u8>>::open(replacing(hosts.settings(3))).await;
    assert_cannot_start(&third.unwrap(), "expected u8").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_fails_everywhere_leaves_the_hosts_ready_until_they_restart() {
    let mut hosts = Hosts::<Sum>::start(3).await;
    let member = hosts.host(1).create_empty(GROUP, &FIRST).await.unwrap();
    for id in 1..=3 {
        hosts.host(id).ready().await.unwrap();
        fs::write(hosts.path(id).join(BROKEN), "").unwrap();
    }
    assert!(member.write(0).await.is_err());
    // The last copy may never learn that the command is committed.
    let running = |id: &u64| hosts.host(*id).get(GROUP).is_some();
    until("the failures", || (1..=3).filter(running).count() <= 1).await;
    for id in 1..=3 {
        assert!(is_ready(hosts.host(id)).await);
    }

    // One way out is to delete the copy.
    hosts.stop(3).await;
    hosts.open(3).await;
    assert_cannot_start(hosts.host(3), "the disk is broken").await;
    hosts.host(3).delete(GROUP).await.unwrap();
    hosts.host(3).ready().await.unwrap();

    // The other is to roll out a fix. The first host gets ready although its copy is alone.
    for id in [1, 2] {
        hosts.stop(id).await;
        fs::remove_file(hosts.path(id).join(BROKEN)).unwrap();
        hosts.open(id).await;
        hosts.host(id).ready().await.unwrap();
    }
    assert_eq!(hosts.member(1).write(1).await.unwrap(), 1);
}
