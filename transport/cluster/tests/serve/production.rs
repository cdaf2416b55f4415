//! The production guide of `quorate-raft`: its program, its variables and all its commands.

mod pods;
mod program;

use std::fs;

use quorate_raft::{Client, ClientSettings, TlsOptions};
use quorate_test_kit::{PATIENCE, eventually, until};
use rcgen::{CertificateParams, KeyPair};

use self::pods::Pods;
use self::program::Bank;
use super::tls::Authority;

const GUIDE: &str = include_str!("../../../../raft-core/member/PRODUCTION.md");

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

/// Fills the secret, and writes the files of a client.
fn certify(pods: &Pods) {
    let authority = Authority::new().0;
    let write = |name: &str, text| fs::write(pods.path(name), text).unwrap();
    write("tls/ca.crt", authority.pem());
    for (file, name) in [
        ("tls/tls", "*.bank.internal"),
        ("client", "client.bank.internal"),
    ] {
        assert!(GUIDE.contains(name));
        let params = CertificateParams::new([name.to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &authority).unwrap();
        write(&format!("{file}.crt"), certificate.pem());
        write(&format!("{file}.key"), key.serialize_pem());
    }
}

fn client(pods: &Pods) -> Client<Bank<1, false>> {
    let mut settings = ClientSettings::new(&pods.raft[..3]);
    settings.timeout = PATIENCE;
    settings.tls = Some(TlsOptions {
        domain: "bank.internal".to_owned(),
        certificate: pods.path("client.crt"),
        key: pods.path("client.key"),
        authorities: pods.path("tls/ca.crt"),
    });
    Client::new(settings).unwrap()
}

async fn add(pods: &Pods, amount: u64) -> u64 {
    client(pods).write(amount.to_string()).await.unwrap()
}

async fn three_vote(pods: &mut Pods) {
    pods.roll_out().await;
    until("three voters", || {
        let members = pods.exec(2, &["members", "--raft", "127.0.0.1:7000"]);
        members.matches("voter").count() == 3
    })
    .await;
}

#[test]
fn the_guide_shows_the_program_that_runs() {
    let code = between(GUIDE, "```rust\n", "```");
    assert!(include_str!("production/program.rs").contains(code));
}

#[tokio::test]
async fn every_command_of_the_guide_has_its_effect() {
    let blocks = GUIDE
        .split("```")
        .filter_map(|it| it.strip_prefix("console\n"));
    let [
        watch,
        resize,
        roll,
        raise,
        back_up,
        check,
        restore,
        unset,
        recover,
        mend,
    ] = Vec::from_iter(blocks).try_into().unwrap();
    let mut pods = Pods::new();
    certify(&pods);
    pods.scale(3);
    three_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 1);
    pods.run(watch).await;
    pods.run(resize).await;
    three_vote(&mut pods).await;

    // A restarted pod is only ready if the others use the renewed secret.
    certify(&pods);
    pods.run(roll).await;
    assert_eq!(add(&pods, 1).await, 2);
    pods.run("$ kubectl set image statefulset/bank bank=registry.example/bank:1")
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
    pods.run(restore).await;
    assert_eq!(fs::read(&file).unwrap(), intact);
    three_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 103);
    pods.run(unset).await;

    pods.running.retain(|pod, _| *pod == 2);
    for pod in [0, 1] {
        pods.wipe(pod);
        pods.start(pod);
    }
    let probe = between(GUIDE, "{path: ", ", port: 8000}");
    assert_eq!(pods.probe(2).await.get(probe).await.status, 503);
    pods.run(recover).await;
    three_vote(&mut pods).await;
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
    three_vote(&mut pods).await;
    assert_eq!(add(&pods, 1).await, 105);
}
