//! Three members of a cluster in one process, with a counter as the application.
//!
//! Run it with `cargo run -p quorate-raft-node --example embed`.
//!
//! In production, run each member in its own process, and use `quorate_tcp::TcpTransport` instead
//! of `Memory`, as in the example `tcp`.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use quorate_raft_node::{
    Bytes, Config, Index, Memory, Message, Node, NodeId, ReadLevel, RestoreError, StateMachine,
    Transport,
};

const MEMBERS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Response = u64;

    fn apply(&mut self, _: Index, _add_one: &Bytes) -> u64 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&self) -> Bytes {
        Bytes::from(self.0.to_string())
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let number = str::from_utf8(data).ok().and_then(|text| text.parse().ok());
        self.0 = number.ok_or_else(|| RestoreError::new("not a number"))?;
        Ok(())
    }
}

fn start<T>(id: NodeId, dir: &Path, transport: T) -> Result<Node<Counter>, Box<dyn Error>>
where
    T: Transport<Message = Message> + Send + 'static,
{
    let config = Config::new(id, MEMBERS);
    let node = Node::open(dir, config, transport, Counter::default())?;
    Ok(node)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let mut nodes = Vec::new();
    for (id, transport) in MEMBERS.into_iter().zip(Memory::mesh(MEMBERS, 1_024)) {
        nodes.push(start(id, &dir.path().join(id.to_string()), transport)?);
    }

    let mut leader = nodes[0].leader().await?;
    let applied = loop {
        match nodes[leader.0 as usize]
            .propose(Bytes::from("add one"))
            .await
        {
            // The command did not run, for example because the leader has changed. Retry after a
            // short pause. If the leader is unknown, ask the next member.
            Err(failed) if failed.is_retryable() => {
                let next = NodeId((leader.0 + 1) % MEMBERS.len() as u64);
                leader = failed.leader().unwrap_or(next);
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            answer => break answer?,
        }
    };
    println!("{} at log position {}", applied.response, applied.position);

    // Works on any member: the member asks the leader which entries the answer must include.
    let read = nodes[0].read(ReadLevel::Anywhere, |counter, _| counter.0);
    println!("read back: {}", read.await?);

    for node in &nodes {
        node.shutdown().await?;
    }
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
