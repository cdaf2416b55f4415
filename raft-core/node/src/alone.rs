//! The task of a single node. Unlike a [host](crate::host), it has one member, whose core keeps its
//! own timers and heartbeats.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use quorate_clocks::Instant;
use quorate_raft_core::Message;
use quorate_transport::Transport;
use tokio::task::coop::consume_budget;

use crate::contacts::Contacts;
use crate::disk::{OpenLog, Slot};
use crate::driver::{AnyMember, Common, Input, Next};
use crate::env::Timer;
use crate::recorder::Recorder;
use crate::staleness::Proof;
use crate::work::lock;

/// Maximum number of inputs in one turn, so that messages do not delay commands.
const MAX_INPUTS: usize = 256;

pub(crate) struct Alone<T> {
    pub(crate) member: Box<dyn AnyMember>,
    pub(crate) recorder: Recorder,
    pub(crate) contacts: Contacts<T>,
    pub(crate) common: Common,
    /// For local reads, which go straight to the state machine.
    pub(crate) proof: Arc<Mutex<Option<Proof>>>,
}

impl<T: Transport<Message = Message>> Alone<T> {
    pub(crate) async fn run(mut self, log: OpenLog) {
        self.contacts.transport.accept_strangers();
        self.contacts.transport.report_new_connections();
        self.common.adopt(&mut *self.member, log, Slot(0));
        let mut alarm = Alarm {
            timer: self.common.env().timer(),
            at: None,
        };
        let mut inputs = Vec::new();
        loop {
            let raft = &mut self.recorder.raft;
            let contacts = &mut self.contacts;
            let next = self
                .member
                .turn(raft, contacts, &mut self.common, &mut inputs.drain(..));
            self.common.send_disk_jobs();
            match next {
                Next::Runs { due, now } => {
                    if let Some(proof) = Proof::of(raft) {
                        let mut known = lock(&self.proof);
                        *known = known.filter(|known| known.at >= proof.at).or(Some(proof));
                    }
                    contacts.forget_strangers_when_due(raft, now);
                    let links = self.common.links.due();
                    let due = due.map_or(links, |due| due.min(links));
                    alarm.ring_by(raft.poll_timeout().map_or(due, |core| core.min(due)));
                }
                Next::Stops => {}
                Next::HasStopped => break,
            }
            // Lets other tasks run, even if the transport always has more messages.
            consume_budget().await;
            let alarm = matches!(next, Next::Runs { .. }).then_some(&mut alarm);
            self.collect(alarm, &mut inputs).await;
        }
        if self.member.has_failed() {
            self.recorder.write_recording();
        }
        // The caller may start the node again immediately, so free everything first.
        poll_fn(|cx| self.contacts.transport.poll_close(cx)).await;
        drop(self.contacts);
        self.member.end();
    }

    /// Waits until the member needs a turn. One that stops has no `alarm`, and gets no messages and
    /// no time.
    async fn collect(&mut self, mut alarm: Option<&mut Alarm>, inputs: &mut Vec<Input>) {
        let common = &self.common;
        let transport = &mut self.contacts.transport;
        let mailbox = common.mailbox();
        poll_fn(move |cx| {
            let mut is_due = false;
            mailbox.take(cx, |_, report| {
                is_due = true;
                inputs.extend(report.map(Input::Disk));
            });
            if let Some(alarm) = &mut alarm {
                // Messages come last. tokio limits how much a task can receive at once, and busy
                // peers must not use up the limit.
                is_due |= alarm.has_rung(cx);
                while inputs.len() < MAX_INPUTS
                    && let Poll::Ready(received) = transport.poll_recv(cx)
                {
                    is_due = true;
                    inputs.push(Input::Message(received));
                }
                while inputs.len() < MAX_INPUTS
                    && let Poll::Ready(peer) = transport.poll_arriving(cx)
                {
                    is_due = true;
                    inputs.push(Input::Arriving(peer));
                }
                // After the messages, because an earlier message of the leader would cancel a hint.
                while inputs.len() < MAX_INPUTS
                    && let Poll::Ready(peer) = transport.poll_stopped(cx)
                {
                    is_due = true;
                    inputs.push(Input::Stopped(peer));
                }
            }
            if !is_due {
                return Poll::Pending;
            }
            if alarm.is_some() {
                // After the messages: a heartbeat that has waited prevents an election.
                inputs.push(Input::Time);
            }
            Poll::Ready(())
        })
        .await;
    }
}

/// A timer that may ring early. Each message moves the deadline of a follower, and an idle turn
/// costs less than moving the timer each time.
struct Alarm {
    timer: Box<dyn Timer>,
    at: Option<Instant>,
}

impl Alarm {
    fn ring_by(&mut self, due: Instant) {
        if self.at.is_none_or(|at| due < at) {
            self.at = Some(due);
            self.timer.set(self.at);
        }
    }

    fn has_rung(&mut self, cx: &mut Context<'_>) -> bool {
        self.at.take_if(|_| self.timer.is_due(cx)).is_some()
    }
}
