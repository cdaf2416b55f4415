//! Lists of keys, counters and leases.

use axum::http::Method;
use quorate::api::{
    CounterEntry, KeyEntry, LeaseGranted, LeaseState, List, MAX_PAGE_BYTES, ProblemKind,
};

use super::support::{Http, directory, single};

async fn keys(http: &Http, query: &str) -> List<KeyEntry> {
    http.get(&format!("/v1/kv?{query}")).await.json()
}

fn names(list: &List<KeyEntry>) -> Vec<&str> {
    list.entries.iter().map(|entry| &entry.key[..]).collect()
}

#[tokio::test]
async fn keys_are_listed_by_prefix() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    let empty = keys(http, "").await;
    assert!(empty.entries.is_empty() && empty.next.is_none());
    for key in ["b", "a%2F2", "a%2F1", "a", "a%2F10", "%C3%A9%20%26%3D%2B"] {
        http.put(&format!("/v1/kv/{key}"), key.to_owned())
            .await
            .ok();
    }
    let binary = http.put("/v1/kv/b", vec![0, 255]).await.ok();
    let all = keys(http, "").await;
    assert_eq!(names(&all), ["a", "a/1", "a/10", "a/2", "b", "é &=+"]);
    assert_eq!(all.revision, binary.revision());
    assert_eq!(all.entries[0].value.as_deref(), Some(&b"a"[..]));
    assert_eq!(all.entries[4].value.as_deref(), Some(&[0, 255][..]));
    assert_eq!(all.entries[4].revision, binary.revision());

    assert_eq!(
        names(&keys(http, "prefix=a/").await),
        ["a/1", "a/10", "a/2"]
    );
    let encoded = keys(http, "prefix=%C3%A9%20%26%3D%2B&values=false").await;
    assert_eq!(names(&encoded), ["é &=+"]);
    assert_eq!(encoded.entries[0].value, None);
    http.send(Method::DELETE, "/v1/kv/a%2F10", &[], "")
        .await
        .ok();
    assert_eq!(names(&keys(http, "prefix=a/").await), ["a/1", "a/2"]);
}

#[tokio::test]
async fn a_list_has_pages() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    for key in 0..7 {
        http.put(&format!("/v1/kv/k{key}"), "").await.ok();
    }
    let first = keys(http, "prefix=k&limit=3").await;
    assert_eq!(
        (names(&first), first.next.as_deref()),
        (vec!["k0", "k1", "k2"], Some("k2"))
    );
    // The next page begins after a name, which may have been deleted.
    http.send(Method::DELETE, "/v1/kv/k2", &[], "").await.ok();
    let second = keys(http, "prefix=k&limit=3&after=k2").await;
    assert_eq!(second.next.as_deref(), Some("k5"));
    let last = keys(http, "prefix=k&limit=3&after=k5").await;
    assert_eq!(names(&last), ["k6"]);
    assert_eq!(last.next, None);
    let exact = keys(http, "prefix=k&limit=6").await;
    assert_eq!((exact.entries.len(), exact.next), (6, None));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_page_of_large_values_is_short() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    for (key, bytes) in [
        ("a", MAX_PAGE_BYTES),
        ("b", MAX_PAGE_BYTES / 2),
        ("c", MAX_PAGE_BYTES / 3),
        ("d", 1_000_000),
    ] {
        http.put(&format!("/v1/kv/{key}"), vec![b'x'; bytes])
            .await
            .ok();
    }
    assert_eq!(names(&keys(http, "").await), ["a"]);
    assert_eq!(names(&keys(http, "after=a").await), ["b", "c"]);
    assert_eq!(names(&keys(http, "after=c").await), ["d"]);
    assert_eq!(keys(http, "values=false").await.entries.len(), 4);
}

#[tokio::test]
async fn counters_and_leases_are_listed() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    for name in ["y", "x1", "x2"] {
        http.post(&format!("/v1/counters/{name}"), "{\"add\":-5}")
            .await
            .ok();
    }
    let counters: List<CounterEntry> = http.get("/v1/counters?prefix=x&limit=1").await.json();
    let found = &counters.entries[0];
    assert_eq!((&found.name[..], found.value), ("x1", -5));
    assert_eq!(counters.next.as_deref(), Some("x1"));

    let mut granted = Vec::new();
    for name in ["disk", "gone", "short"] {
        let ttl_ms = if name == "short" { 10 } else { 60_000 };
        let body = format!("{{\"owner\":\"ann\",\"ttl_ms\":{ttl_ms}}}");
        let lease = http.post(&format!("/v1/leases/{name}"), body).await;
        granted.push(lease.json::<LeaseGranted>());
    }
    let path = format!("/v1/leases/gone?token={}", granted[1].token);
    http.send(Method::DELETE, &path, &[], "").await.ok();
    node.wait_for("the end of the short lease", |status| status.leases == 1)
        .await;
    let leases: List<LeaseState> = http.get("/v1/leases").await.json();
    let [disk] = &leases.entries[..] else {
        panic!("{leases:?}");
    };
    assert_eq!((&disk.name[..], disk.token), ("disk", granted[0].token));
    assert!((1..=60_000).contains(&disk.remaining_ms), "{disk:?}");
}

#[tokio::test]
async fn a_list_has_a_consistency_level_and_refuses_what_it_does_not_know() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    http.put("/v1/kv/a", "1").await.ok();
    for level in ["", "?consistency=eventual"] {
        let answer = http.get(&format!("/v1/kv{level}")).await.ok();
        let served = answer.header("consistency-served");
        assert_eq!(served == "eventual", level.ends_with("eventual"));
        assert!(!answer.header("session-token").is_empty());
    }
    for query in [
        "limit=0",
        "limit=1001",
        "limit=x",
        "consistency=strong",
        "start=a",
        "values=1",
    ] {
        http.get(&format!("/v1/kv?{query}"))
            .await
            .problem(ProblemKind::MalformedRequest);
    }
    let deleted = http.send(Method::DELETE, "/v1/kv", &[], "").await;
    deleted.problem(ProblemKind::MethodNotAllowed);
}
