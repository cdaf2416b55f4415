//! Calls that wait for longer than a first attempt of a client does, which is 2 s.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use quorate_test_kit::bound;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinSet;

use super::*;

/// Counts the reads of one member, and holds them up while a test has the lock.
#[derive(Default)]
struct Gate {
    runs: AtomicUsize,
    lock: Arc<Mutex<()>>,
}

impl Gate {
    fn pass(&self) {
        self.runs.fetch_add(1, SeqCst);
        drop(self.lock.blocking_lock());
    }
}

#[derive(Default, Deserialize, Serialize)]
struct Gated {
    #[serde(skip)]
    gate: Arc<Gate>,
}

impl App for Gated {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }

    fn query(&self, (): &()) -> Result<Option<()>, StoreError> {
        self.gate.pass();
        Ok(Some(()))
    }
}

async fn close_gate(member: &Member<Gated>) -> OwnedMutexGuard<()> {
    let gate = member.read(ReadLevel::Linearizable, |it, _| it.gate.clone());
    gate.await.unwrap().lock.clone().lock_owned().await
}

/// The runs since the last call, after all reads that are queued.
async fn take_runs(member: &Member<Gated>) -> usize {
    let take = |it: &Gated, _| it.gate.runs.swap(0, SeqCst);
    member.read(ReadLevel::Linearizable, take).await.unwrap()
}

/// Blocks the member's apply thread until the gate opens.
async fn block(member: &Member<Gated>) {
    let (begin, mut begun) = tokio::sync::mpsc::unbounded_channel();
    let view = move |it: &Gated, _| {
        let _ = begin.send(());
        drop(it.gate.lock.blocking_lock());
    };
    let member = member.clone();
    tokio::spawn(async move { member.read(ReadLevel::Local, view).await });
    soon("a read", begun.recv()).await;
}

/// Returns when a read of a blocked member has timed out, which takes longer than a first attempt.
async fn time_out(member: &Member<Gated>) {
    let member = member.with_timeout(Duration::from_millis(bound(2_500, 7_000)));
    let read = member.read(ReadLevel::Local, |it, _| it.gate.pass()).await;
    assert!(matches!(read, Err(Error::NotDone(_))), "{read:?}");
}

#[tokio::test]
async fn a_member_queues_each_call_once_and_skips_a_read_that_has_timed_out() {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Gated>(1).await;
    // After this, the leader appends no entries of its own.
    let (lead, mut leads) = tokio::sync::mpsc::unbounded_channel();
    member.while_leading(move |_, _| {
        lead.send(()).unwrap();
        std::future::ready(())
    });
    soon("a leader", leads.recv()).await;
    member.write(()).await.unwrap();
    let applied = async || {
        let read = member.read(ReadLevel::Linearizable, |_, at| at.applied.0);
        read.await.unwrap()
    };
    let before = applied().await;

    let closed = close_gate(&member).await;
    block(&member).await;
    let mut calls = JoinSet::new();
    for level in [ReadLevel::Local, ReadLevel::Lease, ReadLevel::Linearizable] {
        let member = member.clone();
        calls.spawn(async move { member.read(level, |it, _| it.gate.pass()).await });
    }
    let writer = member.clone();
    calls.spawn(async move { writer.write(()).await });
    time_out(&member).await;
    drop(closed);
    calls.join_all().await.into_iter().for_each(Result::unwrap);
    let entries = applied().await - before;
    assert_eq!((take_runs(&member).await, entries), (3, 1));
}

#[tokio::test]
async fn a_client_waits_for_a_query_that_runs() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Gated>().await;
    // A busy machine can miss a ping.
    eventually("a single run of each query", async || {
        let first = close_gate(&members[0]).await;
        let client = cluster.client::<Gated>();
        let mut calls = JoinSet::new();
        let reader = client.clone();
        calls.spawn(async move { reader.read(()).await });
        // One of the two runs on the first member. The other one moves to the second member.
        calls.spawn(async move { client.changes(()).await.map(drop) });
        let clock = close_gate(&members[2]).await;
        block(&members[2]).await;
        time_out(&members[2]).await;
        drop((first, clock));
        calls.join_all().await.into_iter().for_each(Result::unwrap);
        let mut runs = 0;
        for member in &members {
            runs += take_runs(member).await;
        }
        (runs == 2).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_client_leaves_a_member_that_does_not_begin_its_query() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Gated>().await;
    let closed = close_gate(&members[0]).await;
    block(&members[0]).await;
    let client = cluster.client::<Gated>();
    let impatient = cluster.client::<Gated>();
    let impatient = impatient.with_timeout(Duration::from_millis(200));
    assert!(impatient.read(()).await.is_err());
    client.read(()).await.unwrap();
    drop(closed);
    assert_eq!(take_runs(&members[0]).await, 0);
}
