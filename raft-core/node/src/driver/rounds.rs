//! Lets a round of heartbeats that confirms reads ask only a quorum.
//!
//! The leader sends such a round at once to the followers that have confirmed an earlier one. It
//! holds the other heartbeats back, and the next round replaces them. For Raft, they are merely
//! late or lost, and the core still counts the answers.

use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::Message;
use quorate_transport::Transmit;
use smallvec::SmallVec;

use super::Driver;
use crate::Replicated;

/// After this time without a confirmation, all followers are asked.
const PATIENCE: Duration = Duration::from_millis(2);
/// A heartbeat is held for at most this fraction of the heartbeat interval.
const INTERVAL_FRACTION: u32 = 4;

#[derive(Default)]
pub(super) struct Rounds {
    newest: u64,
    sent_at: Instant,
    is_confirmed: bool,
    /// Whether it has followed the round before it closely. A lone round would save no message.
    is_one_of_many: bool,
    /// The followers that have answered it so far.
    answered: SmallVec<NodeId, 2>,
    /// The followers whose answers have confirmed an earlier round. Empty if all must be asked.
    quorum: SmallVec<NodeId, 2>,
    held: Vec<Transmit<Message>>,
    /// When the held heartbeats leave, even if each round is confirmed.
    held_until: Option<Instant>,
    /// When they leave unless the newest round is confirmed before.
    patient_until: Option<Instant>,
}

impl Rounds {
    pub(super) fn due(&self) -> Option<Instant> {
        let held_until = self.held_until?;
        Some(
            self.patient_until
                .map_or(held_until, |it| it.min(held_until)),
        )
    }
}

/// The round of a heartbeat or of its answer.
fn round_of(message: &Message) -> Option<u64> {
    match message.clone().untagged() {
        Message::Heartbeat(heartbeat) => Some(heartbeat.round),
        Message::HeartbeatReply(reply) => Some(reply.round),
        _ => None,
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Sends a heartbeat of the core, unless a quorum can answer without it.
    pub(super) fn send_heartbeat(&mut self, transmit: Transmit<Message>) {
        let longest = self.raft.config().heartbeat_interval / INTERVAL_FRACTION;
        let rounds = &mut self.member.rounds;
        if let Some(round) = round_of(&transmit.message).filter(|round| *round != rounds.newest) {
            rounds.newest = round;
            rounds.is_one_of_many = self.now.since(rounds.sent_at) < longest;
            rounds.sent_at = self.now;
            rounds.is_confirmed = false;
            rounds.answered.clear();
        }
        rounds.held.retain(|held| held.to != transmit.to);
        let is_spare = !rounds.quorum.is_empty() && !rounds.quorum.contains(&transmit.to);
        if !is_spare || !rounds.is_one_of_many || self.member.reads.unconfirmed.is_empty() {
            return self.send_now(transmit);
        }
        rounds.held.push(transmit);
        rounds.held_until.get_or_insert(self.now + longest);
        rounds.patient_until.get_or_insert(self.now + PATIENCE);
    }

    /// Passes the answer to a heartbeat to the core, and notes whether it completes a quorum.
    pub(super) fn take_heartbeat_reply(&mut self, from: NodeId, message: Message) {
        let round = round_of(&message);
        self.raft.handle_message(from, message, self.now);
        let rounds = &mut self.member.rounds;
        if rounds.is_confirmed || round != Some(rounds.newest) {
            return;
        }
        let sent_at = rounds.sent_at;
        if !rounds.answered.contains(&from) {
            rounds.answered.push(from);
        }
        if self
            .raft
            .current_as_of()
            .is_some_and(|(at, _)| at >= sent_at)
        {
            rounds.quorum = std::mem::take(&mut rounds.answered);
            rounds.is_confirmed = true;
            rounds.patient_until = None;
            self.note_round_trip(sent_at);
        }
    }

    /// Ends a turn. A late heartbeat of a leader that stops would delay the next election.
    pub(super) fn send_heartbeats_when_due(&mut self) {
        if self.member.rounds.due().is_none_or(|due| due > self.now) || self.has_to_stop() {
            return;
        }
        let rounds = &mut self.member.rounds;
        if rounds
            .patient_until
            .take()
            .is_some_and(|until| until <= self.now)
        {
            rounds.quorum.clear();
        }
        rounds.held_until = None;
        while let Some(transmit) = self.member.rounds.held.pop() {
            self.send_now(transmit);
        }
    }
}
