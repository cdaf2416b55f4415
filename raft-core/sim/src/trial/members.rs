//! What each simulated computer runs: a [`Node`] with its log and its snapshots, around a
//! [`Proxy`]. An `App` brings its own process.

use core::fmt::Display;
use core::time::Duration;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_node::env::{Env, Limits};
use quorate_raft_node::{
    Config, Durable, Log, LogOptions, Message, Node, NodeOptions, NodeStatus, ProposeFailed,
    ReadLevel, Replicated, StartError,
};

use super::board::{Board, Handle, News, tell, with};
use super::instance::Response;
use super::proxy::{COMPARE_EVERY, Proxy};
use crate::label;
use crate::real::{Computer, Network, Ports, Program};

const DIRECTORY: &str = "/data";

/// The number of entries after which a member takes a snapshot.
const SNAPSHOT_EVERY: u64 = 8;
/// The number of entries that stay in the log although a snapshot contains them.
const KEPT_ENTRIES: u64 = 2;

pub(super) struct Members {
    pub(super) count: u64,
    pub(super) ports: Ports,
    /// The size of a typical snapshot.
    pub(super) snapshot_bytes: usize,
}

pub(super) const fn tune(options: &mut NodeOptions) {
    // Short elections, so that leaders change often. Few heartbeats, because each costs time.
    options.raft.election_timeout = Duration::from_millis(250);
    options.raft.heartbeat_interval = Duration::from_millis(100);
    options.snapshot_every = SNAPSHOT_EVERY;
    options.keep_entries = KEPT_ENTRIES;
    options.digest_every = COMPARE_EVERY;
}

pub(super) fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 4 << 10,
        ..LogOptions::default()
    }
}

impl Program for Members {
    type Message = Message;

    fn start(&mut self, computer: Computer, network: Network<Message>) {
        let (is_on_disk, app) = with(|board| {
            retire(board, computer.id());
            (board.reopen.is_some(), board.app.clone())
        });
        let own = computer.clone();
        if let Some(app) = app {
            let old = with(|board| board.old_process(own.id()));
            if old.is_some() {
                with(|board| board.upgrading.insert(own.id()));
                computer.spawn(end_for_upgrade(own.clone()));
            }
            let serve = old.unwrap_or(app.serve);
            return computer.spawn(serve(own, network, self.ports.clone(), self.count));
        }
        let mut options = NodeOptions::new(Config::new(own.id(), (1..=self.count).map(NodeId)));
        options.seed = own.life().seed;
        tune(&mut options);
        computer.spawn(async move {
            if is_on_disk {
                let computer = own.clone();
                let state = Durable::new(move |directory| Proxy::open(&computer, directory));
                serve(&own, &network, options, state).await;
            } else if let Ok(state) = Proxy::create(&own) {
                serve(&own, &network, options, state).await;
            }
        });
    }

    /// A node writes a snapshot in pieces of these sizes. Tiny pieces would make a large state
    /// slow.
    fn fit(&self, limits: &mut Limits) {
        limits.max_here_bytes = limits.max_here_bytes.max(self.snapshot_bytes);
        limits.sync_step_bytes = limits.sync_step_bytes.max(self.snapshot_bytes as u64);
    }

    fn label(&self, message: &Message) -> String {
        label(message)
    }

    fn show(&self, id: NodeId) -> String {
        let Some(status) = with(|board| Some(board.nodes.get(&id)?.status().raft)) else {
            return "starting".to_owned();
        };
        label::show_role(status.role, status.is_admitted, status.term)
    }
}

async fn end_for_upgrade(computer: Computer) {
    while with(|board| board.old_process(computer.id())).is_some() {
        computer.sleep(Duration::from_millis(20)).await;
    }
    computer.note(|| format!("{} is upgraded", computer.id()));
    computer.exit();
}

/// Runs a node until it fails. Then the process exits, and the lab starts it again.
async fn serve<S: Replicated<Response = Response>>(
    computer: &Computer,
    network: &Network<Message>,
    options: NodeOptions,
    state: S,
) {
    match start(computer, network, options, state) {
        Ok(node) => {
            let failed = node.failed();
            let started = Started {
                node,
                computer: computer.clone(),
            };
            with(|board| board.nodes.insert(computer.id(), Box::new(started)));
            if let Some(fault) = failed.await {
                exit(computer, &fault);
            }
        }
        Err(error) => exit(computer, &error),
    }
}

fn start<S: Replicated>(
    computer: &Computer,
    network: &Network<Message>,
    options: NodeOptions,
    state: S,
) -> Result<Node<S>, StartError> {
    let files = Arc::clone(computer.files());
    let (log, opened) = Log::open_in(files, Path::new(DIRECTORY), log_options())?;
    Node::start_in(computer.env(), options, log, opened, network.open(), state)
}

/// If the user's code has caused the error, the run has failed already.
pub(super) fn exit(computer: &Computer, error: &dyn Display) {
    let what = format!("{} stops: {error}", computer.id());
    if computer.is_dead() || computer.has_failed_io() || computer.was_full() {
        computer.note(|| what);
    } else {
        tell(News::Failed(own_fault(&what)));
    }
    computer.exit();
}

/// The message for a failure that no state machine can cause.
pub(super) fn own_fault(what: &str) -> String {
    format!(
        "quorate: {what}\nThis is a bug in Quorate, not in your state machine. Please report it."
    )
}

/// Forgets the node of a member, and keeps its counts.
pub(super) fn retire(board: &mut Board, id: NodeId) {
    if let Some(node) = board.nodes.remove(&id) {
        let counters = node.status().counters;
        board.counts.elections += counters.elections_won;
        board.counts.restored += counters.snapshots_restored;
    }
}

struct Started<S: Replicated> {
    node: Node<S>,
    computer: Computer,
}

impl<S: Replicated<Response = Response>> Handle for Started<S> {
    fn runs_with(&self, predicate: &dyn Fn(&NodeStatus) -> bool) -> bool {
        !self.computer.is_dead() && predicate(&self.node.subscribe().borrow())
    }

    fn status(&self) -> NodeStatus {
        self.node.status()
    }

    fn send(&self, request: usize, command: Option<Bytes>, _: &Computer) {
        if let Some(command) = command {
            let answer = self.node.propose(command);
            self.computer.spawn(async move {
                match answer.await {
                    Ok(applied) => tell(News::Applied(request, applied.response)),
                    Err(error @ ProposeFailed::TooLarge { .. }) => {
                        tell(News::Failed(format!("command: {error}")));
                    }
                    // The outcome is unknown. Report nothing, so that the client times out.
                    Err(error) if error.may_have_happened() => {}
                    Err(_) => tell(News::Refused(request)),
                }
            });
        } else {
            // An input of the model need not be `'static`, so it cannot be in this closure. The run
            // reads the state after this step instead. The state only gets newer, and the client
            // gets its answer later still, so the read is linearizable.
            let answer = self.node.read(ReadLevel::Anywhere, |_, _| ());
            let id = self.computer.id();
            self.computer.spawn(async move {
                tell(match answer.await {
                    Ok(()) => News::Readable(request, id),
                    Err(_) => News::Refused(request),
                });
            });
        }
    }
}
