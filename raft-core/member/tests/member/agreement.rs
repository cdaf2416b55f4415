//! Members that differ, and members that only seem to.
#![allow(clippy::disallowed_types, reason = "the tests need a random order")]

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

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

/// Writes until a leader has compared some more windows, and returns whom it lists.
async fn compare(members: &[Even]) -> Vec<NodeId> {
    let compared = |member: &Even| member.status().counters.digests_compared;
    let before: u64 = members.iter().map(compared).sum();
    eventually("comparisons", async || {
        let write = |name| {
            let member = members[0].clone();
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

    // An election in between ends the alarm.
    eventually("an alarm that outlasts equal responses", async || {
        odd.write(Do::ShowBonus).await.unwrap();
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
            (options.snapshot_every, options.keep_entries) = (70 + 30 * id, 10);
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

#[tokio::test]
async fn each_leader_lists_a_member_that_verify_has_found() {
    let cluster = Cluster::of(3);
    let even: [Even; 2] = [cluster.start(1).await, cluster.start(2).await];
    let odd = cluster.start::<Names<true>>(3).await;
    odd.write(Do::SetBonus).await.unwrap();
    assert_eq!(odd.verify().await.unwrap(), [odd.id()]);
    for leader in &even {
        leader.transfer(Some(leader.id())).await.unwrap();
        let lists = async || (compare(&even).await == [odd.id()]).then_some(());
        eventually("an alarm", lists).await;
    }
}
