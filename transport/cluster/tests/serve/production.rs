//! The guides to operations and recovery: their program on `quorate-raft`, and all its commands.

mod client;
mod pods;
mod program;

use std::fs;
use std::sync::LazyLock;

use quorate_raft::{Client, ClientSettings, TlsOptions};
use quorate_test_kit::{PATIENCE, eventually, nowhere, this_test, until};

use self::pods::Pods;
use self::program::Bank;
use super::guides::{Machine, Terminal, commands};
use super::pods::create_secrets;
use super::processes::Cluster;
use crate::pages::guide;

static GUIDE: LazyLock<String> =
    LazyLock::new(|| guide("operations.md") + &guide("recovery-embedded.md"));

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

/// Fills the secret, and writes the files of a client, under a new CA.
fn certify(pods: &Pods) {
    // It is absent at the first call.
    let _ = fs::remove_dir_all(pods.path("bank-secrets"));
    create_secrets(&pods.path(""), "operations.md", "secret tls bank-tls");
}

fn client(pods: &Pods) -> Client<Bank<1, false>> {
    let mut settings = ClientSettings::new(&pods.raft[..3]);
    settings.timeout = PATIENCE;
    settings.tls = Some(TlsOptions {
        domain: "bank.internal".to_owned(),
        certificate: pods.path("bank-secrets/client.pem"),
        key: pods.path("bank-secrets/client.key"),
        authorities: pods.path("ca/ca.crt"),
    });
    Client::new(settings).unwrap()
}

async fn add(pods: &Pods, amount: u64) -> u64 {
    client(pods).write(amount.to_string()).await.unwrap()
}

async fn all_vote(pods: &mut Pods) {
    pods.roll_out().await;
    until("that all pods vote", || {
        let members = pods.exec(2, &["members", "--raft", "127.0.0.1:7000"]);
        members.matches("voter").count() == pods.running.len()
    })
    .await;
}

/// The block of commands that has these words.
fn commands_with(words: &str) -> &'static str {
    blocks().find(|block| block.contains(words)).unwrap()
}

/// The blocks of commands for the pods of the program.
fn blocks() -> impl Iterator<Item = &'static str> {
    GUIDE
        .split("```")
        .filter_map(|it| it.strip_prefix("console\n"))
        .filter(|it| it.starts_with("$ kubectl"))
        .filter(|it| it.contains("bank") || it.contains("raft-core/member"))
}

/// Kills the pods, and starts them on empty volumes.
fn lose_volumes(pods: &mut Pods, lost: &[usize]) {
    pods.running.retain(|pod, _| !lost.contains(pod));
    for &pod in lost {
        pods.wipe(pod);
        pods.start(pod);
    }
}

async fn is_not_ready(pods: &Pods, pod: usize) -> bool {
    let probe = between(pods::BASE, "{path: ", ", port: http}");
    pods.probe(pod).await.get(probe).await.status == 503
}

#[test]
#[ignore = "needs Linux and its tools"]
fn the_guide_shows_the_program_that_runs() {
    let code = between(&GUIDE, "```rust\n", "```");
    assert_eq!(include_str!("production/guide.rs"), code);
}

#[tokio::test]
#[ignore = "slow"]
async fn every_command_of_the_guide_has_its_effect() {
    let [
        install,
        init,
        watch,
        resize,
        roll,
        raise,
        mend,
        recover,
        back_up,
        check,
        empty,
        restore,
    ] = Vec::from_iter(blocks()).try_into().unwrap();
    let mut pods = Pods::new();
    certify(&pods);
    pods.run(install).await;
    pods.run(init).await;
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 1);
    pods.run(watch).await;
    eventually("the metrics", async || {
        let metrics = pods.probe(0).await.get("/metrics").await;
        metrics
            .text()
            .contains("quorate_has_leader{node=\"0\"} 1")
            .then_some(())
    })
    .await;
    pods.run(resize).await;
    all_vote(&mut pods).await;

    // A restarted pod is only ready if the others use the renewed secret.
    certify(&pods);
    pods.run(roll).await;
    assert_eq!(add(&pods, 1).await, 2);
    pods.run("$ kubectl set image statefulset/bank member=registry.example/bank:1")
        .await;
    pods.roll_out().await;
    pods.run(roll).await;
    pods.run(raise).await;
    eventually("the upgrade", async || {
        (add(&pods, 0).await == 102).then_some(())
    })
    .await;

    pods.run(back_up).await;
    assert_eq!(add(&pods, 50).await, 152);
    let file = pods.path("backups/monday");
    let intact = fs::read(&file).unwrap();
    fs::write(&file, &intact[..intact.len() - 1]).unwrap();
    assert!(!pods.succeeds(check).await);
    pods.delete_trial();
    fs::write(&file, &intact).unwrap();
    pods.run(check).await;
    assert_eq!(add(&pods, 0).await, 152);
    pods.run(empty).await;
    pods.run(restore).await;
    assert_eq!(fs::read(&file).unwrap(), intact);
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 103);

    lose_volumes(&mut pods, &[0, 1]);
    assert!(is_not_ready(&pods, 2).await);
    pods.run(recover).await;
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 104);

    let client = client(&pods);
    let names_the_entry = || {
        let mut said = pods.running.values().filter_map(|pod| pod.try_line());
        said.any(|line| line.contains("at entry ") && line.contains("invalid digit"))
    };
    tokio::select! {
        written = client.write("much".to_owned()) => panic!("{written:?}"),
        () = until("the error", names_the_entry) => {}
    }
    pods.run(mend).await;
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 105);
}

/// Installs the program and its variables, with the certificates of the service.
fn install(machine: &mut Machine) {
    let program = this_test("serve::production::program::main");
    let script = format!("#!/bin/sh\nexport IMAGE=registry.example/bank:1\nexec {program:?}\n");
    fs::write(machine.terminal.directory.join("bank"), script).unwrap();
    machine.run("install bank /usr/local/bin/bank");

    let variables = include_str!("../../../../raft-core/member/deploy/systemd/bank.env");
    machine.configure("bank", variables);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_program_is_deployed_with_systemd_and_tls_and_is_restored() {
    let cluster = Cluster::new();
    let add = async |amount: u64| {
        let addresses = [1, 2, 3].map(|id| cluster.raft(id));
        let secrets = cluster.dir.path().join("secrets");
        let mut settings = ClientSettings::new(addresses);
        settings.cluster = "bank".to_owned();
        settings.tls = Some(TlsOptions {
            domain: "prod.example".to_owned(),
            certificate: secrets.join("client.pem"),
            key: secrets.join("client.key"),
            authorities: secrets.join("ca.pem"),
        });
        settings.timeout = PATIENCE;
        let client = Client::<Bank<1, false>>::new(settings).unwrap();
        client.write(amount.to_string()).await.unwrap()
    };
    let mut machines = Machine::three(&cluster);
    Terminal::new(cluster.dir.path()).follow("operations.md#connect-a-client", "quorate certs");
    for machine in &mut machines {
        install(machine);
        machine.run("systemctl start bank");
    }
    let first = &mut machines[0].terminal;
    first.follow("operations.md", "/etc/bank.env");
    assert_eq!(add(1).await, 1);
    first.follow("recovery-embedded.md", "quorate backup monday.backup");
    assert_eq!(add(50).await, 51);

    first.replace("127.0.0.1:7900", &nowhere());
    first.replace("127.0.0.1:8900", &nowhere());
    first.follow("recovery-embedded.md", "QUORATE_RESTORE=monday.backup");
    first.jobs.clear();
    Machine::empty_all(&mut machines, "recovery-embedded.md#with-systemd");
    let first = &mut machines[0].terminal;
    first.follow("recovery-embedded.md", "--from /var/lib/bank");
    assert_eq!(add(1).await, 2);

    let status = "quorate status --raft 10.0.0.1:7000";
    let is_healthy = |machine: &Machine| machine.terminal.output(status).status.success();
    until("a healthy cluster", || is_healthy(&machines[0])).await;
    for command in commands("recovery-embedded.md#lost-disk", "systemctl") {
        machines[2].run(&command);
    }
    until("the replacement", || is_healthy(&machines[0])).await;
    assert_eq!(add(1).await, 3);
}

#[tokio::test]
#[ignore = "slow"]
async fn empty_pods_create_no_cluster_beside_the_pods_that_have_joined_later() {
    let mut pods = Pods::new();
    certify(&pods);
    pods.scale(3);
    let advice = "quorate init --nodes N";
    until("the advice", || pods.log(2).contains(advice)).await;
    assert!(is_not_ready(&pods, 2).await);
    assert!(pods.stop(2), "SIGTERM ends the wait without an error");
    pods.start(2);

    let init = ["init", "--nodes", "3", "--raft", "127.0.0.1:7000"];
    assert!(pods.exec(0, &init).starts_with("Created"));
    assert_eq!(add(&pods, 1).await, 1);
    assert!(pods.exec(0, &init).contains("Nothing was changed"));
    pods.scale(5);
    all_vote(&mut pods).await;
    lose_volumes(&mut pods, &[0]);
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 2);
    // A ready pod has applied that write.
    all_vote(&mut pods).await;

    lose_volumes(&mut pods, &[0, 1, 2]);
    for pod in [0, 1, 2] {
        until("the advice", || pods.log(pod).contains("members recover")).await;
    }
    until("that init finds the cluster", || {
        let output = pods.try_exec(0, &[&init[..], &["--timeout", "1"]].concat());
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("a cluster exists")
    })
    .await;
    assert!(is_not_ready(&pods, 0).await);

    let recover = "members recover --lost 0,1,2 --accept-data-loss --raft 127.0.0.1:7000";
    let recover = Vec::from_iter(recover.split(' '));
    // Only a survivor with the longest log may recover.
    until("a recovery", || {
        let recovers = |pod| pods.try_exec(pod, &recover).status.success();
        recovers(3) || recovers(4)
    })
    .await;
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 3);
}

#[tokio::test]
#[ignore = "slow"]
async fn pods_with_a_list_of_founders_resize_restore_and_recover() {
    let mut pods = Pods::with_founders();
    certify(&pods);
    pods.scale(3);
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 1);
    pods.run(commands_with("members remove")).await;
    all_vote(&mut pods).await;

    pods.run(commands_with("quorate backup")).await;
    assert_eq!(add(&pods, 50).await, 51);
    pods.run("$ kubectl set env statefulset/bank QUORATE_RESTORE=/backups/monday")
        .await;
    pods.run(commands_with("--replicas=0")).await;
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 2);
    pods.run("$ kubectl set env statefulset/bank QUORATE_RESTORE-")
        .await;
    pods.roll_out().await;

    lose_volumes(&mut pods, &[0, 1]);
    assert!(is_not_ready(&pods, 2).await);
    pods.run(commands_with("members recover")).await;
    all_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 3);
}
