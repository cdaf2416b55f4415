//! Lost volumes, new addresses, and mistakes of operators.

use std::fs;
use std::future::pending;

use quorate_test_kit::{copy_directory, nowhere};

use super::joins::{await_voters, join};
use super::*;

/// The timeout of calls that must fail.
const SHORT: Duration = Duration::from_millis(300);

impl Cluster {
    pub(super) async fn start_with(
        &self,
        id: u64,
        change: impl FnOnce(&mut Settings),
    ) -> Member<Counter> {
        let mut settings = self.settings(id);
        change(&mut settings);
        Member::start(settings).await.unwrap()
    }

    /// Founds the cluster with all seats bound, and with the sum 100 on every member.
    pub(super) async fn found_all(&self) -> Vec<Member<Counter>> {
        let members = self.found().await;
        members[0].write(Command::Add(100)).await.unwrap();
        for member in &members {
            assert_eq!(sum(member).await, 100);
        }
        members
    }

    /// Like [`found_all`](Self::found_all), for one initial member that takes further members.
    pub(super) async fn found_first(&self) -> Member<Counter> {
        let_grow(self.found_all().await.remove(0), self.settings(1)).await
    }

    /// Starts an initial member that bootstraps with a majority.
    pub(super) async fn start_by_majority(&self, id: u64) -> Member<Counter> {
        self.start_with(id, |it| it.founding = Founding::Auto).await
    }

    pub(super) async fn wipe(&self, member: &Member<Counter>) {
        stop(member).await;
        fs::remove_dir_all(self.settings(member.id().0).data).unwrap();
    }
}

/// Repeats a call that must never succeed, until its error has this text.
pub(super) async fn fails_with<T: Debug>(expected: &str, call: impl AsyncFn() -> Result<T, Error>) {
    eventually(expected, async || {
        let why = call().await.unwrap_err().to_string();
        why.contains(expected).then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_empty_first_member_waits_for_its_join_addresses_and_founds_no_second_cluster() {
    let mut cluster = Cluster::of(1);
    let first = cluster.found_first().await;
    let others = [
        join(&cluster, 2, 1, None).await,
        join(&cluster, 3, 1, None).await,
    ];
    for member in &others {
        await_voters(member, &[1, 2, 3]).await;
    }
    for member in &others {
        stop(member).await;
    }
    cluster.wipe(&first).await;
    // The others do not know this address, so only its own questions can find them.
    cluster.addresses[0] = nowhere();
    let with_join = |it: &mut Settings| it.join = cluster.addresses[..3].to_vec();
    let first = cluster.start_with(1, |it| {
        with_join(it);
        it.timeout = 6 * ELECTION_TIMEOUT;
    });
    let first = first.await;
    fails_with("waits for an answer from", async || first.ready().await).await;
    stop(&first).await;

    let others = [cluster.start(2).await, cluster.start(3).await];
    assert_eq!(sum(&others[0]).await, 100);
    let first = cluster.start_with(1, with_join).await;
    fails_with("set `replaces` to 1", async || first.ready().await).await;
    let first = cluster.start_with(1, |it| {
        with_join(it);
        it.replaces_itself = true;
    });
    assert_eq!(sum(&first.await).await, 100);
}

#[tokio::test]
async fn a_first_member_founds_if_its_join_addresses_are_empty_or_stay_silent() {
    let found = async |founding, is_answered: bool| {
        let cluster = Cluster::of(1);
        let joins = cluster.addresses[..2].to_vec();
        let first = cluster.start_with(1, |it| (it.founding, it.join) = (founding, joins));
        let first = first.await;
        if is_answered {
            assert_eq!(sum(&join(&cluster, 2, 1, None).await).await, 0);
        } else {
            assert_eq!(sum(&first).await, 0);
        }
    };
    let restore = async {
        let cluster = Cluster::of(1);
        stop(&cluster.found_all().await[0]).await;
        fs::remove_file(cluster.settings(1).data.join("disk")).unwrap();
        let first = cluster.start_with(1, |it| {
            it.founding = Founding::Auto;
            it.join = cluster.addresses[..2].to_vec();
        });
        assert_eq!(sum(&first.await).await, 100);
    };
    tokio::join!(
        found(Founding::All, true),
        found(Founding::Auto, false),
        restore
    );
}

#[tokio::test]
async fn a_second_cluster_serves_no_old_client_and_pauses_until_the_third_seat_is_removed() {
    let cluster = Cluster::of(3);
    let old = cluster.found_all().await;
    let mut settings = cluster.client_settings();
    settings.timeout = 4 * SHORT;
    let used = Client::<Counter>::new(settings.clone()).unwrap();
    eventually("a read", async || used.read(Command::Get).await.ok()).await;
    let ours = old[0].status().raft.cluster.unwrap();
    settings.cluster_id = Some(ours);
    let configured = Client::<Counter>::new(settings).unwrap();
    stop(&old[2]).await;
    cluster.wipe(&old[0]).await;
    cluster.wipe(&old[1]).await;

    let new = [
        cluster.start_by_majority(1).await,
        cluster.start_by_majority(2).await,
    ];
    assert_eq!(sum(&new[0]).await, 0);
    let theirs = new[0].status().raft.cluster.unwrap();
    let both = format!("the cluster {theirs}, but this client uses {ours}");
    tokio::join!(
        fails_with(&both, async || used.write(Command::Add(1)).await),
        fails_with(&both, async || configured.read(Command::Get).await),
    );

    let _third = cluster.start::<Counter>(3).await;
    let is_paused = |member: &Member<Counter>| member.status().raft.paused_by == Some(NodeId(3));
    until("a pause", || new.iter().any(is_paused)).await;
    new[0].change(None, Some(NodeId(3))).await.unwrap();
    assert_eq!(sum(&new[0]).await, 0);
}

#[tokio::test]
async fn a_sole_founder_on_an_empty_volume_or_a_backup_pauses_when_its_old_cluster_returns() {
    let pause = async |is_restored: bool| {
        let cluster = Cluster::of(1);
        let first = cluster.found_first().await;
        let backup = cluster.directory.path().join("backup");
        first.backup(&backup).await.unwrap();
        let second = join(&cluster, 2, 1, None).await;
        await_voters(&second, &[1, 2]).await;
        stop(&second).await;
        cluster.wipe(&first).await;
        let first = cluster.start_with(1, |it| {
            it.restore = is_restored.then_some(backup);
            it.timeout = SHORT;
        });
        let first = first.await;
        eventually("a second cluster", async || first.ready().await.ok()).await;

        let second = join(&cluster, 2, 1, None).await;
        until("a pause", || first.status().raft.paused_by.is_some()).await;
        let why = "paused, because n2 belongs to another cluster";
        fails_with(why, async || first.ready().await).await;
        fails_with(why, async || first.write(Command::Add(1)).await).await;
        stop(&second).await;
        eventually("the end of the pause", async || first.ready().await.ok()).await;
    };
    tokio::join!(pause(false), pause(true));
}

#[tokio::test]
async fn two_empty_founders_wait_for_a_recovery_which_a_client_follows() {
    let cluster = Cluster::of(3);
    let mut members = cluster.found_all().await;
    let client = cluster.client::<Counter>();
    assert_eq!(client.read(Command::Get).await.unwrap(), 100);
    for expected in [101, 102] {
        cluster.wipe(&members[0]).await;
        cluster.wipe(&members[1]).await;
        for id in [1, 2] {
            let empty = cluster.start_with(id, |it| {
                it.replaces_itself = true;
                it.timeout = SHORT;
            });
            members[id as usize - 1] = empty.await;
        }
        fails_with("call `recover`", async || members[0].ready().await).await;
        let recover = async || members[2].recover(&[1, 2].map(NodeId)).await.ok();
        eventually("a recovery", recover).await;
        assert_eq!(client.write(Command::Add(1)).await.unwrap(), expected);
        await_voters(&members[2], &[1, 2, 3]).await;
        assert_eq!(sum(&members[2]).await, expected);
    }
}

#[tokio::test]
async fn a_founder_that_never_ran_is_replaced_and_returns_with_join() {
    let cluster = Cluster::of(3);
    let founders = [
        cluster.start_by_majority(1).await,
        cluster.start_by_majority(2).await,
    ];
    let _fourth = join(&cluster, 4, 1, Some(3)).await;
    await_voters(&founders[0], &[1, 2, 4]).await;
    let third = cluster.start::<Counter>(3).await;
    let end = soon("the end", third.run_until(pending::<()>())).await;
    assert!(matches!(end, Err(Error::Removed)), "{end:?}");
    cluster.wipe(&third).await;
    await_voters(&join(&cluster, 3, 1, None).await, &[1, 2, 3, 4]).await;
}

#[tokio::test]
async fn a_founder_that_never_ran_takes_its_seat_at_another_address() {
    let mut cluster = Cluster::of(3);
    let _founders = [
        cluster.start_by_majority(1).await,
        cluster.start_by_majority(2).await,
    ];
    cluster.addresses[2] = nowhere();
    assert_eq!(sum(&join(&cluster, 3, 1, Some(3)).await).await, 0);
}

#[tokio::test]
async fn no_voter_leaves_in_favour_of_another_voter_or_just_after_another_one_has_stopped() {
    let cluster = Cluster::of(3);
    let mut members = Vec::new();
    for id in 1..=3 {
        members.push(cluster.start_with(id, |it| it.timeout = 4 * SHORT).await);
    }
    for member in &members {
        eventually("a read", async || member.ready().await.ok()).await;
    }
    let leader = members.remove(leader(&members).await);
    let first = cluster.address(1);
    let replace = async || {
        leader
            .change(Some((NodeId(1), &first)), Some(NodeId(2)))
            .await
    };
    fails_with("refused: node 1 votes already", replace).await;
    stop(&members[0]).await;
    let remove = async || leader.change(None, Some(members[1].id())).await;
    fails_with("the cluster would stop", remove).await;
    await_voters(&leader, &[1, 2, 3]).await;
}

#[tokio::test]
async fn members_that_have_joined_find_each_other_at_new_addresses() {
    let mut cluster = Cluster::of(1);
    let mut members = vec![cluster.found_first().await];
    members.push(join(&cluster, 2, 1, None).await);
    await_voters(&members[1], &[1, 2]).await;
    for has_ids in [false, true] {
        for member in members.drain(..) {
            stop(&member).await;
        }
        cluster.addresses.fill_with(nowhere);
        for id in [1, 2] {
            let moved = cluster.start_with(id, |it| {
                if has_ids {
                    it.founders = [1, 2].map(|id| (NodeId(id), cluster.address(id))).into();
                } else {
                    it.join = cluster.addresses[..2].to_vec();
                }
            });
            members.push(moved.await);
        }
        assert_eq!(sum(&members[1]).await, 100);
    }
    stop(&members[0]).await;
    cluster.founders = 3;
    let other = Member::<Counter>::start(cluster.settings(1)).await;
    assert!(matches!(other, Err(Error::Start(why)) if why.contains("For a new cluster")));
}

#[tokio::test]
async fn a_member_joins_from_a_snapshot_that_has_an_old_address() {
    let mut cluster = Cluster::of(1);
    let first = cluster.start_with(1, |it| {
        it.tune(|options| (options.snapshot_every, options.keep_entries) = (4, 0));
    });
    let first = first.await;
    // A restart reads all entries of the first segment, so fill more than that one.
    for _ in 0..24 {
        first
            .write(Command::AddLength("x".repeat(1_000_000)))
            .await
            .unwrap();
    }
    let segment = cluster
        .settings(1)
        .data
        .join("segment-00000000000000000001.log");
    until("a shorter log", || !segment.exists()).await;
    stop(&first).await;
    cluster.addresses[0] = nowhere();
    let first = cluster.resume(1).await;
    let second = join(&cluster, 2, 1, None).await;
    await_voters(&first, &[1, 2]).await;
    assert_eq!(sum(&second).await, 24_000_000);
    until("a snapshot", || {
        second.status().counters.snapshots_restored > 0
    })
    .await;
}

#[tokio::test]
async fn founders_that_are_wiped_one_after_the_other_found_again() {
    let cluster = Cluster::of(2);
    let old = cluster.found_all().await;
    let start = |id, timeout| {
        cluster.start_with(id, move |it| {
            it.replaces_itself = true;
            it.timeout = timeout;
        })
    };
    cluster.wipe(&old[0]).await;
    let first = start(1, SHORT).await;
    fails_with("recover", async || first.ready().await).await;
    cluster.wipe(&old[1]).await;
    assert_eq!(sum(&start(2, PATIENCE).await).await, 0);
}

#[tokio::test]
async fn a_member_that_has_joined_by_itself_can_still_replace_another() {
    let cluster = Cluster::of(3);
    let members = cluster.found_all().await;
    let new = join(&cluster, 4, 1, None).await;
    let address = cluster.address(4);
    await_voters(&new, &[1, 2, 3, 4]).await;
    let replace = |old| members[0].change(Some((NodeId(4), &address)), Some(NodeId(old)));
    replace(2).await.unwrap();
    await_voters(&new, &[1, 3, 4]).await;
}

#[tokio::test]
async fn founders_that_have_set_damage_aside_found_no_second_cluster() {
    let cluster = Cluster::of(3);
    for member in cluster.found_all().await {
        stop(&member).await;
        fs::write(cluster.settings(member.id().0).data.join("disk"), "rot").unwrap();
    }
    let itself =
        |it: &mut Settings| (it.replaces_itself, it.timeout) = (true, 6 * ELECTION_TIMEOUT);
    for _start in 0..2 {
        let members = [
            cluster.start_with(1, itself).await,
            cluster.start_with(2, itself).await,
        ];
        fails_with("waits for its cluster", async || members[0].ready().await).await;
        for member in &members {
            stop(member).await;
        }
    }
}

#[tokio::test]
async fn a_repaired_founder_accepts_later_members_in_its_list() {
    let cluster = Cluster::of(3);
    let members = cluster.found_all().await;
    let _fourth = join(&cluster, 4, 1, None).await;
    await_voters(&members[0], &[1, 2, 3, 4]).await;
    stop(&members[0]).await;
    let segment = format!("segment-{:020}.log", 1);
    fs::write(cluster.settings(1).data.join(segment), "rot").unwrap();
    let first = cluster.start_with(1, |it| {
        it.founders.extend([(NodeId(4), cluster.address(4))])
    });
    assert_eq!(sum(&first.await).await, 100);
}

#[tokio::test]
async fn a_member_that_first_ran_alone_does_not_ignore_join() {
    let cluster = Cluster::of(1);
    let _first = cluster.found_all().await;
    let alone = |it: &mut Settings| it.founders = [(NodeId(2), cluster.address(2))].into();
    let alone = cluster.start_with(2, alone).await;
    alone.write(Command::Add(1)).await.unwrap();
    stop(&alone).await;
    let mut settings = cluster.settings(2);
    settings.join = vec![cluster.address(1)];
    let error = Member::<Counter>::start(settings).await.unwrap_err();
    assert!(error.to_string().contains("cluster of its own"), "{error}");
    assert_eq!(sum(&cluster.start(2).await).await, 1);
}

#[tokio::test]
async fn a_founder_completes_its_replacement_with_its_usual_settings_before_it_is_ready() {
    let cluster = Cluster::of(3);
    let members = cluster.found_all().await;
    cluster.wipe(&members[2]).await;
    let id = NodeId(3);
    let address = cluster.address(3);
    members[0].change(None, Some(id)).await.unwrap();
    eventually("a learner", async || {
        let first = members[0].with_timeout(SHORT);
        first.change(Some((id, &address)), None).await.unwrap_err();
        first.status().raft.membership.contains(id).then_some(())
    })
    .await;
    let third = cluster.start::<Counter>(3).await;
    third.ready().await.unwrap();
    assert!(third.status().raft.membership.is_voter(id));
}

#[tokio::test]
async fn a_directory_that_has_only_a_wrong_list_of_founders_says_so() {
    let mut cluster = Cluster::of(4);
    stop(&cluster.start::<Counter>(4).await).await;
    cluster.founders = 3;
    let mut settings = cluster.settings(4);
    settings.founders = cluster.settings(1).founders;
    let error = Member::<Counter>::start(settings).await.unwrap_err();
    assert!(error.to_string().contains("empty the directory"), "{error}");
}

#[tokio::test]
async fn a_copy_without_its_disk_says_so() {
    let cluster = Cluster::of(2);
    for member in cluster.found_all().await {
        stop(&member).await;
    }
    fs::remove_file(cluster.settings(1).data.join("disk")).unwrap();
    let copy = cluster.start_with(1, |it| it.timeout = SHORT).await;
    fails_with("has lost its file `disk`", async || copy.ready().await).await;
}

#[tokio::test]
async fn a_damaged_voter_that_an_older_copy_has_forgotten_says_so() {
    const ROTS: &str = "this entry rots";
    let cluster = Cluster::of(1);
    let data = |id| cluster.settings(id).data;
    let first = cluster.found_all().await.remove(0);
    until("a cluster id", || first.status().raft.cluster.is_some()).await;
    stop(&first).await;
    let copy = cluster.directory.path().join("copy");
    copy_directory(&data(1), &copy);

    // The third member never meets the first one, so it cannot recognise the copy.
    let first = cluster.resume::<Counter>(1).await;
    let second = join(&cluster, 2, 1, Some(1)).await;
    await_voters(&second, &[2]).await;
    let _ = soon("a shutdown", first.shutdown()).await;
    let third = join(&cluster, 3, 2, None).await;
    await_voters(&third, &[2, 3]).await;
    for command in [Command::AddLength(ROTS.to_owned()), Command::Add(1)] {
        third.write(command).await.unwrap();
    }
    stop(&third).await;
    stop(&second).await;
    let segment = data(3).join(format!("segment-{:020}.log", 1));
    let mut bytes = fs::read(&segment).unwrap();
    let mut windows = bytes.windows(ROTS.len());
    let at = windows.position(|it| it == ROTS.as_bytes()).unwrap();
    bytes[at] ^= 1;
    fs::write(segment, bytes).unwrap();

    copy_directory(&copy, &data(1));
    let first = cluster.start(1).await;
    assert_eq!(sum(&first).await, 100);
    let third = cluster.start_with(3, |it| {
        it.join = vec![cluster.address(1)];
        it.timeout = SHORT;
    });
    let third = third.await;
    fails_with("does not list this node", async || third.ready().await).await;
    fails_with("has lost entries", async || third.ready().await).await;
}

#[tokio::test]
async fn a_replica_ends_if_its_snapshot_has_entries_that_an_older_copy_has_lost() {
    let cluster = Cluster::of(1);
    let voter = cluster.found_first().await;
    let replica = cluster.start_with(2, |settings| {
        settings.join = vec![cluster.address(1)];
        settings.read_replica = true;
        settings.tune(|options| {
            options.snapshot_every = 8;
            options.keep_entries = 0;
        });
    });
    let replica = replica.await;
    replica.ready().await.unwrap();
    replica.write(Command::Add(1)).await.unwrap();
    // The counts of starts do not reveal a copy that is made while the member runs.
    let data = cluster.settings(1).data;
    let copy = data.with_extension("copy");
    copy_directory(&data, &copy);
    soon("a compacted log", async {
        while replica.status().raft.start.index.0 < 40 {
            replica.write(Command::Add(1)).await.unwrap();
        }
    })
    .await;
    stop(&voter).await;

    copy_directory(&copy, &data);
    let voter = cluster.resume::<Counter>(1).await;
    assert_eq!(sum(&voter).await, 101);
    let end = soon("the end", replica.run_until(pending::<()>())).await;
    let end = end.unwrap_err().to_string();
    assert!(end.contains("is committed here"), "{end}");
}
