//! Members replace a leader whose port has closed. No test here reaches an election timeout.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;

use quorate_raft_node::{
    Config, GroupId, Host, HostOptions, Node, NodeId, NodeOptions, ReadLevel, Role,
};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{Cable, Switch, eventually, until};
use quorate_transport::Wire;

use crate::common::{AnyTransport, Cluster, Ledger, no_elections, propose};

const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// The switch cuts the first founder off, so that it cannot hand over when it stops.
async fn transports<M: Wire + Send + 'static>(switch: &Switch) -> Vec<Cable<TcpTransport<M>>> {
    let listeners = FOUNDERS.map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
    let address =
        |(id, listener): &(NodeId, TcpListener)| (*id, listener.local_addr().unwrap().to_string());
    let peers: BTreeMap<_, _> = listeners.iter().map(address).collect();
    let mut transports = Vec::new();
    for (id, listener) in listeners {
        let mut options = TcpOptions::new(id, 77, listener.local_addr().unwrap(), peers.clone());
        options.listener = Some(listener);
        let transport = TcpTransport::bind(options).await.unwrap();
        let other = Switch::default();
        transports.push(Cable::new(
            transport,
            if id == FOUNDERS[0] { switch } else { &other },
        ));
    }
    transports
}

fn without_leases(options: &mut NodeOptions) {
    no_elections(options);
    options.raft.leases = false;
    options.raft.heartbeat_interval = Duration::from_millis(50);
}

/// Makes the first member the leader, and waits until the others know that it takes no leases.
async fn elect_the_first(members: &[Node<Ledger>]) {
    eventually("the first leader", async || {
        // Each of these calls fails in some states, and one of them succeeds in the end.
        match members
            .iter()
            .find(|it| it.status().raft.role == Role::Leader)
        {
            Some(leader) => drop(leader.transfer_leadership(FOUNDERS[0]).await),
            None => drop(members[0].campaign().await),
        }
        (members[0].status().raft.role == Role::Leader).then_some(())
    })
    .await;
    // Each read is a round trip on the lane of the question and its answer.
    for member in members.iter().cycle().take(9) {
        let read = async || member.read(ReadLevel::Anywhere, |_, _| ()).await.ok();
        eventually("a read", read).await;
    }
}

#[tokio::test]
async fn nodes_replace_a_leader_whose_port_has_closed() {
    let dir = tempfile::tempdir().unwrap();
    let switch = Switch::default();
    let mut members = Vec::new();
    for (id, transport) in FOUNDERS.into_iter().zip(transports(&switch).await) {
        let mut options = NodeOptions::new(Config::new(id, FOUNDERS));
        without_leases(&mut options);
        let dir = dir.path().join(id.to_string());
        let transport = AnyTransport::new(transport);
        members.push(Node::open(&dir, options, transport, Ledger::default()).unwrap());
    }
    elect_the_first(&members).await;
    switch.cut();
    drop(members.remove(0));
    assert_eq!(propose(&members, "after".into()).await.response, 1);
}

#[tokio::test]
async fn hosts_replace_the_leaders_of_a_host_whose_port_has_closed() {
    let dir = tempfile::tempdir().unwrap();
    let switch = Switch::default();
    let mut hosts = Vec::new();
    for (id, transport) in FOUNDERS.into_iter().zip(transports(&switch).await) {
        let mut options = HostOptions::new(id);
        without_leases(&mut options.groups);
        options.spread_leaders = false;
        hosts.push(Host::open(&dir.path().join(id.to_string()), options, transport).unwrap());
    }
    let mut groups = Vec::new();
    for group in (0..4).map(GroupId) {
        let start = |host: &Host| host.group(group, FOUNDERS, Ledger::default()).unwrap();
        let mut members = Vec::from_iter(hosts.iter().map(start));
        elect_the_first(&members).await;
        groups.push((members.remove(0), members));
    }
    switch.cut();
    let (first, others): (Vec<_>, Vec<_>) = groups.into_iter().unzip();
    drop((first, hosts.remove(0)));
    for members in others {
        assert_eq!(propose(&members, "after".into()).await.response, 1);
    }
}

#[tokio::test]
async fn a_restarted_node_withholds_its_vote_without_leases_too() {
    let mut cluster = Cluster::calm(3, without_leases).await;
    let index = cluster.propose("before").await.position.index;
    cluster.applied(1, index).await;
    cluster.cut(0);
    cluster.stop_node(2).await;
    cluster.start_node(2);
    let candidate = cluster.node(1);
    eventually("a refusal", async || {
        candidate.campaign().await.unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
        let explained = candidate.explain().await.unwrap().to_string();
        explained.contains("refused by n2").then_some(())
    })
    .await;

    assert_eq!(cluster.node(2).forget_leader().await, Ok(true));
    candidate.campaign().await.unwrap();
    until("a leader", || candidate.status().raft.role == Role::Leader).await;
}
