//! Each kind of gRPC call, between tonic's client and tonic's server.

use std::convert::Infallible;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use http_body_util::BodyExt as _;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{Attempt, Policy, Remember};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Code, Response};
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::peers::{Client, in_pieces, play};
use crate::world::{Runs, Store, Transaction, layer};

/// The code of `Problem::InDoubt`.
const IN_DOUBT: Code = Code::FailedPrecondition;

/// Calls twice. Checks the messages and the code of each call, and how often the method ran.
async fn check(method: &'static str, script: &str, [first, retry]: [(&str, Code); 2], runs: usize) {
    let client = Client::of(layer(MemoryCells::new())).await;
    for (messages, code) in [first, retry] {
        let outcome = client.call(method, script).await.outcome();
        assert_eq!(outcome, (messages.to_owned(), code), "{script}");
    }
    assert_eq!(client.runs.count(), runs, "{script}");
}

#[tokio::test(start_paused = true)]
async fn a_unary_call_is_judged_by_its_code() {
    let unary = "/test/Unary";
    check(unary, "paid", [("paid", Code::Ok); 2], 1).await;
    check(unary, "5", [("", Code::NotFound); 2], 1).await;
    check(unary, "8", [("", Code::ResourceExhausted); 2], 2).await;
    check(unary, "13", [("", Code::Internal), ("", IN_DOUBT)], 1).await;
    check(unary, "10", [("", Code::Aborted); 2], 2).await;
}

/// During a deploy, an old server lacks a method that a new one has.
#[tokio::test(start_paused = true)]
async fn an_unimplemented_call_runs_again_and_leaves_its_key_free() {
    for (method, script) in [("/test/Unary", "12"), ("/test/Play", "wait 12")] {
        let client = Client::of(layer(MemoryCells::new())).await;
        for _ in 0..2 {
            let call = client.call(method, script).await;
            assert_eq!(call.status.code(), Code::Unimplemented);
        }
        assert_eq!(client.runs.count(), 2);
        assert_eq!(client.call("/test/Unary", "paid").await.messages, ["paid"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_fails_after_a_message_is_in_doubt() {
    for code in [8, 7, 16, 10, 5, 12, 13] {
        for script in [format!("one {code}"), format!("one wait {code}")] {
            let calls = [("one", Code::from_i32(code)), ("", IN_DOUBT)];
            check("/test/Play", &script, calls, 1).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_stream_is_judged_by_its_trailers() {
    let stream = "/test/Play";
    check(stream, "wait 7", [("", Code::PermissionDenied); 2], 2).await;
    check(stream, "wait 5", [("", Code::NotFound); 2], 1).await;
    check(stream, "5 hang", [("", Code::NotFound); 2], 1).await;
    check(stream, "one wait two", [("one two", Code::Ok); 2], 1).await;
    check(stream, "wait", [("", Code::Ok); 2], 1).await;
}

/// OK without the messages would be a protocol error for a unary call, and a wrong result for a
/// stream.
#[tokio::test(start_paused = true)]
async fn a_retry_learns_that_a_large_answer_is_not_kept() {
    let small = Store::default();
    small.refuse_above(10_000);
    for (layer, method, script) in [
        (layer(Store::default()), "/test/Unary", "large"),
        (layer(Store::default()), "/test/Play", "one wait large two"),
        (layer(small).body_limit(4 << 20), "/test/Unary", "large"),
    ] {
        let client = Client::of(layer).await;
        let first = client.call(method, script).await;
        assert_eq!(first.status.code(), Code::Ok);
        assert!(first.messages.iter().any(|text| text.len() == 2 << 20));
        let retry = client.call(method, script).await;
        assert_eq!(retry.outcome(), (String::new(), Code::AlreadyExists));
        assert!(retry.status.message().contains("succeeded"), "{retry:?}");
        assert_eq!(retry.metadata.get("idempotent-omitted").unwrap(), "body");
        assert_eq!(client.runs.count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_that_the_policy_replays_keeps_its_status() {
    let retain = Duration::from_secs(600);
    let policy = Policy {
        indeterminate: Remember::Replay { retain },
        ..Policy::default()
    };
    let client = Client::of(layer(MemoryCells::new()).policy(policy).unwrap()).await;
    client.call("/test/Play", "large 15").await;
    let retry = client.call("/test/Play", "large 15").await;
    assert_eq!(retry.outcome(), (String::new(), Code::DataLoss));
    assert_eq!(retry.status.message(), "as asked");
    assert_eq!(
        retry.metadata.get("content-type").unwrap(),
        "application/grpc"
    );
    assert_eq!(client.runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_client_hangs_up_is_in_doubt_unless_it_ends_soon() {
    for (script, retry) in [
        ("one hang", ("", IN_DOUBT)),
        ("one wait two", ("one two", Code::Ok)),
    ] {
        let layer = layer(MemoryCells::new());
        let client = Client::of(layer.clone()).await;
        let opened = client.open("/test/Play", stream::iter([script.to_owned()]));
        let mut stream = opened.await.unwrap().into_inner();
        assert_eq!(stream.message().await.unwrap().unwrap(), "one");
        let early = client.call("/test/Play", script).await;
        assert!(early.status.message().contains("still runs"), "{early:?}");
        tokio::time::sleep(Duration::from_millis(500)).await;
        drop(stream);
        layer.drain().await;
        let outcome = client.call("/test/Play", script).await.outcome();
        assert_eq!((&*outcome.0, outcome.1), retry);
        assert_eq!(client.runs.count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_keeps_its_lease_and_fails_if_another_attempt_has_replaced_it() {
    let script = format!("one {} two", "wait ".repeat(30));
    for (longest_run, retry, first) in [(600, "", Code::Ok), (0, "one two", Code::Internal)] {
        let layer = layer(MemoryCells::new()).repeatable();
        let client = Client::of(layer.longest_run(Duration::from_secs(longest_run))).await;
        let retrying = async {
            tokio::time::sleep(Duration::from_secs(40)).await;
            client.call("/test/Play", &script).await
        };
        let calls = tokio::join!(client.call("/test/Play", &script), retrying);
        assert_eq!(
            (calls.0.status.code(), &*calls.1.outcome().0),
            (first, retry)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_stream_is_one_request() {
    let client = Client::of(layer(MemoryCells::new())).await;
    for script in ["a wait b wait c", "a b c"] {
        let outcome = client.stream("/test/Join", script).await.outcome();
        assert_eq!(outcome, ("abc".to_owned(), Code::Ok));
    }
    let other = client.stream("/test/Join", "a b d").await;
    assert_eq!(other.status.code(), Code::InvalidArgument);
    assert_eq!(client.runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_keeps_its_request_open_is_refused_and_takes_no_key() {
    let client = Client::of(layer(MemoryCells::new())).await;
    for script in ["one hang", "one two hang", "hang"] {
        let call = client.stream("/test/Echo", script).await;
        assert_eq!(call.outcome(), (String::new(), Code::Unimplemented));
        assert!(call.status.message().contains("bidirectional"), "{call:?}");
    }
    assert_eq!(client.runs.count(), 0);
    assert_eq!(client.call("/test/Unary", "paid").await.messages, ["paid"]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_unary_client_is_not_taken_for_a_stream() {
    let mut client = Client::of(layer(MemoryCells::new())).await;
    let pieces: &[&[u8]] = &[b"\0\0", b"\0\0\x04", b"pa", b"id"];
    let request = in_pieces("application/grpc", pieces, Duration::from_secs(20));
    let answer = client.http.send_request(request).await.unwrap();
    let answer = answer.into_body().collect().await.unwrap();
    assert_eq!(answer.to_bytes(), b"\0\0\0\0\x04paid"[..]);
}

#[tokio::test(start_paused = true)]
async fn health_checks_and_reflection_pass_with_and_without_a_key() {
    let mut client = Client::of(layer(MemoryCells::new()).required()).await;
    for key in [None, Some("a")] {
        client.key = key;
        for method in [
            "/grpc.health.v1.Health/Check",
            "/grpc.health.v1.Health/Watch",
            "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
            "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        ] {
            assert_eq!(client.call(method, "up").await.messages, ["up"]);
        }
    }
    assert_eq!(client.runs.count(), 8);
    client.key = None;
    let refused = client.call("/test/Unary", "paid").await;
    assert_eq!(refused.status.code(), Code::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn grpc_web_works_if_it_is_translated_outside_of_the_layer() {
    let mut client = Client::of(layer(MemoryCells::new())).await;
    for _ in 0..2 {
        let request = in_pieces(
            "application/grpc-web",
            &[b"\0\0\0\0\x04paid"],
            Duration::ZERO,
        );
        let answer = client.http.send_request(request).await.unwrap();
        let answer = answer.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(
            answer,
            b"\0\0\0\0\x04paid\x80\0\0\0\x0fgrpc-status:0\r\n"[..]
        );
    }
    assert_eq!(client.runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn grpc_web_that_reaches_the_layer_is_refused() {
    let method = service_fn(async |_| Ok::<_, Infallible>(http::Response::new(String::new())));
    let service = layer(MemoryCells::new()).layer(method);
    for kind in ["application/grpc-web+proto", "application/grpc-web-text"] {
        let request = in_pieces(kind, &[], Duration::ZERO);
        let answer = service.clone().oneshot(request).await.unwrap();
        let headers = answer.headers();
        assert_eq!(headers["grpc-status"], "12");
        assert_eq!(headers["content-type"], kind);
        assert!(
            headers["grpc-message"]
                .to_str()
                .unwrap()
                .contains("gRPC-Web")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_listed_bidirectional_method_refuses_a_key_at_once_and_runs_without_one() {
    let layer = layer(MemoryCells::new()).bidirectional(["/test/Echo"]);
    let mut client = Client::of(layer.required()).await;
    let start = Instant::now();
    let refused = client.stream("/test/Echo", "hang").await;
    assert_eq!(refused.status.code(), Code::Unimplemented);
    assert_eq!((Instant::now(), client.runs.count()), (start, 0));

    client.key = None;
    let opened = client.open("/test/Echo", play("one hang").map(Result::unwrap));
    let mut echo = opened.await.unwrap().into_inner();
    assert_eq!(echo.message().await.unwrap().unwrap(), "one");
}

#[tokio::test(start_paused = true)]
async fn the_clients_of_methods_that_are_not_listed_may_pause() {
    let client = Client::of(layer(MemoryCells::new()).bidirectional([])).await;
    let script = format!("{0} paid {0}", "wait ".repeat(30));
    assert_eq!(
        client.stream("/test/Unary", &script).await.messages,
        ["paid"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_method_commits_its_work_and_its_answer_together() {
    let store = Store::default();
    let runs = Runs::default();
    let layer = layer(store.clone()).repeatable();
    let layer = layer.keep_headers(["x-order-id".parse().unwrap()]);
    let client = Client::with_unary(layer, move |request| {
        let store = store.clone();
        let run = runs.next();
        Box::pin(async move {
            let attempt = request.extensions().get::<Attempt>().unwrap();
            let mut transaction = Transaction::default();
            let mut metadata = MetadataMap::new();
            metadata.insert("x-order-id", "7".parse().unwrap());
            let text = format!("run {run}");
            let recording = attempt.record_grpc_in(
                &store,
                &mut transaction,
                metadata.as_ref(),
                text.as_bytes(),
            );
            let recorded = recording.await.unwrap();
            if run > 1 {
                transaction
                    .commit(&store, &AtomicUsize::new(0))
                    .await
                    .unwrap();
            }
            Ok(Response::from_parts(metadata, text, recorded))
        })
    })
    .await;
    let rolled_back = client.call("/test/Unary", "pay").await;
    assert_eq!(
        rolled_back.status.message(),
        "the request was not committed"
    );
    for is_replayed in [false, true] {
        let call = client.call("/test/Unary", "pay").await;
        assert_eq!(call.outcome(), ("run 2".to_owned(), Code::Ok));
        assert_eq!(call.metadata.get("x-order-id").unwrap(), "7");
        assert_eq!(
            call.metadata.contains_key("idempotent-replayed"),
            is_replayed
        );
    }
}
