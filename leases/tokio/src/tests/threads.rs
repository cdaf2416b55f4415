//! The threads that renew leases, as the rest of the program notices them.

use std::collections::HashSet;
use std::convert::Infallible;
use std::future::pending;
use std::thread::{self, ThreadId};
use std::time::Duration;

use quorate_cells::MemoryCells;
use quorate_test_kit::soon;
use tokio::sync::{mpsc, oneshot};

use crate::Leases;
use crate::renewals::{Renewals, Threads};

async fn thread_of(renewals: &Renewals) -> ThreadId {
    renewals.run(async { thread::current().id() }).await
}

/// Clients such as those of Redis, etcd and Kubernetes serve each connection by a task, on the
/// runtime that has opened it.
#[tokio::test]
async fn the_connection_of_a_shared_client_outlives_the_leases() {
    let (client, mut requests) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
    let leases = Leases::connect(async {
        tokio::spawn(async move {
            while let Some(answer) = requests.recv().await {
                // Like a socket, a timer needs its runtime.
                tokio::time::sleep(Duration::from_millis(1)).await;
                answer.send(()).unwrap();
            }
        });
        Ok::<_, Infallible>(MemoryCells::new())
    });
    let lease = leases.await.unwrap().acquire("job").await.unwrap();
    lease.release().await;
    for _ in 0..20 {
        let (answer, answered) = oneshot::channel();
        client.send(answer).expect("the connection is open");
        soon("an answer", answered).await.unwrap();
    }
}

#[tokio::test]
async fn a_cancelled_connect_stops_connecting() {
    let (connecting, ended) = oneshot::channel::<()>();
    let (begin, begun) = oneshot::channel();
    let connect = Leases::connect(async move {
        let _connecting = connecting;
        begin.send(()).unwrap();
        pending::<Result<MemoryCells, Infallible>>().await
    });
    tokio::select! {
        leases = connect => panic!("connected: {leases:?}"),
        begun = begun => begun.unwrap(),
    }
    assert!(soon("the end of the attempt", ended).await.is_err());
}

#[tokio::test]
async fn a_thread_is_reused_only_after_its_tasks_have_ended() {
    let threads = Threads::new();
    let first = thread_of(&threads.take()).await;
    assert_eq!(thread_of(&threads.take()).await, first);
    threads.take().spawn(pending());
    assert_ne!(thread_of(&threads.take()).await, first);
}

#[tokio::test]
async fn users_share_a_thread_only_at_the_limit() {
    let threads = Threads::new();
    let mut users = Vec::new();
    let mut seen = HashSet::new();
    for count in 1..100 {
        let user = threads.take();
        seen.insert(thread_of(&user).await);
        users.push(user);
        assert_eq!(seen.len(), count.min(16));
    }
}
