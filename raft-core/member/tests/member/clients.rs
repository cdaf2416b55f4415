//! What a client follows, what it retries, and what it gives up.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use quorate_raft::Index;

use super::*;

#[derive(Default, Deserialize, Serialize)]
struct Blobs;

static QUERIES: AtomicU64 = AtomicU64::new(0);

impl App for Blobs {
    type Command = usize;
    type Response = bytes::Bytes;

    fn apply(&mut self, mebibytes: usize) -> Result<bytes::Bytes, StoreError> {
        Ok(vec![0; mebibytes << 20].into())
    }

    fn query(&self, mebibytes: &usize) -> Result<Option<bytes::Bytes>, StoreError> {
        QUERIES.fetch_add(1, SeqCst);
        match mebibytes {
            0 => panic!("nothing"),
            1 => Err("too little".into()),
            _ => Self.apply(*mebibytes).map(Some),
        }
    }
}

#[tokio::test]
async fn what_cannot_succeed_is_not_retried() {
    let cluster = Cluster::of(1);
    let _member = cluster.start::<Blobs>(1).await;
    let client = cluster.client::<Blobs>();
    assert_eq!(client.read(17).await.unwrap().len(), 17 << 20);
    for (command, why) in [
        (0, "panicked: nothing"),
        (1, "too little"),
        (32, "the limit is 33554432"),
    ] {
        // A busy machine can miss an answer.
        eventually("a single attempt", async || {
            QUERIES.store(0, SeqCst);
            assert_refused(client.read(command).await.map(drop), why);
            (QUERIES.load(SeqCst) == 1).then_some(())
        })
        .await;
    }
    let written = certain(async || client.write(32).await.map(drop)).await;
    assert!(
        matches!(written, Err(Error::ResponseLost(_))),
        "{written:?}"
    );
}

#[tokio::test]
async fn an_address_that_refuses_is_passed_over_unless_all_do() {
    let ours = Cluster::of(1);
    let theirs = Cluster::of(1);
    let mut settings = theirs.settings(1);
    settings.cluster = "other".to_owned();
    let _stranger = Member::<Counter>::start(settings).await.unwrap();
    let _member = ours.start::<Counter>(1).await;
    let mut settings = ours.client_settings();
    settings.addresses.insert(0, theirs.address(1));
    let client = Client::<Counter>::new(settings).unwrap();
    assert_eq!(client.write(Command::Add(1)).await.unwrap(), 1);
    assert_refused(
        theirs.client::<Counter>().read(Command::Get).await,
        "cluster",
    );
}

#[tokio::test]
async fn each_call_obeys_the_timeout_of_its_handle() {
    let cluster = Cluster::of(3);
    let timeout = Duration::from_millis(70);
    let member = cluster.start::<Counter>(1).await.with_timeout(timeout);
    let client = cluster.client::<Counter>().with_timeout(timeout);
    for result in [
        member.write(Command::Add(1)).await.map(drop),
        member.read(ReadLevel::Local, |_, _| ()).await,
        member.read(ReadLevel::Linearizable, |_, _| ()).await,
        member.changes(|_| ()).await.map(drop),
        member.ready().await,
        member.verify().await.map(drop),
        member.upgrade_encoding().await,
        client.write(Command::Add(1)).await.map(drop),
        client.read(Command::Get).await.map(drop),
        client.changes_after(None).await.map(drop),
    ] {
        let is_late = matches!(&result, Err(Error::NotDone(why)) if why.contains("after 70"));
        assert!(is_late, "{result:?}");
    }
}

#[tokio::test]
async fn a_client_follows_the_changes_without_a_gap_while_each_member_stops() {
    let cluster = Cluster::of(3);
    let mut members = cluster.found::<Counter>().await;
    let client = cluster.client::<Counter>();
    client.write(Command::Add(5)).await.unwrap();
    let (first, mut changes) = client.changes(Command::Get).await.unwrap();
    assert_eq!(first, 5);
    let mut indexes = Vec::new();
    for at in 0..3 {
        let nothing = tokio::time::timeout(Duration::from_millis(20), changes.next());
        assert!(nothing.await.is_err());
        stop(&members[at]).await;
        let write = members[(at + 1) % 3].write(Command::Add(1));
        let (change, sum) = tokio::join!(changes.next(), write);
        let change = change.unwrap();
        assert_eq!(change.response, sum.unwrap());
        indexes.push(change.index);
        members[at] = cluster.start(at as u64 + 1).await;
        members[at].ready().await.unwrap();
    }
    let mut resumed = client.changes_after(Some(indexes[1])).await.unwrap();
    assert_eq!(resumed.next().await.unwrap().response, 8);
    assert_refused(client.changes_after(Some(Index(9_999))).await, "not kept");
}

#[tokio::test]
async fn a_slow_client_gets_an_end_instead_of_a_gap() {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Blobs>(1).await;
    let client = cluster.client::<Blobs>();
    let mut slow = client.changes_after(None).await.unwrap();
    let mut fast = client.changes_after(None).await.unwrap();
    for mebibytes in [1, 5, 0] {
        member.write(mebibytes).await.unwrap();
        assert_eq!(fast.next().await.unwrap().command, mebibytes);
    }
    assert!(slow.next().await.is_none());
}

#[tokio::test]
async fn a_follower_that_stalls_sends_a_client_on_at_once() {
    #[derive(Default, Deserialize, Serialize)]
    struct Gated {
        #[serde(skip)]
        gate: std::sync::Arc<tokio::sync::Mutex<()>>,
    }

    impl App for Gated {
        type Command = ();
        type Response = ();

        fn apply(&mut self, (): ()) -> Result<(), StoreError> {
            while self.gate.try_lock().is_err() {
                std::thread::sleep(Duration::from_millis(10));
            }
            Ok(())
        }
    }

    let cluster = Cluster::of(3);
    let members = cluster.found::<Gated>().await;
    let gate = members[0].read(ReadLevel::Linearizable, |it, _| it.gate.clone());
    let _closed = gate.await.unwrap().lock_owned().await;
    members[1].write(()).await.unwrap();
    until("a stall", || members[0].status().stall.is_some()).await;
    let mut settings = cluster.client_settings();
    // It ends before a client gives up its first member.
    settings.timeout = Duration::from_millis(1_900);
    let client = || Client::<Gated>::new(settings.clone()).unwrap();
    eventually("a write", async || client().write(()).await.ok()).await;
}
