//! Members replace a leader whose port has closed. No test here reaches an election timeout.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;

use quorate_raft_node::{
    Config, GroupId, Host, HostOptions, Node, NodeId, NodeOptions, ReadLevel, Role,
};
use quorate_tcp::{TcpOptions, TcpStats, TcpTransport};
use quorate_test_kit::{Cable, Switch, eventually, until};
use quorate_transport::Wire;
use tempfile::TempDir;

use crate::common::{AnyTransport, Cluster, Ledger, no_elections, propose};

const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// The switch cuts the first founder off, so that it cannot hand over when it stops.
async fn transports<M: Wire + Send + 'static>(
    switch: &Switch,
) -> (Vec<Cable<TcpTransport<M>>>, Vec<TcpStats>) {
    let listeners = FOUNDERS.map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
    let address =
        |(id, listener): &(NodeId, TcpListener)| (*id, listener.local_addr().unwrap().to_string());
    let peers: BTreeMap<_, _> = listeners.iter().map(address).collect();
    let mut transports = Vec::new();
    let mut stats = Vec::new();
    for (id, listener) in listeners {
        let mut options = TcpOptions::new(id, 77, listener.local_addr().unwrap(), peers.clone());
        options.listener = Some(listener);
        let transport = TcpTransport::bind(options).await.unwrap();
        stats.push(transport.stats());
        let other = Switch::default();
        transports.push(Cable::new(
            transport,
            if id == FOUNDERS[0] { switch } else { &other },
        ));
    }
    (transports, stats)
}

fn short_turns(options: &mut NodeOptions) {
    no_elections(options);
    options.raft.heartbeat_interval = Duration::from_millis(50);
}

/// Makes the first member the leader, and waits until the others know that its heartbeats do not
/// bind them.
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

/// Reads on the first member until it holds a lease. Each of these reads must succeed.
async fn read_on_a_lease(members: &[Node<Ledger>]) {
    let served = async || {
        let read = members[0].read(ReadLevel::Lease, |_, at| at.level_served);
        read.await.unwrap()
    };
    assert_eq!(served().await, ReadLevel::Linearizable);
    let is_on_lease = async || (served().await == ReadLevel::Lease).then_some(());
    eventually("a lease", is_on_lease).await;
    // Each follower gets this read's answer after the request for its promise.
    for member in &members[1..] {
        member.read(ReadLevel::Anywhere, |_, _| ()).await.unwrap();
    }
}

async fn assert_replaced(followers: &[Node<Ledger>]) {
    assert_eq!(propose(followers, "after".into()).await.response, 1);
}

/// Waits until both followers have found the first member's port closed many times.
async fn await_hints(stats: &[TcpStats]) {
    let failed = || stats[1..].iter().map(|it| it.counts().connections_failed);
    let before = Vec::from_iter(failed());
    let are_many = || failed().zip(&before).all(|(now, then)| now >= then + 6);
    until("refused connections", are_many).await;
}

/// Checks that the hints make no follower stand.
async fn assert_bound(followers: &[Node<Ledger>], stats: &[TcpStats]) {
    await_hints(stats).await;
    for follower in followers {
        let status = follower.fresh_status().await.unwrap().raft;
        assert_eq!(status.role, Role::Follower);
        assert_eq!(status.leader, Some(FOUNDERS[0]));
        assert_eq!(follower.forget_leader().await, Ok(false));
    }
}

async fn start_nodes(dir: &TempDir, switch: &Switch) -> (Vec<Node<Ledger>>, Vec<TcpStats>) {
    let (transports, stats) = transports(switch).await;
    let mut members = Vec::new();
    for (id, transport) in FOUNDERS.into_iter().zip(transports) {
        let mut options = NodeOptions::new(Config::new(id, FOUNDERS));
        short_turns(&mut options);
        let dir = dir.path().join(id.to_string());
        let transport = AnyTransport::new(transport);
        members.push(Node::open(&dir, options, transport, Ledger::default()).unwrap());
    }
    elect_the_first(&members).await;
    (members, stats)
}

#[tokio::test]
async fn nodes_replace_a_leader_whose_port_has_closed() {
    let dir = tempfile::tempdir().unwrap();
    let switch = Switch::default();
    let (mut members, _) = start_nodes(&dir, &switch).await;
    switch.cut();
    drop(members.remove(0));
    assert_replaced(&members).await;
}

#[tokio::test]
async fn nodes_keep_their_promises_after_a_lease_read() {
    let dir = tempfile::tempdir().unwrap();
    let switch = Switch::default();
    let (mut members, stats) = start_nodes(&dir, &switch).await;
    read_on_a_lease(&members).await;
    switch.cut();
    drop(members.remove(0));
    assert_bound(&members, &stats).await;
}

#[tokio::test]
async fn a_leader_that_shuts_down_causes_one_election() {
    let dir = tempfile::tempdir().unwrap();
    let (members, stats) = start_nodes(&dir, &Switch::default()).await;
    let term = members[0].status().raft.term.0;
    members[0].shutdown().await.unwrap();
    await_hints(&stats).await;
    assert_replaced(&members[1..]).await;
    for member in &members[1..] {
        assert_eq!(member.status().raft.term.0, term + 1);
    }
}

#[tokio::test]
async fn hosts_replace_a_closed_host_in_the_groups_without_lease_reads() {
    let dir = tempfile::tempdir().unwrap();
    let switch = Switch::default();
    let (transports, stats) = transports(&switch).await;
    let mut hosts = Vec::new();
    for (id, transport) in FOUNDERS.into_iter().zip(transports) {
        let mut options = HostOptions::new(id);
        short_turns(&mut options.groups);
        options.spread_leaders = false;
        hosts.push(Host::open(&dir.path().join(id.to_string()), options, transport).unwrap());
    }
    let mut groups = Vec::new();
    for group in (0..5).map(GroupId) {
        let start = |host: &Host| host.group(group, FOUNDERS, Ledger::default()).unwrap();
        let mut members = Vec::from_iter(hosts.iter().map(start));
        elect_the_first(&members).await;
        if groups.is_empty() {
            read_on_a_lease(&members).await;
        }
        groups.push((members.remove(0), members));
    }
    switch.cut();
    let (first, others): (Vec<_>, Vec<_>) = groups.into_iter().unzip();
    drop((first, hosts.remove(0)));
    for members in &others[1..] {
        assert_replaced(members).await;
    }
    assert_bound(&others[0], &stats).await;
}

#[tokio::test]
async fn a_restarted_node_withholds_its_vote_without_leases_too() {
    let mut cluster = Cluster::calm(3, |options| options.raft.leases = false).await;
    let index = cluster.propose("before").await.position.index;
    cluster.applied(1, index).await;
    cluster.await_no_promise(1).await;
    cluster.cut(0);
    cluster.stop_node(2).await;
    cluster.start_node(2);
    assert_eq!(cluster.node(2).forget_leader().await, Ok(false));
    let candidate = cluster.node(1);
    eventually("a refusal", async || {
        candidate.campaign().await.unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
        let explained = candidate.explain().await.unwrap().to_string();
        explained.contains("refused by n2").then_some(())
    })
    .await;
}
