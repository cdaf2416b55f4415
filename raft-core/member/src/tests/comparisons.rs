//! The comparison of whole states that runs by default.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests measure and spend time"
)]

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use quorate_raft_node::env::Env;
use quorate_raft_node::{Config, Index, ReadAt, ReadLevel, StateMachine};
use quorate_test_kit::{block_until, eventually, soon, until};
use serde::Serializer;
use tempfile::tempdir;

use super::running::founders;
use super::*;
use crate::agreement::{HOUR, Hashes, MARKER, Routine};
use crate::leading::Leader;
use crate::replica::Replica;
use crate::{Error, Founding, GroupId, Groups, Member, NodeId, Settings, Stored};

/// A command adds `ERROR` too much. No response shows that.
#[derive(Default, Deserialize, Serialize)]
struct Sum<const ERROR: u64>(u64);

impl<const ERROR: u64> App for Sum<ERROR> {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, more: u64) -> Result<(), StoreError> {
        self.0 += more + ERROR;
        Ok(())
    }
}

/// A state with `T` beside its sum.
#[derive(Default, Deserialize, Serialize)]
struct With<T> {
    sum: u64,
    #[serde(flatten)]
    more: T,
}

#[derive(Default, Deserialize, Serialize)]
struct Nothing {}

#[derive(Default, Deserialize, Serialize)]
struct Field {
    #[serde(default)]
    new: u64,
}

impl<T: Send + 'static> App for With<T> {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, more: u64) -> Result<(), StoreError> {
        self.sum += more;
        Ok(())
    }
}

#[derive(Default, Deserialize, Serialize)]
struct Plain {
    sum: u64,
    #[serde(default)]
    new: u64,
}

impl App for Plain {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, more: u64) -> Result<(), StoreError> {
        self.sum += more;
        Ok(())
    }
}

/// Members 1 and 2 have the state `A`, and member 3 has `B`. Both have had a write.
async fn mixed<A, B>(all: [Settings; 3]) -> ([Member<A>; 2], Member<B>)
where
    A: Stored<Command = u64, Response = ()>,
    B: Stored,
{
    let [one, two, three] = all.map(|mut settings| {
        settings.founding = Founding::All;
        // No leader shares its first state, which the other type may be unable to read.
        settings.bootstraps_format_1 = true;
        settings
    });
    let start = async |settings| Member::<A>::start(settings).await.unwrap();
    let most = [start(one).await, start(two).await];
    let other = Member::start(three).await.unwrap();
    most[0].write(1).await.unwrap();
    other.ready().await.unwrap();
    (most, other)
}

async fn compare_now<A: Stored>(member: &Member<A>, has_sessions: bool) {
    let mut routine = Routine::new(member.local(), Duration::ZERO);
    routine.run_if_due(member.local(), has_sessions).await;
}

#[tokio::test]
async fn the_ticks_of_a_leader_compare_the_states_by_default() {
    let directory = tempdir().unwrap();
    let (sound, wrong) = mixed::<Sum<0>, Sum<1>>(founders(&directory)).await;
    let short = Duration::from_millis(20);
    let ticks = async {
        let transfer = async || sound[0].transfer(Some(NodeId(1))).await.ok();
        eventually("a transfer", transfer).await;
        let leader = Leader {
            local: sound[0].local(),
            term: sound[0].status().raft.term,
        };
        leader.tick(short, 3 * short).await;
    };
    tokio::select! {
        () = ticks => unreachable!(),
        () = until("a mark", || wrong.status().mark().is_some()) => {}
    }
    assert_eq!(sound.map(|it| it.status().mark()), [None; 2]);
}

#[tokio::test]
async fn no_comparison_comes_early_or_against_the_settings() {
    let directory = tempdir().unwrap();
    let mut all = founders(&directory);
    all[1].verify_every = Some(Duration::ZERO);
    let (sound, wrong) = mixed::<Sum<0>, Sum<1>>(all).await;
    let mut routine = Routine::new(sound[0].local(), HOUR);
    routine.run_if_due(sound[0].local(), true).await;
    compare_now(&sound[1], true).await;
    assert_eq!(wrong.status().mark(), None);
    compare_now(&sound[0], false).await;
    until("a mark", || wrong.status().mark().is_some()).await;
}

#[tokio::test]
async fn a_state_that_has_gained_a_field_raises_no_alarm() {
    async fn compare<A, B>(outlines_differ: bool)
    where
        A: Stored<Command = u64, Response = ()>,
        B: Stored,
    {
        let directory = tempdir().unwrap();
        let ([one, two], other) = mixed::<A, B>(founders(&directory)).await;
        compare_now(&one, true).await;
        compare_now(&other, true).await;
        if outlines_differ {
            let refused = one.verify().await;
            let names_types = |why: &str| why.contains("differs between the members [n1, n2] [n3]");
            assert!(matches!(&refused, Err(Error::Refused(why)) if names_types(why)));
        }
        for status in [one.status(), two.status(), other.status()] {
            assert_eq!(status.diverged, []);
        }
    }
    compare::<Plain, Sum<0>>(true).await;
    compare::<With<Field>, With<Nothing>>(false).await;
}

#[test]
fn a_saved_window_goes_on_only_with_the_same_type_of_responses() {
    let mut before = Hashes::of::<Counter>();
    before.reach(Index(5));
    before.restart();
    before.add(Some(7));
    let mut same = Hashes::of::<Counter>();
    let mut other = Hashes::of::<Sum<0>>();
    same.restore(before.saved());
    other.restore(before.saved());
    assert_eq!(same.digest(), Some(before.digest().unwrap()));
    assert_eq!(other.digest(), None);
    other.reach(Index(1_025));
    assert!(other.digest().is_some());
}

#[tokio::test]
async fn an_idle_group_is_not_woken() {
    let directory = tempdir().unwrap();
    let [settings] = founders(&directory);
    let host = Groups::<Sum<0>>::open(settings).await.unwrap();
    let created = host.create(GroupId(1), &[NodeId(1)], Sum(0));
    let group = soon("a group", created).await.unwrap();
    group.write(1).await.unwrap();
    let has_hashed = async || {
        let any = |replica: &Replica, at: ReadAt| {
            (0..=at.applied.0).any(|at| replica.hashes.markers.result(Index(at)).is_some())
        };
        let read = group.local().read_once(ReadLevel::Linearizable, any);
        read.await.unwrap()
    };
    compare_now(&group, false).await;
    assert!(!has_hashed().await);
    compare_now(&group, true).await;
    assert!(has_hashed().await);
}

/// Takes long for each of its many parts, and counts those that are hashed on the `caller`'s
/// thread.
#[derive(Clone, Default, Deserialize)]
struct Slow<const HAS_COPY: bool> {
    #[serde(skip)]
    caller: Option<(std::thread::ThreadId, Arc<AtomicU64>)>,
}

const SLOW_PARTS: u64 = 20;

impl<const HAS_COPY: bool> Serialize for Slow<HAS_COPY> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq((0..SLOW_PARTS).map(|_| {
            let (thread, parts) = self.caller.as_ref().unwrap();
            parts.fetch_add((std::thread::current().id() == *thread).into(), SeqCst);
            std::thread::sleep(Duration::from_millis(5));
            "x".repeat(64 << 10)
        }))
    }
}

impl<const HAS_COPY: bool> App for Slow<HAS_COPY> {
    type Command = ();
    type Response = ();

    fn cheap_copy(&self) -> Option<Self> {
        HAS_COPY.then(|| self.clone())
    }
}

/// Returns how long the marker has taken, and whether the state gets a hash.
fn reach_marker<A: Stored>(state: A, limit: Option<Duration>) -> (Duration, bool) {
    let env: Arc<dyn Env> = link().env;
    let mut replica = Replica::first(state);
    replica.hashes.markers.request(&env, limit);
    let began = Instant::now();
    replica.apply(Index(1), &MARKER.encode());
    let pause = began.elapsed();
    let slot = replica.hashes.markers.result(Index(1)).unwrap();
    block_until("a result", || slot.get().is_some());
    (pause, slot.get().unwrap().is_ok())
}

#[tokio::test]
async fn a_large_state_is_hashed_from_a_copy_or_not_at_all() {
    fn hash<const HAS_COPY: bool>(limit: Option<Duration>) -> (u64, bool) {
        let parts = Arc::new(AtomicU64::new(0));
        let caller = Some((std::thread::current().id(), Arc::clone(&parts)));
        let (_, has_hash) = reach_marker(Slow::<HAS_COPY> { caller }, limit);
        (parts.load(SeqCst), has_hash)
    }
    let limit = Some(Duration::from_millis(4));
    assert_eq!(hash::<false>(limit), (1, false));
    assert_eq!(hash::<false>(None), (SLOW_PARTS, true));
    assert_eq!(hash::<true>(limit), (1, true));
    assert_eq!(hash::<true>(None), (1, true));
}

/// `QUORATE_STATE_MB` sets the size of the state.
#[tokio::test]
#[ignore = "slow"]
async fn measure_the_pause_of_a_comparison() {
    #[derive(Clone, Default, Deserialize)]
    struct Table<const HAS_COPY: bool> {
        #[serde(skip)]
        rows: Arc<BTreeMap<u64, String>>,
    }
    impl<const HAS_COPY: bool> Serialize for Table<HAS_COPY> {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            (*self.rows).serialize(to)
        }
    }
    impl<const HAS_COPY: bool> App for Table<HAS_COPY> {
        type Command = ();
        type Response = ();

        fn cheap_copy(&self) -> Option<Self> {
            HAS_COPY.then(|| self.clone())
        }
    }

    let megabytes = std::env::var("QUORATE_STATE_MB").map_or(4, |it| it.parse().unwrap());
    let rows = (0..megabytes * 10_000).map(|key| (key, format!("{key:092}")));
    let rows = Arc::new(BTreeMap::from_iter(rows));
    let heartbeat = Some(Config::joining(NodeId(1)).heartbeat_interval);
    let shared = || Arc::clone(&rows);
    let without_copy = || Table::<false> { rows: shared() };
    let hourly = reach_marker(without_copy(), heartbeat);
    let with_copy = reach_marker(Table::<true> { rows: shared() }, heartbeat);
    let on_request = reach_marker(without_copy(), None);
    println!("{megabytes} MB in rows of 100 bytes: the pause, and whether the state was hashed");
    println!("hourly, without cheap_copy: {hourly:.1?}");
    println!("hourly, with cheap_copy: {with_copy:.1?}");
    println!("on request, without cheap_copy: {on_request:.1?}");
    assert!(with_copy.1 && on_request.1);
}
