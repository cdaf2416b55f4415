//! Environment variables as operators write them, with their mistakes.

use std::fs;
use std::process::{Command, Stdio};

use axum::http::Method;
use base64::prelude::{BASE64_STANDARD, Engine};
use quorate::api::ProblemKind;
use quorate_test_kit::Process;
use rcgen::KeyPair;

use super::access::bearer;
use super::processes::{Node, put, quorate, serve};
use super::support::{directory, nowhere};

/// Returns the error of a command that must end with the code for an invalid option.
fn refusal(command: &mut Command) -> String {
    let log = tempfile::NamedTempFile::new().unwrap();
    command.stdout(Stdio::piped()).stderr(log.reopen().unwrap());
    let mut process = Process::start(command);
    assert_eq!(process.line(), None, "{command:?}");
    let code = process.wait().code();
    let said = fs::read_to_string(&log).unwrap();
    assert_eq!(code, Some(2), "{said}");
    said
}

fn nodes(ids: &[u64]) -> Vec<String> {
    Vec::from_iter((ids.iter()).map(|id| format!("{id}={},{}", nowhere(), nowhere())))
}

#[tokio::test]
async fn lists_split_at_any_white_space_and_the_founders_have_two_spellings() {
    let founders = nodes(&[1, 2, 3]);
    for variables in [
        vec![("QUORATE_FOUNDERS", founders.join(" "))],
        vec![("QUORATE_FOUNDER", founders.join("\n") + "\n")],
        vec![
            ("QUORATE_FOUNDER", founders.join("  ")),
            ("QUORATE_FOUNDERS", founders.join("\r\n\t")),
            ("QUORATE_PEER", String::new()),
        ],
        vec![("QUORATE_PEER", founders[1..].join(" \n"))],
    ] {
        let dir = directory();
        let mut command = serve(dir.path(), &[]);
        command.envs(variables);
        Node::start(command).sees_voters(&[1, 2, 3]).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn white_space_separates_the_addresses_of_servers() {
    let dir = directory();
    put(&[&Node::start(serve(&dir.path().join("1"), &[]))], "1").await;
    let first = Node::start(serve(&dir.path().join("1"), &["--join", &nowhere()]));
    let addresses = format!("{}\n {}\n", first.http.address(), nowhere());
    for arguments in [&["kv", "get", "a"][..], &["members"]] {
        let output = quorate(arguments)
            .env("QUORATE_SERVER", &addresses)
            .output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    }
    let mut second = serve(&dir.path().join("2"), &["--id", "2"]);
    second.env("QUORATE_JOIN", &addresses);
    Node::start(second).sees_voters(&[1, 2]).await;
}

#[test]
#[ignore = "slow"]
fn a_variable_that_is_unsafe_to_ignore_is_refused_with_the_right_name() {
    let dir = directory();
    let data = dir.path().join("data");
    for (name, expected) in [
        ("QUORATE_PEERS", "mean QUORATE_PEER?"),
        ("QUORATE_PEER_LIST", "mean QUORATE_PEER?"),
        ("QUORATE_FOUNDRES", "mean QUORATE_FOUNDERS?"),
        ("QUORATE_DATA_TOKEN", "mean QUORATE_DATA_TOKEN_FILE?"),
        ("QUORATE_ADMIN_TOKEN", "mean QUORATE_ADMIN_TOKEN_FILE?"),
        ("QUORATE_TLS_CERT_FILE", "mean QUORATE_TLS_CERT?"),
        ("QUORATE_RESTORE", "`quorate restore`"),
        ("QUORATE_RESTORE_AFTER", "`quorate restore`"),
        ("QUORATE_REPLACES", "QUORATE_REPLACES_ITSELF"),
        ("QUORATE_HOLD_VERSION", "quorate-raft"),
    ] {
        let said = refusal(serve(&data, &[]).env(name, "s3cret"));
        assert!(said.contains(name) && said.contains(expected), "{said}");
        assert!(!said.contains("s3cret") && !data.exists(), "{said}");
    }

    // Templates leave variables empty, and scripts build lists from unset parts.
    let variables = [("QUORATE_PEER", ""), ("QUORATE_PEERS", "2=a:1,a:2")];
    let said = refusal(serve(&data, &[]).envs(variables));
    assert!(said.contains("mean QUORATE_PEER?"), "{said}");
    for name in ["QUORATE_PEER", "QUORATE_FOUNDER", "QUORATE_JOIN"] {
        refusal(serve(&data, &[]).env(name, " "));
    }

    let mut command = serve(&data, &[]);
    command.env("QUORATE_FOUNDER", nodes(&[1]).join(" "));
    command.env("QUORATE_FOUNDERS", nodes(&[1, 2]).join(" "));
    let said = refusal(&mut command);
    assert!(said.contains("their values differ"), "{said}");
    let said = refusal(serve(&data, &[]).env("QUORATE_FOUNDERS", "1=a:1,2=b:1"));
    assert!(said.contains("QUORATE_FOUNDERS sets --founder"), "{said}");

    let mut command = quorate(&["kv", "get", "a", "--server", &nowhere()]);
    let said = refusal(command.env("QUORATE_CLUSTERID", "0123abcd"));
    assert!(said.contains("mean QUORATE_CLUSTER_ID?"), "{said}");
}

#[tokio::test]
async fn the_variables_of_others_stop_nothing() {
    let of_kubernetes = "SERVICE_HOST SERVICE_PORT SERVICE_PORT_HTTP PORT PORT_8101_TCP \
        PORT_8101_TCP_ADDR HTTP_PORT HTTP_SERVICE_HOST PEER_PORT";
    let of_commands = "SERVER TOKEN_FILE CA_FILE CLUSTER_ID LEASE JOB TLS_DOMAIN";
    let of_programs = "THOROUGH SEEDS SCALE RUN TOKEN IP INSECURE_ADMIN MAX_READ_BACK_BYTES";
    let set = |command: &mut Command, names: &str| {
        for name in names.split_whitespace() {
            command.env(format!("QUORATE_{name}"), "tcp://127.0.0.1:1");
        }
    };
    let dir = directory();
    let mut command = serve(dir.path(), &[]);
    // A script may pass its own variable as `--data "$QUORATE_DATA_DIR"`.
    for names in [of_kubernetes, of_commands, of_programs, "DATA_DIR"] {
        set(&mut command, names);
    }
    let mut node = Node::start(command);
    put(&[&node], "1").await;
    node.logs("unknown environment variable QUORATE_TOKEN")
        .await;
    assert!(!node.log().contains("QUORATE_SERV"), "{}", node.log());

    let mut command = quorate(&["kv", "get", "a", "--server", node.http.address()]);
    for names in [
        of_kubernetes,
        of_programs,
        "CLUSTER PEER MAX_LEASES RESTORE LEASE_MS LEASE_FILE",
    ] {
        set(&mut command, names);
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "slow"]
fn a_secret_in_place_of_a_path_is_never_printed() {
    let dir = directory();
    let pem = KeyPair::generate().unwrap().serialize_pem();
    let body = pem.lines().nth(2).unwrap();
    let encoded = BASE64_STANDARD.encode(&pem);
    let token = "a3f09c1d".repeat(8);
    let certificate = dir.path().join("certificate");
    let made = rcgen::generate_simple_self_signed(["node-1.quorate".to_owned()]).unwrap();
    fs::write(&certificate, made.cert.pem()).unwrap();
    let node = |variables: &[&str]| {
        let mut command = serve(&dir.path().join("data"), &[]);
        command.envs(variables.iter().map(|name| (name, &certificate)));
        command
    };
    let mut admin = quorate(&["status", "--raft", &nowhere(), "--tls-domain", "quorate"]);
    admin.envs(["QUORATE_TLS_CERT", "QUORATE_TLS_CA"].map(|name| (name, &certificate)));
    let client = || quorate(&["status", "--server", &nowhere()]);
    for (mut command, name) in [
        (node(&["QUORATE_HTTP_CERT"]), "QUORATE_HTTP_KEY"),
        (node(&["QUORATE_HTTP_KEY"]), "QUORATE_HTTP_CERT"),
        (
            node(&["QUORATE_TLS_CERT", "QUORATE_TLS_CA"]),
            "QUORATE_TLS_KEY",
        ),
        (node(&[]), "QUORATE_DATA_TOKEN_FILE"),
        (node(&[]), "QUORATE_ADMIN_TOKEN_FILE"),
        (client(), "QUORATE_TOKEN_FILE"),
        (client(), "QUORATE_CA_FILE"),
        (admin, "QUORATE_TLS_KEY"),
    ] {
        for (value, part) in [
            (&*pem, body),
            (&pem.replace('\n', " "), body),
            (body, body),
            (&encoded, &encoded[80..120]),
            (&token, &token),
        ] {
            let output = command.env(name, value).output().unwrap();
            let said = format!("{output:?}");
            assert!(
                !output.status.success() && !said.contains(part),
                "{name}: {said}"
            );
        }
    }
    let said = refusal(&mut serve(dir.path(), &["--tls-key", &pem]));
    assert!(!said.contains(body), "{said}");
}

#[test]
fn a_password_in_an_address_is_never_printed() {
    let dir = directory();
    let address = format!("ann:s3cret,more@{}", nowhere());
    let url = format!("http://{address}");
    let node = format!("2={address}");
    for (mut command, name, value) in [
        (serve(dir.path(), &[]), "QUORATE_JOIN", &url),
        (serve(dir.path(), &[]), "QUORATE_ADVERTISE", &address),
        (serve(dir.path(), &[]), "QUORATE_ADVERTISE_HTTP", &url),
        (serve(dir.path(), &[]), "QUORATE_PEER", &node),
        (serve(dir.path(), &[]), "QUORATE_FOUNDERS", &node),
        (quorate(&["status"]), "QUORATE_SERVER", &url),
        (quorate(&["members"]), "QUORATE_SERVER", &url),
        (
            quorate(&["status", "--server", &url]),
            "QUORATE_SERVER",
            &url,
        ),
    ] {
        let said = refusal(command.env(name, value));
        assert!(said.contains(name) && !said.contains("s3cret"), "{said}");
    }
}

#[tokio::test]
async fn the_short_end_of_a_wrapped_token_opens_nothing() {
    let dir = directory();
    let first_line = "Zx+9".repeat(16);
    let file = dir.path().join("token");
    fs::write(&file, format!("{first_line}\nQk0=\n")).unwrap();
    let mut command = serve(&dir.path().join("data"), &[]);
    command.env("QUORATE_DATA_TOKEN_FILE", &file);
    let mut node = Node::start(command);
    node.logs("ignoring line 2 of --data-token-file").await;
    let status = async |token| {
        let bearer = bearer(token);
        let headers = [("authorization", &*bearer)];
        node.http
            .send(Method::GET, "/v1/status", &headers, "")
            .await
    };
    status("Qk0=").await.problem(ProblemKind::Unauthorized);
    status(&first_line).await.ok();
}
