//! The calls of clients and operators, the same for a `Node` and a `Member`.

use quorate_clocks::NodeId;
use quorate_raft::seam::Boxed;
use quorate_raft::{Admin, Error, Member, Stored};
use quorate_raft_node::{
    Bytes, Node, NodeStatus, ReadAt, ReadLevel, RecoverFailed, Recovery, Replicated, Transition,
};
use quorate_raft_sim::real::Ports;

use super::state::{Applied, Commands};

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    AddLearner(NodeId),
    /// The voter `replaces` leaves in the same step.
    Promote {
        id: NodeId,
        replaces: Option<NodeId>,
    },
    Remove(NodeId),
    Transfer(NodeId),
    // A `Member` has none of the following.
    AddWitness(NodeId),
    Demote(NodeId),
    LeaveJoint,
}

pub(super) struct Read {
    pub(super) commands: Vec<u64>,
    pub(super) level: ReadLevel,
}

impl Read {
    fn of<S: Commands>(state: &S, at: ReadAt) -> Self {
        Self {
            commands: state.commands(),
            level: at.level_served,
        }
    }
}

#[derive(Debug)]
pub(super) enum Answer {
    Recovered(Recovery),
    Refused(String),
    /// The recovery may have begun.
    Unknown,
}

pub(super) trait Handle: Send + Sync {
    fn status(&self) -> NodeStatus;
    fn write(&self, command: Bytes) -> Boxed<'_, Option<Applied>>;
    fn read(&self, level: ReadLevel) -> Boxed<'_, Option<Read>>;
    /// Only the statuses show the result. A `Member` chooses the transition itself.
    fn change(&self, change: Change, through: Transition) -> Boxed<'_, ()>;
    fn recover(&self, lost: Option<Vec<NodeId>>) -> Boxed<'_, Answer>;
    fn end(&self) -> Boxed<'_, Error>;
}

impl<S: Replicated<Response = Applied, View: Commands>> Handle for Node<S> {
    fn status(&self) -> NodeStatus {
        Self::status(self)
    }

    fn write(&self, command: Bytes) -> Boxed<'_, Option<Applied>> {
        let applied = self.propose_anywhere(command);
        Box::pin(async { Some(applied.await.ok()?.response) })
    }

    fn read(&self, level: ReadLevel) -> Boxed<'_, Option<Read>> {
        Box::pin(async move { Self::read(self, level, Read::of).await.ok() })
    }

    fn change(&self, change: Change, through: Transition) -> Boxed<'_, ()> {
        let base = Self::change(self).through(through);
        Box::pin(async move {
            let next = match change {
                Change::AddLearner(id) => base.learner(id).at(id, Ports::address(id)),
                Change::AddWitness(id) => base.witness(id).at(id, Ports::address(id)),
                Change::Promote { id, replaces } => match replaces {
                    Some(old) => base.voter(id).remove(old),
                    None => base.voter(id),
                },
                Change::Demote(id) => base.learner(id),
                Change::Remove(id) => base.remove(id),
                Change::Transfer(id) => {
                    let _ = self.transfer_leadership(id).await;
                    return;
                }
                Change::LeaveJoint => {
                    let _ = self.leave_joint().await;
                    return;
                }
            };
            let _ = self.change_membership(next).await;
        })
    }

    fn recover(&self, lost: Option<Vec<NodeId>>) -> Boxed<'_, Answer> {
        Box::pin(async {
            match self.recover_with(lost, None).await {
                Ok(recovery) => Answer::Recovered(recovery),
                Err(RecoverFailed::Unknown) => Answer::Unknown,
                Err(refused) => Answer::Refused(refused.to_string()),
            }
        })
    }

    fn end(&self) -> Boxed<'_, Error> {
        Box::pin(async { Error::Fault(self.failed().await.expect("nobody shuts it down")) })
    }
}

/// Only an `Admin` returns the result of a recovery.
pub(super) struct Administered<A> {
    pub(super) member: Member<A>,
    pub(super) admin: Admin,
}

impl<A: Stored<Command = Bytes, Response = Applied> + Commands> Handle for Administered<A> {
    fn status(&self) -> NodeStatus {
        self.member.status()
    }

    fn write(&self, command: Bytes) -> Boxed<'_, Option<Applied>> {
        Box::pin(async move { self.member.write(command).await.ok() })
    }

    fn read(&self, level: ReadLevel) -> Boxed<'_, Option<Read>> {
        Box::pin(async move { self.member.read(level, Read::of).await.ok() })
    }

    fn change(&self, change: Change, _: Transition) -> Boxed<'_, ()> {
        let member = &self.member;
        let add = async move |id, replaces| {
            let address = Ports::address(id);
            member.change(Some((id, &address)), replaces).await
        };
        Box::pin(async move {
            let _ = match change {
                Change::AddLearner(id) => add(id, None).await,
                Change::Promote { id, replaces } => add(id, replaces).await,
                Change::Remove(id) => member.change(None, Some(id)).await,
                Change::Transfer(id) => member.transfer(Some(id)).await.map(drop),
                Change::AddWitness(_) | Change::Demote(_) | Change::LeaveJoint => Ok(()),
            };
        })
    }

    fn recover(&self, lost: Option<Vec<NodeId>>) -> Boxed<'_, Answer> {
        Box::pin(async move {
            match self.admin.recover(lost.as_deref()).await {
                Ok(recovery) => Answer::Recovered(recovery),
                Err(Error::Unknown(_)) => Answer::Unknown,
                Err(refused) => Answer::Refused(refused.to_string()),
            }
        })
    }

    fn end(&self) -> Boxed<'_, Error> {
        Box::pin(async {
            let ended = self.member.run_until(std::future::pending::<()>()).await;
            ended.expect_err("nobody shuts it down")
        })
    }
}
