//! Proposals on any member.

use bytes::Bytes;

use crate::command::{Command, Reply};
use crate::node::outcome;
use crate::{Applied, Node, ProposeFailed, Replicated};

impl<S: Replicated> Node<S> {
    /// Like [`propose`](Self::propose), but works on every member. If this node does not lead, it
    /// asks the leader to append the command, and returns the result of applying it here.
    ///
    /// The command runs at most once. If a request or its answer is lost, the call fails with
    /// [`ProposeFailed::Unknown`] after an election timeout. It also does if this node has applied
    /// the command before the leader's answer arrives, which needs a transport that lets entries
    /// overtake urgent messages. At most 256 requests are on their way to the leader, and further
    /// calls wait here.
    ///
    /// A refusal by the leader, for example because too many proposals wait, is reported as
    /// [`ProposeFailed::NotLeader`]. So is every call on a witness, which applies nothing.
    ///
    /// ```
    /// # use quorate_raft_node::{Bytes, Memory, RestoreError};
    /// # use quorate_raft_node::{Config, Index, Node, NodeId, StateMachine};
    /// # struct Count(u64);
    /// # impl StateMachine for Count {
    /// #     type Response = u64;
    /// #     fn apply(&mut self, _: Index, _: &Bytes) -> u64 { self.0 += 1; self.0 }
    /// #     fn snapshot(&self) -> Bytes { Bytes::copy_from_slice(&self.0.to_le_bytes()) }
    /// #     fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> { Ok(()) }
    /// # }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = tempfile::tempdir()?;
    /// # let ids = [NodeId(1), NodeId(2)];
    /// # let mut nodes = Vec::new();
    /// # for (id, transport) in ids.into_iter().zip(Memory::mesh(ids, 1_024)) {
    /// #     let directory = directory.path().join(id.0.to_string());
    /// #     nodes.push(Node::open(&directory, Config::new(id, ids), transport, Count(0))?);
    /// # }
    /// for node in &nodes {
    ///     node.leader().await?;
    ///     node.propose_anywhere("add one".into()).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn propose_anywhere(
        &self,
        command: Bytes,
    ) -> impl Future<Output = Result<Applied<S::Response>, ProposeFailed>> + Send + use<S> {
        let (reply, answer) = Reply::channel();
        outcome(
            self.inbox(),
            Command::ProposeAnywhere { command, reply },
            answer,
        )
    }
}
