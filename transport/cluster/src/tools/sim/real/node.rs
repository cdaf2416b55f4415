//! The process of a node: what `quorate serve` does around a [`Member`], and the checks of its
//! state and its end.

use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft::seam::Boxed;
use quorate_raft::seam::start::Action;
use quorate_raft_core::{Message, Rejection};
use quorate_raft_log::OpenError;
use quorate_raft_node::{Counters, Node, ReadLevel, StartError, StateMachine};
use quorate_raft_sim::real::{Computer, Network, Program};
use tokio::sync::{Semaphore, mpsc, watch};

use super::cluster::{Cluster, Listener, Order};
use super::observations::State;
use super::user::client_of_node;
use crate::serve::{AnyTransport, Directory, Front, Links, Member, Replica, ServeError, decide};

/// How often the state of a node is examined.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// After these exit codes, the systemd unit in `deploy` does not restart the node.
const FINAL_EXIT_CODES: [u8; 2] = [4, 7];

pub(super) struct Nodes(pub(super) Arc<Cluster>);

impl Program for Nodes {
    type Message = Message;

    fn start(&mut self, computer: Computer, network: Network<Message>) {
        let cluster = self.0.clone();
        cluster.observations().statuses.remove(&computer.id());
        computer.clone().spawn(async move {
            loop {
                match serve(&cluster, &computer, &network).await {
                    Ok(()) if computer.below(2) == 0 => {
                        computer.count("a node starts again in its process")
                    }
                    Ok(()) => return computer.exit(),
                    // It is started again, with the addresses of today's computers.
                    Err(ServeError::JoinUnanswered { .. }) => {}
                    Err(error) => return end(&cluster, &computer, &error),
                }
            }
        });
    }

    fn label(&self, message: &Message) -> String {
        quorate_raft_sim::label(message)
    }

    fn show(&self, id: NodeId) -> String {
        let status = self
            .0
            .listener(id)
            .and_then(|listener| Some(listener.node?.status().raft));
        status.map_or_else(String::new, |raft| format!("{:?} {}", raft.role, raft.term))
    }
}

/// Runs a node until it fails, or an operator stops it.
async fn serve(
    cluster: &Arc<Cluster>,
    computer: &Computer,
    network: &Network<Message>,
) -> Result<(), ServeError> {
    let id = computer.id();
    let env = computer.env();
    let settings = cluster.settings(id)?;
    let has_given_seeds = cluster.observations().has_given_seeds;
    cluster.observations().uses_seeds = has_given_seeds;
    let front = Front::new(&settings, &env);
    let (listener, ordered, mut requests) = Listener::new(computer, front.routes());
    let listening = cluster.listen(listener);
    let client = client_of_node(cluster, computer);
    let decided = decide(settings, env.clone(), &front, client, &no_twin).await?;
    if decided.has_joined() {
        let has_run = cluster.observations().started.contains(&id);
        computer.count(if has_run {
            "a node replaces itself"
        } else {
            "a node joins"
        });
    }
    let links = links(AnyTransport::new(network.open()));
    let member = Member::start(decided, env, links)?;
    front.hand_over(member.router());
    listening.show(member.node().clone());
    if member.node().status().raft.lost.is_some() {
        computer.count("a node repairs its log");
    }
    cluster.observations().started.insert(id);
    let failure = tokio::select! {
        biased;
        error = member.failed() => Some(error),
        () = attend(cluster, computer, member.node(), ordered) => None,
    };
    let requests = async move {
        drop(listening);
        requests.recv().await;
    };
    member.drain(requests).await;
    let stopped = member.stop().await;
    cluster.observations().statuses.remove(&id);
    failure.map_or(stopped, Err)
}

/// No two simulated nodes run on copies of one directory at the same time.
pub(super) fn no_twin(_address: String) -> Boxed<'static, Option<u32>> {
    Box::pin(async { None })
}

pub(super) fn links(transport: AnyTransport<Message>) -> Links {
    // Two of them may be watchers.
    let max_connections = 8;
    Links {
        transport,
        tcp: None,
        faults: None,
        max_connections,
        connections: Arc::new(Semaphore::new(max_connections)),
        stop: watch::Sender::new(false),
    }
}

/// Examines the node regularly, and follows the orders of the operator. Ends when the node must
/// stop.
async fn attend(
    cluster: &Cluster,
    computer: &Computer,
    node: &Node<Replica>,
    mut orders: mpsc::UnboundedReceiver<Order>,
) {
    let mut before = Counters::default();
    loop {
        match computer.timeout(LOOK_EVERY, orders.recv()).await.flatten() {
            None => examine(cluster, computer, node, &mut before).await,
            Some(Order::Restart) => return,
            Some(Order::HandOver) => {
                if node.hand_over().await.is_ok() {
                    computer.count("a leader hands over");
                }
            }
            Some(Order::StartTwice) => start_twice(cluster, computer),
        }
    }
}

/// `before` are the counters at the last look.
async fn examine(
    cluster: &Cluster,
    computer: &Computer,
    node: &Node<Replica>,
    before: &mut Counters,
) {
    let state = node.read(ReadLevel::Local, |replica, at| {
        (
            at.applied,
            State {
                digest: replica.digest(),
                checksum: crc32fast::hash(&replica.snapshot()),
            },
            replica.service().has_seen_v4(),
        )
    });
    let Ok((applied, state, has_queues)) = state.await else {
        return;
    };
    let id = computer.id();
    let mut status = node.status();
    if let Some((member, index)) = status.diverged.first() {
        computer.fail(format!(
            "equal states: {id} finds that the digest of {member} differs at {index}"
        ));
    }
    if status.counters.snapshots_restored > before.snapshots_restored {
        computer.count("a node gets a snapshot");
    }
    if status.counters.digests_compared > before.digests_compared {
        computer.count("a leader compares digests");
    }
    *before = status.counters;
    let mut observations = cluster.observations();
    observations.has_queues |= has_queues;
    let (other, first) = *observations.states.entry(applied).or_insert((id, state));
    if first != state {
        computer.fail(format!(
            "equal states: {id} and {other} have different digests or snapshots at {applied}"
        ));
    }
    if status.raft.durable.0 > 0 {
        observations.have_entries.insert(id);
    }
    status.applied = applied;
    observations.statuses.insert(id, status);
}

fn start_twice(cluster: &Cluster, computer: &Computer) {
    let id = computer.id();
    let open = |settings| Directory::new(settings, computer.env()).execute(Action::Open);
    match cluster.settings(id).and_then(open) {
        Ok(_) => computer.fail(format!(
            "open twice: the directory of {id} was opened while {id} runs"
        )),
        Err(ServeError::Log {
            source: OpenError::Locked { .. },
            ..
        }) => computer.count("a second start is refused"),
        Err(error) => check_cause(computer, &error),
    }
}

fn end(cluster: &Cluster, computer: &Computer, error: &ServeError) {
    computer.note(|| error.to_string());
    let is_removal = matches!(
        error,
        ServeError::Rejected {
            source: Rejection::Removed { .. },
            ..
        } | ServeError::Start {
            source: StartError::Removed { .. }
        }
    );
    if is_removal && cluster.observations().leaving.contains(&computer.id()) {
        computer.count("a node learns of its removal");
        cluster.observations().computers.remove(&computer.id());
        computer.retire(computer.id());
    } else {
        check_cause(computer, error);
        computer.exit();
    }
}

/// Fails the run unless an injected fault of the disk explains the error.
fn check_cause(computer: &Computer, error: &ServeError) {
    let id = computer.id();
    let code = error.exit_code();
    if !computer.has_failed_io() && !computer.was_full() {
        computer.fail(format!(
            "ends: {id} fails without a fault of its disk: {error}"
        ));
    } else if FINAL_EXIT_CODES.contains(&code) {
        computer.fail(format!(
            "ends for good: a passing fault of its disk gives {id} the exit code {code}: {error}"
        ));
    } else if !computer.is_dead() {
        computer.count("a node ends because of its disk");
    }
}
