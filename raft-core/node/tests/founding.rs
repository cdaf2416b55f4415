//! Members that were started by mistake: with another list of founders, on a new disk, or after
//! their removal.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;

use quorate_clocks::NodeId;
use quorate_raft_core::{Config, Membership, Message, Rejection};
use quorate_raft_node::{Fault, Node, NodeOptions, StartError};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{eventually, soon};

use crate::common::{AnyTransport, Ledger, leader, propose};

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Members on one machine, with their addresses and directories.
struct Site {
    directory: tempfile::TempDir,
    addresses: BTreeMap<NodeId, String>,
    /// They stay open between two starts of a member, so that no other program takes a port.
    listeners: BTreeMap<NodeId, TcpListener>,
}

impl Site {
    fn new() -> Self {
        let listeners = IDS.map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
        let addresses = listeners
            .iter()
            .map(|(id, listener)| (*id, listener.local_addr().unwrap().to_string()));
        Self {
            directory: tempfile::tempdir().unwrap(),
            addresses: addresses.collect(),
            listeners: listeners.into(),
        }
    }

    fn path(&self, id: NodeId) -> std::path::PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Starts a member as an operator does who gives the addresses of all founders.
    async fn start(&self, id: NodeId, founders: &[NodeId]) -> Result<Node<Ledger>, StartError> {
        let address = &self.addresses[&id];
        let peers = self.addresses.iter();
        let peers = peers.filter(|(id, _)| founders.contains(id));
        let peers = peers.map(|(id, address)| (*id, address.clone()));
        let mut tcp = TcpOptions::new(id, 7, address.parse().unwrap(), peers.collect());
        tcp.listener = Some(self.listeners[&id].try_clone().unwrap());
        let transport = AnyTransport::new(TcpTransport::<Message>::bind(tcp).await.unwrap());
        let mut options = NodeOptions::new(Config::new(id, founders.iter().copied()));
        options.address.clone_from(address);
        Node::open(&self.path(id), options, transport, Ledger::default())
    }
}

async fn rejection(node: &Node<Ledger>) -> Rejection {
    let fault = soon("the node to stop", node.failed()).await;
    let Some(Fault::Rejected(cause)) = fault else {
        panic!("{fault:?}");
    };
    assert_eq!(node.status().raft.rejected.as_ref(), Some(&cause));
    cause
}

fn voters(ids: &[NodeId]) -> Membership {
    Membership::of_voters(ids.iter().copied()).unwrap()
}

#[tokio::test]
async fn founders_that_list_a_member_of_another_cluster_do_not_start() {
    let site = Site::new();
    let [one, two, three] = IDS;
    let alone = site.start(one, &[one]).await.unwrap();
    soon("a leader", alone.leader()).await.unwrap();
    for id in [two, three] {
        let node = site.start(id, &IDS).await.unwrap();
        let cause = rejection(&node).await;
        // The two can also meet each other, and then they agree.
        let expected = Rejection::OtherFounders {
            peer: one,
            ours: voters(&IDS),
            theirs: voters(&[one]),
        };
        assert_eq!(cause, expected);
    }
    assert_ne!(alone.fresh_status().await.unwrap().raft.conflicts, []);
    soon("a command", alone.propose("a".into())).await.unwrap();
}

#[tokio::test]
async fn a_member_whose_disk_was_wiped_does_not_vote_acknowledged_commands_away() {
    let site = Site::new();
    let mut nodes = BTreeMap::new();
    for id in IDS {
        nodes.insert(id, site.start(id, &IDS).await.unwrap());
    }
    let leader = soon("a leader", nodes[&IDS[0]].leader()).await.unwrap();
    let others = IDS.into_iter().filter(|id| *id != leader);
    let [wiped, away] = others.collect::<Vec<_>>()[..] else {
        panic!("three members");
    };
    // Both know the disk of the other.
    for id in IDS {
        let mut status = nodes[&id].subscribe();
        let all = status.wait_for(|status| status.raft.unaware_founders.is_empty());
        soon("the founders to know each other", all).await.unwrap();
    }
    soon("a shutdown", nodes[&away].shutdown()).await.unwrap();
    let remaining = [leader, wiped].map(|id| nodes[&id].clone());
    for number in 0..50 {
        propose(&remaining, number.to_string().into()).await;
    }
    for id in [wiped, leader] {
        soon("a shutdown", nodes[&id].shutdown()).await.unwrap();
    }
    nodes.clear();
    std::fs::remove_dir_all(site.path(wiped)).unwrap();

    let away_again = site.start(away, &IDS).await.unwrap();
    let wiped_again = site.start(wiped, &IDS).await.unwrap();
    let cause = rejection(&wiped_again).await;
    assert!(matches!(cause, Rejection::OtherDisk { .. }), "{cause}");
    let leader_again = site.start(leader, &IDS).await.unwrap();
    let last = propose(&[away_again, leader_again], "last".into()).await;
    assert_eq!(last.response, 51);
}

/// The membership has the old addresses, and without a majority it cannot get the new ones.
#[tokio::test]
async fn all_members_can_move_at_once() {
    let mut site = Site::new();
    for round in 1..=2 {
        let mut nodes = Vec::new();
        for id in IDS {
            nodes.push(site.start(id, &IDS).await.unwrap());
        }
        assert_eq!(propose(&nodes, "a".into()).await.response, round);
        // From now on, the membership records the addresses.
        eventually("the new addresses", async || {
            let leader = leader(&nodes).await;
            let membership = leader.status().raft.membership;
            let contacts = membership.contacts().iter();
            let current = contacts.filter(|(id, contact)| contact.address == site.addresses[id]);
            if current.count() == IDS.len() {
                return Some(());
            }
            let here = site.addresses[&leader.id()].clone();
            let _ = leader
                .change_membership(leader.change().at(leader.id(), here))
                .await;
            None
        })
        .await;
        for node in &nodes {
            soon("a shutdown", node.shutdown()).await.unwrap();
        }
        site = Site {
            directory: site.directory,
            ..Site::new()
        };
    }
}

#[tokio::test]
async fn a_member_that_was_removed_while_it_was_down_stops_and_remembers() {
    let site = Site::new();
    let mut nodes = BTreeMap::new();
    for id in IDS {
        nodes.insert(id, site.start(id, &IDS).await.unwrap());
    }
    let first = soon("a leader", nodes[&IDS[0]].leader()).await.unwrap();
    let gone = *IDS.iter().find(|id| **id != first).unwrap();
    soon("a shutdown", nodes[&gone].shutdown()).await.unwrap();
    nodes.remove(&gone);
    let nodes: Vec<_> = nodes.into_values().collect();
    eventually("the removal", async || {
        let leader = leader(&nodes).await;
        leader
            .change_membership(leader.change().remove(gone))
            .await
            .ok()
    })
    .await;
    let back = site.start(gone, &IDS).await.unwrap();
    // A node has unlocked its directory when it reports its fault.
    assert!(matches!(rejection(&back).await, Rejection::Removed { .. }));
    let refused = match site.start(gone, &IDS).await {
        Err(StartError::Removed { id, directory }) => (id, directory),
        other => panic!("{:?}", other.map(|node| node.id())),
    };
    assert_eq!(refused, (gone, site.path(gone)));
    assert!(Path::exists(&site.path(gone)));
}
