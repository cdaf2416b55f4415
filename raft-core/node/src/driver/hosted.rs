//! The turns of a group. Its [`Host`](crate::Host) keeps the core, with its timers and heartbeats, and lends it for each turn.

use std::pin::Pin;
use std::task::Context;

use quorate_clocks::Instant;
use quorate_raft_core::{Message, Raft};
use quorate_transport::{Received, Transport};

use super::Driver;
use super::publish::{Cause, PUBLISH_EVERY};
use crate::Replicated;

/// The driver of a group, whatever its state machine.
pub(crate) trait Hosted: Send {
    /// Handles `received`, all other inputs, and the outputs. The next command or report wakes `cx`.
    fn turn(
        &mut self,
        raft: Box<Raft>,
        received: &mut dyn Iterator<Item = Received<Message>>,
        cx: &Context<'_>,
    ) -> (Box<Raft>, Turn);

    /// Lets the next turn begin a shutdown.
    fn shut_down(&self);

    /// Stops the node, after [`Turn::Last`].
    fn end(self: Box<Self>, raft: Raft) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

pub(crate) enum Turn {
    /// The group needs another turn at this time, even without an input.
    Next(Option<Instant>),
    Last,
}

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message> + Send + 'static,
{
    /// Separates the core from its driver.
    pub(crate) fn into_hosted(mut self) -> (Box<Raft>, Box<dyn Hosted>) {
        self.connect_first();
        (self.raft.give_back(), Box::new(self))
    }
}

impl<S, T> Hosted for Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message> + Send + 'static,
{
    fn turn(
        &mut self,
        raft: Box<Raft>,
        received: &mut dyn Iterator<Item = Received<Message>>,
        cx: &Context<'_>,
    ) -> (Box<Raft>, Turn) {
        self.raft.take_over(raft);
        self.publish_role(Cause::TimeoutOrHeartbeat);
        self.take_inputs(self.inbox.take(cx), received);
        // No status after the first turns of a command, because another one would follow.
        self.publish_at.get_or_insert(self.now + PUBLISH_EVERY);
        self.follow_up();
        if !self.has_to_stop() {
            self.drain();
            // After the last one, publish as soon as allowed, while the group is in the processor's cache.
            if self.applied >= self.raft.last().index {
                self.publish_at = Some(self.published_at + PUBLISH_EVERY);
            }
            self.publish_when_due();
        }
        let turn = if self.has_to_stop() {
            Turn::Last
        } else {
            Turn::Next(self.due())
        };
        (self.raft.give_back(), turn)
    }

    fn shut_down(&self) {
        self.inbox.queue().send_shutdown();
    }

    fn end(mut self: Box<Self>, raft: Raft) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.raft.take_over(Box::new(raft));
        Box::pin(self.finish())
    }
}
