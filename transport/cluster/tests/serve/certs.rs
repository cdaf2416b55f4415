//! `quorate certs`.

mod nodes;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use time::{Duration, OffsetDateTime};
use x509_parser::pem::parse_x509_pem;

use super::guides::Terminal;
use super::support::directory;

const CREATE: &str =
    "quorate certs secrets --domain prod.example --node 1=127.0.0.1,::1,db.test --client";
const RENEW: &str = "quorate certs secrets";

type Files = BTreeMap<String, Vec<u8>>;

fn files(terminal: &Terminal) -> Files {
    let entries = fs::read_dir(terminal.directory.join("secrets")).unwrap();
    let read = |path: &Path| {
        let name = path.file_name().unwrap().display().to_string();
        (name, fs::read(path).unwrap_or_default())
    };
    entries.map(|it| read(&it.unwrap().path())).collect()
}

/// Returns the names of the files that the command creates or changes.
fn changes(terminal: &mut Terminal, command: &str) -> String {
    let before = files(terminal);
    terminal.run(command);
    let mut after = files(terminal);
    assert!(before.keys().all(|name| after.contains_key(name)));
    after.retain(|name, content| before.get(name) != Some(content));
    Vec::from_iter(after.into_keys()).join(" ")
}

fn mode(terminal: &Terminal, name: &str) -> u32 {
    let metadata = terminal.directory.join("secrets").join(name).metadata();
    metadata.unwrap().permissions().mode() & 0o777
}

#[derive(Debug)]
struct Certificate {
    names: String,
    key: Vec<u8>,
    start: OffsetDateTime,
    end: OffsetDateTime,
}

fn certificate(terminal: &Terminal, name: &str) -> Certificate {
    let (_, pem) = parse_x509_pem(&files(terminal)[name]).unwrap();
    let parsed = pem.parse_x509().unwrap();
    let names = parsed.subject_alternative_name().unwrap();
    Certificate {
        names: format!("{:?}", names.map(|it| &it.value.general_names)),
        key: parsed.public_key().raw.to_vec(),
        start: parsed.validity().not_before.to_datetime(),
        end: parsed.validity().not_after.to_datetime(),
    }
}

/// Writes a CA that expires after this many days.
fn write_authority(terminal: &mut Terminal, days: i64) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = OffsetDateTime::now_utc() + Duration::days(days);
    let key = KeyPair::generate().unwrap();
    terminal.run("mkdir -p secrets");
    terminal.write("secrets/ca.pem", &params.self_signed(&key).unwrap().pem());
    terminal.write("secrets/ca.key", &key.serialize_pem());
}

#[track_caller]
fn assert_refused(terminal: &Terminal, command: &str, advice: &str) {
    let before = files(terminal);
    let said = terminal.exits_with(2, &format!("{command} 2>&1"));
    assert!(said.contains(advice), "{command}: {said}");
    assert!(files(terminal) == before, "{command} has changed a file");
}

#[test]
fn one_command_creates_private_files_and_shows_no_secret() {
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    let said = terminal.run(&format!("umask 0; {CREATE}"));
    let files = files(&terminal);
    assert_eq!(
        Vec::from_iter(files.keys().cloned()).join(" "),
        "admin.token ca.key ca.pem client.key client.pem data.token metrics.token node-1.key \
         node-1.pem"
    );
    assert_eq!(mode(&terminal, "."), 0o700);
    for name in files.keys() {
        assert_eq!(mode(&terminal, name), 0o600, "{name}");
        assert!(said.contains(&format!("Created  {name}")), "{said}");
    }
    let token = |kind: &str| String::from_utf8_lossy(&files[&format!("{kind}.token")]);
    let [data, admin, metrics] = ["data", "admin", "metrics"].map(token);
    assert!(data != admin && admin != metrics && metrics != data);
    assert!(data.trim().len() == 64 && !said.contains(data.trim()));
    assert!(said.contains(RENEW) && !said.contains("Warning"), "{said}");

    let node = certificate(&terminal, "node-1.pem");
    assert_eq!((node.end - node.start).whole_days(), 366);
    assert!(node.start < OffsetDateTime::now_utc() - Duration::hours(23));
}

#[test]
fn later_runs_renew_or_add_certificates_and_keep_all_secrets() {
    let dir = directory();
    let terminal = &mut Terminal::new(dir.path());
    terminal.run(&format!("{CREATE} --days 2"));
    let first = certificate(terminal, "node-1.pem");
    assert_eq!(changes(terminal, CREATE), "client.pem node-1.pem");
    let with = |options: &str| format!("{RENEW} --domain prod.example {options}");
    assert_eq!(changes(terminal, &with("--node 1")), "node-1.pem");
    assert_eq!(
        changes(terminal, &with("--node 2")),
        "node-2.key node-2.pem"
    );

    // The key has moved to its node, and the certificate is a link to where that node reads it.
    terminal.run("cd secrets; rm node-1.key; mv node-1.pem ..; ln -s ../node-1.pem .");
    terminal.run("chmod 640 node-1.pem; echo other > secrets/node-1-old.pem");
    let changed = changes(terminal, &format!("{RENEW} --days 700"));
    assert_eq!(changed, "client.pem node-1.pem node-2.pem");
    assert!(dir.path().join("secrets/node-1.pem").is_symlink());
    assert_eq!(mode(terminal, "node-1.pem"), 0o640);
    let renewed = certificate(terminal, "node-1.pem");
    assert_eq!((&renewed.names, &renewed.key), (&first.names, &first.key));
    assert_eq!((renewed.end - first.end).whole_days(), 698);

    let changed = changes(terminal, &with("--node 1=moved.test"));
    assert_eq!(changed, "node-1.key node-1.pem");
    let names = certificate(terminal, "node-1.pem").names;
    assert!(names.contains("moved.test") && !names.contains("db.test"));
}

#[test]
fn a_missing_token_is_created_with_a_warning() {
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    let warning = "The nodes do not know a new token";
    assert!(!terminal.run(CREATE).contains(warning));
    assert!(!terminal.run(RENEW).contains(warning));
    let said = terminal.run(&format!("rm secrets/data.token; {RENEW}"));
    assert!(said.contains("Created  data.token") && said.contains(warning));
}

#[test]
fn a_folder_that_does_not_fit_is_refused_and_stays_as_it_is() {
    for (damage, advice) in [
        ("rm ca.key", "secrets/ca.key does not"),
        ("rm ca.pem", "secrets/ca.pem does not"),
        ("rm ca.*", "has certificates, but not their CA"),
        ("cp client.key ca.key", "is not the key of a CA"),
        ("cp client.key ca.key; cp client.pem ca.pem", "of a CA"),
        (": > ca.key", "ca.key is not an unencrypted key"),
        ("cp ca.key ca.pem", "ca.pem is not a certificate"),
        (": > node-1.pem", "node-1.pem is not a certificate"),
        ("ln -sf unmounted ca.key", "cannot read secrets/ca.key"),
    ] {
        let dir = directory();
        let mut terminal = Terminal::new(dir.path());
        terminal.run(&format!("{CREATE}; cd secrets; {damage}"));
        assert_refused(&terminal, RENEW, advice);
        assert_refused(&terminal, CREATE, advice);
    }
}

#[test]
fn wrong_options_are_refused() {
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    terminal.run(CREATE);
    for (options, advice) in [
        ("--node 2", "--domain"),
        ("--domain prod.example", "--node"),
        ("--domain other.example --node 1", "Check --domain"),
        ("--domain 'a b' --node 2", "use a DNS name"),
        ("--domain prod --node all", "needs a longer domain"),
        ("--domain prod.example --node db.test", "the node's id"),
        ("--domain prod.example --node 2=db.test:1", "and port"),
        ("--domain prod.example --node 2=", "neither a DNS name"),
        ("--domain prod.example --node 2 --node 2", "twice"),
        ("--days 0", "--days"),
    ] {
        assert_refused(&terminal, &format!("{RENEW} {options}"), advice);
    }
    assert_refused(&terminal, "quorate certs typo", "no certificate to renew");
    assert!(!dir.path().join("typo").exists());
}

#[test]
fn a_renewal_signs_no_certificate_of_another_ca_although_both_cas_are_listed() {
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    terminal.run(CREATE);
    terminal.run("quorate certs other --domain prod.example --node 2");
    terminal.run("cat other/ca.pem secrets/ca.pem > both; mv both secrets/ca.pem");
    assert_eq!(changes(&mut terminal, RENEW), "client.pem node-1.pem");
    terminal.run("cp other/node-2.pem secrets");
    assert_refused(&terminal, RENEW, "another CA has issued it");
}

#[test]
fn no_certificate_outlives_its_ca() {
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    write_authority(&mut terminal, -1);
    assert_refused(&terminal, CREATE, "expired on");
    write_authority(&mut terminal, 30);
    assert!(
        !terminal
            .run(&format!("{CREATE} --days 29"))
            .contains("Warning")
    );
    assert!(terminal.run(RENEW).contains("Warning: the CA expires on"));
    let [node, authority] = ["node-1.pem", "ca.pem"].map(|it| certificate(&terminal, it).end);
    assert_eq!(node, authority);
}

#[test]
#[ignore = "needs Linux and its tools"]
fn openssl_accepts_the_certificates_for_their_purposes() {
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    terminal.run(&format!("{CREATE}; {RENEW}"));
    let verify = "cd secrets; openssl verify -x509_strict -CAfile ca.pem -purpose";
    for (code, rest) in [
        (0, "sslserver -verify_ip ::1 node-1.pem"),
        (
            0,
            "sslclient -verify_hostname node-1.prod.example node-1.pem",
        ),
        (
            0,
            "sslclient -verify_hostname client.prod.example client.pem",
        ),
        (2, "sslserver client.pem"),
    ] {
        terminal.exits_with(code, &format!("{verify} {rest}"));
    }
}
