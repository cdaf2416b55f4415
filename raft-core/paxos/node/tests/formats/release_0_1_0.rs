//! The release 0.1.0 (commit 616a96d9) wrote the directories in `format-0.1.0`, by these calls:
//!
//! 1. [`Cluster::found`] started n1, n2 and n3, and created `first`, `second` and `third`.
//! 2. `change_members` replaced n3 by n4.
//! 3. `swap` and `delete` wrote the key `deleted`, and `PaxosCells::swap` the cell `forever`.
//! 4. n4 was shut down, and `swap` created `owner`.

use std::fs;
use std::path::Path;

use miniz_oxide::inflate::decompress_to_vec_zlib;
use quorate_cells::{CellStore, Swap, Swapped, WriteId};
use quorate_paxos_node::{Changed, Expected, Fault, PaxosCells, Read};
use quorate_test_kit::{PATIENCE, soon};

use crate::cluster::{Cluster, exists, stop};

/// A cluster in which these nodes have the directories that a release has written.
pub(super) fn copy_of(release: &str, ids: &[u64]) -> Cluster {
    let cluster = Cluster::new();
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/format-{release}"));
    for &id in ids {
        let from = written.join(format!("n{id}"));
        let to = cluster.directory(id);
        fs::create_dir(&to).unwrap();
        for name in ["disk", "commits"] {
            fs::copy(from.join(name), to.join(name)).unwrap();
        }
        let packed = fs::read(from.join("registers.redb.zlib")).unwrap();
        let database = decompress_to_vec_zlib(&packed).unwrap();
        fs::write(to.join("registers.redb"), database).unwrap();
    }
    cluster
}

#[tokio::test]
async fn a_cluster_keeps_its_members_keys_and_cells() {
    let cluster = copy_of("0.1.0", &[1, 2, 4]);
    // Each pair is a quorum only with the members in the directories.
    for founder in [1, 2] {
        let founder = cluster.open(founder).await;
        let four = cluster.open(4).await;
        for (key, version, value) in [
            ("first", 1, ""),
            ("second", 1, ""),
            ("third", 2, ""),
            ("owner", 14, "ann"),
        ] {
            let found = four.load(key, Read::Newest, PATIENCE).await;
            let found = found.unwrap().expect(key);
            assert_eq!((found.version.0, found.value), (version, value.into()));
        }
        let cells = PaxosCells::new(founder.clone());
        let found = cells.load(b"forever").await.unwrap().entry.unwrap();
        assert_eq!((found.version.0, found.value), (13, "bob".into()));
        let mut retry = Swap::new("forever", None, "bob");
        retry.write = WriteId(1);
        assert!(matches!(cells.swap(&retry).await, Ok(Swapped::Done { .. })));

        assert!(!exists(&four, "deleted").await);
        let created = four.swap("deleted", Expected::Missing, "", PATIENCE).await;
        assert!(matches!(created, Ok(Changed::Applied(version)) if version.0 > 12));
        let deleted = four.delete("deleted", Expected::Any, PATIENCE).await;
        assert!(matches!(deleted, Ok(Changed::Applied(_))));
        stop([founder, four]).await;
    }
}

#[tokio::test]
async fn a_node_remembers_the_disk_of_its_peer() {
    let cluster = copy_of("0.1.0", &[1]);
    let one = cluster.open(1).await;
    let wiped = cluster.open(2).await;
    let fault = soon("the end of the node", wiped.failed()).await;
    assert!(matches!(fault, Some(Fault::LostDisk { .. })), "{fault:?}");
    stop([one]).await;
}
