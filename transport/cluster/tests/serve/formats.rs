//! Data directories and backups of older versions.

mod private;
mod release_0_1_0;
mod release_0_1_1;
mod release_0_1_2;
mod release_0_1_3;
mod release_0_1_4;

use std::fs::{self, File};
use std::path::Path;

use axum::http::Method;
use quorate::api::{CounterEntry, KeyEntry, LeaseGranted, List};

use super::backup::{backup, cluster_in, restore};
use super::processes::start;
use super::support::directory;

const SEGMENT: &str = "segment-00000000000000000001.log";

/// Copies the data directory of a node that was killed. Its segment is stored without the zeros at
/// its end.
fn copy(from: &Path, to: &Path) {
    let log = to.join("log");
    fs::create_dir_all(&log).unwrap();
    fs::copy(from.join("identity"), to.join("identity")).unwrap();
    for file in fs::read_dir(from.join("log")).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), log.join(file.file_name())).unwrap();
    }
    let segment = File::options().write(true).open(log.join(SEGMENT));
    segment.unwrap().set_len(256 * 1024).unwrap();
}

#[tokio::test]
async fn a_directory_of_format_1_keeps_everything() {
    let dir = directory();
    let data = dir.path().join("data");
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-1");
    copy(&written, &data);
    // The second start reads what the first has written.
    for incarnation in 2..4 {
        let node = start(&data, &[]);
        let http = &node.http;
        http.ready().await;
        assert_eq!(http.status().await.incarnation, incarnation);

        let list: List<KeyEntry> = http.get("/v1/kv").await.ok().json();
        let keys: Vec<_> = list
            .entries
            .iter()
            .map(|entry| (&entry.key[..], entry.revision, entry.value.as_deref()))
            .collect();
        assert_eq!(
            keys,
            [
                ("key0", 7, Some(&b"value 6"[..])),
                ("key2", 9, Some(b"value 8")),
                ("key3", 10, Some(b"value 9")),
                ("key4", 11, Some(b"value 10")),
                ("key5", 6, Some(b"value 5")),
            ]
        );

        // One key is in the snapshot, the other in the log.
        for (key, path, revision) in [("write-1", "key1", 2), ("write-10", "key4", 11)] {
            let key = format!("\"{key}\"");
            let headers = [("idempotency-key", &key[..])];
            let body = format!("value {}", revision - 1);
            let path = format!("/v1/kv/{path}");
            let repeated = http.send(Method::PUT, &path, &headers, body).await.ok();
            assert_eq!(repeated.revision(), revision);
        }
        let visits: serde_json::Value = http.get("/v1/counters/visits").await.json();
        assert_eq!(visits["value"], 3);
        let lease: serde_json::Value = http.get("/v1/leases/disk").await.json();
        assert_eq!(
            (&lease["owner"], &lease["token"]),
            (&"ann".into(), &1.into())
        );
    }
}

/// The commit 30c7e66 has written the file.
#[tokio::test]
async fn a_backup_of_format_1_keeps_everything() {
    let dir = directory();
    let data = dir.path().join("data");
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backup-format-1.jsonl");
    let (said, _) = restore(&written, "1", &data);
    let node = start(&data, &["--cluster", cluster_in(&said)]);
    let http = &node.http;
    http.ready().await;

    let list: List<KeyEntry> = http.get("/v1/kv").await.ok().json();
    let keys: Vec<_> = list
        .entries
        .iter()
        .map(|entry| (&entry.key[..], entry.revision, entry.value.as_deref()))
        .collect();
    assert_eq!(
        keys,
        [
            ("colour", 4, Some("red\n\"é\"".as_bytes())),
            ("dir/binary", 5, Some(&[0, 255])),
            ("empty", 6, Some(&[])),
        ]
    );
    let counters: List<CounterEntry> = http.get("/v1/counters").await.json();
    let counters = counters.entries.iter();
    let counters = counters.map(|entry| (&entry.name[..], entry.revision, entry.value));
    assert_eq!(counters.collect::<Vec<_>>(), [("visits", 9, -5)]);

    // The old cluster has reached revision 10 and token 1.
    let ahead = 1_000_000_000_000;
    let body = r#"{"owner":"bob","ttl_ms":600000}"#;
    let lease: LeaseGranted = http.post("/v1/leases/disk", body).await.json();
    assert!(lease.token > ahead + 1 && lease.revision > ahead + 10);

    // A new backup shows the limits.
    let again = dir.path().join("again.jsonl");
    backup(http.address(), &again);
    let limits = r#"{"bytes":80740352,"leases":500,"idempotency_keys":6000}"#;
    assert!(fs::read_to_string(again).unwrap().contains(limits));
}

/// The cluster had also granted the lease `disk` to ann, for the idempotency key `lease`.
#[tokio::test]
async fn a_backup_of_format_2_keeps_its_idempotency_keys() {
    let dir = directory();
    let data = dir.path().join("data");
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backup-format-2.jsonl");
    let (said, _) = restore(&written, "1", &data);
    let node = start(&data, &["--cluster", cluster_in(&said)]);
    node.http.ready().await;
    let counter = "/v1/counters/visits";
    let too_much = r#"{"add":9223372036854775807}"#;
    for (key, method, path, body, answer) in [
        ("put", Method::PUT, "/v1/kv/a", "red", r#"{"revision":4}"#),
        ("mismatch", Method::PUT, "/v1/kv/a", "", r#""revision":4"#),
        (
            "delete",
            Method::DELETE,
            "/v1/kv/a",
            "",
            r#"{"revision":6,"existed":true}"#,
        ),
        (
            "add",
            Method::POST,
            counter,
            r#"{"add":5}"#,
            r#"{"value":5,"revision":7}"#,
        ),
        ("overflow", Method::POST, counter, too_much, "overflow"),
    ] {
        let mut headers = vec![("idempotency-key", key)];
        headers.extend((key == "mismatch").then_some(("if-none-match", "*")));
        let retry = node.http.send(method, path, &headers, body).await;
        assert_eq!(retry.header("idempotent-replayed"), "true", "{retry:?}");
        assert!(retry.text().contains(answer), "{retry:?}");
    }
    assert_eq!(node.http.status().await.idempotency_keys, 5);
}
