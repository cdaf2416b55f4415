//! `quorate check --model kv` takes the meaning of revision 0 from its option, or from the history.

mod stores;

use std::cell::{Cell, RefCell};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use axum::http::{Method, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::join_all;
use quorate_test_kit::{Process, eventually, free_address, not_tested};
use serde_json::{Value, json};

use super::check_refusals::check;
use super::serve::support::{Http, directory, single};

const AS_ABSENT: &str = "note: a condition on revision 0 is read as \"absent\"";
const FROM_ZERO: &str = "so the store counts from 0";

/// Checks the exit code, and that the report has this note and no other.
#[track_caller]
fn has(code: i32, note: Option<&str>, history: &str) {
    let (found, said) = check(&["--model", "kv"], history);
    let has_note = note.map_or_else(|| !said.contains("note:"), |note| said.contains(note));
    assert!(found == code && has_note, "{found}\n{history}{said}");
}

#[derive(Clone, Copy)]
enum Request<'a> {
    Get,
    Put(&'a str),
    Delete,
    /// Writes the value if the key is at the revision.
    Swap(u64, &'a str),
}

/// The line of an operation. An answer of `null` stands for a timeout.
fn line(process: u64, times: [u64; 2], key: &str, request: Request<'_>, answer: &Value) -> String {
    let op = match request {
        Request::Get => json!({"get": {"key": key}}),
        Request::Put(value) => json!({"put": {"key": key, "value": value}}),
        Request::Delete => json!({"delete": {"key": key}}),
        Request::Swap(revision, value) => {
            json!({"cas": {"key": key, "expected": {"revision": revision}, "value": value}})
        }
    };
    let result = if answer.is_null() {
        json!("unknown")
    } else {
        json!({"ok": answer})
    };
    let [call, ret] = times;
    let line =
        json!({"process": process, "call_ns": call, "return_ns": ret, "op": op, "result": result});
    format!("{line}\n")
}

/// Three clients read a key, and write it if it is still at the revision that they read. Between
/// these attempts they put and delete it.
async fn record(store: impl AsyncFn(&str, Request<'_>) -> Value) -> String {
    let clock = Cell::new(0);
    let now = || clock.replace(clock.get() + 1);
    let history = RefCell::new(String::new());
    let ask = async |process, key: &str, request: Request<'_>| {
        let call = now();
        let answer = store(key, request).await;
        *history.borrow_mut() += &line(process, [call, now()], key, request, &answer);
        answer
    };
    let client = async |process: u64| {
        for round in 0..12 {
            let key = ["a", "b"][round % 2];
            let value = format!("{process}-{round}");
            let revision = ask(process, key, Request::Get).await["revision"].as_u64();
            ask(process, key, Request::Swap(revision.unwrap(), &value)).await;
            if round % 3 == 0 {
                ask(process, key, Request::Put(&format!("put {value}"))).await;
            } else if round % 3 == 1 && round > 6 {
                ask(process, key, Request::Delete).await;
            }
        }
    };
    join_all((0..3).map(client)).await;
    history.into_inner()
}

/// Records the revisions that the guide names.
async fn ask_etcd(http: &Http, key: &str, request: Request<'_>) -> Value {
    let key = STANDARD.encode(key);
    let put = |value| json!({"key": key, "value": STANDARD.encode(value)});
    let (path, body) = match request {
        Request::Get => ("range", json!({"key": key})),
        Request::Put(value) => ("put", put(value)),
        Request::Delete => ("deleterange", json!({"key": key})),
        Request::Swap(revision, value) => {
            let body = json!({
                "compare": [{"key": key, "target": "MOD", "mod_revision": revision.to_string()}],
                "success": [{"request_put": put(value)}],
                "failure": [{"request_range": {"key": key}}],
            });
            ("txn", body)
        }
    };
    let answer = http
        .post(&format!("/v3/kv/{path}"), body.to_string())
        .await
        .ok();
    let answer: Value = serde_json::from_slice(&answer.body).unwrap();
    // etcd writes numbers as text, and leaves out zeros.
    let number = |value: &Value| {
        value
            .as_str()
            .map_or(0, |text| text.parse::<u64>().unwrap())
    };
    let own = number(&answer["header"]["revision"]);
    match request {
        Request::Get => {
            let found = &answer["kvs"][0];
            let decode = |text| String::from_utf8(STANDARD.decode(text).unwrap()).unwrap();
            let value = found["value"].as_str().map(decode);
            json!({"value": value, "revision": number(&found["mod_revision"])})
        }
        Request::Put(_) | Request::Delete => json!({"revision": own}),
        Request::Swap(..) if answer["succeeded"] == true => {
            json!({"swapped": true, "revision": own})
        }
        Request::Swap(..) => {
            let found = &answer["responses"][0]["response_range"]["kvs"][0];
            json!({"swapped": false, "revision": number(&found["mod_revision"])})
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_healthy_etcd_passes() {
    if Command::new("etcd").arg("--version").output().is_err() {
        return not_tested("`etcd` is not installed");
    }
    let dir = directory();
    let address = free_address();
    let peers = format!("http://{}", free_address());
    let mut etcd = Command::new("etcd");
    etcd.current_dir(dir.path()).stderr(Stdio::null()).args([
        format!("--listen-client-urls=http://{address}"),
        format!("--advertise-client-urls=http://{address}"),
        format!("--listen-peer-urls={peers}"),
        format!("--initial-advertise-peer-urls={peers}"),
        format!("--initial-cluster=default={peers}"),
    ]);
    let _etcd = Process::start(&mut etcd);
    let http = Http::new(address.to_string());
    eventually("a healthy etcd", async || {
        TcpStream::connect(address).ok()?;
        (http.get("/health").await.status == StatusCode::OK).then_some(())
    })
    .await;
    let history = record(async |key, request| ask_etcd(&http, key, request).await).await;
    has(0, Some(AS_ABSENT), &history);
    // Now all clients that tried to create a key have won.
    assert!(history.contains(r#""swapped":false"#));
    let broken = history.replace(r#""swapped":false"#, r#""swapped":true"#);
    has(1, Some(AS_ABSENT), &broken);
}

async fn ask_quorate(http: &Http, key: &str, request: Request<'_>) -> Value {
    let path = format!("/v1/kv/{key}");
    let answer = match request {
        Request::Get => http.get(&path).await,
        Request::Put(value) => http.put(&path, value.to_owned()).await.ok(),
        Request::Delete => http.send(Method::DELETE, &path, &[], "").await.ok(),
        Request::Swap(revision, value) => {
            let tag = format!("\"{revision}\"");
            http.send(Method::PUT, &path, &[("if-match", &tag)], value.to_owned())
                .await
        }
    };
    let revision = || serde_json::from_slice::<Value>(&answer.body).unwrap()["revision"].clone();
    match (request, answer.status) {
        (Request::Get, StatusCode::NOT_FOUND) => json!({"value": null, "revision": 0}),
        (Request::Get, StatusCode::OK) => {
            json!({"value": answer.text(), "revision": answer.revision()})
        }
        (Request::Put(_) | Request::Delete, _) => json!({"revision": revision()}),
        (Request::Swap(..), StatusCode::OK | StatusCode::PRECONDITION_FAILED) => {
            json!({"swapped": answer.status == StatusCode::OK, "revision": revision()})
        }
        _ => panic!("{answer:?}"),
    }
}

#[tokio::test]
async fn the_service_passes_although_it_refuses_revision_0_for_an_absent_key() {
    let dir = directory();
    let node = single(dir.path()).await;
    let history = record(async |key, request| ask_quorate(&node.http, key, request).await).await;
    let is_refused_at_0 = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap();
        line["op"]["cas"]["expected"]["revision"] == 0
            && line["result"]["ok"] == json!({"swapped": false, "revision": 0})
    };
    assert!(history.lines().any(is_refused_at_0), "{history}");
    has(0, None, &history);
}

/// A key of a store that numbers the writes of each key from 0.
#[derive(Default)]
struct Versioned {
    value: Option<String>,
    writes: u64,
}

impl Versioned {
    fn write(&mut self, value: Option<&str>) -> u64 {
        self.value = value.map(str::to_owned);
        self.writes += 1;
        self.writes - 1
    }

    fn ask(&mut self, request: Request<'_>) -> Value {
        let version = self.value.as_ref().map(|_| self.writes - 1);
        match request {
            Request::Get => json!({"value": self.value, "revision": version.unwrap_or(0)}),
            Request::Put(value) => json!({"revision": self.write(Some(value))}),
            Request::Delete => json!({"revision": self.write(None)}),
            Request::Swap(expected, value) if version == Some(expected) => {
                json!({"swapped": true, "revision": self.write(Some(value))})
            }
            Request::Swap(..) => json!({"swapped": false, "revision": version.unwrap_or(0)}),
        }
    }
}

#[tokio::test]
async fn a_store_whose_first_version_is_0_passes() {
    let keys = RefCell::<[Versioned; 2]>::default();
    let history = record(async |key, request| {
        tokio::task::yield_now().await;
        keys.borrow_mut()[usize::from(key == "b")].ask(request)
    });
    has(0, Some(FROM_ZERO), &history.await);
}

/// Operations on one key, one after the other.
fn in_turn(operations: &[(Request<'_>, Value)]) -> String {
    let lines = (0..).zip(operations);
    let lines =
        lines.map(|(at, (request, answer))| line(at, [2 * at, 2 * at + 1], "k", *request, answer));
    lines.collect()
}

fn got(value: &str, revision: u64) -> (Request<'static>, Value) {
    (Request::Get, json!({"value": value, "revision": revision}))
}

fn put(value: &str, revision: u64) -> (Request<'_>, Value) {
    (Request::Put(value), json!({"revision": revision}))
}

/// A write under the condition of revision 0.
fn at_0(value: &str, swapped: bool, revision: u64) -> (Request<'_>, Value) {
    (
        Request::Swap(0, value),
        json!({"swapped": swapped, "revision": revision}),
    )
}

#[test]
fn a_store_must_keep_to_one_meaning_of_revision_0() {
    let absent = Some(AS_ABSENT);
    let zero = Some(FROM_ZERO);
    for (code, note, operations) in [
        (
            0,
            absent,
            [at_0("a", true, 2), at_0("b", false, 2), got("a", 2)],
        ),
        (
            1,
            absent,
            [at_0("a", true, 2), at_0("b", true, 3), got("b", 3)],
        ),
        (
            1,
            absent,
            [at_0("a", false, 0), at_0("b", true, 2), got("b", 2)],
        ),
        (1, absent, [put("a", 1), at_0("b", true, 2), got("b", 2)]),
        (1, absent, [at_0("a", true, 2), got("a", 2), got("a", 0)]),
        (0, zero, [put("a", 0), at_0("b", true, 1), got("b", 1)]),
        (
            3,
            None,
            [
                (Request::Put("a"), json!({})),
                at_0("b", true, 1),
                got("b", 1),
            ],
        ),
        (
            1,
            zero,
            [put("a", 0), at_0("b", true, 1), at_0("c", true, 2)],
        ),
        (1, zero, [put("a", 0), at_0("b", false, 0), got("a", 0)]),
        (1, zero, [put("a", 0), put("b", 0), got("b", 0)]),
        (1, zero, [at_0("a", true, 0), put("b", 1), got("b", 1)]),
    ] {
        has(code, note, &in_turn(&operations));
    }
}

#[test]
fn a_create_without_an_answer_shows_the_convention_by_its_effect() {
    let lost = || (Request::Swap(0, "a"), Value::Null);
    has(
        0,
        Some(AS_ABSENT),
        &in_turn(&[lost(), at_0("b", false, 2), got("a", 2)]),
    );
    has(0, None, &in_turn(&[lost(), put("b", 2), got("b", 2)]));
    has(
        1,
        Some(AS_ABSENT),
        &in_turn(&[put("b", 1), lost(), got("a", 2)]),
    );
    // This store has refused the condition for an absent key.
    has(
        1,
        None,
        &in_turn(&[at_0("b", false, 0), lost(), got("a", 2)]),
    );
}

#[test]
fn the_note_is_also_in_json_on_the_page_and_with_an_initial_value() {
    let dir = directory();
    let page = dir.path().join("page.html");
    let history = in_turn(&[
        (Request::Delete, json!({})),
        at_0("a", true, 3),
        got("a", 3),
    ]);
    let html = page.to_str().unwrap();
    let (code, said) = check(
        &["--model", "kv", "--initial", "x", "--json", "--html", html],
        history,
    );
    assert_eq!(code, 0, "{said}");
    let report: Value = serde_json::from_str(&said).unwrap();
    let reason = "such a write succeeded in line 2";
    assert!(
        report["notes"][0].as_str().unwrap().contains(reason),
        "{said}"
    );
    assert!(std::fs::read_to_string(page).unwrap().contains(reason));
}

fn untold(value: &str) -> (Request<'_>, Value) {
    (Request::Put(value), json!({}))
}

#[test]
#[ignore = "slow"]
fn a_history_is_undecided_only_if_it_needs_a_revision_0_that_it_does_not_show() {
    let lost = || (Request::Put("a"), Value::Null);
    let won = |value| (Request::Swap(0, value), json!({"swapped": true}));
    let refused = || at_0("x", false, 0);
    // The exit codes without the option, and with absent, first and never.
    for (codes, operations) in [
        ([3, 1, 0, 1], vec![untold("a"), won("b"), got("b", 90)]),
        ([3, 1, 0, 1], vec![untold("a"), put("b", 1), got("b", 1)]),
        ([3, 1, 0, 1], vec![refused(), lost(), won("b"), got("b", 1)]),
        ([3, 1, 0, 1], vec![untold("a"), won("b"), refused()]),
        (
            [3, 1, 0, 1],
            vec![refused(), untold("a"), won("b"), got("b", 1)],
        ),
        ([0, 1, 0, 1], vec![untold("a"), got("a", 0), won("b")]),
        ([0, 0, 0, 1], vec![lost(), won("b"), got("b", 1)]),
        ([0, 0, 1, 1], vec![won("a"), untold("b"), got("b", 7)]),
        ([0, 1, 0, 0], vec![refused(), lost(), got("a", 7)]),
        ([0, 1, 1, 1], vec![put("a", 0), put("b", 1), refused()]),
        ([1, 1, 1, 1], vec![lost(), put("b", 7), refused()]),
        ([1, 1, 1, 1], vec![won("a"), won("b"), got("b", 7)]),
        ([1, 1, 1, 1], vec![untold("a"), won("b"), won("c")]),
        ([1, 1, 1, 1], vec![untold("a"), put("b", 7), got("a", 3)]),
    ] {
        let history = in_turn(&operations);
        let found = [None, Some("absent"), Some("first"), Some("never")].map(|meaning| {
            let mut arguments = vec!["--model", "kv"];
            arguments.extend(meaning.into_iter().flat_map(|it| ["--revision-zero", it]));
            check(&arguments, &history).0
        });
        assert_eq!(found, codes, "{history}");
    }
}

#[test]
fn another_key_can_show_that_a_create_has_overwritten_a_value() {
    let overwritten = in_turn(&[untold("a"), at_0("b", true, 4)]);
    let (create, answer) = at_0("c", true, 5);
    let other = line(9, [8, 9], "other", create, &answer);
    has(1, Some(AS_ABSENT), &(overwritten + &other));
}

#[test]
fn an_initial_value_may_have_revision_0() {
    let history = in_turn(&[at_0("b", true, 1), got("b", 1)]);
    let arguments = ["--model=kv", "--initial=a", "--revision-zero=first"];
    assert_eq!(check(&arguments[..2], &history).0, 3);
    assert_eq!(check(&arguments, &history).0, 0);
}

#[test]
fn an_undecided_history_names_the_option_in_text_in_json_and_on_the_page() {
    let dir = directory();
    let page = dir.path().join("page.html");
    let history = in_turn(&[untold("a"), at_0("b", true, 1)]);
    let html = page.to_str().unwrap();
    let (code, said) = check(&["--model=kv", "--json", "--html", html], history);
    assert_eq!(code, 3, "{said}");
    let (json, text) = said.split_once('\n').unwrap();
    let json: Value = serde_json::from_str(json).unwrap();
    assert_eq!(json["verdict"], "unknown");
    let page = std::fs::read_to_string(page).unwrap();
    for said in [text, json["reason"].as_str().unwrap(), &page] {
        assert!(
            said.contains("--revision-zero") && !said.contains("note:"),
            "{said}"
        );
    }
}

#[test]
fn only_the_model_kv_takes_the_option() {
    for other in ["--model=register", "--expect=serializable", "--json"] {
        let (code, said) = check(&[other, "--revision-zero=never"], "");
        assert!(code == 2 && said.contains("--revision-zero"), "{said}");
    }
}
