//! Members that differ, and members that only seem to.
#![allow(clippy::disallowed_types, reason = "the tests need a random order")]

mod banks;
mod copies;
mod types;

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use quorate_raft::{GroupId, Groups};
use tokio::task::JoinSet;

use super::*;

/// The member with `IS_ODD` has another bonus.
#[derive(Default, Deserialize, Serialize)]
struct Names<const IS_ODD: bool> {
    names: HashSet<u8>,
    counts: HashMap<u8, u64>,
    bonus: bool,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
enum Do {
    Add(u8),
    SetBonus,
    ShowBonus,
}

impl<const IS_ODD: bool> App for Names<IS_ODD> {
    type Command = Do;
    type Response = Option<(HashSet<u8>, HashMap<u8, u64>)>;

    fn apply(&mut self, command: Do) -> Result<Self::Response, StoreError> {
        match command {
            Do::Add(name) => {
                self.names.insert(name % 8);
                *self.counts.entry(name % 8).or_default() += 1;
            }
            Do::SetBonus => self.bonus = IS_ODD,
            Do::ShowBonus if self.bonus => return Ok(None),
            Do::ShowBonus => {}
        }
        Ok(Some((self.names.clone(), self.counts.clone())))
    }
}

type Even = Member<Names<false>>;

/// A handle whose writes share no entry with those of another `number`, because their timeouts
/// differ. The windows of the comparisons count entries.
fn apart<A: Stored>(member: &Member<A>, number: u8) -> Member<A> {
    member.with_timeout(PATIENCE + Duration::from_millis(number.into()))
}

/// Writes until a leader has compared some more windows, and returns whom it lists.
async fn compare(members: &[Even]) -> Vec<NodeId> {
    let compared = |member: &Even| member.status().counters.digests_compared;
    let before: u64 = members.iter().map(compared).sum();
    eventually("comparisons", async || {
        let write = |name| {
            let member = apart(&members[0], name);
            async move { member.write(Do::Add(name)).await.unwrap() }
        };
        JoinSet::from_iter((0..100).map(write)).join_all().await;
        if members
            .iter()
            .all(|it| it.status().raft.role != Role::Leader)
        {
            let _ = members[0].transfer(Some(members[0].id())).await;
        }
        (members.iter().map(compared).sum::<u64>() >= before + 5).then_some(())
    })
    .await;
    let listed = members.iter().flat_map(|member| member.status().diverged);
    listed.map(|(id, _)| id).collect()
}

#[tokio::test]
async fn a_member_that_differs_is_found_by_its_state_and_by_one_response_until_it_is_replaced() {
    let cluster = Cluster::of(3);
    let mut even: Vec<Even> = vec![cluster.start(1).await, cluster.start(2).await];
    let odd = cluster.start::<Names<true>>(3).await;
    assert_eq!(odd.verify().await.unwrap(), []);
    odd.write(Do::SetBonus).await.unwrap();
    assert_eq!(compare(&even).await, []);

    eventually("an alarm that outlasts equal responses", async || {
        even[0].write(Do::ShowBonus).await.unwrap();
        (compare(&even).await == [odd.id()]).then_some(())
    })
    .await;
    let (first, second) = tokio::join!(odd.verify(), even[0].verify());
    assert_eq!([first.unwrap(), second.unwrap()], [[odd.id()]; 2]);

    stop(&odd).await;
    let hasty = even[0].with_timeout(Duration::from_secs(1));
    let unanswered = hasty.verify().await;
    assert!(
        matches!(unanswered, Err(Error::NotDone(_))),
        "{unanswered:?}"
    );
    let mut settings = cluster.settings(3);
    std::fs::remove_dir_all(&settings.data).unwrap();
    settings.replaces_itself = true;
    even.push(Member::start(settings).await.unwrap());
    assert_eq!(even[2].verify().await.unwrap(), []);
    assert_eq!(compare(&even).await, []);
}

#[tokio::test]
async fn hash_orders_restarts_snapshots_and_unequal_settings_raise_no_alarm() {
    let cluster = Cluster::of(3);
    let start = async |id: u64| -> Even {
        let mut settings = cluster.settings(id);
        settings.tune(move |options| {
            options.snapshot_every = 70 + 30 * id;
            options.keep_entries = 10;
            options.digest_every = [100, 50, 200][id as usize - 1];
        });
        Member::start(settings).await.unwrap()
    };
    let mut members = vec![start(1).await, start(2).await, start(3).await];
    for _ in 0..3 {
        let restarted = members.remove(0);
        restarted.ready().await.unwrap();
        stop(&restarted).await;
        assert_eq!(compare(&members).await, []);
        members.push(start(restarted.id().0).await);
        assert_eq!(members[0].verify().await.unwrap(), []);
        assert_eq!(compare(&members).await, []);
    }
}

#[derive(Deserialize, Serialize)]
struct Salted<const BYTES: usize>(u64, String);

impl<const BYTES: usize> Default for Salted<BYTES> {
    fn default() -> Self {
        Self(RandomState::new().hash_one(0), "x".repeat(BYTES))
    }
}

impl<const BYTES: usize> App for Salted<BYTES> {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }
}

#[tokio::test]
async fn a_random_default_is_the_same_on_all_members_from_the_first_read_on() {
    let salt = async |member: &Member<Salted<0>>| {
        let read = member.read(ReadLevel::Local, |state, _| state.0);
        read.await.unwrap()
    };
    let cluster = Cluster::of(3);
    let members = cluster.found().await;
    let (first, second) = tokio::join!(salt(&members[0]), salt(&members[1]));
    stop(&members[2]).await;
    assert_eq!([second, salt(&cluster.start(3).await).await], [first; 2]);
}

#[tokio::test]
async fn a_default_that_is_larger_than_a_command_stays_on_its_member() {
    let cluster = Cluster::of(2);
    let members = cluster.found::<Salted<{ 2 << 20 }>>().await;
    members[0].write(()).await.unwrap();
    assert_eq!(members[0].verify().await.unwrap().len(), 1);
}

type Odd = Member<Names<true>>;

async fn lists<A: Stored>(member: &Member<A>, expected: &[u64]) {
    until(&format!("that {} lists {expected:?}", member.id()), || {
        let listed = member.status().diverged.into_iter();
        Vec::from_iter(listed.map(|(id, _)| id.0)) == expected
    })
    .await;
}

#[tokio::test]
async fn a_mark_outlasts_restarts_and_elections_and_prevents_backups_until_it_is_cleared() {
    let cluster = Cluster::of(3);
    let start = async || {
        let mut settings = cluster.settings(3);
        settings.insecure_admin = true;
        let even: [Even; 2] = [cluster.start(1).await, cluster.start(2).await];
        (even, Odd::start(settings).await.unwrap())
    };
    let (even, odd) = start().await;
    odd.write(Do::SetBonus).await.unwrap();
    assert_eq!(even[0].verify().await.unwrap(), [odd.id()]);
    tokio::join!(stop(&even[0]), stop(&even[1]), stop(&odd));

    let (even, odd) = start().await;
    assert_eq!(odd.status().diverged.len(), 1, "before its first turn");
    for leader in &even {
        eventually("a new leader that lists the mark", async || {
            leader.transfer(Some(leader.id())).await.ok()?;
            let listed = leader.status().diverged.into_iter().map(|(id, _)| id);
            listed.eq([odd.id()]).then_some(())
        })
        .await;
    }
    let file = cluster.directory.path().join("backup");
    for refused in [odd.backup(&file).await, odd.backup_stale(&file).await] {
        let why = refused.unwrap_err().to_string();
        assert!(why.contains("the state of n3 has differed"), "{why}");
    }
    let admin = cluster.admin_at(3);
    // The others refuse all backups without TLS.
    assert_refused(admin.download().await, "insecure_admin");
    let forced = admin.download_forced(true).await.unwrap();
    forced.save(&file).await.unwrap();

    cluster.admin_at(1).clear_diverged(odd.id()).await.unwrap();
    lists(&even[leader(&even).await], &[]).await;
    odd.backup(&file).await.unwrap();
    stop(&odd).await;
    assert_eq!(cluster.start::<Names<true>>(3).await.status().diverged, []);
}

#[tokio::test]
async fn read_replicas_do_not_outvote_a_voter() {
    let cluster = Cluster::of(1);
    let voter: Even = cluster.start_first().await;
    let mut replicas = Vec::new();
    for id in [2, 3] {
        let mut settings = cluster.settings(id);
        settings.join = vec![cluster.address(1)];
        settings.read_replica = true;
        let replica = Odd::start(settings).await.unwrap();
        replica.write(Do::SetBonus).await.unwrap();
        replicas.push(replica);
    }
    assert_eq!(voter.verify().await.unwrap(), [2, 3].map(NodeId));
}

#[tokio::test]
async fn a_mark_that_could_not_be_saved_is_saved_later() {
    let cluster = Cluster::of(3);
    let _even: [Even; 2] = [cluster.start(1).await, cluster.start(2).await];
    let odd: Odd = cluster.start(3).await;
    odd.write(Do::SetBonus).await.unwrap();
    let data = cluster.settings(3).data;
    std::fs::create_dir(data.join("diverged.new")).unwrap();
    compare_at(&odd).await;
    // The first attempt has failed by then.
    let heard = || odd.status().counters.messages_received;
    let before = heard();
    until("some heartbeats", || heard() > before + 20).await;
    assert!(!data.join("diverged").exists());
    std::fs::remove_dir(data.join("diverged.new")).unwrap();
    until("the file", || data.join("diverged").exists()).await;
}

#[tokio::test]
async fn a_leader_that_the_responses_of_the_others_outvote_marks_itself_and_hands_over() {
    let cluster = Cluster::of(3);
    let even: [Even; 2] = [cluster.start(1).await, cluster.start(2).await];
    let odd: Odd = cluster.start(3).await;
    odd.write(Do::SetBonus).await.unwrap();
    let transfer = async || odd.transfer(Some(odd.id())).await.ok();
    eventually("a transfer", transfer).await;
    odd.write(Do::ShowBonus).await.unwrap();
    assert_eq!(compare_at(&odd).await, [odd.id()]);
    lists(&even[leader(&even).await], &[3]).await;
}

/// Writes until the member is marked, and returns whom it lists.
async fn compare_at(odd: &Odd) -> Vec<NodeId> {
    eventually("a mark", async || {
        let write = |number| {
            let member = apart(odd, number);
            async move {
                if let Err(error) = member.write(Do::ShowBonus).await {
                    assert!(error.to_string().contains("has different data"), "{error}");
                }
            }
        };
        JoinSet::from_iter((0..200).map(write)).join_all().await;
        let listed = Vec::from_iter(odd.status().diverged.iter().map(|(id, _)| *id));
        listed.contains(&odd.id()).then_some(listed)
    })
    .await
}

#[tokio::test]
async fn a_marked_member_leads_if_no_other_can_but_sends_no_snapshot() {
    let cluster = Cluster::of(3);
    let settings = |id| {
        let mut settings = cluster.settings(id);
        settings.tune(|options| {
            options.raft.election_timeout = ELECTION_TIMEOUT;
            options.raft.heartbeat_interval = ELECTION_TIMEOUT / 5;
            options.snapshot_every = 10;
            options.keep_entries = 1;
        });
        settings
    };
    let start = async |id| Even::start(settings(id)).await.unwrap();
    let behind = start(1).await;
    let sound = start(2).await;
    let odd = Odd::start(settings(3)).await.unwrap();
    odd.write(Do::SetBonus).await.unwrap();
    assert_eq!(odd.verify().await.unwrap(), [odd.id()]);
    stop(&behind).await;
    let last = behind.status().raft.last.index;
    eventually("a log that has lost its start", async || {
        sound.write(Do::Add(1)).await.unwrap();
        (odd.status().raft.start.index.0 > last.0 + 10).then_some(())
    })
    .await;
    stop(&sound).await;

    let behind = start(1).await;
    until("many heartbeats of the marked member", || {
        let status = behind.status();
        assert_eq!(status.counters.snapshots_restored, 0);
        status.raft.leader == Some(odd.id()) && status.counters.messages_received > 40
    })
    .await;
    let sound = start(2).await;
    behind.ready().await.unwrap();
    assert_eq!(sound.verify().await.unwrap(), [odd.id()]);
}

#[tokio::test]
async fn the_leader_compares_the_states_periodically_also_in_a_group_and_marks_are_kept() {
    let cluster = Cluster::of(3);
    let settings = |id| {
        let mut settings = cluster.settings(id);
        settings.verify_every = Some(Duration::from_millis(200));
        settings
    };
    let open = async |id| Groups::<Names<false>>::open(settings(id)).await.unwrap();
    let even = [open(1).await, open(2).await];
    let odd = Groups::<Names<true>>::open(settings(3)).await.unwrap();
    let group = GroupId(1);
    let ids = [1, 2, 3].map(NodeId);
    let member = even[0].create(group, &ids, Names::default()).await.unwrap();
    member.write(Do::SetBonus).await.unwrap();
    let copy = eventually("a copy", async || odd.get(group)).await;
    lists(&copy, &[3]).await;
    let read = copy.read(ReadLevel::Local, |_, _| ()).await;
    for refused in [read, copy.write(Do::ShowBonus).await.map(drop)] {
        assert!(matches!(refused, Err(Error::NotDone(_))), "{refused:?}");
    }

    tokio::join!(even[0].shutdown(), even[1].shutdown(), odd.shutdown());
    let open = async |id| {
        Groups::<Names<false>>::open(cluster.settings(id))
            .await
            .unwrap()
    };
    let hosts = [open(1).await, open(2).await, open(3).await];
    let mut members = Vec::new();
    for host in &hosts {
        members.push(eventually("a copy", async || host.get(group)).await);
    }
    // The marked member may win this election, and then hands over.
    let _ = members[0].transfer(Some(NodeId(3))).await;
    lists(&members[leader(&members[..2]).await], &[3]).await;
}
