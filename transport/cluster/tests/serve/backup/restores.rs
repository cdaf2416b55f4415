//! The numbers after a restore, and the directories that it writes.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use axum::http::Method;
use quorate::api::{LeaseGranted, ProblemKind};
use quorate_test_kit::{Process, until};

use super::{file_of, micros, names_in, run};
use crate::serve::guides::commands;
use crate::serve::processes::{Cluster, Node, get, quorate, serve, start};
use crate::serve::support::{directory, nowhere};

const NEW: [&str; 2] = ["--cluster", "new"];

fn restore(file: &Path, data: &Path, more: &[&str]) -> Command {
    let mut command = quorate(&["restore", "--id", "1", "--cluster", "new"]);
    command.arg(file).arg("--data").arg(data).args(more);
    command
}

fn written(path: PathBuf, text: String) -> PathBuf {
    fs::write(&path, text).unwrap();
    path
}

async fn acquire(node: &Node) -> LeaseGranted {
    node.http.ready().await;
    let body = r#"{"owner":"ann","ttl_ms":600000}"#;
    node.http.post("/v1/leases/disk", body).await.json()
}

async fn has_red(data: &Path) {
    let node = start(data, &NEW);
    assert_eq!(get(&[&node], "/v1/kv/0").await.text(), "red");
}

#[tokio::test]
#[ignore = "slow"]
async fn each_restore_begins_beyond_the_earlier_ones_also_from_an_older_backup() {
    let dir = directory();
    let mut earlier: Option<(LeaseGranted, String)> = None;
    // The first two are from a cluster whose numbers are 10¹² ahead of an older backup.
    for (life, newest) in [1_000_000_000_010, 1_000_000_000_010, 10]
        .iter()
        .enumerate()
    {
        let file = written(dir.path().join("file"), file_of(*newest, *newest, &["red"]));
        let data = dir.path().join(life.to_string());
        let before = micros();
        run(restore(&file, &data, &[]));
        let node = start(&data, &NEW);
        let lease = acquire(&node).await;
        for number in [lease.token, lease.revision] {
            assert!((before..micros()).contains(&number), "{number}");
        }
        let put = node.http.put("/v1/kv/0", "blue").await.ok();
        if let Some((old, session)) = earlier {
            assert!(lease.token > old.token && lease.revision > old.revision + 1);
            let token = format!("disk:{}", old.token);
            let headers = [("fencing-token", &token[..])];
            let late = node.http.send(Method::PUT, "/v1/kv/0", &headers, "").await;
            late.problem(ProblemKind::StaleToken);
            let path = "/v1/kv/0?consistency=session";
            let headers = [("session-token", &session[..])];
            node.http.send(Method::GET, path, &headers, "").await.ok();
        }
        earlier = Some((lease, put.header("session-token").to_owned()));
    }
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn a_backup_ahead_of_the_clock_needs_a_floor() {
    let dir = directory();
    let data = dir.path().join("a/b");
    let ahead = micros() + 1_000_000_000_000;
    let file = dir.path().join("file");
    for (revision, token) in [(ahead, 1), (1, ahead)] {
        fs::write(&file, file_of(revision, token, &["red"])).unwrap();
        let (_, error) = run(restore(&file, &data, &[]));
        assert!(error.contains("--after N"), "{error}");
        assert_eq!(names_in(dir.path()), ["file"]);
    }
    let (_, error) = run(restore(&file, &data, &["--after", "9007199254740991"]));
    assert!(error.contains("--after"), "{error}");
    let floor = ahead + 1_000;
    run(restore(&file, &data, &["--after", &floor.to_string()]));
    let lease = acquire(&start(&data, &NEW)).await;
    assert!(lease.token > floor && lease.revision > floor);
}

/// Only root can give a directory away. For other users, the owner stays the same.
#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn a_restore_writes_inside_a_directory_that_exists_and_keeps_its_owner() {
    let dir = directory();
    let file = written(dir.path().join("file"), file_of(9, 1, &["red"]));
    let volume = dir.path().join("private/volume");
    let link = dir.path().join("link");
    fs::create_dir_all(volume.join("lost+found")).unwrap();
    symlink("private/volume", &link).unwrap();
    if rustix::process::geteuid().is_root() {
        chown(&volume, Some(61_234), Some(61_235)).unwrap();
    }
    let identify = |path: &Path| {
        let found = path.metadata().unwrap();
        (found.ino(), found.uid(), found.gid())
    };
    let before = identify(&volume);
    let parent = dir.path().join("private");
    let changed = parent.metadata().unwrap().modified().unwrap();
    assert_eq!(run(restore(&file, &link, &[])).1, "");
    assert!(link.is_symlink() && identify(&volume) == before);
    assert_eq!(parent.metadata().unwrap().modified().unwrap(), changed);
    assert_eq!(names_in(&volume), ["identity", "log", "lost+found"]);
    let of_log = names_in(&volume.join("log")).into_iter();
    let of_log = of_log.map(|name| format!("log/{name}"));
    for name in of_log.chain(["identity".into(), "log".into()]) {
        let (_, user, group) = identify(&volume.join(&name));
        assert_eq!((user, group), (before.1, before.2), "{name}");
    }
    has_red(&link).await;

    // A log without its identity file is still the data of a node.
    fs::remove_file(volume.join("identity")).unwrap();
    let (_, error) = run(restore(&file, &link, &[]));
    assert!(error.contains("is not empty"), "{error}");
    assert_eq!(names_in(&volume), ["log", "lost+found"]);
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn no_node_starts_on_an_unfinished_restore_and_the_next_restore_cleans_up() {
    let dir = directory();
    let data = dir.path().join("data");
    let text = file_of(9, 1, &["red"]);
    let piped = || Process::start(restore(Path::new("-"), &data, &[]).stdin(Stdio::piped()));
    let mut first = piped();
    until("the reservation", || data.join("log").exists()).await;
    let file = written(dir.path().join("file"), text.clone());
    let (_, error) = run(restore(&file, &data, &[]));
    assert!(error.contains("another restore"), "{error}");
    first.kill();
    let half = data.join("log/segment-00000000000000000001.log");
    fs::write(half, "half").unwrap();
    for more in [&NEW[..], &["--join", &nowhere()]] {
        let (_, error) = run(serve(&data, more));
        assert!(error.contains("run quorate restore again"), "{error}");
    }
    let mut second = piped();
    let mut input = second.child().stdin.take().unwrap();
    input.write_all(text.as_bytes()).unwrap();
    drop(input);
    assert!(second.wait().success());
    has_red(&data).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn a_restore_that_hung_leaves_the_data_of_a_later_one_alone() {
    let text = file_of(9, 1, &["blue"]);
    let (first, rest) = text.split_at(1);
    for late in ["", rest] {
        let dir = directory();
        let data = dir.path().join("data");
        let mut hung = Process::start(restore(Path::new("-"), &data, &[]).stdin(Stdio::piped()));
        let mut input = hung.child().stdin.take().unwrap();
        // The command reads only after it has reserved the directory.
        input.write_all(first.as_bytes()).unwrap();
        until("the first read", || {
            rustix::io::ioctl_fionread(&input) == Ok(0)
        })
        .await;
        fs::remove_dir_all(&data).unwrap();
        let file = written(dir.path().join("file"), file_of(9, 1, &["red"]));
        run(restore(&file, &data, &[]));
        input.write_all(late.as_bytes()).unwrap();
        drop(input);
        assert!(!hung.wait().success());
        has_red(&data).await;
    }
}

/// Followers refuse a large state that is in the record of a snapshot. Files have no limit.
#[tokio::test]
#[ignore = "slow"]
async fn a_large_state_is_restored_as_files_which_a_new_node_receives() {
    let cluster = Cluster::steady();
    let value = "x".repeat(600_000);
    let file = written(
        cluster.dir.path().join("file"),
        file_of(9, 1, &[&value, &value]),
    );
    run(restore(&file, &cluster.data(1), &[]));
    assert!(!names_in(&cluster.data(1).join("log/snapshots")).is_empty());
    let _first = cluster.start(1, &["--cluster", "new", "--join", &cluster.http(2)]);

    // The variables of the old cluster may still be set.
    let mut command = cluster.command(2, &["--cluster", "new", "--join", &cluster.http(1)]);
    command.env("QUORATE_PEER", format!("3={}", nowhere()));
    command.env("QUORATE_TLS_CERT", "");
    let second = Node::start(command);
    second.sees_voters(&[1, 2]).await;
    let read = get(&[&second], "/v1/kv/1?consistency=eventual").await;
    assert!(read.text() == value);
    assert!(cluster.data(2).join("log/snapshots").exists());
}

/// The guide's commands need the `sed` of GNU, as systemd needs Linux.
#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn the_guide_for_systemd_removes_each_variable_of_the_old_cluster() {
    let cluster = Cluster::steady();
    let guide = include_str!("../../../../../docs/operations.md");
    let edits = guide.lines().filter_map(|line| line.strip_prefix("# "));
    let edits = Vec::from_iter(edits.filter(|line| line.ends_with("/etc/quorate.env")));
    let start = |id: u64| {
        let old = format!("7={},{}", nowhere(), nowhere());
        let lines = ["PEER", "FOUNDER", "FOUNDERS"].map(|name| format!("QUORATE_{name}={old}\n"));
        let file = written(cluster.dir.path().join("env"), lines.concat());
        let script = with_addresses(&cluster, &edits.join("\n"))
            .replace("/etc/quorate.env", file.to_str().unwrap());
        let edited = Command::new("sh").args(["-ec", &script]).status();
        assert!(edited.unwrap().success());
        let text = fs::read_to_string(&file).unwrap();
        assert!(!text.contains(&old), "{text}");
        let mut command = cluster.command(id, &NEW);
        command.envs(text.lines().map(|line| line.split_once('=').unwrap()));
        Node::start(command)
    };
    let file = written(cluster.dir.path().join("file"), file_of(9, 1, &["red"]));
    let (said, _) = run(restore(&file, &cluster.data(1), &[]));
    assert!(
        said.contains("QUORATE_FOUNDER or QUORATE_FOUNDERS"),
        "{said}"
    );
    let _first = start(1);
    let second = start(2);
    second.sees_voters(&[1, 2]).await;
    assert_eq!(
        get(&[&second], "/v1/kv/0?consistency=eventual")
            .await
            .text(),
        "red"
    );
}

/// Replaces the addresses of the three machines in the guides.
fn with_addresses(cluster: &Cluster, text: &str) -> String {
    (1..=3).fold(text.to_owned(), |text, id| {
        text.replace(&format!("10.0.0.{id}:8101"), &cluster.http(id))
    })
}

#[tokio::test]
#[ignore = "slow"]
async fn the_guide_for_systemd_restores_a_file_in_the_data_directory() {
    let cluster = Cluster::steady();
    let variables = include_str!("../../../deploy/systemd/quorate.env");
    let variables = with_addresses(&cluster, variables);
    let nodes = [1, 2, 3].map(|id| {
        // Its options override the id and the addresses of the first machine.
        let mut command = cluster.command(id, &[]);
        // Loopback needs no secrets.
        let lines = variables.lines();
        let lines = lines.take_while(|it| !it.starts_with("QUORATE_CLUSTER"));
        command.envs(lines.map(|line| line.split_once('=').unwrap()));
        fs::create_dir(cluster.data(id)).unwrap();
        Node::listening(command, &cluster.http(id))
    });
    let commands = commands("recovery.md", "--from /var/lib/quorate");
    let script = with_addresses(&cluster, &commands.join("\n"))
        .replace("quorate init", "\"$0\" init")
        .replace("/var/lib/quorate", "1");
    let directory = cluster.dir.path();
    written(directory.join("monday.jsonl"), file_of(9, 1, &["red"]));
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script, env!("CARGO_BIN_EXE_quorate")]);
    shell.env("QUORATE_SERVER", cluster.http(1));
    let output = shell.current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let read = get(&Vec::from_iter(&nodes), "/v1/kv/0").await;
    assert_eq!(read.text(), "red");
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn an_empty_list_of_peers_counts_as_unset() {
    let dir = directory();
    let mut command = serve(dir.path(), &[]);
    command.env("QUORATE_PEER", "").env("QUORATE_JOIN", "");
    Node::start(command).sees_voters(&[1]).await;
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn a_recovery_is_refused_while_the_tokens_are_ahead_of_the_clock() {
    let cluster = Cluster::steady();
    let file = written(cluster.dir.path().join("file"), file_of(9, 1, &["red"]));
    run(restore(
        &file,
        &cluster.data(1),
        &["--after", "8000000000000000"],
    ));
    let _node = cluster.start(1, &NEW);
    let output = cluster.members(1, &["recover", "--accept-data-loss"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("Correct the clock of this node"), "{said}");
}
