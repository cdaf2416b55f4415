//! `quorate kv import`.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::http::Method;
use quorate::client::{Client, Level, Route, WriteOptions};
use quorate_test_kit::eventually;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::file_of;
use crate::serve::guides::{Terminal, commands};
use crate::serve::processes::{Node, start};
use crate::serve::support::directory;

const IMPORT: &str = "quorate kv import monday.jsonl";

async fn node_with_terminal(options: &[&str]) -> (TempDir, Node, Terminal) {
    let dir = directory();
    let node = start(&dir.path().join("data"), options);
    node.http.ready().await;
    let mut terminal = Terminal::new(dir.path());
    terminal.run(&format!("export QUORATE_SERVER={}", node.http.address()));
    (dir, node, terminal)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_runbook_puts_back_lost_keys_and_replaces_others_only_on_request() {
    let (_dir, _node, mut terminal) = node_with_terminal(&[]).await;
    terminal.run("for key in users/{a,b,c} other; do quorate kv put $key old; done");
    terminal.run("quorate backup monday.jsonl");
    terminal.run("for key in users/a other; do quorate kv delete $key; done");
    terminal.run("for key in users/{b,d}; do quorate kv put $key new; done");

    let [backup, import] = commands("recovery.md#lost-keys", "quorate backup")
        .try_into()
        .unwrap();
    terminal.run(&backup);
    assert_eq!(
        terminal.exits_with(1, &import),
        "created users/a\nskipped, has another value: users/b\n\
         1 created, 0 replaced, 1 unchanged, 1 skipped\n"
    );
    assert_eq!(terminal.run("quorate kv get users/b"), "new");
    let said = terminal.run(&format!("{import} --overwrite"));
    assert!(said.starts_with("replaced users/b\n0 created"), "{said}");
    let values = terminal.run("for key in users/{a,b,c,d}; do quorate kv get $key; done");
    assert_eq!(values, "oldoldoldnew");
    terminal.exits_with(1, "quorate kv get other");
    let said = terminal.run(&format!("{IMPORT} --prefix users/c --json"));
    assert_eq!(said, "{\"key\":\"users/c\",\"result\":\"unchanged\"}\n");
    terminal.exits_with(1, &format!("{IMPORT} --prefix unknown"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_key_that_was_written_under_a_lease_is_imported_only_under_a_lease() {
    let (_dir, node, mut terminal) = node_with_terminal(&[]).await;
    terminal.run("for key in reports/{fenced,plain}; do quorate kv put $key old; done");
    terminal.run("quorate backup monday.jsonl");
    terminal.run("quorate lease run nightly -- quorate kv delete reports/fenced");
    terminal.run("quorate kv delete reports/plain");
    let said = terminal.exits_with(1, &format!("{IMPORT} --prefix reports/f --overwrite"));
    assert!(said.starts_with("skipped, needs its lease: "), "{said}");

    let said = terminal.follow("recovery.md#lost-keys", "lease run");
    assert!(said.contains("2 created"), "{said}");
    let fence = node.http.get("/v1/fences/reports/plain").await;
    assert_eq!(fence.text(), r#"{"token":null}"#);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn odd_keys_and_values_stay_intact() {
    let (_dir, node, mut terminal) = node_with_terminal(&[]).await;
    let mut client = Client::new([node.http.address()], Duration::from_secs(60));
    let long = "ä".repeat(256);
    let keys = [
        "..",
        ".",
        "/",
        "a/../b",
        "a b?c#d%2F+",
        "\0\n\u{1b}[2J",
        &long,
    ];
    let values = [&[][..], &[0, 255, 10], &vec![0xfe; 1 << 20], b"\"\\\r\n"].map(<[u8]>::to_vec);
    let entries = || keys.iter().zip(values.iter().cycle());
    let plain = WriteOptions::default();
    for (key, value) in entries() {
        client.put(key, value.clone(), &plain).await.ok().unwrap();
    }
    terminal.run("quorate backup monday.jsonl");
    for key in keys {
        client.delete(key, &plain).await.ok().unwrap();
    }
    let said = terminal.run(&format!("{IMPORT} --prefix ''"));
    assert!(
        said.lines().count() == keys.len() + 1 && !said.contains('\u{1b}'),
        "{said}"
    );
    for (key, value) in entries() {
        let read = client.get(key, Level::Linearizable, Route::Leader).await;
        assert!(read.ok().unwrap().found.unwrap().value == value, "{key:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_broken_node_is_not_asked_again_for_each_key() {
    const KEYS: usize = 200;
    let (dir, node, mut terminal) = node_with_terminal(&[]).await;
    let file = file_of(9, 0, &["red"; KEYS]);
    fs::write(dir.path().join("monday.jsonl"), file).unwrap();
    let broken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let servers = format!("{},{}", broken.local_addr().unwrap(), node.http.address());
    let asked = Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    tokio::spawn(async move {
        while let Ok(_closed) = broken.accept().await {
            count.fetch_add(1, Ordering::Relaxed);
        }
    });
    terminal.run(&format!("export QUORATE_SERVER={servers}"));
    terminal.run(&format!("{IMPORT} --prefix ''"));
    let asked = asked.load(Ordering::Relaxed);
    assert!((1..KEYS).contains(&asked), "{asked}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_is_written_from_a_file_that_fails_its_check() {
    let (dir, node, terminal) = node_with_terminal(&[]).await;
    let good = file_of(9, 0, &["red"; 100]);
    let file = dir.path().join("monday.jsonl");
    for bad in [&good[..good.len() - 20], &good.replacen("red", "tan", 1)] {
        fs::write(&file, bad).unwrap();
        terminal.exits_with(2, &format!("{IMPORT} --prefix ''"));
    }
    fs::write(&file, good).unwrap();
    let piped = "cat monday.jsonl | quorate kv import /dev/stdin --prefix '' 2>&1";
    assert!(terminal.exits_with(2, piped).contains("read twice"));
    assert_eq!(node.http.status().await.keys, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_import_that_has_stopped_goes_on_when_it_is_repeated() {
    let limits = ["--max-data", "1", "--max-idempotency-keys", "10"];
    let (dir, node, mut terminal) = node_with_terminal(&limits).await;
    eventually("the limits", async || {
        let written = node.http.put("/v1/kv/filler", vec![0; 1 << 20]).await;
        node.http
            .send(Method::DELETE, "/v1/kv/filler", &[], "")
            .await
            .ok();
        (written.status == 507).then_some(())
    })
    .await;
    node.http.put("/v1/kv/filler", vec![0; 800_000]).await.ok();
    let value = "x".repeat(10_000);
    fs::write(
        dir.path().join("monday.jsonl"),
        file_of(9, 0, &[&*value; 80]),
    )
    .unwrap();
    let import = format!("{IMPORT} --prefix ''");
    let said = terminal.exits_with(4, &import);
    let created = node.http.status().await.keys - 1;
    assert!(said.contains(&format!("\n{created} created")), "{said}");

    terminal.run("quorate kv delete filler");
    // A closed pipe does not end the import.
    terminal.run(&format!("set -o pipefail; {import} | true"));
    assert_eq!(node.http.status().await.keys, 80);
}
