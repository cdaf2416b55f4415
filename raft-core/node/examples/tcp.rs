//! A replicated counter over TCP: one process for each member, here all on one machine.
//!
//! Start three members, each in its own terminal, and send a command to any of them:
//!
//! ```console
//! $ cargo run -p quorate-raft-node --example tcp 1
//! $ cargo run -p quorate-raft-node --example tcp 2
//! $ cargo run -p quorate-raft-node --example tcp 3
//! $ echo "add 5" | nc 127.0.0.1 7201
//! 5
//! ```
//!
//! Stop a member with Ctrl-C: the others continue, and the same command starts it again. To add a
//! fourth member, start it with the number 4, and send the leader the lines `learner 4` and
//! `voter 4`.
//!
//! The members keep their logs in `quorate-example-n1` and so on, in the directory for temporary
//! files. Delete all of these to start from zero.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use quorate_raft_node::{
    Bytes, Config, Index, Message, Node, NodeId, NodeOptions, ReadLevel, RestoreError, StateMachine,
};
use quorate_tcp::{TcpOptions, TcpTransport};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The first members. Never change this list, even if the members change later.
const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Timeout for a client's request.
const PATIENCE: Duration = Duration::from_secs(5);

/// The id of the cluster. Members refuse connections from other clusters.
const CLUSTER: u128 = 0xc0_0137;

/// The address for the other members. In production, read it from your settings.
fn member_address(host: &str, id: NodeId) -> String {
    format!("{host}:{}", 7_100 + id.0)
}

/// The address for clients.
fn client_address(host: &str, id: NodeId) -> String {
    format!("{host}:{}", 7_200 + id.0)
}

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Response = u64;

    fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
        self.0 = self.0.wrapping_add(number(command).unwrap_or(0));
        self.0
    }

    fn snapshot(&self) -> Bytes {
        self.0.to_string().into()
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        self.0 = number(snapshot).ok_or_else(|| RestoreError::new("not a number"))?;
        Ok(())
    }
}

fn number(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [id] = &arguments[..] else {
        eprintln!("usage: tcp NUMBER");
        std::process::exit(2);
    };
    let id = NodeId(id.parse()?);
    let directory = std::env::temp_dir().join(format!("quorate-example-{id}"));
    if let Err(error) = run(id, &directory, "127.0.0.1").await {
        // An error that `main` returns is printed with `Debug`, which is hard to read.
        eprintln!("{error}");
        std::process::exit(1);
    }
    Ok(())
}

/// Runs a member until it fails.
pub(crate) async fn run(id: NodeId, directory: &Path, host: &str) -> Outcome<()> {
    let founders = FOUNDERS.map(|id| (id, member_address(host, id)));
    let listen = member_address(host, id).parse()?;
    let tcp = TcpOptions::new(id, CLUSTER, listen, founders.into());
    let transport = TcpTransport::<Message>::bind(tcp).await?;

    // These settings are right for the first start and for every later one.
    let mut options = NodeOptions::new(if FOUNDERS.contains(&id) {
        Config::new(id, FOUNDERS)
    } else {
        Config::joining(id)
    });
    // The members tell it each other.
    options.address = member_address(host, id);
    let node = Node::open(directory, options, transport, Counter::default())?;

    let clients = TcpListener::bind(client_address(host, id)).await?;
    println!("{id} serves clients on {}", clients.local_addr()?);
    loop {
        tokio::select! {
            // For example, the disk has failed. The other members continue.
            fault = node.failed() => return fault.map_or(Ok(()), |fault| Err(fault.into())),
            client = clients.accept() => {
                let node = node.clone();
                let host = host.to_owned();
                tokio::spawn(serve(node, client?.0, host));
            }
        }
    }
}

/// Answers each line of a client with one line.
async fn serve(node: Node<Counter>, mut client: TcpStream, host: String) -> Outcome<()> {
    let (lines, mut answers) = client.split();
    let mut lines = BufReader::new(lines).lines();
    while let Some(line) = lines.next_line().await? {
        // Without a majority, this waits forever. The timeout does not cancel the command.
        let answer = timeout(PATIENCE, answer(&node, &line, &host)).await;
        let answer =
            answer.unwrap_or_else(|_| "no answer in time; the command may still run".to_owned());
        answers.write_all(format!("{answer}\n").as_bytes()).await?;
    }
    Ok(())
}

async fn answer(node: &Node<Counter>, line: &str, host: &str) -> String {
    let (word, number) = line.split_once(' ').unwrap_or((line, "0"));
    let Ok(number) = number.parse::<u64>() else {
        return "not a number".to_owned();
    };
    let change = match word {
        "add" => {
            // Works on any member: the member sends the command to the leader.
            let added = node.propose_anywhere(number.to_string().into()).await;
            return added.map_or_else(
                |failed| failed.to_string(),
                |added| added.response.to_string(),
            );
        }
        "get" => {
            let read = node.read(ReadLevel::Anywhere, |counter, _| counter.0).await;
            return read.map_or_else(|failed| failed.to_string(), |sum| sum.to_string());
        }
        // A new member starts as a learner. It can become a voter when it has caught up.
        "learner" => {
            let id = NodeId(number);
            node.change().learner(id).at(id, member_address(host, id))
        }
        "voter" => node.change().voter(NodeId(number)),
        "remove" => node.change().remove(NodeId(number)),
        _ => {
            return "use: add NUMBER, get, learner ID, voter ID, remove ID".to_owned();
        }
    };
    match node.change_membership(change).await {
        Ok(_) => "done".to_owned(),
        Err(failed) => refer(failed.leader(), &failed, host),
    }
}

/// Refers the client to the leader if it is known. Otherwise returns the error.
fn refer(leader: Option<NodeId>, failed: &dyn Error, host: &str) -> String {
    match leader {
        Some(leader) => format!("ask {}", client_address(host, leader)),
        None => failed.to_string(),
    }
}
