//! What types and exactly-once writes cost: `Member::write` beside `Node::propose`.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use bytes::{Buf, Bytes};
use quorate_raft::seam::RaftThread;
use quorate_raft::{App, Member, Settings, StoreError};
use quorate_raft_node::{Config, Index, Node, NodeId, ReadLevel, RestoreError, StateMachine};
use quorate_tcp::{TcpOptions, TcpTransport};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::log_folder;
use crate::measure::System;
use crate::table::{self, Table};

/// The writes of each caller between two readings of the clock.
const STEP: u64 = 32;

type Addresses = BTreeMap<NodeId, String>;

pub(crate) fn report(arguments: &table::Arguments) {
    let what = format!(
        "Microseconds per write. Each caller is a task that writes on the leader, and waits for \
         the response.\nThree members run in one process, each on a thread of its own, and talk \
         over loopback TCP. Log files are in {}.\n\n  quorate, Member::write    commands and \
         responses with serde, exactly once\n  floor, Node::propose      commands of 16 bytes, \
         encoded by hand; a retry may run twice\n",
        log_folder().display()
    );
    let tables = [("1 caller", 1), ("64 callers", 64)].map(|(title, callers)| Table {
        title: title.to_owned(),
        systems: vec![
            system::<Member<Accounts>>("quorate, Member::write", callers),
            system::<Node<Accounts>>("floor, Node::propose", callers),
        ],
    });
    table::report_micros(&what, tables.into(), arguments);
}

fn system<M: Replica>(name: &str, callers: u64) -> System<'static> {
    System::new(name, move || {
        let cluster = Cluster::<M>::start();
        move || cluster.step(callers)
    })
}

/// The work of both systems.
#[derive(Default, Deserialize, Serialize)]
struct Accounts(BTreeMap<u64, u64>);

#[derive(Deserialize, Serialize)]
struct Deposit {
    account: u64,
    amount: u64,
}

impl Accounts {
    fn deposit(&mut self, Deposit { account, amount }: Deposit) -> u64 {
        let balance = self.0.entry(account).or_default();
        *balance += amount;
        *balance
    }
}

impl App for Accounts {
    type Command = Deposit;
    type Response = u64;

    fn apply(&mut self, deposit: Deposit) -> Result<u64, StoreError> {
        Ok(self.deposit(deposit))
    }
}

impl StateMachine for Accounts {
    type Response = u64;

    fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
        let mut command = &command[..];
        let account = command.get_u64_le();
        let amount = command.get_u64_le();
        self.deposit(Deposit { account, amount })
    }

    fn snapshot(&self) -> Bytes {
        serde_json::to_vec(self).expect("numbers encode").into()
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        *self = serde_json::from_slice(snapshot).expect("a snapshot of this program");
        Ok(())
    }
}

/// A member of either system.
trait Replica: Clone + Send + Sync + 'static {
    async fn start(id: NodeId, data: &Path, founders: &Addresses) -> Self;
    async fn leads(&self) -> bool;
    fn deposit(&self, deposit: Deposit) -> impl Future<Output = u64> + Send;
    async fn stop(&self);
}

impl Replica for Member<Accounts> {
    async fn start(id: NodeId, data: &Path, founders: &Addresses) -> Self {
        let mut settings = Settings::new(id, data, &founders[&id]);
        settings.founders = founders.clone();
        Self::start(settings).await.expect("a member starts")
    }

    async fn leads(&self) -> bool {
        let read = self.read(ReadLevel::Anywhere, |_, _| ());
        read.await.expect("a leader is elected");
        self.status().raft.leader == Some(self.id())
    }

    async fn deposit(&self, deposit: Deposit) -> u64 {
        self.write(deposit).await.expect("the cluster runs")
    }

    async fn stop(&self) {
        self.shutdown().await.expect("the member runs");
    }
}

impl Replica for Node<Accounts> {
    /// The node and its transport get a thread, as in a `Member`.
    async fn start(id: NodeId, data: &Path, founders: &Addresses) -> Self {
        let listen: SocketAddr = founders[&id].parse().expect("an address");
        let options = TcpOptions::new(id, 1, listen, founders.clone());
        let config = Config::new(id, founders.keys().copied());
        let data = data.to_owned();
        let thread = RaftThread::start().expect("a thread starts");
        let node = thread.runtime().spawn(async move {
            let transport = TcpTransport::bind(options).await.expect("the port is free");
            Self::open(&data, config, transport, Accounts::default()).expect("a new log opens")
        });
        let node = node.await.expect("a node starts");
        thread.end_with(node.failed());
        node
    }

    async fn leads(&self) -> bool {
        self.leader().await == Ok(self.id())
    }

    async fn deposit(&self, Deposit { account, amount }: Deposit) -> u64 {
        let command = [account, amount].map(u64::to_le_bytes).concat();
        let applied = self.propose(command.into()).await;
        applied.expect("the leader is stable").response
    }

    async fn stop(&self) {
        self.shutdown().await.expect("the node runs");
    }
}

struct Cluster<M: Replica> {
    /// Runs the callers.
    runtime: Runtime,
    members: Vec<M>,
    leader: M,
    /// Deletes the logs when the cluster is dropped.
    _logs: TempDir,
}

impl<M: Replica> Cluster<M> {
    fn start() -> Self {
        let logs = TempDir::with_prefix_in("quorate-compare-", log_folder());
        let logs = logs.expect("a folder for logs");
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime starts");
        let ports = [1, 2, 3].map(|id| (id, TcpListener::bind("127.0.0.1:0")));
        let founders = Addresses::from(ports.map(|(id, port)| {
            let address = port.and_then(|port| port.local_addr());
            (NodeId(id), address.expect("a free port").to_string())
        }));
        let (members, leader) = runtime.block_on(async {
            let mut members = Vec::new();
            for id in founders.keys() {
                members.push(M::start(*id, &logs.path().join(id.to_string()), &founders).await);
            }
            loop {
                for member in &members {
                    if member.leads().await {
                        return (members.clone(), member.clone());
                    }
                }
            }
        });
        Self {
            runtime,
            members,
            leader,
            _logs: logs,
        }
    }

    /// Returns the number of writes. Each caller checks that each of its writes runs once.
    fn step(&self, callers: u64) -> u64 {
        let caller = |account| {
            let leader = self.leader.clone();
            async move {
                let deposit = || leader.deposit(Deposit { account, amount: 1 });
                let first = deposit().await;
                for count in 1..STEP {
                    assert_eq!(deposit().await, first + count);
                }
            }
        };
        let all = async {
            JoinSet::from_iter((0..callers).map(caller))
                .join_all()
                .await
        };
        self.runtime.block_on(all);
        callers * STEP
    }
}

impl<M: Replica> Drop for Cluster<M> {
    fn drop(&mut self) {
        for member in &self.members {
            self.runtime.block_on(member.stop());
        }
    }
}
