//! Cells in the service.

use std::slice::from_ref;
use std::sync::Arc;

use quorate::client::{Client, QuorateCells};
use quorate_cells::{CellStore, Swap, Swapped, contract, settle};
use quorate_test_kit::PATIENCE;

use super::support::{Running, directory, single, three};

fn cells(nodes: &[Running]) -> QuorateCells {
    let addresses = nodes.iter().map(|node| node.http.address());
    QuorateCells::new(Client::new(addresses, PATIENCE), "cells/")
}

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract() {
    let dir = directory();
    let node = single(dir.path()).await;
    let cells = Arc::new(cells(from_ref(&node)));
    let checked = contract::check_permanent(cells, QuorateCells::MAX_VALUE_BYTES).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

/// One writer alone never meets a conflict with itself.
#[tokio::test(flavor = "multi_thread")]
async fn each_write_is_done_once_while_the_leader_stops() {
    let dir = directory();
    let mut nodes = three(dir.path(), |_| ()).await;
    let cells = cells(&nodes);
    let leader = nodes.remove(0);
    let write = async {
        let mut version = None;
        for number in 0..100 {
            let swap = Swap::new("number", version, number.to_string());
            let answer = settle(&cells, &swap, PATIENCE).await;
            let Ok(Swapped::Done { version: new, .. }) = answer else {
                panic!("{answer:?}");
            };
            version = Some(new);
        }
    };
    let ((), stopped) = tokio::join!(write, leader.server.shutdown());
    stopped.unwrap();
    let seen = cells.load(b"number").await.unwrap();
    assert_eq!(seen.entry.unwrap().value, "99");
}
