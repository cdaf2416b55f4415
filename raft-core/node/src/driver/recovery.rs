//! A recovery without a quorum, until the survivors have agreed. Then it is a
//! [change](super::changes) like any other.

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{RecoverError, Recovery};
use tokio::sync::oneshot;

use super::Driver;
use crate::command::RecoverReply;
use crate::{RecoverFailed, Replicated};

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn recover(
        &mut self,
        lost: Option<Vec<NodeId>>,
        command: Option<Bytes>,
        reply: RecoverReply,
    ) {
        let ahead = self.raft.state_ahead();
        let begun = if self.member.stop.is_due {
            Err(RecoverFailed::Stopped)
        } else if self.member.changes.recovery.is_some() {
            Err(RecoverError::Interrupted.into())
        } else if ahead.is_some_and(|it| self.raft.position_at(it.index) != Some(it)) {
            let led = self
                .raft
                .leader()
                .map(|leader| RecoverError::HasLeader { leader });
            Err(led.unwrap_or(RecoverError::StateIsAhead).into())
        } else {
            self.raft
                .recover(lost, command, self.now)
                .map_err(RecoverFailed::from)
        };
        match begun {
            Ok(()) => self.member.changes.recovery = Some(reply),
            Err(failed) => drop(reply.send(Err(failed))),
        }
    }

    pub(super) fn recovery_began(&mut self, recovery: Recovery) {
        let id = self.member.id.0;
        let Recovery { lost, dropped, .. } = &recovery;
        tracing::warn!(
            id,
            ?lost,
            ?dropped,
            "the survivors go on without a majority, as requested"
        );
        let (done, result) = oneshot::channel();
        self.await_change(recovery.position, done);
        if let Some(reply) = self.member.changes.recovery.take() {
            let _ = reply.send(Ok((recovery, result)));
        }
    }

    pub(super) fn recovery_refused(&mut self, error: RecoverError) {
        if let Some(reply) = self.member.changes.recovery.take() {
            let _ = reply.send(Err(error.into()));
        }
    }

    /// After a fault, the core may have begun the recovery without reporting it.
    pub(super) fn end_recovery(&mut self) {
        if let Some(reply) = self.member.changes.recovery.take() {
            let _ = reply.send(Err(RecoverFailed::Unknown));
        }
    }
}
