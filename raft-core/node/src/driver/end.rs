//! Stopping a member: answers all callers, saves what was accepted, and frees the directory.

use std::mem;

use super::leaving::Leaving;
use super::{Driver, MemberState, Next};
use crate::command::Command;
use crate::disk::DiskJob;
use crate::work::{Ended, Worker};
use crate::{
    ChangeFailed, Fault, ProposeFailed, ReadFailed, RecoverFailed, Replicated, TransferFailed,
};

/// Why a member stops, and the stage that it has reached.
#[derive(Default)]
pub(super) struct Stop {
    pub(super) leaving: Option<Leaving>,
    /// The member is ready to stop, or nobody has a handle any more.
    pub(super) is_due: bool,
    fault: Option<Box<Fault>>,
    pub(super) stage: Stage,
    /// The names of the workers that have ended.
    ended: Vec<&'static str>,
}

/// The stages of a member, in their order.
#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Stage {
    #[default]
    BeforeFirstTurn,
    Running,
    /// Writes and sends everything that the core still has, and applies what that commits.
    Settling,
    EndingWorkers,
    /// Last, because the log locks the files of all workers.
    ClosingLog,
    Stopped,
}

impl Stop {
    pub(super) const fn has_failed(&self) -> bool {
        self.fault.is_some()
    }
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) const fn has_to_stop(&self) -> bool {
        self.member.stop.is_due || self.member.stop.has_failed()
    }

    /// Stops the member. The first fault is its result.
    pub(super) fn fail(&mut self, fault: Fault) {
        let first = &mut self.member.stop.fault;
        first.get_or_insert_with(|| Box::new(fault));
    }

    pub(super) fn take_end(&mut self, Ended { name, panic }: Ended) {
        self.member.stop.ended.push(name);
        if let Some(fault) = panic {
            tracing::warn!(
                id = self.member.id.0,
                error = %fault,
                "a thread panicked, so the node stops"
            );
            self.fail(fault);
        }
    }

    /// Advances through the stages, until one has to wait for a report.
    ///
    /// Raft tolerates a crash at any point, so safety does not depend on this order. The order
    /// ensures that every caller gets an answer, and that no worker uses the directory after it is
    /// unlocked.
    pub(super) fn continue_stopping(&mut self) -> Next {
        loop {
            self.member.stop.stage = match self.member.stop.stage {
                Stage::BeforeFirstTurn | Stage::Running => {
                    // First, so that only a finite amount of work is left.
                    self.refuse_commands();
                    Stage::Settling
                }
                Stage::Settling => {
                    if !self.settle() {
                        return Next::Stops;
                    }
                    // Interrupts the writing of snapshots, which could take minutes. The next start
                    // removes or resumes unfinished files.
                    self.member.snapshots.files = None;
                    Stage::EndingWorkers
                }
                Stage::EndingWorkers => {
                    if !self.end_workers() {
                        return Next::Stops;
                    }
                    self.ask_disk(DiskJob::Close);
                    Stage::ClosingLog
                }
                // `DiskReport::Closed` sets the next stage.
                Stage::ClosingLog => return Next::Stops,
                Stage::Stopped => {
                    // Last, because every proposal that was applied until now has got its real
                    // result.
                    self.answer_remaining();
                    self.update_status();
                    return Next::HasStopped;
                }
            };
        }
    }

    /// Refuses all commands that wait in the inbox.
    fn refuse_commands(&self) {
        let leader = self.raft.leader().filter(|id| *id != self.member.id);
        let refusal = match leader {
            Some(_) => ProposeFailed::NotLeader { leader },
            None => ProposeFailed::Stopped,
        };
        for command in self.member.inbox.0.close_commands() {
            match command {
                Command::Propose { reply, .. }
                | Command::ProposeInTerm { reply, .. }
                | Command::ProposeAnywhere { reply, .. } => {
                    reply.send(Err(refusal.clone()));
                }
                Command::ProposeMany { proposals } | Command::ProposeEach { proposals } => {
                    for (_, reply) in proposals {
                        reply.send(Err(refusal.clone()));
                    }
                }
                Command::Read { work, .. } => work.fail(ReadFailed::Stopped),
                Command::Confirm(confirm) => confirm.end(Err(ReadFailed::Stopped)),
                Command::Members { reply, .. } => {
                    let _ = reply.send(Err(ChangeFailed::Stopped));
                }
                Command::Recover { reply, .. } => {
                    let _ = reply.send(Err(RecoverFailed::Stopped));
                }
                Command::Handover { reply, .. } => {
                    let _ = reply.send(Err(TransferFailed::Stopped));
                }
                Command::Campaign { reply } => {
                    let _ = reply.send(Err(TransferFailed::Stopped));
                }
                // Dropping the sender tells the caller that the node has stopped.
                Command::ForgetLeader { .. }
                | Command::Snapshot
                | Command::Mark { .. }
                | Command::Compared { .. }
                | Command::SetFounding(_)
                | Command::SuggestAddress(..)
                | Command::Explain { .. }
                | Command::Recording { .. } => {}
                Command::Status { reply } => {
                    let _ = reply.send(self.status_now());
                }
            }
        }
    }

    /// Drains the core, and returns whether the disk and the state machine are idle. After a fault,
    /// returns true at once: the outputs of the core cannot be trusted, and reports may never come.
    fn settle(&mut self) -> bool {
        if !self.member.stop.has_failed() {
            self.drain();
        }
        let member = &self.member;
        member.stop.has_failed() || member.disk.is_idle() && member.apply.batches() == 0
    }

    /// Ends one worker after the other, because a copy that is being written may still use the
    /// state. Returns whether all have ended.
    fn end_workers(&self) -> bool {
        let member = &self.member;
        let has_ended = |name: Option<_>| name.is_none_or(|name| member.stop.ended.contains(&name));
        let transfers = member.transfers.as_ref();
        has_ended(member.snapshots.save.as_ref().map(Worker::end))
            && has_ended(transfers.and_then(|all| all.files.as_ref().map(Worker::end)))
            && has_ended(Some(member.apply.end()))
    }

    /// Fails all open requests. A proposal gets `Unknown`, because another leader may still commit
    /// it.
    fn answer_remaining(&mut self) {
        let MemberState {
            proposals, reads, ..
        } = &mut *self.member;
        let placed = proposals.placed.take_all().map(|(_, reply)| reply);
        for reply in placed.chain(mem::take(&mut proposals.forwarded).into_values()) {
            reply.send(Err(ProposeFailed::Unknown));
        }
        for read in mem::take(&mut reads.unconfirmed).into_values() {
            read.fail(ReadFailed::Stopped);
        }
        for read in mem::take(&mut reads.ahead).into_values() {
            read.work.fail(ReadFailed::Stopped);
        }
        self.end_changes();
        self.end_recovery();
        self.end_handover(TransferFailed::Stopped);
    }
}

impl<S: Replicated> MemberState<S> {
    pub(super) fn announce_end(self) {
        let id = self.id.0;
        match &self.stop.fault {
            None => tracing::info!(id, "the node has stopped"),
            Some(fault) => {
                tracing::warn!(id, error = %fault, "the node has stopped because of a fault");
            }
        }
        let result = self.stop.fault.map_or(Ok(()), Err);
        self.inbox.0.published.end(result);
    }
}
