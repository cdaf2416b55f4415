//! The release 0.1.3 (commit 13be6e4a) wrote two directories of node 2 in `format-0.1.3`, which
//! never change. The cluster `shop` had the voters 1 and 2, and `colour` was put.

use std::fs;
use std::path::{Path, PathBuf};

use super::copy;
use crate::serve::process::failure;
use crate::serve::processes::{Cluster, get, quorate};

fn written(name: &str) -> PathBuf {
    let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-0.1.3");
    release.join(name)
}

/// Node 2 was killed, node 1 recovered the cluster, and node 2 came back. Here it runs alone, so
/// only its file can tell it of the recovery.
#[tokio::test]
async fn a_superseded_node_starts_only_after_the_recovery_is_undone() {
    let cluster = Cluster::new();
    let options = ["--cluster", "shop"];
    copy(&written("superseded"), &cluster.data(2));
    let (code, said) = failure(cluster.command(2, &options));
    assert_eq!(code, Some(7), "{said}");
    assert!(said.contains("undo-recovery"), "{said}");

    let mut undo = quorate(&["members", "undo-recovery"]);
    let undone = undo.arg(cluster.data(2)).output().unwrap();
    assert!(undone.status.success(), "{undone:?}");
    let node = cluster.resume(2, &options);
    cluster.members_after(2, &["recover", "--accept-data-loss"]);
    assert_eq!(get(&[&node], "/v1/kv/colour").await.text(), "red");
}

/// An empty node asked for the place of the running node 2. Here an absent member has that id.
#[tokio::test]
async fn a_duplicate_takes_the_place_of_a_member_only_without_its_file() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    drop(nodes.remove(1));
    fs::remove_dir_all(cluster.data(2)).unwrap();
    let file = cluster.data(2).join("duplicate-2");
    fs::create_dir_all(cluster.data(2)).unwrap();
    fs::copy(written("duplicate/duplicate-2"), &file).unwrap();
    let options = ["--join", &cluster.http(1), "--replaces-itself"];
    let (code, said) = failure(cluster.command(2, &options));
    assert_eq!(code, Some(7), "{said}");
    assert!(said.contains("at an earlier start"), "{said}");

    fs::remove_file(file).unwrap();
    let two = cluster.start(2, &options);
    two.sees_voters(&[1, 2, 3]).await;
}
