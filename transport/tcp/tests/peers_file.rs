//! Changes of the peers survive a restart.
//!
//! The tests with invented hosts never yield to the runtime, so these hosts are never looked up.

use std::fs;
use std::path::Path;

use quorate_clocks::NodeId;
use quorate_tcp::{BindError, PeerError, PeersFileError, TcpOptions, TcpTransport};

use crate::common::*;

const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);
const FOUR: NodeId = NodeId(4);

/// The options of node 1 with these peers and a file.
fn options(peers: &[(u64, &str)], file: &Path) -> TcpOptions {
    let peers = peers.iter().map(|(id, at)| (NodeId(*id), (*at).to_owned()));
    let mut options = Ports::new(1).options(1);
    options.peers = peers.collect();
    options.peers_file = Some(file.to_owned());
    options
}

#[cfg(unix)]
#[tokio::test]
async fn a_new_file_is_private() {
    let directory = tempfile::tempdir().unwrap();
    quorate_test_kit::share(directory.path());
    let file = directory.path().join("peers");
    close(bind(options(&[], &file)).await).await;
    assert!(file.exists());
    assert_eq!(quorate_test_kit::shared_in(directory.path()), [""; 0]);
}

#[tokio::test]
async fn a_member_that_joined_is_reached_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("peers");
    let mut ports = Ports::new(3);
    let mut two = ports.node(2).await;
    let mut three = ports.node(3).await;
    let table = [(2, &*ports.table[&TWO])];

    let one = bind(options(&table, &file)).await;
    one.peers().set(THREE, &*ports.table[&THREE]).unwrap();
    close(one).await;

    let mut one = bind(options(&table, &file)).await;
    for (id, node) in [(2, &mut two), (3, &mut three)] {
        send(&mut one, note(id, quorate_transport::Lane::Log, id)).await;
        assert_eq!(receive(node).await.message.number, id);
    }
}

#[tokio::test]
async fn changes_override_the_table_of_peers() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("peers");
    let table = [(2, "two:1"), (3, "three:1"), (4, "four:1")];
    let one = bind(options(&table, &file)).await;
    let peers = one.peers();
    peers.set(TWO, "two:2").unwrap();
    peers.set(FOUR, "four:1").unwrap(); // it is there
    peers.set(NodeId(5), "five:1").unwrap();
    assert!(peers.remove(THREE));
    drop(one);
    // A crash during the next change leaves this file.
    fs::write(file.with_file_name("peers.new"), "quorate-tcp pe").unwrap();

    let table = [(2, "two:3"), (3, "three:3"), (4, "four:3"), (6, "six:3")];
    let one = bind(options(&table, &file)).await;
    let now = [(2, "two:2"), (4, "four:3"), (5, "five:1"), (6, "six:3")];
    let now = now.map(|(id, at)| (NodeId(id), at.to_owned()));
    assert_eq!(one.peers().addresses(), now.into());
}

#[tokio::test]
async fn a_file_that_cannot_be_used_is_told_at_the_start() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("peers");
    let start = async |file: &Path| TcpTransport::<Note>::bind(options(&[], file)).await;
    let title = "quorate-tcp peers 1\n";
    for (text, at) in [
        ("", 1),
        ("quorate-tcp peers 2\n", 1),
        ("2 two:1\n", 1),
        (&*format!("{title}2 two:1\n3 thr"), 3),
        (&format!("{title}2 two:1\n\n"), 3),
        (&format!("{title}2 two\n"), 2),
        (&format!("{title}-2 two:1\n"), 2),
        (&format!("{title}2 two:1 or:2\n"), 2),
        (&format!("{title}2 two:1\n2 -\n"), 3),
    ] {
        fs::write(&file, text).unwrap();
        match start(&file).await {
            Err(BindError::PeersFile(PeersFileError::Malformed { path, line })) => {
                assert_eq!((&path, line), (&file, at), "{text:?}");
            }
            other => panic!("{text:?}: {other:?}"),
        }
        assert_eq!(fs::read_to_string(&file).unwrap(), text, "it is left alone");
    }
    fs::write(&file, [0xFF, b'\n']).unwrap();
    for file in [&file, directory.path()] {
        let result = start(file).await;
        let unreadable = matches!(
            result,
            Err(BindError::PeersFile(PeersFileError::Read { .. }))
        );
        assert!(unreadable, "{result:?}");
    }
    let result = start(&directory.path().join("nowhere/peers")).await;
    let unwritable = matches!(
        result,
        Err(BindError::PeersFile(PeersFileError::Write { .. }))
    );
    assert!(unwritable, "{result:?}");
}

#[tokio::test]
async fn a_peer_that_cannot_be_saved_is_not_added() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("peers");
    let one = bind(options(&[(2, "two:1")], &file)).await;
    let peers = one.peers();
    let before = peers.addresses();
    directory.close().unwrap();
    for peer in [TWO, THREE] {
        let error = peers.set(peer, "new:2").unwrap_err();
        assert!(matches!(error, PeerError::NotStored { peer: of, .. } if of == peer));
        assert_eq!(peers.addresses(), before);
    }

    // The next successful change also saves the failed one.
    assert!(peers.remove(TWO));
    fs::create_dir(file.parent().unwrap()).unwrap();
    peers.set(THREE, "three:1").unwrap();
    drop(one);
    let one = bind(options(&[(2, "two:1")], &file)).await;
    assert_eq!(
        one.peers().addresses(),
        [(THREE, "three:1".to_owned())].into()
    );
    fs::remove_dir_all(file.parent().unwrap()).unwrap();
}
