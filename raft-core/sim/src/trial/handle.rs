//! The calls of clients to a node, whether its state is in memory or on disk.

use bytes::Bytes;
use quorate_raft_node::{Node, NodeStatus, ProposeFailed, ReadLevel, Replicated};

use super::board::{News, tell};
use super::instance::Response;
use crate::real::Computer;

pub(super) trait Handle {
    /// Whether the process of the node is alive, and its published status passes a test.
    fn runs_with(&self, predicate: &dyn Fn(&NodeStatus) -> bool) -> bool;

    fn status(&self) -> NodeStatus;

    /// Sends `command`, or a read if it is `None`. The answer arrives as [`News`]. `outside` is the
    /// computer for clients outside of the cluster.
    fn send(&self, request: usize, command: Option<Bytes>, outside: &Computer);
}

pub(super) struct Started<S: Replicated> {
    pub(super) node: Node<S>,
    pub(super) computer: Computer,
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
