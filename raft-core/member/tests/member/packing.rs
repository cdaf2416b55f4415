//! The writes of a bundle share an entry, and each keeps an index of its own.

use bytes::Bytes;
use quorate_raft::{Context, GroupId, Groups, Index};

use super::*;

/// The indexes of all commands. It panics at `b"panic"`.
#[derive(Default, Deserialize, Serialize)]
struct Places(Vec<Index>);

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
struct Place {
    index: Index,
    entry: Index,
}

impl App for Places {
    type Command = Bytes;
    type Response = Place;

    fn apply_in(&mut self, command: Bytes, at: &Context) -> Result<Place, StoreError> {
        assert_ne!(command, "panic", "at {}", at.index());
        self.0.push(at.index());
        Ok(Place {
            index: at.index(),
            entry: at.entry(),
        })
    }
}

fn small(count: usize) -> Vec<Bytes> {
    vec![Bytes::from("x"); count]
}

/// Repeats a call with ten commands until they share an entry.
async fn one_entry(write: impl AsyncFn(Vec<Bytes>) -> Vec<Result<Place, Error>>) -> Vec<Index> {
    eventually("commands in one entry", async || {
        let places = Vec::from_iter(write(small(10)).await.into_iter().map(Result::unwrap));
        let is_one = places.iter().all(|it| it.entry == places[0].entry);
        is_one.then(|| places.iter().map(|it| it.index).collect())
    })
    .await
}

async fn bundle_of(member: &Member<Places>) -> Vec<Index> {
    one_entry(async |commands| member.write_many(commands).await).await
}

/// Also checks what each kind of read says about the state.
async fn indexes(member: &Member<Places>) -> Vec<Index> {
    let view = |places: &Places, at: quorate_raft::ReadAt| (places.0.clone(), at.applied);
    let level = ReadLevel::Linearizable;
    let (all, applied) = member.read(level, view).await.unwrap();
    let (_, inline) = member.read_inline(level, view).await.unwrap();
    assert!(all.is_sorted_by(|a, b| a < b), "{all:?}");
    assert!(all.last() <= Some(&applied.min(inline)));
    all
}

#[tokio::test]
async fn a_call_takes_one_entry_through_every_member_and_a_client() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Places>().await;
    let client = cluster.client::<Places>();
    let mut written = Vec::new();
    for member in &members {
        written.extend(bundle_of(member).await);
    }
    written.extend(one_entry(async |commands| client.write_many(commands).await).await);
    assert!(written.is_sorted_by(|a, b| a < b), "{written:?}");
    let all = indexes(&members[0]).await;
    assert!(written.iter().all(|index| all.contains(index)));
    for member in &members[1..] {
        assert_eq!(indexes(member).await, all);
    }
}

#[tokio::test]
async fn a_group_packs_its_writes() {
    let cluster = Cluster::of(1);
    let host = Groups::<Places>::open(cluster.settings(1)).await.unwrap();
    let created = host.create(GroupId(7), &[NodeId(1)], Places::default());
    let member = created.await.unwrap();
    let written = bundle_of(&member).await;
    assert!(indexes(&member).await.ends_with(&written));
}

#[tokio::test]
async fn streams_of_changes_have_each_index_and_resume_inside_a_bundle() {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Places>(1).await;
    let client = cluster.client::<Places>();
    let first = bundle_of(&member).await;
    let ((), of_member) = member.changes(|_| ()).await.unwrap();
    let from_now = client.changes_after(None).await.unwrap();
    let second = bundle_of(&member).await;
    let resumed = client.changes_after(Some(first[3])).await.unwrap();
    let all = indexes(&member).await;
    assert!(all.ends_with(&second));
    let streams = [(of_member, 9), (from_now, 9), (resumed, 3)];
    for (mut changes, after) in streams {
        for &index in all.iter().filter(|index| **index > first[after]) {
            let change = soon("a change", changes.next()).await.unwrap();
            assert_eq!((change.index, change.response.index), (index, index));
        }
    }
}

#[tokio::test]
async fn a_restored_cluster_continues_directly_after_the_index_of_its_backup() {
    let cluster = Cluster::of(1);
    let file = cluster.directory.path().join("backup");
    let member = cluster.start::<Places>(1).await;
    bundle_of(&member).await;
    let mut last = member
        .write_many(small(1_000))
        .await
        .pop()
        .unwrap()
        .unwrap();
    let backup = member.backup(&file).await.unwrap();
    assert!(backup.index >= last.index);
    let extra = last.index.0 - last.entry.0;
    assert!(extra > 1_000);

    let other = Cluster::of(1);
    let mut settings = other.settings(1);
    settings.restore = Some(file);
    let restored = Member::<Places>::start(settings).await.unwrap();
    last = restored.write(Bytes::new()).await.unwrap();
    assert_eq!(last.index.0 - last.entry.0, extra);
    assert!((backup.index.0 + 1..backup.index.0 + extra).contains(&last.index.0));
    bundle_of(&restored).await;
    indexes(&restored).await;
}

fn with_limit(cluster: &Cluster, id: u64, bytes: usize) -> Settings {
    let mut settings = cluster.settings(id);
    settings.tune(move |options| options.raft.max_command_bytes = bytes);
    settings
}

#[tokio::test]
async fn commands_up_to_the_limit_pass_although_their_sum_exceeds_it() {
    let cluster = Cluster::of(1);
    let member = Member::start(with_limit(&cluster, 1, 1_000)).await.unwrap();
    bundle_of(&member).await;
    // MessagePack adds three bytes to the largest one.
    let commands = [400, 400, 400, 997, 1, 1].map(|length| vec![7; length].into());
    let places = member.write_many(commands).await.into_iter();
    let entries = Vec::from_iter(places.map(|place| place.unwrap().entry));
    let counts = Vec::from_iter(entries.chunk_by(Index::eq).map(<[_]>::len));
    assert_eq!(counts, [2, 1, 3]);
}

#[tokio::test]
async fn a_leader_with_a_lower_limit_gets_the_writes_of_a_bundle_one_by_one() {
    let cluster = Cluster::of(2);
    let leader = Member::<Places>::start(with_limit(&cluster, 1, 1_000));
    let leader = leader.await.unwrap();
    let follower = cluster.start::<Places>(2).await;
    bundle_of(&follower).await;
    // With the same term at the end, the leader has not changed meanwhile.
    eventually("writes through the follower", async || {
        leader.transfer(Some(leader.id())).await.ok()?;
        let term = leader.status().raft.term;
        let commands = vec![Bytes::from(vec![7; 400]); 5];
        let results = follower.write_many(commands).await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        (follower.status().raft.term == term).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_panic_names_its_command() {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Places>(1).await;
    bundle_of(&member).await;
    member
        .write_many(["x", "x", "panic"].map(Bytes::from))
        .await;
    let why = member.write(Bytes::new()).await.unwrap_err().to_string();
    let (_, rest) = why.split_once("failed: at ").expect(&why);
    let index = rest.split(|it: char| !it.is_ascii_digit()).next().unwrap();
    assert!(why.contains(&format!("was at index {index}.")), "{why}");
}
