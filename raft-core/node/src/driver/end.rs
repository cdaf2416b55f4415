//! Stopping a node: answers all callers, saves what was accepted, and frees the directory and the transport.

use std::future::poll_fn;
use std::task::Poll;

use quorate_raft_core::Message;
use quorate_transport::Transport;

use super::Driver;
use crate::command::Command;
use crate::{
    ChangeFailed, NodeStatus, ProposeFailed, ReadFailed, RecoverFailed, Replicated, TransferFailed,
};

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    pub(super) async fn finish(mut self) {
        self.refuse_commands();
        self.settle().await;
        self.stop_workers().await;
        // The rest was proposed, but this node can no longer learn the results.
        let open = std::mem::take(&mut self.open).into_values();
        for reply in open.chain(std::mem::take(&mut self.asked).into_values()) {
            let _ = reply.send(Err(ProposeFailed::Unknown));
        }
        self.end_changes();
        self.end_recovery();
        self.end_transfer(TransferFailed::Stopped);
        for read in std::mem::take(&mut self.reads).into_values() {
            read.fail(ReadFailed::Stopped);
        }
        for read in std::mem::take(&mut self.reads_ahead).into_values() {
            read.work.fail(ReadFailed::Stopped);
        }
        self.now = self.env.now();
        let status = NodeStatus {
            stopped: true,
            ..self.status_now()
        };
        let id = status.raft.id.0;
        if self.fault.is_some() {
            self.raft.write_recording();
        }
        let Self {
            mut transport,
            fault,
            end,
            status: published,
            ..
        } = self;
        // The caller may start the node again immediately, so free everything first.
        poll_fn(|cx| transport.poll_close(cx)).await;
        drop(transport);
        published.send_replace(status);
        match fault {
            None => {
                tracing::info!(id, "the node has stopped");
                end.send_replace(Some(Ok(())));
            }
            Some(fault) => {
                tracing::warn!(id, error = %fault, "the node has stopped because of a fault");
                end.send_replace(Some(Err(fault)));
            }
        }
    }

    /// Refuses all commands that wait in the queue.
    fn refuse_commands(&self) {
        let me = self.raft.config().id;
        let leader = self.raft.leader().filter(|leader| *leader != me);
        let refusal = match leader {
            Some(_) => ProposeFailed::NotLeader { leader },
            None => ProposeFailed::Stopped,
        };
        for (command, _place) in self.inbox.close_commands() {
            match command {
                Command::Propose { reply, .. }
                | Command::ProposeInTerm { reply, .. }
                | Command::ProposeAnywhere { reply, .. } => {
                    let _ = reply.send(Err(refusal.clone()));
                }
                Command::ProposeMany { proposals } => {
                    for (_, reply) in proposals {
                        let _ = reply.send(Err(refusal.clone()));
                    }
                }
                Command::Read { work, .. } => work.fail(ReadFailed::Stopped),
                Command::Members { reply, .. } => {
                    let _ = reply.send(Err(ChangeFailed::Stopped));
                }
                Command::Recover { reply, .. } => {
                    let _ = reply.send(Err(RecoverFailed::Stopped));
                }
                Command::Transfer { reply, .. } => {
                    let _ = reply.send(Err(TransferFailed::Stopped));
                }
                Command::Campaign { reply } => {
                    let _ = reply.send(Err(TransferFailed::Stopped));
                }
                // Dropping the sender tells the caller that the node has stopped.
                Command::ForgetLeader { .. }
                | Command::Explain { .. }
                | Command::Recording { .. } => {}
                Command::Status { reply } => {
                    let _ = reply.send(self.status_now());
                }
                Command::Shutdown => {}
            }
        }
    }

    /// Writes and sends everything that the core still has, and applies what that commits.
    async fn settle(&mut self) {
        while self.fault.is_none() {
            self.drain();
            if self.disk.is_idle() && self.apply.batches() == 0 {
                return;
            }
            self.await_reports().await;
        }
    }

    /// Stops the workers after their last jobs, and waits for them.
    async fn stop_workers(&mut self) {
        // The next start removes or continues what is unfinished.
        self.pace.0.stop();
        // A copy that is being written may still use the state. The log closes with the last worker.
        self.await_end(self.snapshots.save.end()).await;
        self.await_end(self.transfers.files.end()).await;
        self.await_end(self.apply.end()).await;
        self.await_end(self.disk.end()).await;
    }

    async fn await_end(&mut self, worker: &'static str) {
        while !self.ended.contains(&worker) {
            self.await_reports().await;
        }
    }

    async fn await_reports(&mut self) {
        let inbox = &self.inbox;
        let reports = poll_fn(|cx| match inbox.take(cx).reports {
            none if none.is_empty() => Poll::Pending,
            reports => Poll::Ready(reports),
        });
        let reports = reports.await;
        self.now = self.env.now();
        self.take_reports(reports);
    }
}
