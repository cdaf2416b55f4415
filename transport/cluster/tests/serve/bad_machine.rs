//! Damaged and deleted files, and output that nobody reads.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use quorate::api::{LeaseGranted, ProblemKind};
use quorate_test_kit::{Process, Signal, until};

use super::process::{failure, files};
use super::processes::{Cluster, Node, get, put, quorate, serve, start};
use super::support::{Http, directory, nowhere};

pub(super) const SEGMENT: &str = "log/segment-00000000000000000001.log";

/// Flips a bit in the last place of a file that has this text.
pub(super) fn flip(file: &Path, text: &str) {
    let mut bytes = fs::read(file).unwrap();
    let at = bytes
        .windows(text.len())
        .rposition(|it| it == text.as_bytes());
    bytes[at.unwrap()] ^= 1;
    fs::write(file, bytes).unwrap();
}

fn has_kept(data: &Path, content: &[u8]) -> bool {
    let is_kept = |path: &Path| path.to_string_lossy().contains("damaged-");
    files(data)
        .iter()
        .any(|(path, bytes)| is_kept(path) && bytes == content)
}

/// Lets the process use the disk of `bad_disk.c`. Its library is built in `directory`.
pub(super) fn with_bad_disk(command: &mut Command, directory: &Path) {
    let library = directory.join("bad_disk.so");
    if !library.exists() {
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "tests/serve/bad_disk.c", "-o"]);
        assert!(cc.arg(&library).status().unwrap().success());
    }
    command.env("LD_PRELOAD", library);
}

async fn holds(node: &Node, value: &str) {
    node.http.ready().await;
    let read = node.http.get("/v1/kv/a?consistency=eventual").await;
    assert_eq!(read.text(), value);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_sole_founder_that_loses_its_whole_log_waits_for_the_others_and_heals() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "precious").await;
    holds(&nodes[0], "precious").await;
    nodes.clear();
    fs::write(cluster.data(1).join(SEGMENT), "rubbish").unwrap();
    drop(cluster.resume(1, &[]));
    // The log no longer shows that --peer names members.
    let mut one = cluster.start_founder(1, &[1, 2, 3], &[]);
    let problem = one.http.get("/readyz").await.problem(ProblemKind::NotReady);
    assert!(problem.detail.contains("is healing"), "{problem:?}");
    let metrics = one.http.get("/metrics").await;
    assert!(metrics.text().contains("\nquorate_healing 1\n"));
    let status = quorate(&["status", "--server", &cluster.http(1)]).output();
    let status = String::from_utf8(status.unwrap().stdout).unwrap();
    assert!(status.contains("node 1 is healing"), "{status}");

    let _others = [2, 3].map(|id| cluster.join(id, 1));
    holds(&one, "precious").await;
    one.logs("the node is repaired").await;
    assert!(has_kept(&cluster.data(1), b"rubbish"));
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn unreadable_sectors_are_repaired_and_reported_and_only_the_newest_copy_stays() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "precious").await;
    holds(&nodes[2], "precious").await;
    let log = cluster.data(3).join("log");
    for number in 1..=3 {
        nodes.pop();
        let mut command = cluster.command(3, &["--join", &cluster.http(1)]);
        with_bad_disk(&mut command, cluster.dir.path());
        command.env("UNREADABLE", log.join(format!("segment-{number:020}.log")));
        nodes.push(Node::start(command));
        holds(&nodes[2], "precious").await;
    }
    let is_kept = |number| log.join(format!("damaged-{number}")).exists();
    until("the removal of the older copies", || {
        !is_kept(1) && !is_kept(2)
    })
    .await;
    assert!(is_kept(3));

    let metrics = nodes[2].http.get("/metrics").await;
    assert!(metrics.text().contains("\nquorate_repaired 1\n"));
    let status = quorate(&["status", "--server", &cluster.http(1)]).output();
    let status = String::from_utf8(status.unwrap().stdout).unwrap();
    assert!(
        status.contains("Node 3 has replaced damaged files"),
        "{status}"
    );
    nodes.iter().for_each(assert_no_wrong_advice);
}

fn assert_no_wrong_advice(node: &Node) {
    for advice in ["add it to the peers", "higher incarnation"] {
        assert!(!node.log().contains(advice), "{advice}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_writes_its_identity_again_and_replaces_itself_only_on_request() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "precious").await;
    nodes.pop();
    let data = cluster.data(3);
    fs::remove_file(data.join("identity")).unwrap();
    holds(&cluster.join(3, 1), "precious").await;
    fs::write(data.join("identity"), "no identity").unwrap();
    holds(&cluster.join(3, 1), "precious").await;
    assert!(has_kept(&data, b"no identity"));

    fs::write(data.join("log/end"), "no end").unwrap();
    let (code, said) = failure(cluster.command(3, &["--join", &cluster.http(1)]));
    assert_eq!(code, Some(4), "{said}");
    let replaced = || cluster.start(3, &["--join", &cluster.http(1), "--replaces-itself"]);
    holds(&replaced(), "precious").await;
    assert!(has_kept(&data, b"no end"));
    fs::remove_file(data.join("log/disk")).unwrap();
    holds(&replaced(), "precious").await;
    fs::remove_dir_all(data.join("log")).unwrap();
    nodes.push(replaced());
    holds(&nodes[2], "precious").await;
    nodes.iter().for_each(assert_no_wrong_advice);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_sole_founder_asks_the_members_in_its_damaged_log_for_a_new_place() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "precious").await;
    drop(nodes.remove(0));
    for name in ["log/end", "log/damaged-1.tar"] {
        fs::write(cluster.data(1).join(name), "rubbish").unwrap();
    }
    holds(&cluster.start(1, &["--replaces-itself"]), "precious").await;
    fs::remove_file(cluster.data(1).join("log/disk")).unwrap();
    holds(&cluster.start(1, &["--replaces-itself"]), "precious").await;
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn the_directory_of_a_running_node_is_not_salvaged() {
    let old = directory();
    let new = directory();
    let node = start(old.path(), &[]);
    put(&[&node], "first").await;
    let mut restore = quorate(&["restore", "--accept-data-loss", "--id", "1", "--data"]);
    restore.args([new.path(), old.path()]);
    let (code, said) = failure(restore);
    assert!(code != Some(0) && said.contains("Stop it"), "{said}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_single_node_keeps_its_intact_part_on_request_and_repeats_no_number() {
    let acquire = async |node: &Node| -> LeaseGranted {
        let body = r#"{"owner":"the last holder","ttl_ms":60000}"#;
        node.http.post("/v1/leases/job", body).await.json()
    };
    let old = directory();
    let mut node = start(old.path(), &["--snapshot-every", "2"]);
    put(&[&node], "first").await;
    node.http.put("/v1/kv/b", "in the snapshot").await.ok();
    until("a snapshot", || {
        let mut all = fs::read_dir(old.path().join("log")).unwrap().flatten();
        all.any(|file| file.path().extension() == Some("snapshot".as_ref()))
    })
    .await;
    node.stop();
    let mut node = start(old.path(), &[]);
    put(&[&node], "intact").await;
    let lost = acquire(&node).await;
    node.stop();
    flip(&old.path().join(SEGMENT), "the last holder");

    for also_damaged in ["identity", "log/end", "log/disk"] {
        fs::write(old.path().join(also_damaged), "rubbish").unwrap();
        let before = files(old.path());
        let new = directory();
        let (code, said) = failure(serve(old.path(), &["--replaces-itself"]));
        assert_eq!(code, Some(4), "{said}");
        assert!(said.contains("--accept-data-loss"), "{said}");
        let mut restore = quorate(&["restore", "--accept-data-loss", "--id", "1", "--data"]);
        let restored = restore.args([new.path(), old.path()]).output().unwrap();
        assert!(restored.status.success(), "{restored:?}");
        assert!(files(old.path()) == before);

        let node = start(new.path(), &[]);
        holds(&node, "intact").await;
        assert_eq!(get(&[&node], "/v1/kv/b").await.text(), "in the snapshot");
        let next = acquire(&node).await;
        assert!(next.token > lost.token && next.revision > lost.revision);
    }
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn a_start_frees_the_room_of_the_watch_history_before_it_writes() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let values = dir.path().join("watch-history/7.values");
    fs::create_dir(values.parent().unwrap()).unwrap();
    fs::write(&values, "old").unwrap();
    assert_eq!(failure(serve(dir.path(), &[])).0, Some(3));
    assert!(values.exists(), "the running node needs the file");
    drop(node);
    // The write of this file fails, as on a full disk.
    fs::create_dir(dir.path().join("identity.new")).unwrap();
    assert_eq!(failure(serve(dir.path(), &[])).0, Some(3));
    assert!(!values.exists());
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn a_node_ends_when_its_directory_is_deleted_also_while_a_reload_hangs() {
    let dir = directory();
    let secrets = directory();
    let token = secrets.path().join("token");
    fs::write(&token, "0123456789abcdef0123456789abcdef").unwrap();
    let file = token.to_str().unwrap();
    let options = ["--admin-token-file", file, "--trusted-network", "http"];
    let mut node = start(dir.path(), &options);
    fs::remove_file(&token).unwrap();
    assert!(
        Command::new("mkfifo")
            .arg(token)
            .status()
            .unwrap()
            .success()
    );
    node.process.signal(Signal::HUP);
    put(&[&node], "1").await;
    fs::remove_dir_all(dir.path()).unwrap();
    let (code, said) = node.fails();
    assert_eq!(code, Some(6), "{said}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_serves_while_the_reader_of_its_output_stalls_and_counts_the_lost_lines() {
    let (reader, mut full) = UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while full.write(b"\n").is_ok() {}
    full.set_nonblocking(false).unwrap();
    let dir = directory();
    let http = Http::new(nowhere());
    let mut command = serve(dir.path(), &["--http", http.address(), "--allow-faults"]);
    command.stdout(OwnedFd::from(full.try_clone().unwrap()));
    let _node = Process::start(command.stderr(OwnedFd::from(full)));
    until("the port", || {
        std::net::TcpStream::connect(http.address()).is_ok()
    })
    .await;
    http.ready().await;
    // Each of these requests logs a line.
    for _ in 0..1_100 {
        http.put("/v1/faults", "{}").await.ok();
    }
    http.put("/v1/kv/a", "1").await.ok();
    let metrics = http.get("/metrics").await.ok();
    assert!(!metrics.text().contains("dropped_log_lines_total 0"));
    reader
        .set_read_timeout(Some(super::support::REQUEST_TIMEOUT))
        .unwrap();
    let mut lines = BufReader::new(reader).lines();
    assert!(lines.any(|line| line.unwrap().contains("dropped log lines")));
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn a_single_node_warns_of_a_copy_without_its_disk() {
    let cluster = Cluster::new();
    put(&[&cluster.start(1, &[])], "first").await;
    fs::remove_file(cluster.data(1).join("log/disk")).unwrap();
    cluster.start(1, &[]).logs("may be an older copy").await;
}
