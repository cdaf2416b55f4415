//! `quorate backup` and `quorate restore`.

mod import;
mod restores;
pub(crate) mod retries;
mod sources;
mod targets;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::SystemTime;

use axum::http::Method;
use quorate::api::{KeyEntry, LeaseGranted, List, ProblemKind};
use quorate_test_kit::{eventually, soon};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::processes::{self, Cluster, put, quorate};
use super::support::{Http, directory, nowhere};
use super::watch::write;

/// The error output is empty if the command succeeds.
fn run(mut command: Command) -> (String, String) {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let out = text(output.stdout);
    let error = text(output.stderr);
    assert_eq!(output.status.success(), error.is_empty(), "{out}\n{error}");
    (out, error)
}

pub(crate) fn backup(server: &str, file: &Path) -> (String, String) {
    let mut command = quorate(&["backup", "--server", server]);
    command.arg(file);
    run(command)
}

pub(crate) fn restore(file: &Path, id: &str, data: &Path) -> (String, String) {
    let mut command = quorate(&["restore", "--id", id]);
    command.arg(file).arg("--data").arg(data);
    run(command)
}

/// A file as `quorate backup` writes it, with these values for the keys `0`, `1` and so on.
fn file_of(revision: u64, token: u64, values: &[&str]) -> String {
    let limits = json!({"bytes": 80_740_352, "leases": 500, "idempotency_keys": 6_000});
    let header = json!({"version": 1, "cluster": "old", "revision": revision, "token": token, "limits": limits});
    let mut text = format!("{}\n", json!({ "backup": header }));
    for (key, value) in values.iter().enumerate() {
        let entry = json!({"key": key.to_string(), "revision": revision, "value": value});
        text += &format!("{}\n", json!({ "key": entry }));
    }
    let blake3 = blake3::hash(text.as_bytes()).to_string();
    format!("{text}{}\n", json!({"end": {"blake3": blake3}}))
}

/// A server that answers each request with `body`, as a part of `bytes` bytes, and then is silent.
async fn sending(body: String, bytes: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let answer =
        format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {bytes}\r\n\r\n{body}");
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 4_096]).await;
            let _ = stream.write_all(answer.as_bytes()).await;
            open.push(stream);
        }
    });
    address
}

/// The wall clock.
pub(crate) fn micros() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
    now.as_micros().try_into().unwrap()
}

fn names_in(directory: &Path) -> Vec<String> {
    let files = fs::read_dir(directory).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

/// The name of the new cluster in the output of `quorate restore`.
pub(crate) fn cluster_in(said: &str) -> &str {
    let (_, after) = said.split_once("--cluster ").unwrap();
    after.split_once(' ').unwrap().0
}

async fn keys(http: &Http) -> BTreeMap<String, (u64, Vec<u8>)> {
    let list: List<KeyEntry> = http.get("/v1/kv").await.json();
    let entries = list.entries.into_iter();
    entries
        .map(|entry| (entry.key, (entry.revision, entry.value.unwrap().to_vec())))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_cluster_begins_with_the_backup_of_a_busy_one() {
    let dir = directory();
    let old = Arc::new(Cluster::steady());
    let nodes = old.grow_to_three(&[]).await;
    let leader = processes::leader(&nodes).await;
    let acquire = async |http: &Http| -> LeaseGranted {
        let body = "{\"owner\":\"ann\",\"ttl_ms\":600000}";
        http.post("/v1/leases/disk", body).await.json()
    };
    let lease = acquire(leader).await;
    let (stop, stopping) = watch::channel(false);
    let writer = tokio::spawn(write(old.clone(), stopping));
    let has_keys = async || (keys(leader).await.len() >= 3).then_some(());
    eventually("the first keys", has_keys).await;
    let file = dir.path().join("backup.jsonl");
    for server in old.servers() {
        let (said, _) = backup(&server, &file);
        assert!(
            said.contains("has the cluster \"quorate\" at revision"),
            "{said}"
        );
    }
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    stop.send_replace(true);
    let written = soon("the last write", writer).await.unwrap();
    drop(nodes);

    let text = fs::read_to_string(&file).unwrap();
    let header: serde_json::Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    let revision = header["backup"]["revision"].as_u64().unwrap();
    let mut expected = BTreeMap::new();
    for change in written
        .into_iter()
        .filter(|change| change.revision <= revision)
    {
        match change.value {
            Some(value) => expected.insert(change.key, (change.revision, value.to_vec())),
            None => expected.remove(&change.key),
        };
    }

    let new = Cluster::steady();
    let restored_at = micros();
    let (said, _) = restore(&file, "1", &new.data(1));
    assert!(said.contains("quorate serve --id 1 --data"), "{said}");
    let nodes = new.grow_to_three(&["--cluster", cluster_in(&said)]).await;
    for node in &nodes {
        let node = &node.http;
        node.ready().await;
        let list: List<KeyEntry> = node.get("/v1/kv?consistency=eventual").await.json();
        assert_eq!(list.entries.len(), expected.len());
    }
    let leader = processes::leader(&nodes).await;
    assert_eq!(keys(leader).await, expected);

    // Nothing that the old cluster has granted or counted after the backup is used again.
    let far = 1_000_000_000;
    let token = format!("disk:{}", lease.token);
    let late = [("fencing-token", &token[..])];
    let refused = leader.send(Method::PUT, "/v1/kv/a", &late, "late").await;
    refused.problem(ProblemKind::UnknownToken);
    assert!(acquire(leader).await.token > restored_at.max(lease.token));
    assert!(leader.put("/v1/kv/a", "1").await.ok().revision() > revision + far);
    leader
        .get(&format!("/v1/watch/kv?since={revision}"))
        .await
        .problem(ProblemKind::RevisionGone);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_bad_backup_or_directory_is_refused() {
    let dir = directory();
    let server = nowhere();
    let node = processes::start(&dir.path().join("old/1"), &["--http", &server]);
    put(&[&node], "1").await;
    let file = dir.path().join("backup.jsonl");
    backup(&server, &file);
    let good = fs::read(&file).unwrap();
    let data = dir.path().join("new");

    let cut = dir.path().join("cut.jsonl");
    fs::write(&cut, &good[..good.len() - 10]).unwrap();
    let (_, error) = restore(&cut, "1", &data);
    assert!(error.contains("cut.jsonl: it is incomplete"), "{error}");
    assert!(!data.exists());

    let (_, error) = restore(&file, "1", &dir.path().join("old/1"));
    assert!(error.contains("old/1 is not empty"), "{error}");
    let (_, error) = restore(&file, "1", &dir.path().join("old/1/log"));
    assert!(error.contains("the log of a node"), "{error}");

    // Both would take the same backup for their own, so they are two clusters.
    let (said, _) = restore(&file, "1", &data);
    let peer = format!("2={},{}", nowhere(), nowhere());
    let mut command = quorate(&["serve", "--id", "1", "--peer", &peer]);
    command.args(["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    command.args(["--cluster", cluster_in(&said), "--data"]);
    command.arg(&data);
    let (_, error) = run(command);
    assert!(
        error.contains("was started with the nodes 1, but"),
        "{error}"
    );

    drop(node);
    let (_, error) = backup(&server, &file);
    assert!(error.contains("cannot connect"), "{error}");
    assert_eq!(fs::read(&file).unwrap(), good);
    let left = fs::read_dir(dir.path()).unwrap();
    assert_eq!(left.count(), 4, "an unfinished file is left");
}
