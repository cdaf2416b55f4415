//! Runs `examples/tcp.rs` in one process for each member. Members are killed and restarted, and
//! another one joins.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

use quorate_raft_node::NodeId;
use quorate_tcp::BindError;
use quorate_test_kit::{PATIENCE, Process, block_for, has_own_network, soon, this_test};
use tokio::net::TcpSocket;

#[allow(dead_code, reason = "the test calls `run`, not `main`")]
#[path = "../examples/tcp.rs"]
mod example;

const MEMBER: &str = "QUORATE_EXAMPLE_MEMBER";

#[test]
#[ignore = "the body of a child process"]
fn member() {
    let member = std::env::var(MEMBER).unwrap();
    let arguments: Vec<&str> = member.splitn(3, ' ').collect();
    let [id, host, directory] = arguments[..] else {
        panic!("{member}");
    };
    let id = NodeId(id.parse().unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let ended = runtime.block_on(example::run(id, Path::new(directory), host));
    panic!("{ended:?}");
}

/// Returns a loopback address on which the fixed ports of the example are free. The search begins
/// at the id of this process, so that two runs at the same time take different addresses.
fn free_host() -> String {
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let is_free = |host: &String| {
        (7_101..=7_104).chain(7_201..=7_204).all(|port| {
            // The socket does not listen, so a copy in a new child process cannot block the port.
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket
                .bind(format!("{host}:{port}").parse().unwrap())
                .is_ok()
        })
    };
    let mut hosts = (1 + a % 254..=254).map(|a| format!("127.{a}.{b}.{c}"));
    hosts
        .find(is_free)
        .expect("no loopback address has the ports of the example free")
}

struct Members {
    host: String,
    directory: tempfile::TempDir,
    members: BTreeMap<u64, Process>,
}

impl Members {
    fn start(&mut self, id: u64) {
        let directory = self.directory.path().join(id.to_string());
        let member = format!("{id} {} {}", self.host, directory.display());
        let mut command = this_test("tcp_example::member");
        command.env(MEMBER, member).stdout(Stdio::null());
        self.members.insert(id, Process::start(&mut command));
    }

    fn ask(&self, id: u64, line: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect((&self.host[..], 7_200 + id as u16))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        writeln!(stream, "{line}")?;
        let mut answer = String::new();
        BufReader::new(stream).read_line(&mut answer)?;
        Ok(answer.trim_end().to_owned())
    }

    /// Asks the members in turn until `parse` accepts an answer. Returns the member and the parsed
    /// answer.
    fn ask_any<T>(
        &self,
        members: &[u64],
        line: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> (u64, T) {
        let ask = |&id| Some((id, parse(&self.ask(id, line).ok()?)?));
        block_for(&format!("an answer to {line:?}"), || {
            members.iter().find_map(ask)
        })
    }
}

fn sum(answer: &str) -> Option<u64> {
    answer.parse().ok()
}

/// Also accepts that an earlier attempt has made the change, and its answer was late.
fn done(answer: &str) -> Option<()> {
    (answer == "done" || answer == "the cluster already has these members").then_some(())
}

#[test]
fn members_restart_after_a_kill_and_a_fourth_one_joins() {
    let mut cluster = Members {
        host: free_host(),
        directory: tempfile::tempdir().unwrap(),
        members: BTreeMap::new(),
    };
    for id in 1..=3 {
        cluster.start(id);
    }
    // Every member takes commands. A change of the members is for the leader, and the others name
    // it.
    let (_, first) = cluster.ask_any(&[1], "add 5", sum);
    cluster.ask_any(&[2], "add 1", sum);
    let names_nobody = |answer: &str| (!answer.starts_with("ask ")).then_some(());
    let (leader, ()) = cluster.ask_any(&[1, 2, 3], "remove 9", names_nobody);
    let follower = leader % 3 + 1;

    // Dropping the process kills it.
    cluster.members.remove(&leader);
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let (_, second) = cluster.ask_any(&others, "add 7", sum);
    assert!(second >= first + 7, "{first}, {second}");
    cluster.start(leader);
    let (_, read) = cluster.ask_any(&[leader], "get", sum);
    assert!(read >= second, "{second}, {read}");

    cluster.start(4);
    cluster.ask_any(&[1, 2, 3], "learner 4", done);
    let (_, read) = cluster.ask_any(&[4], "get", sum);
    assert!(read >= second, "{second}, {read}");
    cluster.ask_any(&[1, 2, 3], "voter 4", done);
    // A majority is three of four, so the fourth member must vote.
    cluster.members.remove(&follower);
    cluster.ask_any(&[1, 2, 3, 4], "add 1", sum);
}

#[tokio::test]
async fn an_unprotected_member_does_not_start() {
    if !has_own_network("tcp_example::an_unprotected_member_does_not_start", &[]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let run = example::run(NodeId(1), directory.path(), "0.0.0.0");
    let error = soon("a refusal", run).await.unwrap_err();
    let is_refused = matches!(error.downcast_ref(), Some(BindError::Unprotected { .. }));
    assert!(is_refused, "{error}");
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}
