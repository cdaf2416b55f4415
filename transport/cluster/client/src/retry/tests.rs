//! Retries against scripted nodes, in paused time.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response};
use tokio::time::{Instant, sleep};

use crate::api::ProblemKind::{self, *};
use crate::api::{Member, Members, Problem, Written};
use crate::env::{Body, Env, Pending};
use crate::{Client, Failure, Outcome, WriteOptions};

/// A status and a body. `None` if the node hangs.
type Reply = Option<(u16, String)>;

struct Script<F> {
    start: Instant,
    sent: Arc<AtomicUsize>,
    reply: F,
}

impl<F> fmt::Debug for Script<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Script")
    }
}

impl<F: Fn(usize, &Request<Bytes>) -> Reply + Send + Sync> Env for Script<F> {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn sleep(&self, span: Duration) -> Pending<'_, ()> {
        Box::pin(sleep(span))
    }

    fn send(
        &self,
        _: String,
        request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>> {
        let Some((status, body)) = (self.reply)(self.sent.fetch_add(1, Relaxed), &request) else {
            return Box::pin(std::future::pending());
        };
        let body = Full::from(body).map_err(|never| match never {}).boxed();
        Box::pin(async move { Ok(Response::builder().status(status).body(body).unwrap()) })
    }
}

/// A client of these hosts, and the number of its requests. `reply` gets that number too.
fn client(
    hosts: &[&str],
    reply: impl Fn(usize, &Request<Bytes>) -> Reply + Send + Sync + 'static,
) -> (Client, Arc<AtomicUsize>) {
    let mut client = Client::new(hosts.to_vec(), Duration::from_secs(1));
    let start = Instant::now();
    let sent = Arc::<AtomicUsize>::default();
    client.env = Arc::new(Script {
        start,
        sent: sent.clone(),
        reply,
    });
    (client.with_retries(Duration::from_secs(10)), sent)
}

fn problem(kind: ProblemKind) -> Reply {
    Some((
        kind.status(),
        serde_json::to_string(&Problem::new(kind, "because")).unwrap(),
    ))
}

fn written() -> Reply {
    Some((200, r#"{"revision":7}"#.to_owned()))
}

async fn put(client: &mut Client) -> Outcome<Written> {
    client
        .put("a", "1", &WriteOptions::default().idempotency_key("k"))
        .await
}

#[tokio::test(start_paused = true)]
async fn a_refusal_counts_only_if_no_earlier_attempt_can_run() {
    for (first, may_run) in [
        (None, true),
        (problem(UnknownOutcome), true),
        (problem(KeyInFlight), true),
        (problem(NoLeader), false),
    ] {
        for (kind, is_stored) in [
            (StorageFull, false),
            (LeaseHeld, false),
            (Unauthorized, false),
            (MembershipConflict, false),
            (RevisionMismatch, true),
            (StaleToken, true),
        ] {
            let replies = [first.clone(), problem(kind)];
            let (mut client, _) = client(&["a"], move |sent, _| replies[sent.min(1)].clone());
            let outcome = put(&mut client).await;
            if may_run && !is_stored {
                assert!(
                    matches!(&outcome, Outcome::Unknown(it) if it.problem() == Some(kind)),
                    "{outcome:?}"
                );
            } else {
                assert_eq!(outcome.refusal(), Some(kind));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_without_a_key_is_repeated_only_while_it_has_not_run() {
    let replies = [problem(NoLeader), None, written()];
    let (mut client, sent) = client(&["a"], move |sent, _| replies[sent].clone());
    let outcome = client.put("a", "1", &WriteOptions::default()).await;
    assert!(matches!(outcome, Outcome::Unknown(Failure::Timeout(_))));
    assert_eq!(sent.load(Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn no_retry_comes_after_the_service_may_have_forgotten_the_key() {
    let start = Instant::now();
    let (client, _) = client(&["a"], move |_, _| {
        written().filter(|_| start.elapsed().as_secs() >= 600)
    });
    let outcome = put(&mut client.with_retries(Duration::MAX)).await;
    assert!(matches!(outcome, Outcome::Unknown(_)));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_not_got_the_token_yet_is_passed_over() {
    let (mut client, _) = client(&["a", "b"], |_, request| match request.uri().host() {
        Some("a") => problem(Unauthorized),
        _ => written(),
    });
    assert!(put(&mut client).await.ok().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_client_waits_for_its_new_token_and_reads_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("token");
    std::fs::write(&path, "old").unwrap();
    let (client, _) = client(&["a"], |sent, request| {
        let is_right = sent == 0 || request.headers()["authorization"] == "Bearer new";
        if is_right {
            written()
        } else {
            problem(Unauthorized)
        }
    });
    let mut client = client.with_token_file(&path).unwrap();
    assert!(put(&mut client).await.ok().is_some());
    assert_eq!(put(&mut client).await.refusal(), Some(Unauthorized));
    let mut without_retries = client.clone();
    without_retries.patience = None;
    let waiting = tokio::spawn(async move { put(&mut client).await });
    for text in ["", "new"] {
        sleep(Duration::from_secs(1)).await;
        std::fs::write(&path, text).unwrap();
    }
    assert!(waiting.await.unwrap().ok().is_some());
    assert!(put(&mut without_retries).await.ok().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_client_follows_the_members_that_it_can_reach() {
    let start = Instant::now();
    // Each minute, a new member replaces the older one.
    let (mut client, _) = client(&["n0"], move |_, request| {
        let minute = start.elapsed().as_secs() / 60;
        let hosts = [
            format!("n{minute}"),
            format!("n{}", minute + 1),
            "hidden".to_owned(),
        ];
        hosts[..2]
            .iter()
            .find(|host| request.uri().host() == Some(host))?;
        let members = hosts.map(|host| Member {
            http: Some(host),
            ..Member::voter(1, None, None)
        });
        let members = Members {
            leader: Some(1),
            members: members.into(),
            ..Members::default()
        };
        match request.uri().path() {
            "/v1/members" => Some((200, serde_json::to_string(&members).unwrap())),
            _ => written(),
        }
    });
    let learning = tokio::spawn(client.learn_members());
    sleep(Duration::from_secs(290)).await;
    assert!(put(&mut client).await.ok().is_some());
    assert_eq!(client.nodes, ["n0", "n4", "n5"]);
    drop(client);
    learning.await.unwrap();
}

#[test]
fn learning_keeps_the_leader_of_a_redirect_and_the_order_of_turns() {
    let (mut client, _) = client(&["a:80"], |_, _| None);
    client.turn_to("c:80".to_owned());
    let learned = [("a:80".to_owned(), true), ("b:80".to_owned(), true)];
    client.learned = Some(tokio::sync::watch::channel(learned.into()).1);
    for next in ["b:80", "a:80", "c:80"] {
        client.leave_node();
        assert_eq!(client.nodes[client.leader], next);
    }
}
