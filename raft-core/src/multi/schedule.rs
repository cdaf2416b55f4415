//! Which groups have work: their timers, and what they have to send, to write and to report.

use quorate_clocks::Instant;
use quorate_transport::{Transmit, Write};

use super::awake::SleepRequest;
use super::group::{EVENT, TRANSMIT, WRITE};
use super::node::InFlight;
use super::parcel::{GroupHeartbeat, GroupReply};
use super::{GroupSave, MultiEvent, MultiRaft, NOWHERE, Parcel, Place};
use crate::Role;
use crate::tagged::any;

/// Later instants count as this one. Otherwise the next deadline would overflow and be due at once,
/// forever.
const LATEST: Instant = Instant::from_nanos(u64::MAX / 2);

/// # Asking the node what to do
impl MultiRaft {
    pub(super) fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now.min(LATEST));
    }

    /// Updates the timer and the queues of an awake group. Call this after every call to its
    /// [`Raft`](crate::Raft).
    pub(super) fn schedule(&mut self, place: Place) {
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        self.elections.review(place, &mut awake.raft, self.now);
        let leads = awake.raft.role == Role::Leader;
        let due = if leads {
            // `beat` sends the heartbeats and checks the quorum.
            awake.raft.transfer_due()
        } else {
            awake.raft.poll_timeout()
        };
        // A later deadline leaves the timer as it is. It fires early and is set again, which is
        // cheaper than moving it each time.
        if let Some(due) = due
            && awake.timer.is_none_or(|(_, set)| due < set)
        {
            let timer = match awake.timer {
                Some((timer, _)) if self.wheel.reschedule(timer, due) => timer,
                _ => self.wheel.insert(due, place),
            };
            awake.timer = Some((timer, due));
            self.most_timers = self.most_timers.max(self.wheel.len());
        }
        let has_write = awake.raft.has_write();
        let has_event = awake.raft.has_event();
        let is_listed = awake.led_at != NOWHERE;
        if leads && !is_listed {
            awake.led_at = self.led.len() as Place;
            self.led.push(place);
        } else if !leads && is_listed {
            self.leave_led(place);
        }
        self.enqueue(place, TRANSMIT);
        if has_write {
            self.enqueue(place, WRITE);
        }
        if has_event {
            self.enqueue(place, EVENT);
        }
    }

    /// Removes a group from `led`, if it is there.
    pub(super) fn leave_led(&mut self, place: Place) {
        let Some(led_at) = self.groups.led_at(place) else {
            return;
        };
        let at = core::mem::replace(led_at, NOWHERE) as usize;
        if self.led.get(at) != Some(&place) {
            return;
        }
        self.led.swap_remove(at);
        if let Some(&moved) = self.led.get(at)
            && let Some(moved) = self.groups.led_at(moved)
        {
            *moved = at as Place;
        }
    }

    pub(super) fn cancel_timer(&mut self, place: Place) {
        if let Some(awake) = self.groups.awake(place)
            && let Some((timer, _)) = awake.timer.take()
        {
            self.wheel.cancel(timer);
        }
    }

    fn enqueue(&mut self, place: Place, queue: u8) {
        if let Some(slot) = self.groups.slot_mut(place)
            && slot.queued & queue == 0
        {
            slot.queued |= queue;
            match queue {
                TRANSMIT => self.to_transmit.push_back(place),
                WRITE => self.to_write.push_back(place),
                _ => self.to_report.push_back(place),
            }
        }
    }

    /// The caller has removed the group from the queue.
    pub(super) fn note_dequeued(&mut self, place: Place, queue: u8) {
        if let Some(slot) = self.groups.slot_mut(place) {
            slot.queued &= !queue;
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next. `None` if all groups sleep and
    /// have no other members.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let beat = self.needs_beats().then_some(self.beat_at);
        let followed = (!self.followed.is_empty()).then_some(self.followed_due);
        let support = self.peers.support_due();
        let election = self.elections.due(self.now);
        [self.wheel.next(), beat, followed, support, election]
            .into_iter()
            .flatten()
            .min()
    }

    /// The next message to send. Heartbeats come last, so that one message has those of as many
    /// groups as possible.
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self) -> Option<Transmit<Parcel>> {
        loop {
            if let Some(transmit) = self.outbox.pop_front() {
                if let Parcel::Beats(beats) = &transmit.message {
                    self.counters.parcels += 1;
                    self.counters.beats += beats.len() as u64;
                }
                return Some(transmit);
            }
            if let Some(place) = self.to_transmit.pop_front() {
                self.note_dequeued(place, TRANSMIT);
                self.collect_messages(place);
                continue;
            }
            let outbox = &mut self.outbox;
            self.peers
                .take_messages(|transmit| outbox.push_back(transmit));
            if self.outbox.is_empty() {
                return None;
            }
        }
    }

    /// Takes everything that a group can send. Then lets it doze or sleep, if possible.
    #[inline(never)]
    fn collect_messages(&mut self, place: Place) {
        let Some(slot) = self.groups.slot(place) else {
            return;
        };
        let group = slot.group;
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        let mut may_sleep = matches!(awake.sleep_request, SleepRequest::Sent { .. });
        while let Some(transmit) = awake.raft.poll_transmit() {
            let Transmit { to, lane, message } = transmit;
            let tag = message.tag();
            let full = match message {
                any!(Heartbeat(heartbeat)) => {
                    let asks_to_sleep = matches!(
                        awake.sleep_request,
                        SleepRequest::Sent { round, .. } if round == heartbeat.round
                    ) && heartbeat.commit == awake.raft.commit;
                    let heartbeat = GroupHeartbeat {
                        tag,
                        group,
                        heartbeat,
                        asks_to_sleep,
                    };
                    self.peers.add_heartbeat(to, heartbeat, self.now)
                }
                any!(HeartbeatReply(reply)) => {
                    let round = reply.round;
                    let agrees = awake.sleep_request == SleepRequest::Accepted { round };
                    // The leader relies on this flag, so set it only if the follower can sleep now.
                    let sleeps = agrees && awake.raft.is_idle();
                    may_sleep |= sleeps;
                    let reply = GroupReply {
                        tag,
                        group,
                        reply,
                        sleeps,
                    };
                    self.peers.add_reply(to, reply, self.now)
                }
                message => {
                    let message = Parcel::Group { group, message };
                    self.outbox.push_back(Transmit { to, lane, message });
                    continue;
                }
            };
            self.outbox.extend(full);
        }
        let has_write = awake.raft.has_write();
        let has_event = awake.raft.has_event();
        if has_write {
            self.enqueue(place, WRITE);
        }
        if has_event {
            self.enqueue(place, EVENT);
        }
        if may_sleep {
            self.try_to_sleep(place);
        } else {
            self.doze_as_follower(place, self.config.groups.election_timeout);
            self.doze_early(place);
        }
    }

    /// The next write to make durable. The receipts count the writes of all groups in one sequence,
    /// as a shared log needs it.
    #[must_use = "the write is lost unless the caller stores it"]
    pub fn poll_write(&mut self) -> Option<Write<GroupSave>> {
        while let Some(&place) = self.to_write.front() {
            let slot = self.groups.slot(place);
            let (group, generation) = slot.map(|slot| (slot.group, slot.generation))?;
            let awake = self.groups.awake(place);
            if let Some(write) = awake.and_then(|awake| awake.raft.poll_write()) {
                let receipt = self.next_receipt;
                self.next_receipt = receipt.next();
                self.in_flight.push_back(InFlight {
                    receipt,
                    place,
                    generation,
                    of_group: write.receipt,
                });
                let save = write.what;
                let what = GroupSave { group, save };
                return Some(Write { receipt, what });
            }
            self.to_write.pop_front();
            self.note_dequeued(place, WRITE);
        }
        None
    }

    /// The next event for the application.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<MultiEvent> {
        if let Some((group, from)) = self.unknown.pop_front() {
            self.unknown_groups.remove(&group);
            return Some(MultiEvent::Unknown { group, from });
        }
        while let Some(&place) = self.to_report.front() {
            let group = self.groups.slot(place)?.group;
            let awake = self.groups.awake(place);
            if let Some(event) = awake.and_then(|awake| awake.raft.poll_event()) {
                // The event may have made room for more messages.
                self.enqueue(place, TRANSMIT);
                return Some(MultiEvent::Group { group, event });
            }
            self.to_report.pop_front();
            self.note_dequeued(place, EVENT);
        }
        None
    }
}
