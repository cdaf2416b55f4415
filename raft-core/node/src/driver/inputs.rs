//! Inputs of the Raft core: messages, commands and reports of the workers.

use quorate_clocks::NodeId;
use quorate_raft_core::{Introduction, Message};
use quorate_transport::Received;

use super::end::Stage;
use super::publish::Cause;
use super::reads::WaitingRead;
use super::{Driver, Input, Step};
use crate::addresses::{Clue, Source};
use crate::command::Command;
use crate::disk::DiskReport;
use crate::inbox::{Arrived, Commands};
use crate::report::{ApplyReport, Report};
use crate::snapshots::SnapshotJob;
use crate::{ReadLevel, Replicated};

impl<S: Replicated> Driver<'_, S> {
    /// Begins a turn. A member that stops gets only reports: its inbox takes no commands, and its
    /// task passes no messages and no time.
    pub(super) fn take_inputs(&mut self, arrived: Arrived<S>, inputs: impl Iterator<Item = Input>) {
        let stop = &mut self.member.stop;
        stop.is_due |= arrived.is_abandoned;
        let is_running = stop.stage <= Stage::Running;
        let is_first = stop.stage == Stage::BeforeFirstTurn;
        if is_first {
            stop.stage = Stage::Running;
            self.connect_members(&self.raft.membership().clone());
        }
        self.take_batches();
        self.note_idle_workers();
        self.publish_role(Cause::TimeoutOrHeartbeat);
        if is_first && self.common.is_host {
            // The core greets nobody until its first record is confirmed. A host can pass a
            // greeting to this turn, which would replace that record by one that waits for room.
            self.drain_events();
        }
        self.take_reports(arrived.reports);
        for input in inputs {
            match input {
                Input::Disk(report) => self.take_disk_report(report),
                Input::Message(received) => self.take_message(received),
                Input::Stopped(peer) => self.raft.handle_stopped(peer, self.now),
                Input::Arriving(peer) => self.take_arriving(peer),
                Input::Review => self.review_voters(),
                Input::Time => self.take_time(),
                Input::MayLoad | Input::Swept(_) | Input::Cut if self.has_to_stop() => {}
                Input::MayLoad => self.load(),
                Input::Swept(entries) => self.take_swept(entries),
                Input::Cut => self.cut(),
            }
        }
        if is_running {
            self.member
                .health
                .watch_workers(self.common.stall_timeout, self.now);
            self.tend_files();
            self.watch_voters();
            self.take_commands(arrived.commands);
            if arrived.wants_shutdown {
                self.leave();
            }
        }
    }

    /// Does what the inputs and events of this turn, or the time, have made due.
    pub(super) fn follow_up(&mut self) {
        self.expire_handover();
        self.stop_when_ready();
        self.member.settle_standing(self.raft, false);
        self.settle_reads_ahead();
        self.compact_when_passed();
        self.check_state_when_due();
        self.serve_as_witness();
        self.drain_health();
        self.continue_transfers();
        self.time_commits();
    }

    fn take_time(&mut self) {
        if self.raft.poll_timeout().is_some_and(|due| due <= self.now) {
            self.raft.handle_timeout(self.now);
            self.publish_role(Cause::Timeout);
        }
    }

    /// Learns how far the state machine has come since the last turn.
    fn take_batches(&mut self) {
        if self.member.apply.batches() == 0 {
            return;
        }
        let (batches, applied) = self.member.inbox.0.published.take_batches();
        if batches > 0 {
            debug_assert!(applied <= self.raft.commit());
            self.member.apply.note_done(batches, applied);
            self.member.loads.applying = self.member.loads.applying.saturating_sub(batches);
            self.member.health.handle_apply_progress(self.now);
            self.snapshot_when_due();
        }
    }

    fn take_reports(&mut self, reports: Vec<Report<S::View>>) {
        for report in reports {
            match report {
                Report::Apply(report) => self.take_apply_report(report),
                Report::Save(report) => self.take_save_report(report),
                Report::Transfer(report) => self.take_transfer_report(report),
                Report::Ended(ended) => self.take_end(ended),
            }
        }
    }

    fn take_message(&mut self, Received { from, message }: Received<Message>) {
        self.member.counters.messages_received += 1;
        let kind = message.name();
        match &message {
            Message::Greeting(it) => self.take_greeting(from, &it.introduction, message.clone()),
            _ if message.is_for_driver() => match self.raft.unseal(from, message) {
                Some(Message::Transfer(message)) => self.handle_transfer(from, *message),
                Some(Message::Digest(theirs)) => {
                    self.tell_health(|health, facts| health.handle_message(from, theirs, facts))
                }
                Some(Message::LinkReport(report)) => self.take_link_report(from, *report),
                _ => {}
            },
            _ if kind == "heartbeat_reply" => self.take_heartbeat_reply(from, message),
            _ => self.raft.handle_message(from, message, self.now),
        }
        self.publish_role(Cause::Message { kind, from });
    }

    #[cold]
    fn take_greeting(&mut self, from: NodeId, told: &Introduction, message: Message) {
        self.pass_greeting(from, message);
        let (is_member, answers) = self.raft.weigh_greeting(from, told.disk);
        if is_member {
            self.offer(from, Source::Peer, &told.address);
            if !self.common.is_host {
                self.common.links.hasten(from);
            }
            self.tell_health(|health, facts| health.handle_greeting(from, facts));
        }
        if answers {
            self.outlet.note(from, Clue::ReadReply, self.now);
        }
    }

    fn take_commands(&mut self, commands: Commands<S>) {
        for command in commands {
            match command {
                Command::Propose { command, reply } => self.propose(command, reply),
                Command::ProposeMany { proposals } => self.propose_many(proposals),
                Command::ProposeEach { proposals } => {
                    for (command, reply) in proposals {
                        self.propose_anywhere(command, reply);
                    }
                }
                Command::ProposeInTerm {
                    term,
                    command,
                    reply,
                } => self.propose_in_term(term, command, reply),
                Command::ProposeAnywhere { command, reply } => {
                    self.propose_anywhere(command, reply);
                }
                Command::Read { level, work } => self.read(level, work),
                Command::Confirm(confirm) => {
                    let asked_at = self.now;
                    self.confirm(WaitingRead::Shared { confirm, asked_at });
                }
                Command::Members { request, reply } => {
                    self.change_members(request, reply);
                    self.publish_role(Cause::Request);
                }
                Command::Recover {
                    lost,
                    command,
                    reply,
                } => self.recover(lost, command, reply),
                Command::Handover { to, reply } => self.hand_over_to(to, reply),
                // Sending the replies below fails if the caller has dropped the future.
                Command::Campaign { reply } => {
                    let _ = reply.send(self.campaign());
                    self.publish_role(Cause::Request);
                }
                Command::ForgetLeader { reply } => {
                    let _ = reply.send(self.raft.forget_leader(self.now));
                    self.publish_role(Cause::Request);
                }
                Command::Snapshot => {
                    self.member.snapshots.is_wanted = true;
                    self.snapshot_when_due();
                }
                Command::Mark { found_at, reply } => self.set_mark(found_at, reply),
                Command::Compared { at, is_tie, reply } => {
                    self.tell_health(|it, facts| it.handle_compared_states(at, is_tie, facts));
                    let _ = reply.send(());
                }
                Command::SetFounding(founding) => self.raft.set_founding(founding, self.now),
                Command::SuggestAddress(peer, address) => {
                    self.offer(peer, Source::Settings, &address)
                }
                Command::Explain { reply } => {
                    let _ = reply.send(self.explain());
                }
                Command::Recording { reply } => {
                    let _ = reply.send(self.raft.recording());
                }
                Command::Status { reply } => {
                    let _ = reply.send(self.status_now());
                }
            }
        }
    }

    fn take_disk_report(&mut self, report: DiskReport) {
        self.member.disk.note(&report);
        self.member.health.handle_disk_progress(self.now);
        match report {
            DiskReport::Written {
                receipt,
                entries,
                bytes,
                took,
                has_record,
                ..
            } => {
                self.member.counters.log_entries += entries;
                self.member.counters.log_bytes += bytes;
                if let Some(took) = took {
                    self.record(|times| times.log_sync.record(took, 1));
                    self.member
                        .health
                        .handle_sync(took, self.common.stall_timeout, self.now);
                    self.common.pools.pace.note_log_sync(bytes);
                }
                self.raft.handle_written(receipt, self.now);
                if has_record {
                    self.note_saved_record();
                }
                self.publish_role(Cause::Written);
                self.record_when_durable();
                if !self.common.is_host {
                    // The rest of the window is for members that lag. A host has a budget instead.
                    let keep_bytes = self.raft.config().window_bytes / 8;
                    self.raft.release_applied(keep_bytes);
                }
            }
            DiskReport::Loaded { from, entries } => {
                self.member.loads.is_reading = false;
                self.take_loaded(from, entries);
            }
            DiskReport::SnapshotLoaded { to, snapshot } => {
                self.member.snapshots.loading_for.remove(&to);
                self.send_snapshot(to, snapshot.map(|loaded| *loaded));
            }
            DiskReport::SnapshotDamaged { to } => {
                self.member.snapshots.loading_for.remove(&to);
                self.replace_damaged(to);
            }
            DiskReport::NoRoom { free_bytes } => {
                debug_assert_eq!(self.member.snapshots.step, Step::Recording);
                self.member.counters.snapshots_failed += 1;
                self.note_no_room(free_bytes);
                self.end_snapshot();
            }
            DiskReport::Saved { position, bytes } => {
                debug_assert_eq!(self.member.snapshots.step, Step::Recording);
                // The record is durable. Only now may older snapshots and the covered entries go.
                self.member.counters.snapshots_saved += 1;
                self.common.space.forget(self.member.disk.slot);
                self.member.counters.log_bytes += bytes;
                self.member.snapshots.durable = self.member.snapshots.durable.max(position.index);
                self.clean_behind(position.index);
                self.compact_behind(position.index);
            }
            DiskReport::Tended(room) => {
                self.member.upkeep.is_tending = false;
                self.common.space.handle_measured(room);
            }
            DiskReport::Purged => self.purge_next(),
            DiskReport::Freed { has_more } => {
                if has_more {
                    self.free_space();
                }
            }
            DiskReport::NoRoomForRecord(receipt) => self.postpone_record(receipt),
            DiskReport::Failed(fault) => self.fail(*fault),
            DiskReport::Closed => self.member.stop.stage = Stage::Stopped,
        }
    }

    fn take_apply_report(&mut self, report: ApplyReport<S::View>) {
        match report {
            ApplyReport::Restored {
                position,
                state_bytes,
            } => {
                self.member.snapshots.state_bytes = state_bytes;
                self.member.apply.note_done(1, position.index);
                self.member.health.handle_apply_progress(self.now);
                // The leader's snapshot is durable and unpacked, so all older files can go.
                self.member.counters.snapshots_restored += 1;
                self.common.space.forget(self.member.disk.slot);
                self.transfers().clean(position.index, false);
                self.member.snapshots.durable = self.member.snapshots.durable.max(position.index);
            }
            ApplyReport::Saved {
                position,
                what,
                took,
            } => {
                self.record(|times| times.freeze.record(took, 1));
                match what {
                    SnapshotJob::Copy(_) => {
                        self.member.health.handle_copy_done(self.now);
                        self.save_copy(position, what);
                    }
                    SnapshotJob::State(_) | SnapshotJob::MetadataOnly(_) => {
                        self.save_state(position, what)
                    }
                }
            }
            ApplyReport::Digest { index, digest } => {
                self.tell_health(|health, facts| health.handle_own_digest(index, digest, facts))
            }
            ApplyReport::CopyBegun => self.member.health.handle_copy_begun(self.now),
            ApplyReport::LeaseExpiredBefore(work) => {
                self.member.counters.lease_fallbacks += 1;
                self.confirm_and_run(work, ReadLevel::Linearizable);
            }
            ApplyReport::LeaseExpiredDuring(answer) => {
                self.member.counters.lease_fallbacks += 1;
                self.confirm(WaitingRead::Tell(answer));
            }
            ApplyReport::Failed(fault) => self.fail(fault),
        }
    }
}
