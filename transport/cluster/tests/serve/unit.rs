//! A node under a service manager: reloads, restarts and collected logs.

use std::fs;
use std::io::ErrorKind;
use std::process::Command;

use quorate::serve::Server;
use quorate_test_kit::{Process, Signal, not_tested, until};
use serde_json::Value;

use super::processes::{Cluster, serve};
use super::support::{directory, nowhere, options};

const UNIT: &str = include_str!("../../deploy/systemd/quorate.service");

#[test]
#[ignore = "slow"]
fn systemd_accepts_the_unit_of_the_service_and_that_of_a_program() {
    let program = include_str!("../../../../raft-core/member/deploy/systemd/program.conf");
    let dir = directory();
    fs::create_dir(dir.path().join("bank.service.d")).unwrap();
    let verify = |unit: &str| {
        // systemd checks that the programs exist.
        let installed = |text: &str| {
            let paths = ["/usr/local/bin/quorate", "/usr/local/bin/bank"];
            let own = env!("CARGO_BIN_EXE_quorate");
            (paths.iter()).fold(text.to_owned(), |text, path| text.replace(path, own))
        };
        let units = ["quorate.service", "bank.service"].map(|name| dir.path().join(name));
        for path in &units {
            fs::write(path, installed(unit)).unwrap();
        }
        fs::write(
            dir.path().join("bank.service.d/program.conf"),
            installed(program),
        )
        .unwrap();
        let output = Command::new("systemd-analyze")
            .arg("verify")
            .args(units)
            .output();
        // An unknown setting is only a warning.
        output.map(|it| (it.status.success(), String::from_utf8(it.stderr).unwrap()))
    };
    match verify(UNIT) {
        Err(error) if error.kind() == ErrorKind::NotFound => not_tested("systemd is missing"),
        verdict => {
            assert_eq!(verdict.unwrap(), (true, String::new()));
            let (_, said) = verify(&UNIT.replace("RestartSec", "RestartIn")).unwrap();
            assert!(said.contains("RestartIn"), "{said}");
        }
    }
}

/// Without its disk, a node would start on the empty directory below the mount.
#[test]
#[ignore = "slow"]
fn the_unit_needs_the_disk_of_its_data() {
    let dir = directory();
    let unit = dir.path().join("quorate.service");
    let program = env!("CARGO_BIN_EXE_quorate");
    fs::write(&unit, UNIT.replace("/usr/local/bin/quorate", program)).unwrap();
    let mount = "[Unit]\nRequires=absent-disk.service\n\
                 [Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/var/lib/private/quorate\n";
    fs::write(dir.path().join("var-lib-private-quorate.mount"), mount).unwrap();
    let mut verify = Command::new("systemd-analyze");
    match verify.arg("verify").arg(unit).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => not_tested("systemd is missing"),
        output => {
            let said = String::from_utf8(output.unwrap().stderr).unwrap();
            assert!(said.contains("absent-disk.service"), "{said}");
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_reload_during_the_start_does_not_end_the_node() {
    let cluster = Cluster::new();
    cluster.start_first(1, &[]).await.stop();
    let log = cluster.dir.path().join("log");
    let mut command = cluster.command(2, &["--join", &cluster.http(1)]);
    let mut joining = Process::start(command.stderr(fs::File::create(&log).unwrap()));
    until("a warning about the join", || {
        let said = fs::read_to_string(&log).unwrap();
        said.contains("WARN") && said.contains("cannot join")
    })
    .await;
    joining.signal(Signal::HUP);
    let _first = cluster.resume(1, &[]);
    assert!(joining.line().unwrap().starts_with("ready"));
}

/// The time runs ahead whenever all tasks wait.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn the_unit_restarts_a_node_whose_cluster_or_files_are_not_there_yet() {
    let mut lines = UNIT.lines();
    let is_final = lines.find_map(|line| line.strip_prefix("RestartPreventExitStatus="));
    let dir = directory();
    let mut joining = options(2, dir.path());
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
#[ignore = "needs Linux and its tools"]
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
