//! Shutdowns, faults and refused starts. All callers get an answer.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{Config, Index, Message};
use quorate_raft_log::{Log, LogOptions};
use quorate_raft_node::{
    Fault, Node, NodeOptions, NodeStatus, ProposeFailed, ReadFailed, ReadLevel, RestoreError,
    StartError, StateMachine, Stopped,
};
use quorate_test_kit::{PATIENCE, bound, soon};
use quorate_transport::{Received, Refused, Transmit, Transport};
use tokio::task::JoinSet;

use crate::common::{AnyState, AnyTransport, Cluster, Ledger, alone, commands};

/// Returns a leader without a majority, with three proposals that cannot complete.
async fn stranded() -> (Cluster, usize, JoinSet<Result<usize, ProposeFailed>>) {
    let cluster = Cluster::start_with(3, |options| options.max_open_proposals = 3);
    loop {
        cluster.propose("x").await;
        let leader = cluster.leader().await;
        cluster.cut(leader);
        let mut proposals = JoinSet::new();
        for count in 0..3 {
            let propose = cluster.node(leader).propose(format!("{count}").into());
            proposals.spawn(async move { propose.await.map(|applied| applied.response) });
        }
        // The node has accepted all proposals, or it stepped down before.
        let taken = cluster.wait_status(leader, "proposals", |status| {
            status.open_proposals == 3 || status.counters.proposals_refused > 0
        });
        if taken.await.open_proposals == 3 {
            return (cluster, leader, proposals);
        }
        cluster.mend(leader);
    }
}

#[tokio::test]
async fn dropping_the_last_handle_answers_open_proposals_with_unknown() {
    let (mut cluster, leader, proposals) = stranded().await;
    let node = cluster.nodes[leader].take().unwrap();
    let applied = node.wait_applied(Index(1_000_000));
    let mut status = node.subscribe();
    drop(node);
    let answers = soon("answers", proposals.join_all()).await;
    assert_eq!(answers, [const { Err(ProposeFailed::Unknown) }; 3]);
    assert_eq!(soon("the end", applied).await, Err(Stopped));
    let stopped = soon("the end", status.wait_for(|status| status.stopped)).await;
    assert!(stopped.is_ok());
}

#[tokio::test]
async fn a_shutdown_answers_open_proposals_with_unknown_and_refuses_new_requests() {
    let (cluster, leader, proposals) = stranded().await;
    let node = cluster.node(leader).clone();
    soon("a shutdown", node.shutdown()).await.unwrap();
    let answers = soon("answers", proposals.join_all()).await;
    assert_eq!(answers, [const { Err(ProposeFailed::Unknown) }; 3]);
    assert_eq!(
        soon("a refusal", node.propose("x".into())).await,
        Err(ProposeFailed::Stopped)
    );
    for level in [ReadLevel::Local, ReadLevel::Lease, ReadLevel::Linearizable] {
        let read = soon("a refusal", node.read(level, |_, _| ())).await;
        assert_eq!(read, Err(ReadFailed::Stopped));
    }
    assert!(soon("no fault", node.failed()).await.is_none());
    assert!(soon("a second shutdown", node.shutdown()).await.is_ok());
    assert!(node.status().stopped);
    assert_eq!(soon("a refusal", node.leader()).await, Err(Stopped));
}

#[tokio::test]
async fn proposals_over_the_limit_are_refused() {
    let (cluster, leader, _proposals) = stranded().await;
    let answer = soon("a refusal", cluster.node(leader).propose("x".into())).await;
    // The leader may have stepped down meanwhile.
    assert!(matches!(
        answer,
        Err(ProposeFailed::Overloaded | ProposeFailed::NotLeader { .. })
    ));
}

#[tokio::test]
async fn proposals_that_a_new_leader_replaced_are_lost() {
    let (cluster, old, proposals) = stranded().await;
    // A proposal is lost when another entry is committed in its place.
    cluster.propose_each(commands(3)).await;
    cluster.mend(old);
    let answers = soon("answers", proposals.join_all()).await;
    assert_eq!(answers, [const { Err(ProposeFailed::Lost) }; 3]);
}

#[tokio::test]
async fn a_failing_disk_ends_the_node_and_answers_all_callers() {
    let cluster = Cluster::start_with(1, |options| options.snapshot_every = 1);
    cluster.propose("x").await;
    let node = cluster.node(0).clone();
    // Open files can still be written, but no snapshot can be saved. Repeat the removal, because a
    // snapshot that is being saved can create a file meanwhile.
    while cluster.log_dir(0).exists() {
        let _ = std::fs::remove_dir_all(cluster.log_dir(0));
        tokio::task::yield_now().await;
    }
    let mut proposals = JoinSet::new();
    for count in 0..100 {
        let propose = node.propose(format!("{count}").into());
        proposals.spawn(async move { propose.await.map(|applied| applied.response) });
    }
    let fault = soon("a fault", node.failed()).await.unwrap();
    assert!(matches!(fault, Fault::Write { .. }), "{fault}");
    for answer in soon("answers", proposals.join_all()).await {
        assert!(
            matches!(
                answer,
                Ok(_) | Err(ProposeFailed::Unknown | ProposeFailed::Stopped)
            ),
            "{answer:?}"
        );
    }
    assert!(soon("a fault", node.shutdown()).await.is_err());
    assert_eq!(
        soon("a refusal", node.propose("x".into())).await,
        Err(ProposeFailed::Stopped)
    );
}

#[tokio::test]
async fn a_state_machine_that_panics_ends_the_node() {
    let in_a_thread = Cluster::start(1);
    let on_the_runtime = Cluster::start_with(1, |options| options.apply_on_runtime = true);
    for cluster in [in_a_thread, on_the_runtime] {
        cluster.propose("x").await;
        let node = cluster.node(0);
        let answer = soon("an answer", node.propose("panic".into())).await;
        assert_eq!(answer, Err(ProposeFailed::Unknown));
        let fault = soon("a fault", node.failed()).await.unwrap();
        let Fault::Panicked { thread, message } = fault else {
            panic!("{fault}");
        };
        assert_eq!(thread, "apply");
        assert!(
            message.contains("the test requested this panic"),
            "{message}"
        );
        let read = soon("an end", node.read(ReadLevel::Local, |_, _| ())).await;
        assert_eq!(read, Err(ReadFailed::Stopped));
    }
}

#[test]
fn all_calls_end_when_the_runtime_shuts_down() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (_, node, proposals) = runtime.block_on(async {
        let (cluster, leader, proposals) = stranded().await;
        let node = cluster.node(leader).clone();
        (cluster, node, proposals)
    });
    drop(proposals);
    let late = node.propose("x".into());
    runtime.shutdown_timeout(PATIENCE);
    let other = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    other.block_on(async {
        let fault = soon("the end", node.failed()).await;
        assert!(matches!(fault, Some(Fault::Abandoned)));
        assert_eq!(soon("an end", late).await, Err(ProposeFailed::Stopped));
        let read = soon("an end", node.read(ReadLevel::Local, |_, _| ())).await;
        assert_eq!(read, Err(ReadFailed::Stopped));
        let applied = soon("an end", node.wait_applied(Index(1_000_000))).await;
        assert_eq!(applied, Err(Stopped));
    });
}

/// A state machine that refuses every snapshot.
struct Picky;

impl StateMachine for Picky {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Err(RestoreError::new("unknown format"))
    }
}

fn start<S: StateMachine>(
    dir: &std::path::Path,
    voters: &[NodeId],
    state: S,
) -> Result<Node<S>, StartError> {
    let (log, opened) = Log::open(dir, LogOptions::default()).unwrap();
    let transport = alone(NodeId(0));
    let options = NodeOptions::new(Config::new(NodeId(0), voters.iter().copied()));
    Node::start(options, log, opened, transport, state)
}

#[tokio::test]
async fn a_node_refuses_invalid_settings_and_unreadable_snapshots() {
    let mut cluster = Cluster::start_with(1, |options| options.snapshot_every = 1);
    let applied = cluster.propose("x").await;
    let saved = cluster.wait_status(0, "a snapshot", |status| {
        status.counters.snapshots_saved > 0
    });
    saved.await;
    cluster.stop_node(0).await;
    let dir = cluster.log_dir(0);
    assert!(matches!(
        start(&dir, &[NodeId(0)], AnyState::new(Picky)),
        Err(StartError::Restore { .. })
    ));
    // The refused start has not changed the log, and has unlocked it.
    let (log, opened) = Log::open(&dir, LogOptions::default()).unwrap();
    let mut options = NodeOptions::new(Config::new(NodeId(0), [NodeId(0)]));
    options.raft.heartbeat_interval = Duration::ZERO;
    let transport = alone(NodeId(0));
    let started = Node::start(options, log, opened, transport, Ledger::default());
    assert!(matches!(started, Err(StartError::Raft(_))));
    let empty = tempfile::tempdir().unwrap();
    assert!(matches!(
        start(empty.path(), &[NodeId(7)], Ledger::default()),
        Err(StartError::Raft(_))
    ));
    let small = LogOptions {
        max_record_bytes: 1 << 20,
        ..LogOptions::default()
    };
    let (log, opened) = Log::open(&dir, small).unwrap();
    let options = NodeOptions::new(Config::new(NodeId(0), [NodeId(0)]));
    let transport = alone(NodeId(0));
    let started = Node::start(options, log, opened, transport, Ledger::default());
    assert!(matches!(
        started,
        Err(StartError::RecordLimit {
            limit_bytes: 0x10_0000,
            ..
        })
    ));
    let node = start(&dir, &[NodeId(0)], Ledger::default()).unwrap();
    let again = node.wait_applied(applied.position.index);
    soon("the entries of the log", again).await.unwrap();
    let read = node.read(ReadLevel::Local, |ledger, _| ledger.0.len());
    assert_eq!(soon("a read", read).await, Ok(1));
}

/// Otherwise the first command that the transport cannot carry would block all later commits.
#[tokio::test]
async fn a_node_refuses_a_transport_that_cannot_carry_its_largest_command() {
    let start = |carried_bytes| {
        let dir = tempfile::tempdir().unwrap();
        let (log, opened) = Log::open(dir.path(), LogOptions::default()).unwrap();
        let mut options = NodeOptions::new(Config::new(NodeId(1), [NodeId(1)]));
        options.raft.max_command_bytes = 32 << 20;
        let transport = Slow {
            left: 0,
            closed: Arc::default(),
            carried_bytes,
        };
        Node::start(
            options,
            log,
            opened,
            AnyTransport::new(transport),
            Ledger::default(),
        )
    };
    let refused = start(16 << 20).unwrap_err().to_string();
    for part in [
        "33554489",
        "16777216",
        "max_command_bytes",
        "max_frame_bytes",
    ] {
        assert!(refused.contains(part), "{part} in: {refused}");
    }
    start((32 << 20) + 56).unwrap_err();
    start((32 << 20) + 57).unwrap();
}

#[test]
fn a_start_outside_a_runtime_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let started = start(dir.path(), &[NodeId(0)], Ledger::default());
    assert!(matches!(started, Err(StartError::NoRuntime)));
}

/// The caller holds the future of the proposal, but does not poll it.
#[tokio::test]
async fn a_proposal_that_is_not_polled_does_not_block_a_shutdown() {
    let cluster = Cluster::start(1);
    cluster.leader().await;
    let node = cluster.node(0);
    // Fill the queue of the node, and add one proposal that waits for a free place.
    let propose = || Box::pin(node.propose(Bytes::from("x")));
    let mut placed: Vec<_> = (0..1_024).map(|_| propose()).collect();
    let mut waiting = pin!(node.propose(Bytes::from("y")));
    poll_fn(|cx| {
        for proposal in &mut placed {
            assert!(proposal.as_mut().poll(cx).is_pending());
        }
        assert!(waiting.as_mut().poll(cx).is_pending());
        Poll::Ready(())
    })
    .await;
    soon("a shutdown", node.shutdown()).await.unwrap();
    for proposal in placed {
        soon("an answer", proposal).await.ok();
    }
    let refused = soon("a refusal", waiting).await;
    assert_eq!(
        refused.map(|applied| applied.response),
        Err(ProposeFailed::Stopped)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_reads_during_a_shutdown_are_answered() {
    let mut cluster = Cluster::start(1);
    cluster.stop_node(0).await;
    for _ in 0..bound(20, 400) {
        // Use the same directory again: a first start takes longer.
        cluster.start_node(0);
        let node = cluster.nodes[0].take().unwrap();
        let (begun, reading) = mpsc::channel();
        let readers = [(); 3].map(|()| {
            let node = node.clone();
            let begun = begun.clone();
            std::thread::spawn(move || {
                let mut context = Context::from_waker(Waker::noop());
                let mut waiting = Vec::new();
                let mut refused = 0;
                while refused < 10 {
                    let mut read = Box::pin(node.read(ReadLevel::Local, |_, _| ()));
                    match read.as_mut().poll(&mut context) {
                        Poll::Pending => waiting.push(read),
                        Poll::Ready(Err(ReadFailed::Stopped)) => refused += 1,
                        Poll::Ready(_) => {}
                    }
                    waiting.retain_mut(|read| read.as_mut().poll(&mut context).is_pending());
                    let _ = begun.send(());
                }
                waiting
            })
        });
        for _ in 0..500 {
            reading.recv().unwrap();
        }
        soon("a shutdown", node.shutdown()).await.unwrap();
        for reader in readers {
            for read in reader.join().unwrap() {
                soon("an answer", read).await.ok();
            }
        }
    }
}

/// The commands are committed and wait for a blocked state machine. Then a snapshot from a new
/// leader replaces them.
#[tokio::test]
async fn committed_proposals_that_a_snapshot_replaces_end_as_unknown() {
    let cluster = Cluster::start_with(3, |options| {
        options.snapshot_every = 10;
        options.keep_entries = 0;
    });
    cluster.propose("x").await;
    let (old, release, mut proposals) = loop {
        let old = cluster.leader().await;
        let (release, released) = mpsc::channel::<()>();
        let busy = cluster.node(old).read(ReadLevel::Local, move |_, _| {
            let _ = released.recv();
        });
        tokio::spawn(busy);
        let mut proposals = JoinSet::new();
        let before = cluster.node(old).fresh_status().await.unwrap().raft.commit;
        // Commit each command separately, to get more batches than the queue of the state machine
        // holds.
        for count in 0..40 {
            let propose = cluster.node(old).propose(format!("{count}").into());
            proposals.spawn(async move { propose.await.map(|applied| applied.response) });
            let proposed = |status: &NodeStatus| {
                status.raft.commit.0 > before.0 + count || status.counters.proposals_refused > 0
            };
            cluster.wait_status(old, "a commit", proposed).await;
        }
        if cluster.node(old).status().counters.proposals_refused == 0 {
            break (old, release, proposals);
        }
    };
    cluster.cut(old);
    let last = cluster.propose_each(commands(30)).await;
    cluster.mend(old);
    cluster
        .wait_status(old, "a snapshot", |status| status.raft.last.index >= last)
        .await;
    drop(release);
    let mut unknown = 0;
    while let Some(answer) = soon("an answer", proposals.join_next()).await {
        match answer.unwrap() {
            Ok(_) => {}
            Err(ProposeFailed::Unknown) => unknown += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert!(unknown > 0, "the snapshot replaced no waiting command");
}

/// A transport that closes slowly, and limits the length of messages.
struct Slow {
    left: u32,
    closed: Arc<AtomicBool>,
    carried_bytes: usize,
}

impl Transport for Slow {
    type Message = Message;

    fn max_message_bytes(&self) -> usize {
        self.carried_bytes
    }

    fn send(&mut self, _: Transmit<Message>) -> Result<(), Refused<Message>> {
        Ok(())
    }

    fn poll_recv(&mut self, _: &mut Context<'_>) -> Poll<Received<Message>> {
        Poll::Pending
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.left > 0 {
            self.left -= 1;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.closed.store(true, Ordering::Relaxed);
        Poll::Ready(())
    }
}

#[tokio::test]
async fn a_shutdown_waits_until_the_transport_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let (log, opened) = Log::open(dir.path(), LogOptions::default()).unwrap();
    let closed = Arc::new(AtomicBool::new(false));
    let transport = Slow {
        left: 100,
        closed: Arc::clone(&closed),
        carried_bytes: usize::MAX,
    };
    let options = NodeOptions::new(Config::new(NodeId(1), [NodeId(1)]));
    let node = Node::start(
        options,
        log,
        opened,
        AnyTransport::new(transport),
        Ledger::default(),
    )
    .unwrap();
    soon("a shutdown", node.shutdown()).await.unwrap();
    assert!(closed.load(Ordering::Relaxed));
}
