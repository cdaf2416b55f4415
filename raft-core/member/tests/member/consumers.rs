//! Remote consumers of changes, and short-lived clients.

use std::time::SystemTime;

use quorate_raft::Admin;

use super::*;

/// Answers with this many bytes. A query answers with the time.
#[derive(Default, Deserialize, Serialize)]
struct Echo;

impl App for Echo {
    type Command = usize;
    type Response = String;

    fn apply(&mut self, bytes: usize) -> Result<String, StoreError> {
        Ok("x".repeat(bytes))
    }

    fn query_in(&self, _: &usize, time: SystemTime) -> Result<Option<String>, StoreError> {
        Ok(Some(format!("{time:?}")))
    }
}

async fn start(cluster: &Cluster, change: impl FnOnce(&mut Settings)) -> Member<Echo> {
    let mut settings = cluster.settings(1);
    change(&mut settings);
    Member::start(settings).await.unwrap()
}

#[tokio::test]
async fn a_burst_ends_a_stream_with_its_reason_unless_the_history_is_large_enough() {
    const BURST: usize = 36;
    for history_bytes in [4 << 20, 40 << 20] {
        let cluster = Cluster::of(1);
        let member = start(&cluster, |it| it.history_bytes = history_bytes).await;
        member.write(0).await.unwrap();
        let mut remote = cluster.client::<Echo>().changes_after(None).await.unwrap();
        let (_, mut local) = member.changes(|_| ()).await.unwrap();
        // Together they exceed the largest answer.
        for number in 0..BURST {
            member.write(1_000_000 + number).await.unwrap();
        }
        if history_bytes > BURST << 20 {
            for number in 0..BURST {
                assert_eq!(remote.next().await.unwrap().command, 1_000_000 + number);
            }
            assert!(remote.error().is_none());
        } else {
            assert!(remote.next().await.is_none());
            assert_refused::<()>(Err(remote.error().unwrap().clone()), "history_bytes");
        }
        while local.next().await.is_some() {}
        assert_refused::<()>(Err(local.error().unwrap().clone()), "have waited");
        stop(&member).await;
    }
}

#[tokio::test]
async fn clients_that_hold_all_connections_do_not_lock_an_operator_out() {
    let cluster = Cluster::of(1);
    let _member = start(&cluster, |it| it.max_client_connections = 1).await;
    let mut waiting = cluster.client::<Echo>().changes_after(None).await.unwrap();
    let others = async {
        let second = cluster
            .client::<Echo>()
            .with_timeout(Duration::from_millis(300));
        let is_busy = |why: &Error| why.to_string().contains("too many connections");
        eventually("a refusal", async || {
            second.read(0).await.err().filter(is_busy)
        })
        .await;
        Admin::new(cluster.client_settings())
            .unwrap()
            .status()
            .await
    };
    tokio::select! {
        _ = waiting.next() => panic!("nobody has written"),
        status = others => assert_eq!(status.unwrap().id, NodeId(1)),
    }
}

#[tokio::test]
async fn a_closed_client_leaves_no_response_in_the_state() {
    let cluster = Cluster::of(1);
    let member = start(&cluster, |_| {}).await;
    let file = cluster.directory.path().join("backup");
    let size = async || {
        member.backup(&file).await.unwrap();
        std::fs::metadata(&file).unwrap().len()
    };
    let client = cluster.client::<Echo>();
    client.clone().close().await.unwrap();
    client.write(200_000).await.unwrap();
    assert!(size().await > 200_000);
    let (_, mut changes) = member.changes(|_| ()).await.unwrap();
    client.clone().close().await.unwrap();
    assert!(size().await < 10_000);
    assert_eq!(client.write(2).await.unwrap(), "xx");
    assert_eq!(changes.next().await.unwrap().command, 2);
}

#[tokio::test]
async fn a_query_on_a_member_sees_the_time_that_a_client_sees() {
    let cluster = Cluster::of(1);
    let member = start(&cluster, |_| {}).await;
    member.write(0).await.unwrap();
    let time = member.query(ReadLevel::Linearizable, 0).await.unwrap();
    assert_ne!(time, format!("{:?}", SystemTime::UNIX_EPOCH));
    assert_eq!(time, cluster.client::<Echo>().read(0).await.unwrap());
}

#[tokio::test]
async fn a_stream_from_before_the_first_change_goes_on_at_another_member() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Counter>().await;
    let mut settings = cluster.client_settings();
    let leads = leader(&members).await;
    for member in &members {
        sum(member).await;
    }
    let first = leads as u64 + 1;
    settings.addresses = Vec::from_iter((0..3).map(|at| cluster.address((first - 1 + at) % 3 + 1)));
    let client = Client::<Counter>::new(settings).unwrap();
    let mut changes = client.changes_after(None).await.unwrap();
    // The election and the new session are entries without a change.
    stop(&members[leads]).await;
    members[(leads + 1) % 3]
        .write(Command::Add(7))
        .await
        .unwrap();
    assert_eq!(changes.next().await.unwrap().response, 7);
}
