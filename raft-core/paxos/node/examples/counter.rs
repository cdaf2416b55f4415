//! Three processes add to one number. Kill any of them, and the others go on.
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
    loop {
        match add_one(&node).await {
            Ok(count) => println!("{id} has counted to {count}"),
            Err(Failed::Stopped) => {
                return Ok(node.shutdown().await.map_err(|fault| fault.to_string())?);
            }
            Err(failed) => println!("{id}: {failed}"),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn add_one(node: &Node) -> Result<u64, Failed> {
    let within = Duration::from_secs(5);
    loop {
        let found = node.load("count", Read::Newest, within).await?;
        let count = found
            .as_ref()
            .and_then(|cell| str::from_utf8(&cell.value).ok()?.parse().ok());
        let next = count.unwrap_or(0) + 1;
        // Fails if another process has counted meanwhile.
        let swap = node.swap("count", Expected::same_as(&found), next.to_string(), within);
        if let Changed::Applied(_) = swap.await? {
            return Ok(next);
        }
    }
}
