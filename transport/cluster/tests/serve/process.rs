//! The `quorate` command as a process.

use std::fs;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use axum::http::Method;
use quorate::api::LeaseGranted;
use quorate_test_kit::Signal;

use super::processes::{Node, get, put, quorate, serve, start};
use super::support::{Http, directory, nowhere};

/// The value of `--peer` for a node that does not run.
fn absent_peer(id: u64) -> String {
    format!("{id}={},{}", nowhere(), nowhere())
}

/// Runs a command that must fail. Returns its exit code and error output.
pub(super) fn failure(mut command: Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "");
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

#[tokio::test]
#[ignore = "slow"]
async fn it_prints_when_it_is_ready_and_stops_on_a_signal() {
    let dir = directory();
    for (incarnation, signal) in (1..).zip([Signal::TERM, Signal::INT, Signal::KILL]) {
        let mut node = start(dir.path(), &[]);
        put(&[&node], "1").await;
        assert_eq!(node.http.status().await.incarnation, incarnation);
        let ended = node.end(signal);
        assert_eq!(
            ended.success(),
            signal != Signal::KILL,
            "{signal:?}: {ended}"
        );
    }
    let node = start(dir.path(), &[]);
    assert_eq!(get(&[&node], "/v1/kv/a").await.text(), "1");
}

#[test]
fn options_can_be_environment_variables() {
    let dir = directory();
    let mut command = quorate(&["serve", "--http", "127.0.0.1:0"]);
    command
        .env("QUORATE_ID", "1")
        .env("QUORATE_DATA", dir.path())
        .env("QUORATE_LISTEN", "127.0.0.1:0")
        .env(
            "QUORATE_PEER",
            format!("2={} {}", nowhere(), absent_peer(3)),
        )
        .env("QUORATE_ALLOW_FAULTS", "true")
        .env("QUORATE_LOG_FORMAT", "json")
        .env("RUST_LOG", "info");
    let log = Node::start(command).log();
    let line: serde_json::Value = serde_json::from_str(log.lines().next().unwrap()).unwrap();
    assert_eq!((&line["level"], &line["peer"]), (&"WARN".into(), &2.into()));

    let mut command = quorate(&["serve"]);
    command.env("QUORATE_ID", "one");
    let (code, said) = failure(command);
    assert_eq!(code, Some(2));
    assert!(said.contains("QUORATE_ID sets --id"), "{said}");

    let mut command = quorate(&["serve"]);
    command.env("QUORATE_JOIN", nowhere());
    command.env("QUORATE_PEER", absent_peer(2));
    let (code, said) = failure(command);
    assert_eq!(code, Some(2));
    assert!(said.contains("QUORATE_PEER sets --peer"), "{said}");
}

#[tokio::test]
async fn an_older_fencing_token_is_refused() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    put(&[&node], "0").await;
    let acquire = async |name: &str| -> LeaseGranted {
        let body = "{\"owner\":\"ann\",\"ttl_ms\":60000}";
        let path = format!("/v1/leases/{name}");
        node.http.post(&path, body).await.json()
    };
    let old = acquire("old").await;
    let new = acquire("new").await;
    let write = async |granted: &LeaseGranted| {
        let token = format!("{}:{}", granted.name, granted.token);
        let headers = [("fencing-token", &token[..])];
        node.http.send(Method::PUT, "/v1/kv/a", &headers, "1").await
    };
    write(&new).await.ok();
    let stale = write(&old).await;
    assert!(!stale.status.is_success(), "{stale:?}");
}

#[test]
fn if_an_address_is_in_use_the_error_names_it_and_no_data_directory_is_created() {
    let dir = directory();
    let data = dir.path().join("data");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    for flag in ["--listen", "--http"] {
        let (code, said) = failure(serve(&data, &[flag, &address]));
        assert_eq!(code, Some(5), "{said}");
        assert!(said.contains(&address) && said.contains(flag), "{said}");
        assert!(!data.exists());
    }
}

#[test]
fn an_unusable_data_directory_is_named() {
    let dir = directory();
    let file = dir.path().join("file");
    fs::write(&file, "mine").unwrap();
    let (code, said) = failure(serve(&file, &[]));
    assert_eq!(code, Some(3), "{said}");
    let named = said.contains(file.to_str().unwrap()) && said.contains("not a directory");
    assert!(named, "{said}");
    assert_eq!(fs::read_to_string(&file).unwrap(), "mine");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_data_directory_belongs_to_one_process_one_node_and_one_cluster() {
    let dir = directory();
    let mut node = start(dir.path(), &[]);
    put(&[&node], "1").await;
    let (code, said) = failure(serve(dir.path(), &[]));
    assert_eq!(code, Some(3), "{said}");
    node.stop();

    let before = files(dir.path());
    for (other, says) in [
        (["--peer", &absent_peer(2)], "original list of --peer"),
        (["--id", "2"], "belongs to node 1"),
    ] {
        let (code, said) = failure(serve(dir.path(), &other));
        assert_eq!(code, Some(3), "{said}");
        assert!(said.contains(says), "{said}");
    }
    let (code, said) = failure(serve(dir.path(), &["--cluster", "another"]));
    assert_eq!(code, Some(3), "{said}");
    assert_eq!(files(dir.path()), before);
}

#[tokio::test]
async fn a_node_does_not_start_without_its_log() {
    let dir = directory();
    let mut node = start(dir.path(), &[]);
    put(&[&node], "1").await;
    node.stop();
    let log = dir.path().join("log");
    let kept = dir.path().join("kept");
    fs::rename(&log, &kept).unwrap();
    let refused = || {
        let before = files(dir.path());
        let (code, said) = failure(serve(dir.path(), &[]));
        assert_eq!(code, Some(3), "{said}");
        let named =
            said.contains(log.to_str().unwrap()) && said.contains("quorate members replace");
        assert!(named, "{said}");
        assert_eq!(files(dir.path()), before);
    };
    refused();
    assert!(!log.exists());
    fs::create_dir(&log).unwrap();
    refused();
    fs::remove_dir(&log).unwrap();
    fs::rename(&kept, &log).unwrap();
    let mut node = start(dir.path(), &[]);
    put(&[&node], "2").await;
    node.stop();
}

/// A first start can be interrupted between any two steps.
#[tokio::test]
async fn an_interrupted_first_start_can_be_repeated() {
    let peer = absent_peer(2);
    let dir = directory();
    let mut node = start(dir.path(), &["--peer", &peer]);
    node.process.kill();
    // The first start was complete, although the node never voted.
    let mut node = start(dir.path(), &["--peer", &peer]);
    assert_eq!(node.http.status().await.incarnation, 2);
    node.stop();

    // The log was created, but the identity file was not.
    fs::remove_file(dir.path().join("identity")).unwrap();
    let mut node = start(dir.path(), &["--peer", &peer]);
    node.stop();
}

#[tokio::test]
async fn a_damaged_log_is_reported_and_unchanged() {
    let dir = directory();
    let mut node = start(dir.path(), &[]);
    for value in ["1", "2", "3", "4", "5", "6", "7", "8"] {
        put(&[&node], value).await;
    }
    node.stop();
    // Flips a bit in the middle of the largest file, with valid records before and after it.
    let log = dir.path().join("log");
    let (path, mut bytes) = files(&log)
        .into_iter()
        .max_by_key(|(_, bytes)| bytes.iter().filter(|byte| **byte != 0).count())
        .unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[used / 2] ^= 0x10;
    fs::write(&path, &bytes).unwrap();
    let before = files(dir.path());
    let (code, said) = failure(serve(dir.path(), &[]));
    assert_eq!(code, Some(4), "{said}");
    assert!(said.contains(log.to_str().unwrap()), "{said}");
    assert_eq!(files(dir.path()), before);
}

#[tokio::test]
async fn an_unfinished_write_at_the_logs_end_is_dropped_and_reported() {
    let dir = directory();
    let mut node = start(dir.path(), &[]);
    for value in ["1", "2", "3"] {
        put(&[&node], value).await;
    }
    // As after a power cut in the next write, `end` does not cover that write.
    let end_file = dir.path().join("log/end");
    let covered = fs::read(&end_file).unwrap();
    put(&[&node], "4").await;
    let last = node.http.status().await.last;
    node.process.kill();
    fs::write(end_file, covered).unwrap();
    let (path, mut bytes) = files(&dir.path().join("log"))
        .into_iter()
        .max_by_key(|(_, bytes)| bytes.iter().filter(|byte| **byte != 0).count())
        .unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[end] ^= 0x10;
    fs::write(&path, &bytes).unwrap();

    let mut node = start(dir.path(), &[]);
    node.stop();
    let said = node.log();
    let line = said
        .lines()
        .find(|line| line.contains("removed an unfinished write"))
        .unwrap_or_else(|| panic!("{said:?}"));
    assert!(line.contains("WARN"), "{line}");
    assert!(line.contains(path.to_str().unwrap()), "{line}");
    let kept = format!("last_index={} ", last - 1);
    assert!(line.contains(&kept), "{kept}: {line}");
}

#[tokio::test]
async fn a_missing_http_address_of_a_peer_is_logged() {
    let dir = directory();
    let without_http = format!("2={}", nowhere());
    let peers = ["--peer", &without_http, "--peer", &absent_peer(3)];
    let mut node = start(dir.path(), &peers);
    node.stop();
    let said = node.log();
    let advice = format!("--peer {without_http},HTTP_ADDR");
    assert!(said.contains(&advice), "{said}");
    assert!(!said.contains("--peer 3"), "{said}");
}

#[test]
#[ignore = "slow"]
fn errors_explain_an_invalid_command_line() {
    let dir = directory();
    let peer = &*absent_peer(2);
    let server = &*nowhere();
    for (more, expected) in [
        (&["--peer", peer, "--peer", peer][..], "given twice"),
        (&["--peer", &absent_peer(1)], "id of this node"),
        (&["--peer", "x"], "has no `=`"),
        (&["--cluster", ""], "--cluster"),
        (&["--advertise", "0.0.0.0:7101"], "--advertise"),
        (&["--advertise-http", "ftp://a"], "--advertise-http"),
        (&["--peer", peer, "--join", server], "--join"),
        (
            &["--listen", "0.0.0.0:0", "--join", server],
            "Set --advertise HOST:PORT",
        ),
        (&["--found", "some"], "--found"),
        (&["--id", "pod"], "quorate-2"),
        (&["--founder", peer, "--founder", peer], "its own id"),
        (&["--founder", &format!("2={server}")], "both addresses"),
        (
            &["--peer", &format!("2={server}"), "--replaces-itself"],
            "HTTP_ADDR",
        ),
        (&["--bogus"], "--bogus"),
    ] {
        let (code, said) = failure(serve(dir.path(), more));
        assert_eq!(code, Some(2), "{said}");
        assert!(said.contains(expected), "{said}");
    }
    let (code, said) = failure(quorate(&["serve"]));
    assert_eq!(code, Some(2), "{said}");
    for flag in ["--id", "--data", "--listen", "--http"] {
        assert!(said.contains(flag), "{said}");
    }
    assert!(files(dir.path()).is_empty());
}

#[test]
fn help_explains_every_command() {
    for (arguments, expected) in [
        (
            &["--help"][..],
            &["serve", "demo", "check", "--seconds"][..],
        ),
        (&["help"], &["serve", "demo", "check"]),
        (
            &["serve", "--help"],
            &[
                "--peer <ID=ADDR[,HTTP_ADDR]>",
                "--join <ADDR>",
                "EXIT CODES",
                "600 s",
                "1,000,000",
            ],
        ),
        (
            &["members", "--help"],
            &["replace", "EXIT CODES", "--server <ADDR>"],
        ),
        (&["demo", "--help"], &["--seed", "--history"]),
        (&["check", "--help"], &["--model", "EXIT CODES"]),
    ] {
        let output = quorate(arguments).output().unwrap();
        assert!(output.status.success());
        let said = String::from_utf8(output.stdout).unwrap();
        for text in expected {
            assert!(said.contains(text), "{arguments:?}: {text}\n{said}");
        }
    }
}

/// All files in a directory and its subdirectories, with their contents.
pub(super) fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.push((path.clone(), fs::read(&path).unwrap()));
        }
    }
    found.sort();
    found
}

#[tokio::test]
#[ignore = "slow"]
async fn idle_clients_make_room_for_others() {
    let dir = directory();
    let program = env!("CARGO_BIN_EXE_quorate");
    let mut limited = Command::new("sh");
    let script = "ulimit -n 300 && exec \"$0\" \"$@\"";
    limited.args(["-c", script, program]);
    limited.args(serve(dir.path(), &[]).get_args());
    let node = Node::start(limited);
    put(&[&node], "0").await;
    let mut idle = Vec::new();
    for at in 0..400 {
        let mut client = TcpStream::connect(node.http.address()).unwrap();
        let sent: &[u8] = match at % 3 {
            0 => b"",
            1 => b"GET /v1/kv/a HTTP/1.1\r\nho",
            _ => b"GET /v1/kv/a HTTP/1.1\r\nhost: localhost\r\n\r\n",
        };
        client.write_all(sent).unwrap();
        idle.push(client);
        if at % 40 == 0 {
            // A client that asked earlier may be one of those that make room.
            let new = Http::new(node.http.address());
            new.put("/v1/kv/a", "1").await.ok();
            new.get("/v1/kv/a").await.ok();
        }
    }
}

#[tokio::test]
async fn a_node_survives_when_nobody_reads_its_log_and_its_terminal_closes() {
    let dir = directory();
    let mut command = serve(dir.path(), &[]);
    command.env("RUST_LOG", "trace");
    let mut node = Node::start_piped(command);
    drop(node.process.child().stderr.take());
    for value in ["1", "2", "3"] {
        node.process.signal(Signal::HUP);
        put(&[&node], value).await;
    }
    node.stop();
}
