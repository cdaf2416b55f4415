//! Adding and removing members over TCP, without a restart of the others.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{ChangeError, Config, MembershipChange, Message};
use quorate_raft_node::{ChangeFailed, Node, NodeOptions, ReadLevel};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{PATIENCE, eventually, soon};
use tokio::task::JoinSet;

use crate::common::{AnyTransport, Ledger, leader, propose};

const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const FOURTH: NodeId = NodeId(4);

async fn start(
    dir: &Path,
    config: Config,
    listener: TcpListener,
    peers: &BTreeMap<NodeId, String>,
) -> Node<Ledger> {
    let id = config.id;
    let address = listener.local_addr().unwrap();
    let mut node = NodeOptions::new(config);
    node.address = address.to_string();
    let mut options = TcpOptions::new(id, 77, address, peers.clone());
    options.listener = Some(listener);
    let transport = AnyTransport::new(TcpTransport::<Message>::bind(options).await.unwrap());
    let dir = dir.join(id.to_string());
    Node::open(&dir, node, transport, Ledger::default()).unwrap()
}

async fn change(members: &[Node<Ledger>], change: impl Fn(MembershipChange) -> MembershipChange) {
    soon("a change of the members", async {
        loop {
            let leader = leader(members).await;
            match leader.change_membership(change(leader.change())).await {
                Ok(_) => return,
                Err(
                    ChangeFailed::Lost
                    | ChangeFailed::Refused(
                        ChangeError::NotLeader { .. }
                        | ChangeError::NotReady
                        | ChangeError::NotCaughtUp { .. }
                        | ChangeError::Stale { .. },
                    ),
                ) => tokio::time::sleep(Duration::from_millis(5)).await,
                Err(other) => panic!("{other}"),
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_fourth_member_joins_over_tcp_and_a_founder_leaves() {
    let dir = tempfile::tempdir().unwrap();
    let listen = || TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners = FOUNDERS.map(|id| (id, listen()));
    let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
    let mut addresses: BTreeMap<_, _> = listeners
        .iter()
        .map(|(id, listener)| (*id, address(listener)))
        .collect();
    let mut members = Vec::new();
    for (id, listener) in listeners {
        let config = Config::new(id, FOUNDERS);
        let member = start(dir.path(), config, listener, &addresses).await;
        members.push(member);
    }
    propose(&members, "before".into()).await;

    let listener = listen();
    addresses.insert(FOURTH, address(&listener));
    // The fourth member knows nobody. The leader tells the others where it is, and they introduce
    // themselves.
    let joining = Config::joining(FOURTH);
    let fourth = start(dir.path(), joining, listener, &BTreeMap::new()).await;
    members.push(fourth.clone());
    let address = &addresses[&FOURTH];
    change(&members, |change| {
        change.learner(FOURTH).at(FOURTH, address)
    })
    .await;
    change(&members, |change| change.voter(FOURTH)).await;
    let with_four = propose(&members, "with four".into()).await.position.index;
    soon(
        "the fourth member to catch up",
        fourth.wait_applied(with_four),
    )
    .await
    .unwrap();
    let read = fourth.read(ReadLevel::Local, |ledger, _| ledger.0.clone());
    assert_eq!(soon("a read", read).await.unwrap(), ["before", "with four"]);

    // The fourth member votes: one founder is removed and another is stopped, so a majority needs
    // its vote.
    let gone = FOUNDERS[0];
    change(&members, |change| change.remove(gone)).await;
    for member in members.drain(..2) {
        soon("a shutdown", member.shutdown()).await.unwrap();
    }
    propose(&members, "after".into()).await;
}

#[tokio::test]
async fn each_command_of_a_burst_on_a_follower_has_a_result() {
    let dir = tempfile::tempdir().unwrap();
    let listeners = FOUNDERS.map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
    let address =
        |(id, listener): &(NodeId, TcpListener)| (*id, listener.local_addr().unwrap().to_string());
    let peers: BTreeMap<_, _> = listeners.iter().map(address).collect();
    let mut members = Vec::new();
    for (id, listener) in listeners {
        let mut config = Config::new(id, FOUNDERS);
        // No request expires, however busy the machine is.
        config.election_timeout = PATIENCE;
        let mut others = peers.clone();
        others.remove(&id);
        members.push(start(dir.path(), config, listener, &others).await);
    }
    let has_leader = async || {
        // Fails until the founders know each other.
        let _ = members[0].campaign().await;
        members[1].status().raft.leader
    };
    eventually("a leader", has_leader).await;
    let burst = (0..5_000).map(|_| members[1].propose_anywhere("x".into()));
    let burst: JoinSet<_> = burst.collect();
    let mut results = soon("the end of the burst", burst.join_all()).await;
    results.retain(Result::is_err);
    assert_eq!(results.first(), None, "{} failed", results.len());
}
