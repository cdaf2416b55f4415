//! Takes a state that counts words through a restart, and lets two members join.
//!
//! In production, run each member in its own process, and use `quorate_tcp::TcpTransport` instead
//! of `Memory`, as in the example `tcp` of `quorate-raft-node`.

use quorate_raft_node::{
    Config, Durable, DurableStateMachine, Index, Memory, Node, NodeId, NodeOptions, ReadLevel,
    StoreError,
};

/// `count` reads how often a word was proposed.
pub async fn run<S: DurableStateMachine<Response = u64>>(
    state: impl Fn() -> Durable<S>,
    count: fn(&S, &str) -> Result<u64, StoreError>,
) -> Result<(), StoreError> {
    let directory = tempfile::tempdir()?;
    let start = |config: Config, transport| {
        let directory = directory.path().join(config.id.to_string());
        let mut options = NodeOptions::new(config);
        // Small numbers, so that the tour needs a copy. The defaults are right for most programs.
        options.snapshot_every = 100;
        options.keep_entries = 0;
        Node::open(&directory, options, transport, state())
    };
    let [first, second, third] = [1, 2, 3].map(NodeId);
    let mut transports = Memory::mesh([first, second, third], 1_024);

    // One member bootstraps the cluster.
    let founder = Config::new(first, [first]);
    let node = start(founder.clone(), transports.remove(0))?;
    node.leader().await?;
    for expected in 1..=250 {
        assert_eq!(node.propose("apple".into()).await?.response, expected);
    }
    // Wait until the first entries of the log are removed, because the database has their effects.
    let mut status = node.subscribe();
    let removed = status.wait_for(|status| status.raft.start.index > Index(0));
    removed.await?;
    node.shutdown().await?;

    // After a restart, the node opens the database as it is, and applies only new entries.
    let transport = transports[0].rejoin(first).ok_or("it still runs")?;
    let node = start(founder, transport)?;
    node.leader().await?;
    assert_eq!(node.propose("apple".into()).await?.response, 251);
    assert!(node.fresh_status().await?.counters.entries_applied < 10);
    println!("{first} restarted, and counts on");

    // Members that join need the first commands, too. The log lacks them, so the members receive a
    // copy of the database.
    let mut nodes = vec![node.clone()];
    for (id, transport) in [second, third].into_iter().zip(transports) {
        let joined = start(Config::joining(id), transport)?;
        let added = node.change_membership(node.change().learner(id)).await?;
        joined.wait_applied(added.index).await?;
        let apples = joined.read(ReadLevel::Local, move |counts, _| count(counts, "apple"));
        assert_eq!(apples.await??, 251);
        println!("{id} joined, and has all 251 apples");
        nodes.push(joined);
    }
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}
