//! Which node sends a backup, and how old it may be.

use std::fs;
use std::path::Path;

use quorate_test_kit::eventually;

use crate::serve::access::Secrets;
use crate::serve::processes::{Cluster, Node, put, quorate};
use crate::serve::support::nowhere;

/// Returns the exit code, and all that the command has printed.
fn saved(servers: &str, file: &Path, more: &[&str]) -> (i32, String) {
    let mut command = quorate(&["backup", "--server", servers]);
    let output = command.arg(file).args(more).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), said)
}

async fn has(node: &Node, value: &str) {
    eventually("the value", async || {
        let read = node.http.get("/v1/kv/a?consistency=eventual").await;
        (read.text() == value).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_sends_a_current_backup_if_the_address_of_the_leader_is_unusable() {
    let cluster = Cluster::steady();
    let proxy = format!("https://{}/1", nowhere());
    let leader = cluster.start_first(1, &["--advertise-http", &proxy]).await;
    let follower = cluster.join(2, 1);
    follower.sees_voters(&[1, 2]).await;
    put(&[&leader], "newest").await;
    let file = cluster.dir.path().join("file");
    let servers = format!("{},http://{}/", nowhere(), cluster.http(2));
    let (code, said) = saved(&servers, &file, &["--allow-stale", "--timeout", "60"]);
    assert!(code == 0 && !said.contains("STALE"), "{said}");
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains("newest") && !text.contains("stale"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_backup_uses_https_and_needs_the_token_for_administration() {
    let cluster = Cluster::steady();
    let secrets = Secrets::new();
    let options = secrets.options();
    let _node = cluster.start(1, &options.each_ref().map(String::as_str));
    for (token, code) in [("data-token-file", 2), ("admin-token-file", 0)] {
        let mut command = quorate(&["backup", "-", "--timeout", "60"]);
        command
            .env("QUORATE_SERVER", format!("https://{}", cluster.http(1)))
            .env("QUORATE_CA_FILE", secrets.path("http-ca"))
            .env("QUORATE_TOKEN_FILE", secrets.path(token));
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn without_a_leader_a_backup_needs_a_flag_and_says_how_old_it_may_be() {
    const STALE: [&str; 3] = ["--allow-stale", "--timeout", "2"];
    let cluster = Cluster::new();
    let ids = [1, 2, 3, 4, 5];
    let start = |id| cluster.start_founder(id, &ids, &["--found", "auto"]);
    let mut nodes = Vec::from([1, 2, 3].map(start));
    let file = cluster.dir.path().join("file");
    put(&nodes.iter().collect::<Vec<_>>(), "acknowledged").await;
    has(&nodes[0], "acknowledged").await;
    nodes.truncate(1);
    nodes[0]
        .http
        .wait_for("no leader", &|status| status.leader.is_none())
        .await;
    // This node has nothing, and no leader brings it up to date.
    let _behind = start(4);

    let servers = [4, 2, 1].map(|id| cluster.http(id)).join(",");
    let (code, said) = saved(&servers, &file, &STALE[1..]);
    assert!(code == 1 && said.contains("--allow-stale"), "{said}");
    let (code, said) = saved(&cluster.http(4), &file, &STALE);
    assert!(code == 1 && said.contains("its state is empty"), "{said}");
    assert!(!file.exists());
    let (code, said) = saved(&servers, &file, &STALE);
    assert!(code == 0 && said.contains("STALE: its state was"), "{said}");
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.contains("acknowledged") && text.contains(r#""stale":{"max_age_ms":"#));

    let mut command = quorate(&["restore", "--id", "1", "--data"]);
    let restored = command.arg(cluster.data(9)).arg(&file).output().unwrap();
    assert!(restored.status.success());
    assert!(String::from_utf8_lossy(&restored.stderr).contains("STALE"));

    let later = text.replacen("\"revision\":", "\"revision\":1000", 1);
    fs::write(&file, &later).unwrap();
    let (code, said) = saved(&servers, &file, &STALE);
    assert!(code == 1 && said.contains("Name another file"), "{said}");
    assert_eq!(fs::read_to_string(&file).unwrap(), later);
}
