//! A member with its state on disk, whose process is killed again and again.

mod client;
mod files;
pub(crate) mod ledger;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use files::{Files, wait, wait_changes};
use ledger::Ledger;
use quorate_clocks::SplitMix64;
use quorate_raft_core::PeerStatus;
use quorate_raft_node::{
    Config, Durable, Founding, Index, Message, Node, NodeId, NodeOptions, ReadLevel, StoreError,
};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{bound, is_thorough, soon, until};
use tokio::task::JoinSet;

use crate::common::AnyTransport;

/// The member that is killed.
const KILLED: NodeId = NodeId(3);
const KILLS: usize = 60;
/// This many kills must interrupt a transfer of the state, and this many its installation.
const INTERRUPTED: usize = 5;

/// A member that lacks more entries than this needs a copy of the state.
const SNAPSHOT_EVERY: u64 = 200;

type Member = Node<Durable<Ledger>>;
type Addresses = BTreeMap<NodeId, String>;

/// Binds a port for each member, and returns their addresses.
fn listen(members: &[NodeId]) -> (Vec<TcpListener>, Addresses) {
    let bind = |_| TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners: Vec<_> = members.iter().map(bind).collect();
    let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
    let addresses = listeners.iter().map(address);
    let addresses = members.iter().copied().zip(addresses).collect();
    (listeners, addresses)
}

async fn start(
    id: NodeId,
    place: &Path,
    listener: &TcpListener,
    addresses: &Addresses,
    open: impl Fn(&Path) -> Result<Ledger, StoreError> + Send + 'static,
) -> Member {
    let mut options = NodeOptions::new(Config::new(id, addresses.keys().copied()));
    // The killed member may never get far enough in its first starts to take part in a bootstrap.
    options.raft.founding = Founding::Auto;
    options.raft.election_timeout = Duration::from_millis(400);
    options.raft.heartbeat_interval = Duration::from_millis(50);
    options.raft.snapshot_chunk_bytes = 4 << 10;
    options.snapshot_every = SNAPSHOT_EVERY;
    options.snapshot_bytes_per_second = 10_000_000;
    options.keep_entries = 0;
    options.keep_bytes_for_followers = 0;
    let address = listener.local_addr().unwrap();
    let mut tcp = TcpOptions::new(id, 77, address, addresses.clone());
    tcp.listener = Some(listener.try_clone().unwrap());
    let transport = AnyTransport::new(TcpTransport::<Message>::bind(tcp).await.unwrap());
    Node::open(place, options, transport, Durable::new(open)).unwrap()
}

/// What the killed member is doing.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Moment {
    FirstStart,
    /// Receiving a copy of the state.
    Transfer,
    /// Opening the copy, and removing the old state.
    Installation,
    /// Applying commands.
    Work,
}

impl Moment {
    fn of(kill: usize, random: &mut SplitMix64) -> Self {
        match kill {
            0..5 => Self::FirstStart,
            5..40 if random.below(2) == 0 => Self::Transfer,
            5..40 => Self::Installation,
            // No copy replaces the state after these, so a mistake stays.
            _ => Self::Work,
        }
    }
}

/// Waits until the killed member has all current entries and `more`, or leads.
async fn wait_progress(nodes: &[Member], more: u64) {
    let last = nodes[0].status().raft.last.index.0 + more;
    let has_all = |peer: &PeerStatus| peer.id == KILLED && peer.matched.0 >= last;
    let has_progressed = |node: &Member| {
        let status = node.status().raft;
        status.leader == Some(KILLED) || status.peers.iter().any(has_all)
    };
    until("progress", || nodes.iter().any(has_progressed)).await;
}

/// Waits until a member has applied an entry, and returns its first `count` commands.
async fn commands(node: &Member, index: Index, count: usize) -> Vec<String> {
    let applied = soon("the last command", node.wait_applied(index));
    applied.await.unwrap();
    let read = node.read(ReadLevel::Local, move |ledger, _| {
        ledger.commands.iter().take(count).cloned().collect()
    });
    read.await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_member_has_every_command_once_and_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let place = |id: NodeId| directory.path().join(id.to_string());
    let ids = [1, 2, KILLED.0].map(NodeId);
    let (listeners, addresses) = listen(&ids);
    let mut nodes = Vec::new();
    for (id, listener) in ids.into_iter().zip(&listeners).take(2) {
        nodes.push(start(id, &place(id), listener, &addresses, Ledger::open).await);
    }
    let client = Arc::new(Client::new(nodes[0].clone()));
    let mut steady = JoinSet::new();
    for _ in 0..2 {
        steady.spawn(Arc::clone(&client).propose_steadily());
    }

    let listener = &listeners[2];
    let place = place(KILLED);
    let mut random = SplitMix64::new(1);
    let mut transfers = 0;
    let mut installations = 0;
    for kill in 0..bound(8, KILLS) {
        let moment = Moment::of(kill, &mut random);
        let installs = moment != Moment::Installation;
        if matches!(moment, Moment::Transfer | Moment::Installation) {
            client.leave_behind(&nodes).await;
        }
        let before = Files::of(&place);
        let mut process = process::start(&place, listener, &addresses, installs);
        match moment {
            Moment::FirstStart => wait_changes(&place, random.below(5)).await,
            Moment::Transfer => {
                wait(&place, "a transfer", |files| {
                    // The first step can be to install a copy that has arrived before.
                    files.arriving() != before.arriving() || files.states() != before.states()
                })
                .await;
                wait_changes(&place, random.below(5)).await;
            }
            Moment::Installation => {
                wait(&place, "an installation", |files| {
                    files.states() != before.states()
                })
                .await;
            }
            Moment::Work => wait_progress(&nodes, random.below(60)).await,
        }
        process.kill();
        let files = Files::of(&place);
        if files.states().len() > 1 {
            installations += 1;
        } else if files.arriving() != before.arriving() {
            transfers += 1;
        }
    }
    if is_thorough() {
        assert!(
            transfers >= INTERRUPTED && installations >= INTERRUPTED,
            "the kills interrupted {transfers} transfers and {installations} installations"
        );
    }
    drop(steady);

    nodes.push(start(KILLED, &place, listener, &addresses, Ledger::open).await);
    let last = client.propose_surely().await;
    let index = last.position.index;
    let count = last.response;
    let killed = commands(&nodes[2], index, count).await;
    for node in &nodes[..2] {
        let others = commands(node, index, count).await;
        assert!(killed == others, "{:?} has other commands", node.id());
    }
    let once: BTreeSet<_> = killed.into_iter().collect();
    assert_eq!(once.len(), count);
    let acknowledged = client.acknowledged();
    let lost: Vec<_> = acknowledged.difference(&once).collect();
    assert!(lost.is_empty(), "{lost:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_killed_in_its_first_start_can_start_again() {
    // The directory of a new member has eight files.
    for files_when_killed in (0..=8).chain(0..=8) {
        let directory = tempfile::tempdir().unwrap();
        let place = directory.path().join("member");
        let (listeners, addresses) = listen(&[KILLED]);
        let mut process = process::start(&place, &listeners[0], &addresses, true);
        wait(&place, "files", |files| files.count() >= files_when_killed).await;
        process.kill();
        let node = start(KILLED, &place, &listeners[0], &addresses, Ledger::open).await;
        let first = Client::new(node).propose_surely().await;
        assert_eq!(first.response, 1);
    }
}
