//! A map in memory that goes on counting while its snapshot is written, and is there again after a
//! restart.
//!
//! Run it with `cargo run -p quorate-raft-node --example map`.
//!
//! In production, run each member in its own process, and use `quorate_tcp::TcpTransport` instead
//! of `Memory`, as in the example `tcp`.

use std::error::Error;
use std::io::Read;
use std::path::Path;

use imbl::OrdMap;
use quorate_raft_node::{
    Bytes, Config, Frozen, Index, Memory, Message, Node, NodeId, NodeOptions, ReadLevel,
    RestoreError, StartError, StateMachine,
};

/// How often each word was proposed. A clone of the map shares its content, and a change copies
/// only a small part of it.
#[derive(Default)]
struct Counts(OrdMap<String, u64>);

impl Counts {
    fn count(&self, word: &str) -> u64 {
        self.0.get(word).copied().unwrap_or_default()
    }
}

impl StateMachine for Counts {
    type Response = u64;

    fn apply(&mut self, _: Index, word: &Bytes) -> u64 {
        let word = String::from_utf8_lossy(word).into_owned();
        let count = self.0.entry(word).or_default();
        *count += 1;
        *count
    }

    fn freeze(&self) -> Frozen {
        let counts = self.0.clone();
        // This runs on another thread, while `apply` changes the map.
        Frozen::new(move |out| Ok(serde_json::to_writer(out, &counts)?))
    }

    fn restore_from(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let counts = serde_json::from_reader(snapshot);
        self.0 = counts.map_err(|error| RestoreError::new(error.to_string()))?;
        Ok(())
    }

    // The node uses the two methods above instead of these.
    fn snapshot(&self) -> Bytes {
        let bytes = self.freeze().into_bytes();
        bytes.expect("a map of words fits into JSON")
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        self.restore_from(&mut &snapshot[..])
    }
}

fn start(
    config: Config,
    directory: &Path,
    transport: Memory<Message>,
) -> Result<Node<Counts>, StartError> {
    let directory = directory.join(config.id.to_string());
    let mut options = NodeOptions::new(config);
    // Small numbers, so that this example needs a snapshot. The defaults are right for most
    // programs.
    options.snapshot_every = 100;
    options.keep_entries = 0;
    Node::open(&directory, options, transport, Counts::default())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let directory = directory.path();
    let [first, second, third] = [1, 2, 3].map(NodeId);
    let mut transports = Memory::mesh([first, second, third], 1_024);

    // One member founds the cluster.
    let founder = Config::new(first, [first]);
    let node = start(founder.clone(), directory, transports.remove(0))?;
    node.leader().await?;
    for count in 1..=250 {
        assert_eq!(node.propose("apple".into()).await?.response, count);
    }
    // Wait until the first entries of the log are removed, because a snapshot has their effects.
    let mut status = node.subscribe();
    let removed = status.wait_for(|status| status.raft.start.index > Index(0));
    removed.await?;
    node.shutdown().await?;

    // After a restart, the node restores the snapshot, and applies only the later entries again.
    let transport = transports[0].rejoin(first).ok_or("it still runs")?;
    let node = start(founder, directory, transport)?;
    node.leader().await?;
    assert_eq!(node.propose("apple".into()).await?.response, 251);
    assert!(node.fresh_status().await?.counters.entries_applied < 250);
    println!("{first} restarted, and counts on");

    // Members that join need the first commands, too. The log lacks them, so the members receive
    // the snapshot.
    let mut nodes = vec![node.clone()];
    for (id, transport) in [second, third].into_iter().zip(transports) {
        let joined = start(Config::joining(id), directory, transport)?;
        let added = node.change_membership(node.change().learner(id)).await?;
        joined.wait_applied(added.index).await?;
        let apples = joined.read(ReadLevel::Local, |counts, _| counts.count("apple"));
        assert_eq!(apples.await?, 251);
        println!("{id} joined, and has all 251 apples");
        nodes.push(joined);
    }
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
