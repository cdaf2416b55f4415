//! Whether a member is ready, and why it is not. Its [`Condition`]s decide.

use std::sync::atomic::Ordering;

use quorate_raft_node::health::{Condition, Conditions};
use quorate_raft_node::{DiskState, NodeStatus};

use super::handle::catch_up;
use super::join::has_role;
use super::{PAUSE, Roster, lost_identity};
use crate::audience::{Audience, explain_mark};
use crate::{Error, lock};

impl Roster {
    /// Waits until this member has applied all that was committed before the call. Fails with
    /// [`Error::NotDone`] at the timeout.
    ///
    /// A member that joins by itself is ready only when it votes, or is a read replica. One that
    /// [stalls](NodeStatus::stall), repairs its log or is [marked as
    /// diverged](crate::Member::verify) is not ready. Neither is one whose state has not
    /// [passed a snapshot](crate::App#snapshots) since its start.
    pub async fn ready(&self) -> Result<(), Error> {
        self.ready_for(Audience::User).await
    }

    pub(crate) async fn ready_for(&self, audience: Audience) -> Result<(), Error> {
        let env = &*self.link.env;
        let timeout = self.link.timeout;
        let deadline = env.now().saturating_add(timeout);
        // Maintenance does not depend on a right state.
        let matters = |it: &Condition| audience == Audience::User || it.may_answer();
        let attempts = async {
            loop {
                let limit = deadline.since(env.now()).max(PAUSE);
                let caught_up = catch_up(&*self.node, env, limit).await;
                let obstacle = self.obstacles(&self.status()).find(matters);
                let why = match (caught_up, obstacle) {
                    (Ok(()), None) => match self.unchecked_state() {
                        Some(why) if audience == Audience::User => format!("it {why}"),
                        _ => return Ok(()),
                    },
                    (_, Some(Condition::Diverged)) => explain_mark(self.id()),
                    (Ok(()), Some(condition)) => match self.check_second_voter() {
                        Ok(()) => format!("it {condition}"),
                        Err(advice) => advice.to_owned(),
                    },
                    (Err(why), _) => why.to_string(),
                };
                env.sleep(PAUSE).await;
                if env.now() >= deadline {
                    let why = self.hindrance().unwrap_or(why);
                    let why = format!("the member is not ready after {timeout:.1?}: {why}");
                    return Err(Error::NotDone(why));
                }
            }
        };
        tokio::select! {
            biased;
            end = self.end() => Err(end),
            ready = attempts => ready,
        }
    }

    /// Continues a sentence about this member, until its state has passed the check at the start.
    pub(crate) fn unchecked_state(&self) -> Option<&'static str> {
        let is_awaited = self.node.subscribe().borrow().awaits_state_check;
        is_awaited.then(|| {
            if self.has_failed_state_check() {
                "has a state that cannot be saved: its snapshot fails, or comes back changed. Its \
                 log names the cause. Fix the program, or roll it back"
            } else {
                "has yet to check that its state comes back from a snapshot"
            }
        })
    }

    pub(crate) fn has_failed_state_check(&self) -> bool {
        let node = self.status();
        node.awaits_state_check && node.conditions(self.id()).contains(Condition::UnsavedState)
    }

    /// The conditions that keep this member from being ready.
    fn obstacles(&self, node: &NodeStatus) -> impl Iterator<Item = Condition> + use<> {
        // A program that has added a learner may wait until that is ready before it promotes it.
        let lacks_vote = self.wants_vote.load(Ordering::Relaxed) && !has_role(&node.raft);
        let known = node.conditions(self.id()).iter();
        Conditions::from_iter(known.filter(|it| *it != Condition::LacksVote))
            .with(Condition::LacksVote, lacks_vote)
            .with(
                Condition::AwaitsSecondVoter,
                self.check_second_voter().is_err(),
            )
            .iter()
            .filter(|it| !it.is_ready())
    }

    /// A leader that stalls hands over, unless no member does better.
    pub(crate) fn stall_of_follower(&self) -> Option<Condition> {
        let statuses = self.node.subscribe();
        let node = statuses.borrow();
        if node.raft.leader == Some(node.raft.id) {
            return None;
        }
        let conditions = node.conditions(node.raft.id);
        let stalls = [Condition::DiskStalls, Condition::StateMachineStalls];
        stalls.into_iter().find(|it| conditions.contains(*it))
    }

    /// Why a call gets no answer, if this member knows more than that no leader answers.
    pub(crate) fn hindrance(&self) -> Option<String> {
        let node = self.status();
        let own = self
            .obstacles(&node)
            .find_map(|it| explain_delay(it, &node))
            .or_else(|| lost_identity(&node));
        // Neither cause may hide the other.
        let unlisted = self.desk().and_then(|it| it.unlisted());
        let causes = unlisted.map(str::to_owned).into_iter().chain(own);
        let known = causes.reduce(|first, second| format!("{first}. Also, {second}"));
        let known = known.or_else(|| self.desk()?.absent_founders());
        known.or_else(|| {
            let delay = lock(&self.delay);
            let is_new =
                matches!(node.disk, Some((_, DiskState::New))) || node.raft.last.index.0 == 0;
            let why = &delay.as_ref().filter(|_| is_new)?.why;
            Some(format!("{} has not joined: {why}", self.id()))
        })
    }
}

/// `None` if the condition is not the reason why a call waits.
fn explain_delay(condition: Condition, node: &NodeStatus) -> Option<String> {
    let id = node.raft.id;
    Some(match condition {
        // A call that fails because of these has its own error.
        Condition::Stopping
        | Condition::AwaitsSecondVoter
        | Condition::Diverged
        | Condition::LacksVote => return None,
        Condition::Paused => {
            let by = node.raft.paused_by?;
            let advice = if node.raft.membership.contains(by) {
                format!("Stop the wrong cluster, or remove {by}")
            } else {
                format!("If so, stop {id} and check its volume. Otherwise stop that cluster")
            };
            format!(
                "the cluster is paused, because {by} belongs to another cluster, which may have \
                 the real data. {advice}"
            )
        }
        Condition::DiskStalls | Condition::StateMachineStalls => format!("{} on {id}", node.stall?),
        Condition::Repairing => {
            let lost = node.raft.lost.filter(|_| node.raft.leader.is_none())?;
            format!(
                "the disk of {id} has lost entries up to {lost}. Start a member that has them, or \
                 if none has, call `recover`"
            )
        }
        other => format!("{id} {other}"),
    })
}
