//! The command `quorate` operates the cluster through one admin port at a time.

use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs};

use quorate_test_kit::{Signal, block_for, block_until, eventually};
use tokio::net::TcpStream;

use super::{Cluster, REPLICA, entry, prefix, put};

/// `METADATA_TEST_COMMAND` can name the command of another build or release.
static QUORATE: LazyLock<PathBuf> =
    LazyLock::new(|| env::var_os("METADATA_TEST_COMMAND").map_or_else(build, PathBuf::from));

/// Builds the command as `cargo run` in the workspace does, so that both share their files.
fn build() -> PathBuf {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."));
    cargo.args(["build", "--locked", "--bin", "quorate"]);
    cargo.arg("--message-format=json-render-diagnostics");
    // Build scripts watch the variables that Cargo sets for this test, and would run again.
    for (name, _) in env::vars_os() {
        let starts_with = |prefix| name.to_string_lossy().starts_with(prefix);
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"]
            .into_iter()
            .any(starts_with)
        {
            cargo.env_remove(name);
        }
    }
    let output = cargo.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let messages = String::from_utf8(output.stdout).unwrap();
    let (_, rest) = messages.rsplit_once(r#""executable":""#).unwrap();
    rest.split_once('"').unwrap().0.into()
}

impl Cluster {
    /// Runs the command at the admin port of a member. Returns its exit code and all its output.
    fn quorate(&self, id: usize, arguments: &str) -> (Option<i32>, String) {
        let mut command = Command::new(&*QUORATE);
        command.env_clear().current_dir(&self.directory);
        command.args(arguments.split(' '));
        command.arg(format!("--raft={}", self.admin_ports[id - 1]));
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        println!("n{id}$ quorate {arguments}\n{text}{}", output.status);
        (output.status.code(), text)
    }

    #[track_caller]
    fn succeeds(&self, id: usize, arguments: &str) {
        let (code, text) = self.quorate(id, arguments);
        assert_eq!(code, Some(0), "{text}");
    }

    /// Repeats a command that an election or a timeout can fail.
    #[track_caller]
    fn await_success(&self, id: usize, arguments: &str) {
        block_until(arguments, || self.quorate(id, arguments).0 == Some(0));
    }

    /// Waits until `status` at a member exits with `code`, and shows just these members as silent.
    #[track_caller]
    fn await_status(&self, id: usize, code: i32, silent: &[usize]) {
        block_for("the right status", || {
            let (exit, text) = self.quorate(id, "status");
            for (other, address) in (1..).zip(&self.addresses) {
                let row = text.lines().find(|line| line.contains(address))?;
                if row.contains("does not answer") != silent.contains(&other) {
                    return None;
                }
            }
            (exit == Some(code)).then_some(())
        });
    }

    fn terminate(&mut self, id: usize) {
        let mut process = self.running.remove(&id).unwrap();
        process.signal(Signal::TERM);
        assert_eq!(process.wait().code(), Some(0), "n{id}");
    }

    fn wipe(&self, id: usize) {
        fs::remove_dir_all(self.directory.path().join(id.to_string())).unwrap();
    }

    async fn write(&self, id: usize, colour: &str) {
        let mut client = self.client(id).await;
        client.put(put("colour", colour, None)).await.unwrap();
    }

    async fn assert_colour(&self, id: usize, colour: &str) {
        let listed = self.client(id).await.list(prefix("")).await.unwrap();
        assert_eq!(listed.into_inner().entries, [entry("colour", Some(colour))]);
    }
}

/// Member 1 bootstraps, so member 3 relays the request.
fn bootstrapped() -> Cluster {
    LazyLock::force(&QUORATE);
    let mut cluster = Cluster::new();
    (1..=4).for_each(|id| cluster.start(id));
    cluster.succeeds(3, "init --nodes 3");
    (1..=4).for_each(|id| cluster.await_status(id, 0, &[]));
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_restores_a_backup_and_changes_the_members() {
    let mut cluster = bootstrapped();
    cluster.write(1, "red").await;
    cluster.succeeds(2, "backup monday");
    cluster.succeeds(REPLICA, "backup --force forced");
    cluster.write(1, "blue").await;

    (1..=4).for_each(|id| cluster.terminate(id));
    (1..=4).for_each(|id| cluster.wipe(id));
    (1..=4).for_each(|id| cluster.start(id));
    let (_, refusal) = cluster.quorate(2, "init --nodes 3 --from monday");
    assert!(refusal.contains("Send the request to n1"), "{refusal}");
    cluster.succeeds(1, "init --nodes 3 --from monday");
    cluster.assert_colour(REPLICA, "red").await;
    cluster.await_status(2, 0, &[]);

    cluster.succeeds(2, "members clear-diverged 3");
    cluster.await_success(2, "members transfer 3");
    for change in ["promote 4", "remove 1"] {
        cluster.succeeds(2, &format!("members {change}"));
    }
    cluster.has_roles("n2 voter\nn3 voter\nn4 voter\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_recovers_from_a_lost_majority() {
    let mut cluster = bootstrapped();
    cluster.client(REPLICA).await;
    // The replica misses a write, so the plan must choose the other survivor.
    cluster.terminate(REPLICA);
    cluster.terminate(1);
    cluster.await_status(3, 4, &[1, REPLICA]);
    cluster.write(3, "green").await;
    cluster.assert_colour(3, "green").await;
    cluster.kill(2);
    cluster.await_status(3, 1, &[1, 2, REPLICA]);
    block_for("a member without a leader", || {
        let (_, plan) = cluster.quorate(3, "members recover");
        plan.find(&format!("--raft {} --lost 1,2,4", cluster.admin_ports[2]))
    });
    cluster.start(REPLICA);
    cluster.await_status(REPLICA, 1, &[1, 2]);
    cluster.await_success(REPLICA, "backup --allow-stale --timeout 3 rescue");

    block_for("a plan for the other survivor", || {
        let (_, plan) = cluster.quorate(REPLICA, "members recover");
        plan.find("admin port of n3 as ADDRESS:\n  quorate members recover --raft ADDRESS")
    });
    cluster.succeeds(3, "members recover --lost 1,2 --accept-data-loss");
    for id in [1, 2] {
        cluster.wipe(id);
        cluster.start(id);
    }
    cluster.await_status(REPLICA, 0, &[]);
    cluster.assert_colour(1, "green").await;
}

#[tokio::test]
async fn sigterm_stops_a_member_that_waits_for_its_cluster() {
    let mut cluster = Cluster::new();
    cluster.start(1);
    let port = cluster.admin_ports[0];
    eventually("the admin port", async || {
        TcpStream::connect(port).await.ok()
    })
    .await;
    cluster.terminate(1);
}
