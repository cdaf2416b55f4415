//! Other users of the machine cannot read the files of a node, also if 0.1.4 wrote them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use quorate_test_kit::{not_tested, share, shared_in};

use super::{SEGMENT, copy};
use crate::serve::processes::{Cluster, Node, get, serve, start};
use crate::serve::support::directory;

#[tokio::test]
async fn a_new_node_has_private_files_in_a_directory_that_is_not() {
    let data = directory();
    share(data.path());
    let node = start(data.path(), &[]);
    node.http.ready().await;
    node.http.put("/v1/kv/colour", "red").await.ok();
    assert_eq!(shared_in(data.path()), [""; 0]);
}

#[tokio::test]
async fn a_node_closes_the_files_of_0_1_4() {
    let cluster = Cluster::new();
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-0.1.4");
    let ids = [1, 2];
    for id in ids {
        let data = cluster.data(id);
        copy(&written.join(format!("n{id}")), &data);
        for name in ["identity.damaged-0000002a", "notes", "raft.flight"] {
            fs::write(data.join(name), "").unwrap();
        }
        share(&data);
    }
    let seeds = ids.map(|id| cluster.http(id)).join(",");
    let options = ["--cluster", "shop", "--init", "manual", "--join", &seeds];
    let nodes = ids.map(|id| cluster.start(id, &options));
    assert_eq!(get(&nodes.each_ref(), "/v1/kv/colour").await.text(), "red");
    for id in ids {
        // The directory of the log may be a mount point, so it keeps its mode.
        assert_eq!(shared_in(&cluster.data(id)), ["log", "notes"]);
    }
}

const FS_GROUP: u32 = 61_000;

/// What the kubelet does to a volume at each mount, for a pod with an `fsGroup`.
fn mount(volume: &Path) {
    let script = format!(
        "chgrp -R {FS_GROUP} . && chmod -R ug+rwX . && find . -type d -exec chmod g+s {{}} +"
    );
    let mut shell = Command::new("sh");
    let mounted = shell.args(["-c", &script]).current_dir(volume).status();
    assert!(mounted.unwrap().success());
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn pods_of_different_users_take_turns_on_a_volume_of_their_group() {
    if !rustix::process::geteuid().is_root() {
        return not_tested("only root can start a process as another user");
    }
    let dir = directory();
    let volume = dir.path().join("volume");
    fs::create_dir(&volume).unwrap();
    // Other users may not be able to reach the directory of the build.
    let program = dir.path().join("quorate");
    let mut copy = Command::new("cp");
    let copied = copy.arg(env!("CARGO_BIN_EXE_quorate")).arg(&program);
    assert!(copied.status().unwrap().success());
    share(dir.path());
    let mode = |path: &Path| path.metadata().unwrap().mode() & 0o7777;

    // The first user owns the segment. Neither the second one nor root closes it.
    let pods = [
        (61_001, 0o600),
        (61_002, 0o660),
        (0, 0o660),
        (61_001, 0o600),
    ];
    for (count, (user, segment_mode)) in (1..).zip(pods) {
        mount(&volume);
        let mut pod = Command::new(&program);
        pod.args(serve(&volume, &[]).get_args()).env_clear();
        pod.uid(user).gid(FS_GROUP);
        let node = Node::start(pod);
        node.http.ready().await;
        let added = node.http.post("/v1/counters/pods", r#"{"add":1}"#).await;
        assert_eq!(added.ok().json::<serde_json::Value>()["value"], count);
        assert_eq!(mode(&volume.join("log").join(SEGMENT)), segment_mode);
        assert_eq!(mode(&volume.join("identity")), 0o600);
        assert_eq!(mode(&volume), 0o2775);
    }
}
