//! A node under a service manager: reloads, restarts and collected logs.

use std::fs;

use quorate::serve::{MemberOptions, Server};
use quorate_test_kit::{Process, Signal, until};
use serde_json::Value;

use super::processes::{Cluster, serve};
use super::support::{directory, nowhere, options};

#[tokio::test]
async fn a_reload_during_the_start_does_not_end_the_node() {
    let cluster = Cluster::new();
    let log = cluster.dir.path().join("log");
    let mut command = cluster.command(2, &["--join", &cluster.http(1)]);
    let mut joining = Process::start(command.stderr(fs::File::create(&log).unwrap()));
    until("a warning about the join", || {
        let said = fs::read_to_string(&log).unwrap();
        said.contains("WARN") && said.contains("cannot join")
    })
    .await;
    joining.signal(Signal::HUP);
    let _first = cluster.start(1, &[]);
    assert!(joining.line().unwrap().starts_with("ready"));
}

/// The time runs ahead whenever all tasks wait.
#[tokio::test(start_paused = true)]
async fn the_unit_restarts_a_node_whose_cluster_or_files_are_not_there_yet() {
    let mut lines = include_str!("../../OPERATIONS.md").lines();
    let is_final = lines.find_map(|line| line.strip_prefix("RestartPreventExitStatus="));
    let dir = directory();
    let mut joining = MemberOptions::from(options(2, dir.path()));
    let mut early = joining.clone();
    joining.join = Some(nowhere());
    early.data_token_file = Some(dir.path().join("token"));
    for options in [joining, early] {
        let error = Server::start(options).await.err().unwrap();
        let code = error.exit_code().to_string();
        assert!(!is_final.unwrap().contains(&code), "{code}: {error}");
    }
}

#[test]
fn with_the_json_format_every_line_is_json() {
    let dir = directory();
    let command = || serve(dir.path(), &["--log-format", "json"]);
    let first = Process::start(&mut command());
    let ready: Value = serde_json::from_str(&first.line().unwrap()).unwrap();
    assert!(ready["message"] == "ready" && ready["id"] == 1, "{ready}");
    let second = command().output().unwrap();
    let error: Value = serde_json::from_slice(&second.stderr).unwrap();
    assert_eq!(error["level"], "ERROR");
}
