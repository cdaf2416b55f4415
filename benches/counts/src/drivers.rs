//! Writes to three nodes, and to many groups on three hosts. Each count includes the cores, logs
//! and state machines of all members.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use quorate_raft_node::env::Env;
use quorate_raft_node::{
    Config, GroupId, Host, HostOptions, Index, Log, LogOptions, Memory, Node, NodeId, NodeOptions,
    RestoreError, StateMachine,
};
use tempfile::TempDir;

use super::Paths;
use crate::world::World;

const MEMBERS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
const COMMAND: Bytes = Bytes::from_static(&[7; 256]);
const GROUPS: u64 = 1_000;

pub(crate) fn count(paths: &mut Paths) {
    nodes(paths);
    hosts(paths);
}

fn nodes(paths: &mut Paths) {
    let world = World::new();
    let folder = TempDir::new().expect("a folder for logs");
    let start = |(id, transport): (NodeId, _)| {
        let directory = folder.path().join(id.to_string());
        let log = Log::open_in(Arc::clone(world.files()), &directory, LogOptions::default());
        let (log, opened) = log.expect("a new log opens");
        let mut options = NodeOptions::new(Config::new(id, MEMBERS));
        options.seed = id.0;
        let env = Arc::<World>::clone(&world);
        Node::start_in(env, options, log, opened, transport, Stateless).expect("a node starts")
    };
    let mesh = MEMBERS.into_iter().zip(Memory::mesh(MEMBERS, 1_024));
    let nodes: Vec<_> = mesh.map(start).collect();
    let leader = leader(&world, &nodes);
    for (name, callers, times) in [("1 caller", 1, 100), ("64 callers", 64, 20)] {
        let mut callers = Callers::new(callers);
        paths.count(
            &format!("raft node: {name}, an entry of 256 B each, three members"),
            times,
            || callers.call(&world, || write(leader)),
        );
    }
    paths.count(
        "raft node: propose_many with 64 entries of 256 B, three members",
        20,
        || {
            let results = world.call(leader.propose_many(vec![COMMAND; 64]));
            assert!(results.iter().all(Result::is_ok), "the leader is stable");
        },
    );
}

fn hosts(paths: &mut Paths) {
    let world = World::new();
    let folder = TempDir::new().expect("a folder for logs");
    let open = |(id, transport): (NodeId, _)| {
        let directory = folder.path().join(id.to_string());
        let mut options = HostOptions::new(id);
        options.groups.seed = id.0;
        let env = Arc::<World>::clone(&world);
        Host::open_in(env, &directory, options, transport).expect("a host opens")
    };
    let mesh = MEMBERS.into_iter().zip(Memory::mesh(MEMBERS, 1_024));
    let hosts: Vec<_> = mesh.map(open).collect();
    let found = |group| {
        let start = |host: &Host| host.group(GroupId(group), MEMBERS, Stateless);
        let members = hosts.iter().map(start).collect::<Result<Vec<_>, _>>();
        members.expect("the members start")
    };
    let groups: Vec<_> = (0..GROUPS).map(found).collect();
    let leaders = groups.iter().map(|members| leader(&world, members));
    let leaders: Vec<_> = leaders.collect();
    let mut leaders = leaders.into_iter().cycle();
    // The warm-up of the first path writes to each group once.
    for (name, callers, times) in [("100 callers", 100, 10), ("1 caller", 1, 100)] {
        let mut callers = Callers::new(callers);
        paths.count(
            &format!("raft host: {name}, an entry of 256 B each, 1,000 groups"),
            times,
            || callers.call(&world, || write(leaders.next().expect("a cycle"))),
        );
    }
}

/// Waits for the first election.
fn leader<'a>(world: &World, members: &'a [Node<Stateless>]) -> &'a Node<Stateless> {
    let leader = world.call(members[0].leader()).expect("the members run");
    &members[leader.0 as usize]
}

async fn write(leader: &Node<Stateless>) {
    leader.propose(COMMAND).await.expect("the leader is stable");
}

/// Concurrent callers that allocate nothing.
struct Callers<F>(Vec<Pin<Box<Option<F>>>>);

impl<F: Future<Output = ()>> Callers<F> {
    fn new(callers: usize) -> Self {
        Self((0..callers).map(|_| Box::pin(None)).collect())
    }

    /// Each caller makes one call, and waits for its end.
    fn call(&mut self, world: &World, mut call: impl FnMut() -> F) {
        for caller in &mut self.0 {
            caller.set(Some(call()));
        }
        world.run_until(|cx| {
            let mut all = Poll::Ready(());
            for caller in &mut self.0 {
                match caller.as_mut().as_pin_mut().map(|call| call.poll(cx)) {
                    Some(Poll::Pending) => all = Poll::Pending,
                    _ => caller.set(None),
                }
            }
            all
        });
    }
}

struct Stateless;

impl StateMachine for Stateless {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}
