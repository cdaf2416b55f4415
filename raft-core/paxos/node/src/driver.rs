//! The node's task. It owns the machine and the transport, and moves data between them, the callers
//! and the disk.

use std::borrow::Borrow;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_paxos::{
    Abandoned, Conflict, Event, Expected, Members, MembersRefused, Message, Outcome, Paxos,
    QuorumSet, Read, Ticket,
};
use quorate_raft_node::env::{Env, Timer};
use quorate_transport::{Received, Refused, Transmit, Transport};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::coop::consume_budget;

use crate::callers::{Caller, Callers, Reply};
use crate::disk::{Disk, STALLED, Search, Written};
use crate::{Failed, Fault};

/// The shortest time between two warnings about messages that the transport always refuses.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// What a handle asks of the node.
pub(crate) enum Request {
    Run {
        what: Operation,
        /// The caller's deadline.
        until: Instant,
        reply: Reply,
    },
    Search(Search),
    Stop,
}

pub(crate) enum Operation {
    Load {
        key: Bytes,
        read: Read,
    },
    Swap {
        key: Bytes,
        expected: Expected,
        value: Bytes,
    },
    Delete {
        key: Bytes,
        expected: Expected,
    },
    ChangeMembers {
        next: QuorumSet,
        /// Gets the refusal, whose type differs from that of other operations.
        refused: oneshot::Sender<MembersRefused>,
    },
}

/// Sends an operation to the node's task, and waits for its outcome. `requests` is dropped before
/// that wait.
pub(crate) async fn submit(
    env: &(dyn Env + 'static),
    requests: impl Borrow<mpsc::Sender<Request>>,
    what: Operation,
    within: Duration,
) -> Result<Outcome, Failed> {
    let (reply, answer) = oneshot::channel();
    let until = env.now() + within;
    let request = Request::Run { what, until, reply };
    let sent = env.timeout_at(until, requests.borrow().send(request)).await;
    drop(requests);
    match sent {
        // The node answers everybody in time, and also before it stops.
        Ok(Ok(())) => answer.await.unwrap_or_else(|_| {
            Err(Failed::Unknown {
                why: "has panicked, or its runtime has ended".into(),
            })
        }),
        Ok(Err(_)) => Err(Failed::Stopped),
        Err(_) => Err(Failed::NotDone {
            why: format!("has {} other requests to begin", env.limits().max_queued),
        }),
    }
}

pub(crate) struct Driver<T> {
    pub(crate) paxos: Paxos,
    pub(crate) id: NodeId,
    pub(crate) members: watch::Sender<Members>,
    pub(crate) transport: T,
    pub(crate) env: Arc<dyn Env>,
    pub(crate) requests: mpsc::Receiver<Request>,
    pub(crate) disk: Disk,
    pub(crate) written: mpsc::UnboundedReceiver<Written>,
    pub(crate) callers: Callers,
    /// No warning about refused messages before this time.
    pub(crate) quiet_until: Instant,
}

impl<T: Transport<Message = Message>> Driver<T> {
    /// Runs until the node is stopped, all handles are dropped, or a fault ends it. Then frees the
    /// file and the transport.
    pub(crate) async fn run(mut self) -> Result<(), Fault> {
        let mut timer = self.env.timer();
        let end = loop {
            if let Err(fault) = self.advance() {
                break Err(fault);
            }
            let deadline = self.callers.first().map(|(until, _)| until);
            let due = [
                deadline,
                Some(self.disk.check_at),
                self.paxos.poll_timeout(),
            ];
            timer.set(due.into_iter().flatten().min());
            if let ControlFlow::Break(end) = poll_fn(|cx| self.poll_inputs(&mut *timer, cx)).await {
                break end;
            }
            // Lets other tasks run, even if the transport always has more messages.
            consume_budget().await;
        };
        if let Err(fault) = &end {
            tracing::error!(%fault, "the node stops");
        }
        self.stop().await;
        end
    }

    /// Handles one input of each kind, so that none can starve another. Pending while no input
    /// waits and no timer is due.
    fn poll_inputs(
        &mut self,
        timer: &mut dyn Timer,
        cx: &mut Context<'_>,
    ) -> Poll<ControlFlow<Result<(), Fault>>> {
        let stop = |end| Poll::Ready(ControlFlow::Break(end));
        let mut has_input = false;
        if let Poll::Ready(written) = self.written.poll_recv(cx) {
            match written {
                Some(Ok(receipt)) => self.paxos.handle_written(receipt, self.env.now()),
                Some(Err(error)) => return stop(Err(Fault::Disk(Arc::new(error)))),
                // Only a panic ends the worker without an error.
                None => return stop(Err(Fault::Abandoned)),
            }
            has_input = true;
        }
        if let Poll::Ready(Received { from, message }) = self.transport.poll_recv(cx) {
            self.paxos.handle_message(from, message, self.env.now());
            has_input = true;
        }
        if let Poll::Ready(request) = self.requests.poll_recv(cx) {
            match request {
                Some(Request::Run { what, until, reply }) => self.begin(what, until, reply),
                Some(Request::Search(search)) => self.disk.search(search),
                Some(Request::Stop) | None => return stop(Ok(())),
            }
            has_input = true;
        }
        if has_input || timer.is_due(cx) {
            Poll::Ready(ControlFlow::Continue(()))
        } else {
            Poll::Pending
        }
    }

    /// Handles expired timers and deadlines, and sends the resulting writes and messages.
    fn advance(&mut self) -> Result<(), Fault> {
        let now = self.env.now();
        if self.paxos.poll_timeout().is_some_and(|due| due <= now) {
            self.paxos.handle_timeout(now);
        }
        if self.disk.check_at <= now {
            self.disk.check(now);
        }
        self.drain()?;
        while let Some((until, ticket)) = self.callers.first()
            && until <= now
        {
            self.give_up(ticket);
            self.drain()?;
        }
        Ok(())
    }

    /// Moves everything out of the machine for which there is room.
    fn drain(&mut self) -> Result<(), Fault> {
        self.disk.write(|| self.paxos.poll_write());
        while let Some(transmit) = self.paxos.poll_transmit() {
            self.send(transmit);
        }
        self.answer()
    }

    /// Drops a message that the transport refuses. The machine retries.
    fn send(&mut self, transmit: Transmit<Message>) {
        if let Err(refused) = self.transport.send(transmit) {
            self.take_refusal(&refused);
        }
    }

    /// Tells callers the outcomes of their operations.
    ///
    /// # Errors
    ///
    /// If the members have rejected this node.
    fn answer(&mut self) -> Result<(), Fault> {
        let mut result = Ok(());
        while let Some(event) = self.paxos.poll_event() {
            match event {
                Event::Done { ticket, outcome } => {
                    if let Some(caller) = self.callers.remove(ticket) {
                        // Fails if the caller has dropped the future.
                        let _ = caller.reply.send(Ok(outcome));
                    }
                }
                Event::Members(members) => {
                    tracing::info!(%members, "the members have changed");
                    self.members.send_replace(members);
                }
                Event::Rejected(_) => result = Err(Fault::LostDisk { id: self.id }),
                Event::Conflict(conflict @ Conflict::OlderCopy { .. }) => {
                    tracing::error!("the node {conflict}");
                }
                Event::Conflict(conflict) => tracing::warn!("the node {conflict}"),
                _ => {}
            }
        }
        result
    }

    fn take_refusal(&mut self, refused: &Refused<Message>) {
        let is_lasting = !matches!(refused, Refused::Full(_) | Refused::Unreachable(_));
        let now = self.env.now();
        if is_lasting && now >= self.quiet_until {
            self.quiet_until = now + WARN_EVERY;
            tracing::warn!(%refused, "the transport will never accept this message");
        }
    }

    fn begin(&mut self, what: Operation, until: Instant, reply: Reply) {
        let now = self.env.now();
        let (key, begun) = match what {
            Operation::Load { key, read } => (key.clone(), self.paxos.load(key, read, now)),
            Operation::Swap {
                key,
                expected,
                value,
            } => (key.clone(), self.paxos.swap(key, expected, value, now)),
            Operation::Delete { key, expected } => {
                (key.clone(), self.paxos.delete(key, expected, now))
            }
            Operation::ChangeMembers { next, refused } => {
                match self.paxos.change_members(next, now) {
                    Ok(ticket) => (Bytes::new(), Ok(ticket)),
                    Err(error) => return drop(refused.send(error)),
                }
            }
        };
        match begun {
            Ok(ticket) => self.callers.insert(ticket, Caller { key, until, reply }),
            Err(refused) => drop(reply.send(Err(refused.into()))),
        }
    }

    /// Ends an operation without an outcome, and tells its caller whether it can still happen.
    fn give_up(&mut self, ticket: Ticket) {
        if let Some(caller) = self.callers.remove(ticket) {
            let mut why = self.paxos.explain(&caller.key).to_string();
            if *self.disk.is_stalled.borrow() {
                why = format!("{why}. The node {STALLED}");
            }
            if caller.key.is_empty() {
                tracing::info!("the change of the members is not complete yet: the node {why}");
            }
            let failed = match self.paxos.abandon(&caller.key, ticket) {
                Some(Abandoned::NotDone) => Failed::NotDone { why },
                _ => Failed::Unknown { why },
            };
            let _ = caller.reply.send(Err(failed));
        }
    }

    async fn stop(mut self) {
        // The last inputs may have ended operations, which can no longer be abandoned. A rejection
        // changes nothing any more.
        let _ = self.answer();
        while let Some((_, ticket)) = self.callers.first() {
            self.give_up(ticket);
            let _ = self.answer();
        }
        self.requests.close();
        while let Some(request) = self.requests.recv().await {
            if let Request::Run { reply, .. } = request {
                let _ = reply.send(Err(Failed::Stopped));
            }
        }
        self.disk.write(|| self.paxos.poll_write());
        drop(self.disk);
        // The worker closes the file before its end of this channel.
        while self.written.recv().await.is_some() {}
        poll_fn(|cx| self.transport.poll_close(cx)).await;
    }
}
