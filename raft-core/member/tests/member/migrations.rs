//! What `App` can do besides `apply`: migrate, check, and use a context.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::SystemTime;

use quorate_raft::{Context, Index};

use super::*;

#[derive(Default, Deserialize, Serialize)]
struct Old {
    sum: u64,
}

impl App for Old {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.sum += u64::from(u8::try_from(more)?);
        Ok(self.sum)
    }
}

/// The command 0 is new.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
struct New {
    sum: u64,
    #[serde(default)]
    limit: u64,
    /// Each version, and the sum at its migration.
    #[serde(default)]
    migrations: Vec<(u32, u64)>,
}

impl Default for New {
    fn default() -> Self {
        Self {
            sum: 0,
            limit: 100,
            migrations: Vec::new(),
        }
    }
}

impl App for New {
    type Command = u64;
    type Response = u64;
    const VERSION: u32 = 3;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.sum += more;
        Ok(self.sum)
    }

    fn since(more: &u64) -> u32 {
        if *more == 0 { 3 } else { 1 }
    }

    fn check(more: &u64) -> Result<(), String> {
        u8::try_from(*more)
            .map(drop)
            .map_err(|_| format!("{more} is too much"))
    }

    fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
        self.migrations.push((to, self.sum));
        Ok(())
    }
}

/// Only the first member takes snapshots.
async fn start<A: Stored>(cluster: &Cluster, id: u64, hold: Option<u32>) -> Member<A> {
    let mut settings = cluster.settings(id);
    settings.hold_version = hold;
    settings.tune(move |options| options.snapshot_every = if id == 1 { 4 } else { 0 });
    Member::start(settings).await.unwrap()
}

async fn roll<A: Stored, B: Stored>(
    cluster: &Cluster,
    members: Vec<Member<A>>,
    hold: Option<u32>,
) -> Vec<Member<B>> {
    let mut rolled = Vec::new();
    for member in members {
        stop(&member).await;
        rolled.push(start(cluster, member.id().0, hold).await);
    }
    rolled
}

#[tokio::test]
async fn a_held_version_leaves_a_way_back_and_then_each_migration_runs_once() {
    let cluster = Cluster::of(2);
    let old: Vec<Member<Old>> = vec![
        start(&cluster, 1, None).await,
        start(&cluster, 2, None).await,
    ];
    for _ in 0..7 {
        old[0].write(1).await.unwrap();
    }
    until("a snapshot", || old[0].status().snapshot > Index::ZERO).await;

    let held: Vec<Member<New>> = roll(&cluster, old, Some(1)).await;
    assert!(
        matches!(held[0].write(0).await, Err(Error::NeedsUpgrade(ids)) if ids == [1, 2].map(NodeId))
    );
    assert_refused(held[0].verify().await, "after the upgrade");
    for _ in 0..7 {
        held[1].write(1).await.unwrap();
    }
    let old: Vec<Member<Old>> = roll(&cluster, held, None).await;
    assert_eq!(old[0].write(1).await.unwrap(), 15);

    let mut new: Vec<Member<New>> = roll(&cluster, old, None).await;
    for sum in [16, 17] {
        eventually("the new version", async || new[1].write(0).await.ok()).await;
        new[0].write(1).await.unwrap();
        for member in &new {
            let state = member.read(ReadLevel::Linearizable, |state, _| state.clone());
            let migrations = vec![(2, 15), (3, 15)];
            assert_eq!(
                state.await.unwrap(),
                New {
                    sum,
                    limit: 0,
                    migrations
                }
            );
        }
        assert_eq!(new[0].verify().await.unwrap(), []);
        new = roll(&cluster, new, None).await;
    }
}

#[tokio::test]
async fn a_command_that_stops_a_member_is_named_and_a_check_keeps_the_next_one_out() {
    let cluster = Cluster::of(1);
    let old = cluster.start::<Old>(1).await;
    old.write(1).await.unwrap();
    let last = old.read(ReadLevel::Linearizable, |_, at| at.applied.0);
    let cause = u8::try_from(300).unwrap_err();
    let entry = format!("at entry {}: {cause}", last.await.unwrap() + 1);
    assert!(old.write(300).await.is_err());
    let why = old
        .run_until(pending::<()>())
        .await
        .unwrap_err()
        .to_string();
    for part in [&entry, "a fixed program", "`App::check`"] {
        assert!(why.contains(part), "{why}");
    }

    let mended = cluster.start::<New>(1).await;
    let unchecked = cluster.client::<Old>();
    assert_refused(mended.write(400).await, "400 is too much");
    assert_refused(
        certain(async || unchecked.write(500).await).await,
        "500 is too much",
    );
    assert_eq!(mended.write(1).await.unwrap(), 302);
}

#[tokio::test]
async fn a_context_is_the_same_on_all_members_and_after_a_restart() {
    #[derive(Default, Deserialize, Serialize)]
    struct Contexts(Vec<(Index, SystemTime, u64)>);
    impl App for Contexts {
        type Command = ();
        type Response = ();

        fn apply_in(&mut self, (): (), context: &Context) -> Result<(), StoreError> {
            self.0
                .push((context.index(), context.time(), context.seed()));
            Ok(())
        }
    }
    let all = async |member: &Member<Contexts>| {
        let read = member.read(ReadLevel::Linearizable, |state, _| state.0.clone());
        read.await.unwrap()
    };

    let cluster = Cluster::of(3);
    let began = SystemTime::now();
    let members = cluster.found::<Contexts>().await;
    for member in members.iter().cycle().take(30) {
        member.write(()).await.unwrap();
    }
    let seen = all(&members[0]).await;
    assert!(seen.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1));
    assert!(began - PATIENCE < seen[0].1 && seen[29].1 < SystemTime::now() + PATIENCE);
    assert!(seen[0].1 < seen[29].1);
    assert_eq!(BTreeSet::from_iter(seen.iter().map(|it| it.2)).len(), 30);
    stop(&members[1]).await;
    assert_eq!(all(&cluster.start(2).await).await, seen);
}

#[tokio::test]
async fn no_command_runs_with_the_time_from_before_an_outage() {
    #[derive(Default, Deserialize, Serialize)]
    struct Clock;
    impl App for Clock {
        type Command = ();
        type Response = SystemTime;

        fn apply_in(&mut self, (): (), context: &Context) -> Result<SystemTime, StoreError> {
            Ok(context.time())
        }
    }

    let cluster = Cluster::of(2);
    let members = cluster.found::<Clock>().await;
    let client = cluster.client::<Clock>();
    let before = client.write(()).await.unwrap();
    // With its snapshot, a member knows the format while it is alone.
    members[0].upgrade_encoding().await.unwrap();
    tokio::join!(stop(&members[0]), stop(&members[1]));
    let _first = cluster.start::<Clock>(1).await;
    assert!(
        client
            .with_timeout(Duration::from_secs(2))
            .write(())
            .await
            .is_err()
    );
    let _second = cluster.start::<Clock>(2).await;
    assert!(client.write(()).await.unwrap() > before);
}

#[tokio::test]
async fn a_default_as_the_first_state_gets_the_migrations_and_another_state_gets_none() {
    let cluster = Cluster::of(1);
    let host = quorate_raft::Groups::open(cluster.settings(1))
        .await
        .unwrap();
    for (sum, expected) in [(0, &[(2, 0), (3, 0)][..]), (5, &[])] {
        let first = New {
            sum,
            ..New::default()
        };
        let group = host.create(quorate_raft::GroupId(sum), &[NodeId(1)], first.clone());
        for member in [group.await.unwrap(), Member::for_test(first).await] {
            let read = member.read(ReadLevel::Linearizable, |new, _| new.migrations.clone());
            assert_eq!(read.await.unwrap(), expected);
        }
    }
}
