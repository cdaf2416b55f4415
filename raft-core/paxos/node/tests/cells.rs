//! Cells on three members, each in a process of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use quorate_cells::contract;
use quorate_paxos_node::{Config, Founding, Message, Node, NodeId, PaxosCells, Read};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::PATIENCE;
use tokio::task::spawn_blocking;

use crate::processes::{Places, says};

/// Runs in processes of their own, which the next test kills.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits to be killed"]
async fn member() {
    let (id, places) = Places::of_this_process();
    let node = open(id, &places).await;
    let reads = node.load("key", Read::Newest, PATIENCE);
    reads.await.expect("another member is up");
    println!("takes part");
    panic!("{:?}", node.failed().await);
}

async fn open(id: NodeId, places: &Places) -> Node {
    let members = [1, 2, 3].map(NodeId);
    let address = |id: NodeId| places.addresses[id.0 as usize - 1];
    let peers = members.map(|id| (id, address(id).to_string())).into();
    let transport = TcpTransport::<Message>::bind(TcpOptions::new(id, 27, address(id), peers));
    let transport = transport.await.unwrap();
    let directory = places.directory.join(id.to_string());
    // The third member first runs when the cluster exists.
    let config = Config::new(id, members);
    Node::open_with(&directory, config, transport, Founding::Auto).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract_while_a_member_is_killed_and_restarted() {
    let directory = tempfile::tempdir().unwrap();
    let places = Places::new(directory.path());
    let mut second = places.start("cells::member", 2);
    let node = open(NodeId(1), &places).await;
    // The contract fails if a call finds no quorum.
    says(&mut second, "takes part");
    let cells = Arc::new(PaxosCells::new(node.clone()));
    let is_over = Arc::new(AtomicBool::new(false));
    let kills = Arc::new(AtomicUsize::new(0));
    let killer = spawn_blocking({
        let is_over = is_over.clone();
        let kills = kills.clone();
        move || {
            while !is_over.load(SeqCst) {
                let mut third = places.start("cells::member", 3);
                says(&mut third, "takes part");
                third.kill();
                kills.fetch_add(1, SeqCst);
            }
        }
    });
    // On a busy machine, one check sees too few kills.
    let checked = loop {
        let checked = contract::check(cells.clone(), cells.max_value_bytes(), async || {}).await;
        if checked.is_err() || kills.load(SeqCst) > 3 || killer.is_finished() {
            break checked;
        }
    };
    is_over.store(true, SeqCst);
    let killed = killer.await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
    killed.unwrap();
    node.shutdown().await.unwrap();
}
