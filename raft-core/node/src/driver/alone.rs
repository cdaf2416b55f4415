//! The turns of a node that has a task of its own.

use std::future::poll_fn;
use std::task::{Context, Poll};

use quorate_raft_core::Message;
use quorate_transport::{Received, Transport};
use tokio::sync::watch;
use tokio::task::coop::consume_budget;

use super::Driver;
use super::publish::Cause;
use crate::Replicated;
use crate::apply::ApplyJob;
use crate::env::Timer;
use crate::inbox::Arrived;
use crate::staleness::Proof;
use crate::work::Jobs;

/// Maximum number of messages in one turn, so that they do not delay other inputs.
const MAX_MESSAGES: usize = 256;

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    /// For local reads.
    pub(crate) fn apply_jobs(&self) -> Jobs<ApplyJob<S>> {
        self.apply.shortcut()
    }

    /// Runs the node until it stops. `proofs` are for local reads.
    pub(crate) async fn run(mut self, proofs: watch::Sender<Option<Proof>>) {
        let mut timer = self.env.timer();
        let mut received = Vec::new();
        self.connect_first();
        while !self.has_to_stop() {
            self.drain();
            self.publish_proof(&proofs);
            self.publish_when_due();
            timer.set_earliest([self.raft.poll_timeout(), self.due()]);
            let arrived = poll_fn(|cx| self.poll_inputs(cx, &mut timer, &mut received)).await;
            self.take_inputs(arrived, received.drain(..));
            if self.raft.poll_timeout().is_some_and(|due| due <= self.now) {
                self.raft.handle_timeout(self.now);
                self.publish_role(Cause::Timeout);
            }
            self.follow_up();
            // Lets other tasks run, even if the transport always has more messages.
            consume_budget().await;
        }
        self.finish().await;
    }

    /// Collects all inputs that have arrived. Ready if there is at least one.
    fn poll_inputs(
        &mut self,
        cx: &mut Context<'_>,
        timer: &mut Box<dyn Timer>,
        received: &mut Vec<Received<Message>>,
    ) -> Poll<Arrived<S>> {
        let arrived = self.inbox.take(cx);
        // Poll the messages last. tokio limits how much a task can receive in one turn, and busy peers must not use up the limit.
        let is_due = timer.is_due(cx);
        while received.len() < MAX_MESSAGES
            && let Poll::Ready(next) = self.transport.poll_recv(cx)
        {
            received.push(next);
        }
        if is_due || !arrived.is_empty() || !received.is_empty() {
            Poll::Ready(arrived)
        } else {
            Poll::Pending
        }
    }

    fn publish_proof(&self, proofs: &watch::Sender<Option<Proof>>) {
        let Some(proof) = self.proof_now() else {
            return;
        };
        proofs.send_if_modified(|known| {
            let newer = known.is_none_or(|known| proof.at > known.at);
            if newer {
                *known = Some(proof);
            }
            newer
        });
    }
}
