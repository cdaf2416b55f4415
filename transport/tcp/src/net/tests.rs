//! Lookups whose answers the test gives.

use std::collections::BTreeMap;
use std::sync::Mutex;

use quorate_clocks::internal::lock;
use quorate_test_kit::soon;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::*;

type Answer = Result<Vec<SocketAddr>, String>;
type Question = oneshot::Sender<Answer>;

static SERVERS: Mutex<BTreeMap<&str, mpsc::UnboundedSender<Question>>> =
    Mutex::new(BTreeMap::new());

/// Returns the lookups of `host`. Each waits for its answer.
pub(crate) fn serve(host: &'static str) -> mpsc::UnboundedReceiver<Question> {
    let (sender, questions) = mpsc::unbounded_channel();
    lock(&SERVERS).insert(host, sender);
    questions
}

pub(super) fn ask(host: &str) -> Option<Answer> {
    let (question, answer) = oneshot::channel();
    let _ = lock(&SERVERS).get(host)?.send(question);
    Some(
        answer
            .blocking_recv()
            .unwrap_or_else(|_| Err("no server".into())),
    )
}

pub(crate) fn at(last: u8, port: u16) -> Vec<SocketAddr> {
    vec![([127, 0, 0, last], port).into()]
}

#[tokio::test]
async fn attempts_share_one_lookup_which_outlives_them() {
    let mut questions = serve("slow.test");
    for _ in 0..20 {
        timeout(Duration::ZERO, resolve("slow.test:1"))
            .await
            .unwrap_err();
    }
    let only = soon("a lookup", questions.recv()).await.unwrap();
    assert!(questions.is_empty());
    only.send(Ok(at(1, 0))).unwrap();
    // No later lookup gets an answer.
    for port in 1..4 {
        let found = soon("an address", resolve(&format!("slow.test:{port}"))).await;
        assert_eq!(found.unwrap(), at(1, port));
    }
}

#[tokio::test]
async fn the_last_address_serves_until_a_lookup_finds_another() {
    let mut questions = serve("failing.test");
    let mut answered = async |answer: Answer| {
        let resolving = resolve("failing.test:7");
        tokio::pin!(resolving);
        loop {
            tokio::select! {
                found = &mut resolving => return found,
                Some(question) = questions.recv() => question.send(answer.clone()).unwrap(),
            }
        }
    };
    let error = answered(Err("down".into())).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot resolve failing.test: down");
    assert_eq!(answered(Ok(at(1, 0))).await.unwrap(), at(1, 7));
    assert_eq!(answered(Err("down".into())).await.unwrap(), at(1, 7));
    let moved = async { while answered(Ok(at(2, 0))).await.unwrap() != at(2, 7) {} };
    soon("the new address", moved).await;
    assert_eq!(answered(Err("down".into())).await.unwrap(), at(2, 7));
    drop(questions);
    resolve_current("failing.test:7").await.unwrap_err();
}

#[test]
fn a_pending_lookup_does_not_keep_a_runtime_from_ending() {
    let mut questions = serve("hanging.test");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.spawn(resolve("hanging.test:1"));
    let question = questions.blocking_recv().unwrap();
    drop(runtime);
    assert!(!question.is_closed());
}

/// For example a host whose IPv6 address is not reachable.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn an_address_that_swallows_everything_does_not_hide_the_next_one() {
    let bind = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let hole = bind();
    let open = bind();
    let addresses = [&hole, &open].map(|listener| listener.local_addr().unwrap());
    // The backlog has room for one connection. The packets of the next one are dropped.
    rustix::net::listen(&hole, 0).unwrap();
    let _queued = TcpStream::connect(addresses[0]).await.unwrap();
    let reached = soon("a connection", connect(addresses.into())).await;
    assert_eq!(reached.unwrap().peer_addr().unwrap(), addresses[1]);
}
