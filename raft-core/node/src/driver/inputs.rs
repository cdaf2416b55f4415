//! Inputs of the Raft core: messages, commands and reports of the workers.

use quorate_raft_core::Message;
use quorate_transport::{Received, Transport};

use super::publish::Cause;
use super::reads::WaitingRead;
use super::{Driver, Step};
use crate::apply::ApplyReport;
use crate::command::Command;
use crate::disk::DiskReport;
use crate::inbox::{Arrived, Queued, Report};
use crate::snapshots::SaveWhat;
use crate::work::Ended;
use crate::{ReadLevel, Replicated};

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    /// Begins a turn.
    pub(super) fn take_inputs(
        &mut self,
        arrived: Arrived<S>,
        received: impl Iterator<Item = Received<Message>>,
    ) {
        self.now = self.env.now();
        self.stopping |= arrived.is_abandoned;
        self.take_reports(arrived.reports);
        self.take_messages(received);
        self.take_commands(arrived.commands);
    }

    /// Does what the inputs of this turn, or the time, have made due.
    pub(super) fn follow_up(&mut self) {
        self.expire_transfer();
        self.stop_when_ready();
        self.settle_standing(false);
        self.settle_reads_ahead();
        self.compact_when_passed();
        self.serve_as_witness();
        self.tell_version_when_due();
        self.continue_transfers();
        self.uncommitted
            .update(&self.raft, self.now, &mut self.times.commit);
        self.publish_soon();
    }

    pub(super) fn take_reports(&mut self, reports: Vec<Report<S::View>>) {
        for report in reports {
            match report {
                Report::Disk(report) => self.take_disk_report(report),
                Report::Apply(report) => self.take_apply_report(report),
                Report::Save(report) => self.take_save_report(report),
                Report::Transfer(report) => self.take_transfer_report(report),
                Report::Ended(ended) => self.take_end(ended),
            }
        }
    }

    fn take_messages(&mut self, received: impl Iterator<Item = Received<Message>>) {
        for Received { from, message } in received {
            self.counters.messages_received += 1;
            if let Message::Transfer(message) = message {
                self.handle_transfer(from, *message);
                continue;
            }
            if let Message::Digest(theirs) = message {
                self.handle_digest(from, theirs);
                continue;
            }
            let kind = kind(&message);
            self.raft.handle_message(from, message, self.now);
            self.publish_role(Cause::Message { kind, from });
        }
    }

    fn take_commands(&mut self, commands: Vec<Queued<S>>) {
        for (command, _place) in commands {
            match command {
                Command::Propose { command, reply } => self.propose(command, reply),
                Command::ProposeMany { proposals } => self.propose_many(proposals),
                Command::ProposeInTerm {
                    term,
                    command,
                    reply,
                } => self.propose_in_term(term, command, reply),
                Command::ProposeAnywhere { command, reply } => {
                    self.propose_anywhere(command, reply);
                }
                Command::Read { level, work } => self.read(level, work),
                Command::Members { request, reply } => {
                    self.change_members(request, reply);
                    self.publish_role(Cause::Request);
                }
                Command::Recover {
                    lost,
                    command,
                    reply,
                } => self.recover(lost, command, reply),
                Command::Transfer { to, reply } => self.transfer(to, reply),
                // The next replies fail if the caller has dropped the future.
                Command::Campaign { reply } => {
                    let _ = reply.send(self.campaign());
                    self.publish_role(Cause::Request);
                }
                Command::ForgetLeader { reply } => {
                    let _ = reply.send(self.raft.forget_leader(self.now));
                    self.publish_role(Cause::Request);
                }
                Command::Explain { reply } => {
                    let _ = reply.send(self.raft.explain(self.now));
                }
                Command::Recording { reply } => {
                    let _ = reply.send(self.raft.recording());
                }
                Command::Status { reply } => {
                    let _ = reply.send(self.status_now());
                }
                Command::Shutdown => self.leave(),
            }
        }
    }

    fn take_disk_report(&mut self, report: DiskReport) {
        self.disk.note(&report);
        match report {
            DiskReport::Written {
                receipt,
                entries,
                bytes,
                took,
                ..
            } => {
                self.counters.log_syncs += 1;
                self.counters.log_entries += entries;
                self.counters.log_bytes += bytes;
                self.times.log_sync.record(took, 1);
                self.raft.handle_written(receipt, self.now);
                self.publish_role(Cause::Written);
            }
            DiskReport::Loaded { from, entries } => {
                self.raft.provide_entries(from, entries.into(), self.now);
            }
            DiskReport::SnapshotLoaded { to, snapshot } => {
                self.snapshots.loading_for.remove(&to);
                self.send_snapshot(to, snapshot);
            }
            DiskReport::SnapshotDecayed { to } => {
                self.snapshots.loading_for.remove(&to);
                self.replace_damaged(to);
            }
            DiskReport::NoRoom => {
                debug_assert_eq!(self.snapshots.step, Step::Recording);
                self.end_snapshot();
            }
            DiskReport::Saved { position, bytes } => {
                debug_assert_eq!(self.snapshots.step, Step::Recording);
                self.counters.snapshots_saved += 1;
                self.counters.log_bytes += bytes;
                self.snapshots.durable = self.snapshots.durable.max(position.index);
                self.transfers.clean(position.index);
                self.compact_behind(position.index);
            }
            DiskReport::Purged => self.purge_next(),
            DiskReport::Freed { has_more } => {
                if has_more {
                    self.free_space();
                }
            }
            DiskReport::Remembered { number } => {
                self.raft.remembered(number, self.now);
                self.remember_next();
            }
            DiskReport::Failed(fault) => {
                self.fault.get_or_insert(fault);
            }
        }
    }

    fn take_apply_report(&mut self, report: ApplyReport<S::View>) {
        self.apply.note(&report);
        match report {
            ApplyReport::Applied { index, took } => {
                self.times.apply.record(took, 1);
                debug_assert!(self.applied < index && index <= self.raft.commit());
                let before = std::mem::replace(&mut self.applied, index);
                self.counters.entries_applied += index.0 - before.0;
                self.snapshot_when_due();
            }
            ApplyReport::Restored { position } => {
                debug_assert!(self.applied <= position.index);
                self.applied = position.index;
                self.counters.snapshots_restored += 1;
                self.transfers.clean(position.index);
                self.snapshots.durable = self.snapshots.durable.max(position.index);
            }
            ApplyReport::Saved {
                position,
                what,
                took,
            } => {
                self.times.freeze.record(took, 1);
                match what {
                    SaveWhat::Copy(_) => self.save_copy(position, what),
                    SaveWhat::State(_) | SaveWhat::Nothing(_) => self.save_state(position, what),
                }
            }
            ApplyReport::Digest { index, digest } => self.tell_digest(index, digest),
            ApplyReport::LeaseOver(work) => {
                self.counters.lease_fallbacks += 1;
                self.confirm_and_run(work, ReadLevel::Linearizable);
            }
            ApplyReport::LeaseOverAfter(answer) => {
                self.counters.lease_fallbacks += 1;
                self.confirm(WaitingRead::Tell(answer));
            }
            ApplyReport::Failed(fault) => {
                self.fault.get_or_insert(fault);
            }
        }
    }

    fn take_end(&mut self, Ended { name, panic }: Ended) {
        self.ended.push(name);
        if let Some(fault) = panic {
            tracing::warn!(id = self.raft.config().id.0, error = %fault, "a thread panicked, so the node stops");
            self.fault.get_or_insert(fault);
        }
    }
}

fn kind(message: &Message) -> &'static str {
    match message {
        Message::PreVote(_) => "pre_vote",
        Message::PreVoteReply(_) => "pre_vote_reply",
        Message::Vote(_) => "vote",
        Message::VoteReply(_) => "vote_reply",
        Message::Append(_) => "append",
        Message::AppendReply(_) => "append_reply",
        Message::Heartbeat(_) => "heartbeat",
        Message::HeartbeatReply(_) => "heartbeat_reply",
        Message::SnapshotChunk(_) => "snapshot_chunk",
        Message::SnapshotReply(_) => "snapshot_reply",
        Message::Commit(_) => "commit",
        Message::TimeoutNow(_) => "timeout_now",
        Message::ReadRequest(_) => "read_request",
        Message::ReadReply(_) => "read_reply",
        Message::Introduction(_) | Message::Greeting(_) => "introduction",
        Message::Survey(_) => "survey",
        Message::ProposeRequest(_) => "propose_request",
        Message::ProposeReply(_) => "propose_reply",
        _ => "another",
    }
}
