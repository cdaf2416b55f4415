//! Running nodes with these certificates, and what `quorate status` says about them.

use std::path::Path;

use quorate_raft::{App, GroupId, Groups, Member, NodeId, Settings, StoreError, TlsOptions};
use quorate_test_kit::{PATIENCE, block_for, block_until, free_address};

use super::{CREATE, RENEW, changes, write_authority};
use crate::serve::guides::{Machine, Terminal, block, commands};
use crate::serve::processes::Cluster;
use crate::serve::support::directory;

/// Repeats a command until it exits with this code, and prints these words.
fn shows(terminal: &Terminal, command: &str, code: i32, words: &str) -> String {
    block_for(&format!("{words:?} from `{command}`"), || {
        let output = terminal.output(command);
        println!("{output:?}");
        let printed = String::from_utf8(output.stdout).unwrap();
        (output.status.code() == Some(code) && printed.contains(words)).then_some(printed)
    })
}

/// The commands of the guide of 0.1.4.
const OPENSSL: &str = r#"mkdir secrets; cd secrets
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
      -subj "/CN=our nodes" -keyout ca.key -out ca.pem
    for id in 1 2 3; do
      openssl req -x509 -CA ca.pem -CAkey ca.key -newkey ec -pkeyopt ec_paramgen_curve:P-256 \
        -nodes -days 3 -subj "/CN=node-$id" \
        -addext "subjectAltName=DNS:node-$id.prod.example,IP:127.0.0.1" \
        -addext basicConstraints=critical,CA:FALSE -keyout node-$id.key -out node-$id.pem
    done
    openssl rand -hex 32 > data.token
    openssl rand -hex 32 > admin.token"#;

#[test]
#[ignore = "slow"]
fn certificates_of_openssl_work_and_the_runbook_renews_them_after_a_warning() {
    let cluster = Cluster::new();
    let mut operator = Terminal::new(cluster.dir.path());
    operator.run(OPENSSL);
    let mut machines = Machine::with_secrets(&cluster, [1, 2, 3]);
    let variables = block("operations.md", "QUORATE_TLS_CERT=");
    let (variables, _) = variables.split_once("QUORATE_METRICS_TOKEN").unwrap();
    for machine in &mut machines {
        machine.configure("quorate", variables);
        machine.run("systemctl start quorate");
    }
    let [export, init, status] = commands("operations.md", "# export").try_into().unwrap();
    machines[0].run(&export);
    machines[0].run(&init);
    let warning =
        |id| format!("Warning: the certificate of node {id} expires within 3 days. Renew");
    let said = shows(&machines[0].terminal, &status, 4, "tolerance: 1");
    assert!((1..=3).all(|id| said.contains(&warning(id))), "{said}");

    let renewal = commands("recovery.md#expired-certificate", "scp");
    let [renew, copy] = renewal.try_into().unwrap();
    let changed = changes(&mut operator, &renew);
    assert_eq!(changed, "metrics.token node-1.pem node-2.pem node-3.pem");

    // Node 2 makes new connections with a renewed certificate, to nodes with old ones.
    machines[1].run("cp ../secrets/node-2.pem /etc/quorate");
    machines[1].run("systemctl restart quorate");
    let said = shows(&machines[0].terminal, &status, 4, "tolerance: 1");
    assert!(
        said.contains(&warning(1)) && !said.contains(&warning(2)),
        "{said}"
    );

    operator.replace("scp ", "cp ");
    operator.replace("root@10.0.0.$id:", "$id");
    operator.run(&copy);
    shows(&machines[0].terminal, &status, 0, "tolerance: 1");
    let [curl] = commands("operations.md", "--cacert").try_into().unwrap();
    machines[0].run("quorate kv put colour crimson");
    shows(
        &machines[0].terminal,
        &format!("cd /etc/quorate; {curl}"),
        0,
        "crimson",
    );
}

#[test]
#[ignore = "slow"]
fn status_warns_of_the_certificate_for_https_and_of_the_ca() {
    let cluster = Cluster::new();
    let mut terminal = Terminal::new(cluster.dir.path());
    write_authority(&mut terminal, 5);
    terminal.run(CREATE);
    terminal.run("quorate certs web --domain web.test --node 1=127.0.0.1 --days 2");
    let http = cluster.http(1);
    terminal.run(&format!(
        "quorate serve --id 1 --data 1 --listen {} --http {http} --cluster prod.example \
         --tls-cert secrets/node-1.pem --tls-key secrets/node-1.key --tls-ca secrets/ca.pem \
         --http-cert web/node-1.pem --http-key web/node-1.key &",
        cluster.raft(1)
    ));
    let status = format!("quorate status --server https://{http} --ca-file web/ca.pem");
    for words in [
        "the certificate of node 1 expires within 5 days",
        "the HTTPS certificate of node 1 expires within 2 days",
        "a CA of node 1 expires within 5 days",
    ] {
        shows(&terminal, &status, 4, words);
        shows(&terminal, &format!("{status} --json"), 4, words);
    }
}

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Nothing;

impl App for Nothing {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }
}

/// Node 1, whose certificate expires in six days, and the command for its status.
fn expiring(dir: &Path) -> (Terminal, Settings, String) {
    let mut terminal = Terminal::new(dir);
    terminal.run(&format!("{CREATE} --days 6"));
    let address = free_address();
    let mut settings = Settings::new(NodeId(1), dir.join("data"), address);
    settings.founders.insert(NodeId(1), address.to_string());
    settings.timeout = PATIENCE;
    settings.tls = Some(TlsOptions {
        domain: "prod.example".to_owned(),
        certificate: dir.join("secrets/node-1.pem"),
        key: dir.join("secrets/node-1.key"),
        authorities: dir.join("secrets/ca.pem"),
    });
    let status = format!(
        "quorate status --raft {address} --tls-domain prod.example --tls-ca secrets/ca.pem \
         --tls-cert secrets/node-1.pem --tls-key secrets/node-1.key"
    );
    (terminal, settings, status)
}

/// Eight days are too far away for a warning.
fn warns_until_the_renewal(mut terminal: Terminal, commands: &[String]) {
    let warning = "Warning: the certificate of node 1 expires within 6 days";
    for status in commands {
        shows(&terminal, status, 4, warning);
    }
    terminal.run(&format!("{RENEW} --days 8"));
    for status in commands {
        block_until(status, || terminal.output(status).status.success());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn status_warns_of_the_certificate_of_a_member() {
    let dir = directory();
    let (terminal, settings, status) = expiring(dir.path());
    let _member = Member::<Nothing>::start(settings).await.unwrap();
    warns_until_the_renewal(terminal, &[status]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn status_warns_of_the_certificate_of_a_host() {
    let dir = directory();
    let (terminal, settings, status) = expiring(dir.path());
    let host = Groups::open(settings).await.unwrap();
    host.create(GroupId(1), &[NodeId(1)], Nothing)
        .await
        .unwrap();
    warns_until_the_renewal(terminal, &[format!("{status} --group 1"), status]);
}
