//! The release 0.1.1 (commit b2e991ff) wrote the directories in `format-0.1.1`, in format 2.
//!
//! The nodes n1, n2 and n3 created `first`, `second` and `third` with the value `ann`. Then
//! `PaxosCells::swap` wrote the cell `forever`.

use quorate_cells::CellStore;
use quorate_paxos_node::{Fault, PaxosCells, Read};
use quorate_test_kit::{PATIENCE, soon};

use super::release_0_1_0::copy_of;
use crate::cluster::stop;

#[tokio::test]
async fn a_cluster_keeps_its_keys_and_cells() {
    let cluster = copy_of("0.1.1", &[1, 2, 3]);
    // Node 3 starts twice, and reads what it has written.
    for other in [1, 2] {
        let other = cluster.open(other).await;
        let three = cluster.open(3).await;
        for (key, version) in [("first", 2), ("second", 3), ("third", 4)] {
            let found = three.load(key, Read::Newest, PATIENCE).await;
            let found = found.unwrap().expect(key);
            assert_eq!((found.version.0, found.value), (version, "ann".into()));
        }
        let cells = PaxosCells::new(other.clone());
        let found = cells.load(b"forever").await.unwrap().entry.unwrap();
        assert_eq!((found.version.0, found.value), (5, "bob".into()));
        stop([other, three]).await;
    }
}

#[tokio::test]
async fn a_node_remembers_the_seat_of_its_peer() {
    let cluster = copy_of("0.1.1", &[1, 3]);
    let others = [cluster.open(1).await, cluster.open(3).await];
    let wiped = cluster.open(2).await;
    let fault = soon("the end of the node", wiped.failed()).await;
    assert!(matches!(fault, Some(Fault::LostDisk { .. })), "{fault:?}");
    stop(others).await;
}
