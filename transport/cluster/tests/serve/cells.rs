//! Cells in the service.

use std::slice::from_ref;
use std::sync::Arc;

use quorate::client::{Client, QuorateCells};
use quorate::serve::Server;
use quorate_cells::{CellStore, Swap, Swapped, contract, settle};
use quorate_test_kit::PATIENCE;

use super::support::{Running, directory, options, single, three};

fn cells(nodes: &[Running]) -> QuorateCells {
    let addresses = nodes.iter().map(|node| node.http.address());
    QuorateCells::new(Client::new(addresses, PATIENCE), "cells/")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cells_keep_the_contract() {
    let dir = directory();
    let node = single(dir.path()).await;
    let cells = Arc::new(cells(from_ref(&node)));
    let checked = contract::check_permanent(cells, QuorateCells::MAX_VALUE_BYTES).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

/// One writer alone never meets a conflict with itself.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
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

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_token_is_permanent() {
    let dir = directory();
    let file = dir.path().join("token");
    std::fs::write(&file, super::access::DATA).unwrap();
    let mut options = options(1, dir.path().join("data"));
    options.data_token_file = Some(file);
    let server = Server::start(options).await.unwrap();
    let client = Client::new([server.http_address().to_string()], PATIENCE);
    let cells = QuorateCells::new(client, "cells/");
    assert!(cells.load(b"key").await.unwrap_err().is_permanent());
    let written = cells.swap(&Swap::new("key", None, "")).await;
    assert!(written.unwrap_err().is_permanent());
}
