//! Three processes count together, and no number is skipped or taken twice. Kill any of them, and
//! the others go on.
//!
//! Start each member in a terminal of its own:
//! `cargo run -p quorate-paxos-node --example counter 1`, then `2` and `3`. They keep their files
//! in `quorate-counter-n1` and so on, in the directory for temporary files.

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use quorate_paxos_node::{Changed, Config, Expected, Failed, Message, Node, NodeId, Read};
use quorate_tcp::{TcpOptions, TcpTransport};

const WITHIN: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let id = std::env::args().nth(1).ok_or("usage: counter 1|2|3")?;
    let addresses = [7301, 7302, 7303].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    run(NodeId(id.parse()?), addresses, &std::env::temp_dir()).await
}

pub(crate) async fn run(
    id: NodeId,
    addresses: [SocketAddr; 3],
    directory: &Path,
) -> Result<(), Box<dyn Error>> {
    let members = [1, 2, 3].map(NodeId);
    let own = members.iter().position(|member| *member == id);
    let listen = addresses[own.ok_or("the members are 1, 2 and 3")?];
    let peers = members.into_iter().zip(addresses.map(|at| at.to_string()));
    let tcp = TcpOptions::new(id, 27, listen, peers.collect());
    let transport = TcpTransport::<Message>::bind(tcp).await?;
    let directory = directory.join(format!("quorate-counter-{id}"));
    let node = Node::open(&directory, Config::new(id, members), transport)?;
    let mut counter = Counter::default();
    loop {
        match counter.add_one(&node).await {
            Ok(count) => println!("{id} has counted to {count}"),
            Err(Failed::Stopped) => {
                return Ok(node.shutdown().await.map_err(|fault| fault.to_string())?);
            }
            Err(failed) => println!("{id}: {failed}"),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// One member's part of the counter.
///
/// The value lists the last number that each member has taken, and the count is the highest one. A
/// member changes only its own entry. So that entry shows whether its swap has happened, also after
/// others have counted on.
#[derive(Default)]
pub(crate) struct Counter {
    /// This member's entry after its last finished addition.
    last: Option<u64>,
}

impl Counter {
    /// Takes the next number. After an error, the next call finishes the same addition.
    pub(crate) async fn add_one(&mut self, node: &Node) -> Result<u64, Failed> {
        let own = node.id().0 as usize - 1;
        let last = match self.last {
            Some(last) => last,
            // After a settled read, no swap of an earlier process can happen any more.
            None => *self.last.insert(load(node, Read::Settled).await?.1[own]),
        };
        loop {
            let (expected, mut taken) = load(node, Read::Newest).await?;
            if taken[own] == last {
                taken[own] = taken.into_iter().fold(0, u64::max) + 1;
                let value = taken.map(|number| number.to_string()).join(" ");
                if let Changed::Differs(_) = node.swap("count", expected, value, WITHIN).await? {
                    continue;
                }
            }
            return Ok(*self.last.insert(taken[own]));
        }
    }
}

/// Returns the condition for the next swap, and the entries of the members.
pub(crate) async fn load(node: &Node, read: Read) -> Result<(Expected, [u64; 3]), Failed> {
    let found = node.load("count", read, WITHIN).await?;
    let text = found
        .as_ref()
        .map(|cell| String::from_utf8_lossy(&cell.value));
    let mut numbers = text.iter().flat_map(|text| text.split(' '));
    let taken = [(); 3].map(|()| numbers.next().map_or(0, |n| n.parse().expect("a number")));
    Ok((Expected::same_as(&found), taken))
}
