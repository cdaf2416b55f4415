//! Changing the members of a running cluster.

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{MembershipChange, Position, Recovery};
use tokio::sync::oneshot;

use crate::command::{Command, MembersRequest};
use crate::{ChangeFailed, Node, RecoverFailed, Replicated};

impl<S: Replicated> Node<S> {
    /// Starts a description of a change, based on the members in the last published
    /// [status](Self::status).
    ///
    /// If the members have changed meanwhile, [`change_membership`](Self::change_membership)
    /// refuses it. Then start again.
    pub fn change(&self) -> MembershipChange {
        let status = self.status().raft;
        MembershipChange::of(status.membership_index, &status.membership)
    }

    /// Changes the members, and waits until the change is complete. Only works on the leader.
    /// Returns the entry that completed it.
    ///
    /// To add a member, start it with [`Config::joining`](quorate_raft_core::Config::joining) and
    /// make it a learner, with its address: `node.change().learner(id).at(id, "host:port")`. The
    /// membership tells all members the address, and they connect to each other. Make it a voter
    /// when it has caught up; until then, that is refused.
    ///
    /// A removed member stops with [`Rejection::Removed`](crate::Rejection::Removed) as soon as it
    /// reaches the leader. If it has seen its removal, it first goes on for five election timeouts.
    /// So wait for [`failed`](Self::failed) before you delete its data. A cluster without an
    /// [id](crate::Status::cluster) tells a removed member only while the leader's log has the
    /// change.
    ///
    /// Put a timeout around it: without a majority, it waits. Dropping the future does not cancel
    /// the change. A change with [`JointUntilLeft`](quorate_raft_core::Transition::JointUntilLeft)
    /// ends in the joint membership; call [`leave_joint`](Self::leave_joint) to complete it.
    ///
    /// ```
    /// use quorate_raft_node::{
    ///     Bytes, ChangeError, ChangeFailed, Config, Index, Memory, Node, NodeId, ReadLevel,
    /// };
    /// # use quorate_raft_node::{RestoreError, StateMachine};
    ///
    /// # struct Count(u64);
    /// # impl StateMachine for Count {
    /// #     type Response = ();
    /// #     fn apply(&mut self, _: Index, _: &Bytes) { self.0 += 1 }
    /// #     fn snapshot(&self) -> Bytes { Bytes::copy_from_slice(&self.0.to_le_bytes()) }
    /// #     fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
    /// #         let bytes = data[..].try_into().map_err(|_| RestoreError::new("not a number"))?;
    /// #         self.0 = u64::from_le_bytes(bytes);
    /// #         Ok(())
    /// #     }
    /// # }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = tempfile::tempdir()?;
    /// let founder = NodeId(1);
    /// let joining = NodeId(2);
    /// let mut nodes = Vec::new();
    /// let configs = [Config::new(founder, [founder]), Config::joining(joining)];
    /// for (config, transport) in configs.into_iter().zip(Memory::mesh([founder, joining], 64)) {
    ///     let path = directory.path().join(config.id.to_string());
    ///     nodes.push(Node::open(&path, config, transport, Count(0))?);
    /// }
    /// let leader = &nodes[0];
    /// leader.leader().await?;
    /// leader.propose(Bytes::from("add one")).await?;
    ///
    /// leader.change_membership(leader.change().learner(joining)).await?;
    /// // The learner can become a voter when it has caught up.
    /// let mut status = leader.subscribe();
    /// let done = loop {
    ///     match leader.change_membership(leader.change().voter(joining)).await {
    ///         Err(ChangeFailed::Refused(ChangeError::NotCaughtUp { .. } | ChangeError::Stale { .. })) => {
    ///             status.changed().await?;
    ///         }
    ///         done => break done?,
    ///     }
    /// };
    /// nodes[1].wait_applied(done.index).await?;
    /// assert_eq!(nodes[1].read(ReadLevel::Local, |count, _| count.0).await?, 1);
    /// # for node in &nodes {
    /// #     node.shutdown().await?;
    /// # }
    /// # Ok(())
    /// # }
    /// ```
    pub fn change_membership(
        &self,
        change: MembershipChange,
    ) -> impl Future<Output = Result<Position, ChangeFailed>> + Send + use<S> {
        self.ask_for_members(MembersRequest::Change(change))
    }

    /// Leaves a joint membership, and waits until that is committed. Only works on the leader.
    pub fn leave_joint(
        &self,
    ) -> impl Future<Output = Result<Position, ChangeFailed>> + Send + use<S> {
        self.ask_for_members(MembersRequest::LeaveJoint)
    }

    /// Continues the cluster **without a majority**, after the `lost` members are gone for good.
    /// Call it on one survivor, while all survivors run. It takes about five election timeouts, and
    /// returns when the survivors have committed their new membership.
    ///
    /// **Commands that only the lost members had are lost.** The call refuses to lose more: its
    /// error names the survivor with newer entries, or the members that really do not answer.
    /// [`Raft::recover`](quorate_raft_core::Raft::recover) has the rules. Indexes of lost commands
    /// are used again. Dropping the future does not cancel the recovery.
    pub fn recover(
        &self,
        lost: &[NodeId],
    ) -> impl Future<Output = Result<Recovery, RecoverFailed>> + Send + use<S> {
        self.recover_with(Some(lost.to_vec()), None)
    }

    /// Like [`recover`](Self::recover), with the arguments of
    /// [`Raft::recover`](quorate_raft_core::Raft::recover).
    #[doc(hidden)]
    pub fn recover_with(
        &self,
        lost: Option<Vec<NodeId>>,
        command: Option<Bytes>,
    ) -> impl Future<Output = Result<Recovery, RecoverFailed>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            let queued = inbox
                .send(Command::Recover {
                    lost,
                    command,
                    reply,
                })
                .await;
            queued.map_err(|_| RecoverFailed::Stopped)?;
            let (recovery, committed) = answer.await.unwrap_or(Err(RecoverFailed::Unknown))?;
            let is_committed = matches!(committed.await, Ok(Ok(_)));
            is_committed
                .then_some(recovery)
                .ok_or(RecoverFailed::Unknown)
        }
    }

    fn ask_for_members(
        &self,
        request: MembersRequest,
    ) -> impl Future<Output = Result<Position, ChangeFailed>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            let command = Command::Members { request, reply };
            let queued = inbox.send(command).await;
            queued.map_err(|_| ChangeFailed::Stopped)?;
            // The node may have stopped after it began the change.
            answer.await.unwrap_or(Err(ChangeFailed::Unknown))
        }
    }
}
