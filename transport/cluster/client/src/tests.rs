//! The client with servers that answer, refuse, redirect, hang or fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, put};
use quorate_session::Level;
use quorate_test_kit::{PATIENCE, free_address};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::api::{Problem, ProblemKind, header as names};
use crate::{Client, Failure, Outcome, Route, WriteOptions};

/// Serves a router on a free port. Returns its `host:port`.
pub(crate) async fn serve(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

/// A node that answers everything with a problem.
async fn refusing(kind: ProblemKind) -> String {
    serve(Router::new().fallback(move || async move { problem(kind) })).await
}

fn problem(kind: ProblemKind) -> Response {
    let status = StatusCode::from_u16(kind.status()).unwrap();
    let body = serde_json::to_string(&Problem::new(kind, "because")).unwrap();
    (status, body).into_response()
}

async fn put_at(address: &str) -> Outcome<crate::api::Written> {
    let mut client = Client::new([address], PATIENCE);
    client.put("a", "1", &WriteOptions::default()).await
}

#[tokio::test]
async fn only_a_node_can_say_that_a_key_is_missing() {
    let get = async |address: String| {
        let mut client = Client::new([address], PATIENCE);
        client.get("a", Level::Linearizable, Route::Leader).await
    };
    let absent = || async {
        (
            [(names::CONSISTENCY_SERVED, "linearizable")],
            problem(ProblemKind::NotFound),
        )
    };
    let node = serve(Router::new().fallback(absent)).await;
    assert_eq!(get(node.clone()).await.ok().unwrap().found, None);
    assert!(matches!(
        get(format!("{node}/v1/kv")).await,
        Outcome::Failed(Failure::Address { .. })
    ));
    let unknown_route = refusing(ProblemKind::NotFound).await;
    assert!(!get(unknown_route).await.is_definite());
    let other = serve(Router::new()).await;
    assert!(!get(other).await.is_definite());
}

#[tokio::test]
async fn an_answer_is_read_with_its_headers() {
    let router = Router::new().route(
        "/v1/kv/{key}",
        get(|request: Request| async move {
            assert_eq!(request.uri().query(), Some("consistency=bounded-250"));
            let mut headers = HeaderMap::new();
            headers.insert(names::REVISION, "17".parse().unwrap());
            headers.insert(names::CONSISTENCY_SERVED, "linearizable".parse().unwrap());
            headers.insert(names::STALENESS_MS, "3".parse().unwrap());
            headers.insert(names::NODE, "2".parse().unwrap());
            (headers, "blue")
        }),
    );
    let mut client = Client::new([serve(router).await], PATIENCE);
    let level = Level::Bounded(Duration::from_millis(250));
    let read = client
        .get("colour/dark", level, Route::Only(0))
        .await
        .ok()
        .unwrap();
    let found = read.found.unwrap();
    assert_eq!((found.value.as_ref(), found.revision), (&b"blue"[..], 17));
    assert_eq!(read.served, Some(Level::Linearizable));
    assert_eq!(read.staleness, Some(Duration::from_millis(3)));
    assert_eq!(read.node, Some(2));
}

#[tokio::test]
async fn each_problem_has_the_right_outcome() {
    for kind in [
        ProblemKind::RevisionMismatch,
        ProblemKind::StaleToken,
        ProblemKind::KeyInFlight,
        ProblemKind::KeyReused,
        ProblemKind::MalformedRequest,
        ProblemKind::StorageFull,
    ] {
        let outcome = put_at(&refusing(kind).await).await;
        assert_eq!(outcome.refusal(), Some(kind), "{outcome:?}");
    }
    for kind in [
        ProblemKind::NoLeader,
        ProblemKind::Overloaded,
        ProblemKind::NotApplied,
    ] {
        let outcome = put_at(&refusing(kind).await).await;
        assert!(
            matches!(&outcome, Outcome::Failed(failure) if failure.problem() == Some(kind)),
            "{outcome:?}"
        );
    }
    for kind in [ProblemKind::UnknownOutcome, ProblemKind::Stopped] {
        let outcome = put_at(&refusing(kind).await).await;
        assert!(
            matches!(&outcome, Outcome::Unknown(failure) if failure.problem() == Some(kind)),
            "{outcome:?}"
        );
    }
}

#[tokio::test]
async fn a_refused_connection_is_a_failure() {
    let outcome = put_at(&free_address().to_string()).await;
    assert!(
        matches!(outcome, Outcome::Failed(Failure::Connect { .. })),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn a_connection_that_is_lost_after_the_request_leaves_the_outcome_unknown() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 1024];
            let read = stream.read(&mut request).await.unwrap();
            assert!(read > 0);
            // Half an answer.
            let _ = stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 90\r\n\r\n{")
                .await;
        }
    });
    let outcome = put_at(&address).await;
    assert!(
        matches!(outcome, Outcome::Unknown(Failure::ConnectionLost { .. })),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn timeouts_and_unreadable_answers_leave_the_outcome_unknown() {
    let silent = Router::new().fallback(any(std::future::pending::<Response>));
    let silent = silent.route("/healthz", get("ok"));
    let mut client = Client::new([serve(silent).await], PATIENCE);
    // The write finds an open connection.
    client.text("/healthz", 0).await.ok().unwrap();
    client.timeout = Duration::from_millis(50);
    let outcome = client.put("a", "1", &WriteOptions::default()).await;
    assert!(
        matches!(outcome, Outcome::Unknown(Failure::Timeout(_))),
        "{outcome:?}"
    );

    for status in [StatusCode::OK, StatusCode::BAD_GATEWAY] {
        let stranger = serve(Router::new().fallback(move || async move { (status, "<html>") }));
        let outcome = put_at(&stranger.await).await;
        assert!(
            matches!(&outcome, Outcome::Unknown(Failure::Unintelligible { status: s, .. }) if *s == status),
            "{outcome:?}"
        );
    }
}

/// Redirects everything to another node.
pub(crate) fn redirecting(to: &str) -> Router {
    let to = to.to_owned();
    Router::new().fallback(move |request: Request| {
        let path = request.uri().path_and_query().unwrap().to_string();
        let location = format!("http://{to}{path}");
        async move { (StatusCode::TEMPORARY_REDIRECT, [("location", location)]) }
    })
}

pub(crate) fn leading() -> Router {
    Router::new().route(
        "/v1/kv/{key}",
        put(|body: String| async move {
            assert_eq!(body, "1");
            "{\"revision\":9}"
        }),
    )
}

#[tokio::test]
async fn the_client_follows_redirects_and_remembers_the_leader() {
    let leader = serve(leading()).await;
    let asked = Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    let follower =
        redirecting(&leader).layer(axum::middleware::map_request(move |request: Request| {
            count.fetch_add(1, Ordering::Relaxed);
            async move { request }
        }));
    let mut client = Client::new([serve(follower).await, leader], PATIENCE);
    for _ in 0..3 {
        let written = client.put("a", "1", &WriteOptions::default()).await;
        assert_eq!(written.ok().unwrap().revision, 9);
    }
    assert_eq!(asked.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_client_that_discovers_nodes_follows_redirects_to_new_ones() {
    let leader = serve(leading()).await;
    let follower = serve(redirecting(&leader)).await;
    let mut client = Client::new([format!("http://{follower}/")], PATIENCE).discovering_nodes();
    let written = client.put("a", "1", &WriteOptions::default()).await;
    assert_eq!(written.ok().unwrap().revision, 9);
    assert_eq!(client.nodes(), 2);
}

#[tokio::test]
async fn the_client_follows_no_redirects_in_circles_or_to_unknown_nodes() {
    let unknown = free_address().to_string();
    let mut away = Client::new([serve(redirecting(&unknown)).await], PATIENCE);
    let outcome = away.put("a", "1", &WriteOptions::default()).await;
    assert!(
        matches!(outcome, Outcome::Failed(Failure::Redirect { .. })),
        "{outcome:?}"
    );

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let router = redirecting(&address);
    tokio::spawn(async move { axum::serve(listener, router).await });
    let outcome = put_at(&address).await;
    assert!(
        matches!(outcome, Outcome::Failed(Failure::Redirect { .. })),
        "{outcome:?}"
    );
    let mut only = Client::new([address], PATIENCE);
    let outcome = only.get("a", Level::Eventual, Route::Only(0)).await;
    assert!(
        matches!(outcome, Outcome::Failed(Failure::Redirect { .. })),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn after_a_failure_the_next_node_is_asked() {
    let dead = free_address().to_string();
    let mut client = Client::new([dead, serve(leading()).await], PATIENCE);
    let first = client.put("a", "1", &WriteOptions::default()).await;
    assert!(matches!(first, Outcome::Failed(_)), "{first:?}");
    let second = client.put("a", "1", &WriteOptions::default()).await;
    assert!(second.is_definite(), "{second:?}");
}

#[tokio::test]
async fn the_session_token_is_sent_back() {
    let router = Router::new().fallback(|headers: HeaderMap| async move {
        let sent = headers.get(names::SESSION_TOKEN).cloned();
        let next = match sent.as_ref().map(|token| token.to_str().unwrap()) {
            None => "first",
            Some("first") => "second",
            Some(other) => panic!("{other}"),
        };
        ([(names::SESSION_TOKEN, next), (names::REVISION, "1")], "x")
    });
    let mut client = Client::new([serve(router).await], PATIENCE);
    assert_eq!(client.session_token(), None);
    for expected in ["first", "second"] {
        let read = client.get("a", Level::Session, Route::Only(0)).await;
        assert!(read.is_definite(), "{read:?}");
        assert_eq!(client.session_token(), Some(expected));
    }
}

#[tokio::test]
async fn a_password_in_an_address_is_never_shown() {
    let mut client = Client::new(["http://ann:s3cret@127.0.0.1:1"], Duration::from_secs(1));
    let read = client.get("a", Level::Session, Route::Only(0)).await;
    let said = format!("{client:?} {read:?}");
    assert!(said.contains("cannot have a user"), "{said}");
    assert!(!said.contains("s3cret"), "{said}");
}
