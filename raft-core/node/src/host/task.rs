//! The task of a host. It keeps the time and the heartbeats for all groups, and gives a turn to
//! each group that has work.

use std::future::poll_fn;
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_clocks::{Instant, TimerId, TimingWheel};
use quorate_raft_core::multi::{GroupId, MultiRaft, Parcel};
use quorate_raft_core::recording::RecordedRaft;
use quorate_raft_core::{Index, Message, Raft, Role};
use quorate_raft_log::{Gauge, SharedLog};
use quorate_transport::{Received, Refused, Transmit};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use tracing::Span;

use super::HostOptions;
use super::budget::{Budget, Share};
use super::replay::Replay;
use super::spread::Spread;
use super::switch::{Port, Switch};
use crate::disk::{DiskReport, OpenLog, Room, Slot};
use crate::driver::{AnyMember, Common, Input, Next, TEND_EVERY, Usage};
use crate::env::Timer;
use crate::health::Troubles;
use crate::{Fault, NodeStatus};

/// Maximum number of messages in one round, so that they do not delay other inputs.
const MAX_MESSAGES: usize = 4_096;

/// Maximum number of groups whose timeouts one round handles, so that it stays short. The cores
/// also limit the elections that are under way.
const MAX_TIMEOUTS: usize = 32;

/// Maximum number of leaders that are told to hand over at one time.
const MAX_REVIEWS: usize = 256;

/// Leaders that have found no successor look again after this time, or when a host has news.
const REVIEW_EVERY: Duration = Duration::from_secs(30);

/// The slots in one answer with statuses, so that it delays no heartbeat.
const STATUS_SLOTS: usize = 256;

pub(super) enum Request {
    Start(Box<Start>),
    /// The answer is `None` after the last part.
    Statuses {
        part: usize,
        reply: oneshot::Sender<Option<Vec<(GroupId, NodeStatus)>>>,
    },
    Drain(bool),
    /// The shared log has failed. An idle group would notice that only at its next write.
    Fail(Fault),
    Shutdown,
}

pub(super) struct Start {
    pub(super) group: GroupId,
    pub(super) raft: Raft,
    pub(super) member: Box<dyn AnyMember>,
    pub(super) log: OpenLog,
    /// The last entry before those that the core has in memory.
    pub(super) unread: Index,
}

pub(super) struct Task {
    cores: MultiRaft,
    switch: Switch,
    common: Common,
    /// `None` when no group can start any more.
    requests: Option<UnboundedReceiver<Request>>,
    /// By slot.
    groups: Vec<Option<Group>>,
    free: Vec<Slot>,
    /// Maps a core's index in `cores`, its *place*, to the slot of its group. A stopping group has
    /// no place, but keeps its slot.
    slots: Vec<Slot>,
    work: Work,
    /// When the drivers need a turn. The cores have their own timers.
    deadlines: TimingWheel<Slot>,
    spread: Option<Spread>,
    look_at: Instant,
    budget: Budget,
    replay: Replay,
    /// Whether a group has started since the last look. It can have a long log.
    has_new_group: bool,
    directory: PathBuf,
    /// The measurement of the volume that is under way.
    room: Option<oneshot::Receiver<Room>>,
    has_expired_certificate: bool,
    /// The next review of leaders begins at this slot.
    review_from: usize,
    /// What the hosts had reported when the last review began, and when it is outdated anyway.
    reviewed: Option<(Option<Arc<Troubles>>, Instant)>,
    #[cfg(feature = "metrics")]
    sweep: super::gauges::Sweep,
}

struct Group {
    id: GroupId,
    /// The index of its core in `cores`, until the group stops.
    place: u32,
    member: Box<dyn AnyMember>,
    /// The core of a group that stops. It is out of `cores`, so that it gets no heartbeats and no
    /// timeouts.
    stopping: Option<RecordedRaft>,
    /// Adds the group to the driver's log lines.
    span: Span,
    deadline: Option<(TimerId, Instant)>,
    /// Whether [`Spread`] may move the leadership from here.
    leads: bool,
    share: Share,
}

/// The turns of one round. The vectors are reused between rounds.
#[derive(Default)]
struct Work {
    /// One element for each reason for a turn, with its index in `inputs`, or `u32::MAX` if it has
    /// no input. Sorting these is cheaper than sorting the inputs.
    reasons: Vec<(Slot, u32)>,
    inputs: Vec<Option<Input>>,
}

impl Work {
    fn add(&mut self, slot: Slot, input: Option<Input>) {
        let Some(input) = input else {
            return self.reasons.push((slot, u32::MAX));
        };
        self.reasons.push((slot, self.inputs.len() as u32));
        self.inputs.push(Some(input));
    }
}

impl Task {
    pub(super) fn new(
        cores: MultiRaft,
        switch: Switch,
        common: Common,
        requests: UnboundedReceiver<Request>,
        options: &HostOptions,
        log: &SharedLog,
        directory: &Path,
    ) -> Self {
        let config = &options.groups.raft;
        let max_batches = common.limits.max_batches;
        Self {
            spread: options.spread_leaders.then(|| Spread::new(config)),
            budget: Budget::new(options, max_batches, Gauge::new(log, options.log_bytes())),
            replay: Replay::new(config, max_batches, log),
            cores,
            switch,
            common,
            requests: Some(requests),
            groups: Vec::new(),
            free: Vec::new(),
            slots: Vec::new(),
            work: Work::default(),
            deadlines: TimingWheel::new(),
            look_at: Instant::ORIGIN,
            has_new_group: false,
            directory: directory.to_owned(),
            room: None,
            has_expired_certificate: false,
            review_from: 0,
            reviewed: None,
            #[cfg(feature = "metrics")]
            sweep: Default::default(),
        }
    }

    pub(super) async fn run(mut self) {
        let mut timer = self.common.env().timer();
        poll_fn(|cx| self.round(cx, &mut timer)).await;
        poll_fn(|cx| self.switch.poll_close(cx)).await;
    }

    /// Does all work that waits, and then lets other tasks run. Ready when the host has ended.
    fn round(&mut self, cx: &mut Context<'_>, timer: &mut Box<dyn Timer>) -> Poll<()> {
        // A round first collects the inputs of all groups, and then gives each group at most one
        // turn. So the inputs of a group share a write, and the writes of all groups share a sync.
        self.take_requests(cx);
        let add = |slot, report: Option<_>| self.work.add(slot, report.map(Input::Disk));
        self.common.mailbox().take(cx, add);
        // After the disk's reports, so that no slot gets another group before its step is taken.
        (self.replay).take_step(cx, |slot, input| self.work.add(slot, input));
        // Messages come before timeouts: a heartbeat that waited in the transport must prevent the
        // election that is due.
        let has_more = self.take_messages(cx);
        let now = self.common.env().now();
        while let Poll::Ready(peer) = self.switch.poll_arriving(cx) {
            self.cores.handle_busy_link(peer, now);
            self.common.links.handle_arriving(peer);
        }
        self.take_time(now);
        // Send before the turns, which can take long. Late heartbeats would cause elections.
        self.switch.send_backlog();
        self.send_for_cores(now);
        if now >= self.common.links.due() {
            self.send_link_reports(now);
        }
        // Timeouts and heartbeats have left some cores with outputs for their drivers. A core that
        // is still busy after its turn waits for its disk or its state machine, whose report starts
        // the next round.
        while let Some(group) = self.cores.poll_busy() {
            self.add_work(group, None);
        }
        self.give_turns(now);
        // After the messages, because an earlier message of a leader would cancel a hint.
        while !has_more && let Poll::Ready(peer) = self.switch.poll_stopped(cx) {
            self.cores.handle_stopped(peer, now);
            self.send_for_cores(now);
        }
        (self.replay).begin_step_when_due(cx, self.budget.free_loads(), &mut self.common, now);
        let reserved = self.replay.reserved_loads();
        (self.budget).grant(reserved, |slot, input| self.work.add(slot, Some(input)));
        if self.requests.is_none() && self.free.len() == self.groups.len() {
            return Poll::Ready(());
        }
        timer.set_earliest([
            self.cores.poll_timeout(),
            self.deadlines.next(),
            self.spread.as_ref().and_then(Spread::due),
            self.replay.due(now),
            self.switch.due(now),
            Some(self.look_at),
            Some(self.common.links.due()),
        ]);
        if timer.is_due(cx) || has_more || !self.work.reasons.is_empty() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn take_requests(&mut self, cx: &mut Context<'_>) {
        let mut taken = Vec::new();
        while let Some(requests) = &mut self.requests
            && let Poll::Ready(count) = requests.poll_recv_many(cx, &mut taken, usize::MAX)
        {
            if count == 0 {
                self.requests = None;
            }
        }
        for request in taken {
            match request {
                Request::Start(start) => self.start(*start),
                Request::Statuses { part, reply } => {
                    let first = part * STATUS_SLOTS;
                    let end = self.groups.len().min(first + STATUS_SLOTS);
                    let statuses = (first..end).filter_map(|slot| self.status_of(slot));
                    let _ = reply.send((first < end).then(|| statuses.collect()));
                }
                Request::Drain(is_drained) => {
                    self.common.is_drained = is_drained;
                    self.send_link_reports(self.common.env().now());
                }
                Request::Fail(fault) => {
                    for (slot, group) in (0..).map(Slot).zip(&self.groups) {
                        if group.is_some() {
                            let failed = DiskReport::Failed(Box::new(fault.clone()));
                            self.work.add(slot, Some(Input::Disk(failed)));
                        }
                    }
                }
                Request::Shutdown => {
                    self.spread = None;
                    let groups = self.groups.iter().flatten();
                    groups.for_each(|group| group.member.shut_down());
                }
            }
        }
    }

    fn start(&mut self, mut start: Start) {
        let id = start.group;
        let now = self.common.env().now();
        if let Some(spread) = &mut self.spread {
            spread.hasten_election(id, &mut start.raft, now);
        }
        self.cores
            .insert(id, start.raft, now)
            .expect("the log is open for one member of a group, and all have the host's settings");
        let slot = self.free.pop().unwrap_or_else(|| {
            self.groups.push(None);
            Slot(self.groups.len() as u32 - 1)
        });
        self.common.adopt(&mut *start.member, start.log, slot);
        let place = self.cores.place(id).expect(HAS_CORE);
        if self.slots.len() <= place as usize {
            self.slots.resize(place as usize + 1, slot);
        }
        self.slots[place as usize] = slot;
        self.groups[slot.index()] = Some(Group {
            id,
            place,
            member: start.member,
            stopping: None,
            span: tracing::error_span!(parent: None, "group", id = id.0),
            deadline: None,
            leads: false,
            share: Share::default(),
        });
        self.has_new_group = true;
        self.replay.add(slot, id, start.unread, now);
        self.work.add(slot, None);
    }

    /// Drops the input if the group does not run here. Senders repeat their messages, in case it
    /// starts later.
    fn add_work(&mut self, group: GroupId, input: Option<Input>) {
        if let Some(place) = self.cores.place(group) {
            self.work.add(self.slots[place as usize], input);
        }
    }

    /// Returns whether more messages may wait.
    fn take_messages(&mut self, cx: &mut Context<'_>) -> bool {
        for _ in 0..MAX_MESSAGES {
            let Poll::Ready(Received { from, message }) = self.switch.poll_recv(cx) else {
                return false;
            };
            if let Parcel::Group { group, message } = message {
                if let Message::LinkReport(report) = message {
                    if report.is_receiving {
                        self.cores.handle_busy_link(from, self.common.env().now());
                    }
                    self.common.links.handle_report(from, *report);
                } else if !(self.budget.is_full() && message.has_entries()) {
                    // If the disk is far behind, the leader must send its entries again.
                    self.add_work(group, Some(Input::Message(Received { from, message })));
                }
            } else {
                // Read the clock after the heartbeat has arrived. A leader of 0.1.4 rests its lease
                // on the answer, so the follower must withhold its vote from this time on (thesis
                // §6.4.1).
                let now = self.common.env().now();
                self.cores.handle_message(from, message, now);
            }
        }
        true
    }

    fn take_time(&mut self, now: Instant) {
        if self.cores.poll_timeout().is_some_and(|due| due <= now) {
            self.cores.handle_some_timeouts(MAX_TIMEOUTS, now);
        }
        while let Some((_, slot)) = self.deadlines.pop(now) {
            if let Some(group) = &mut self.groups[slot.index()] {
                group.deadline = None;
                self.work.add(slot, None);
            }
        }
        let at_once = now >= self.look_at && mem::take(&mut self.has_new_group);
        self.budget.plan(at_once, |group| {
            let slot = self.slots[self.cores.place(group)? as usize];
            let group = self.groups[slot.index()].as_ref()?;
            Some((slot, group.member.state_bytes()))
        });
        if now >= self.look_at {
            // A core that becomes idle frees its entries without a turn.
            for group in self.groups.iter_mut().flatten() {
                if group.share.bytes > 0 {
                    (self.budget).release(&mut group.share, &mut self.cores, Some(group.place));
                }
            }
            self.look_at = now + TEND_EVERY / 2;
            #[cfg(feature = "metrics")]
            self.report_metrics();
            if self.has_expired_certificate || self.common.is_drained {
                self.review_leaders(now);
            } else {
                self.reviewed = None;
            }
            // Any group tends the shared log in its turn. That wakes it, so an idle host does so
            // only until it has given its spare segments back, and has enough free space.
            let needs_tending = self.common.is_untended
                || self.budget.has_many_spares()
                || self.common.space.is_short();
            let mut is_first = needs_tending;
            for (slot, group) in (0..).map(Slot).zip(&self.groups) {
                if let Some(Group {
                    member,
                    stopping: None,
                    ..
                }) = group
                    && (mem::take(&mut is_first) || member.needs_watching())
                {
                    self.work.add(slot, None);
                }
            }
            // A host without groups has found none to wake.
            self.watch_volume(!needs_tending || is_first);
        }
        if let Some(spread) = &mut self.spread {
            spread.stand_when_due(&mut self.cores, MAX_TIMEOUTS, now);
            let troubles = self.common.links.troubles().map(|it| &**it);
            spread.hand_over_when_due(&mut self.cores, troubles, now);
        }
    }

    /// Other programs can fill the volume while no group tends the log.
    fn watch_volume(&mut self, is_idle: bool) {
        if !is_idle {
            self.room = None;
            return;
        }
        match self.room.as_mut().map(oneshot::Receiver::try_recv) {
            None => self.room = Some(self.common.measure(&self.directory)),
            Some(Ok(room)) => {
                self.common.space.handle_measured(room);
                self.room = None;
            }
            Some(Err(_)) => {}
        }
    }

    /// An idle leader needs a turn to hand over.
    fn review_leaders(&mut self, now: Instant) {
        let from = mem::take(&mut self.review_from);
        if from == 0 {
            let troubles = self.common.links.troubles().cloned();
            let is_current = |(seen, until): &(_, Instant)| *seen == troubles && now < *until;
            if self.reviewed.as_ref().is_some_and(is_current) {
                return;
            }
            self.reviewed = Some((troubles, now + REVIEW_EVERY));
        }
        let groups = self.groups.iter().enumerate().skip(from);
        let mut led = groups.filter(|(_, it)| it.as_ref().is_some_and(|it| it.leads));
        for (slot, _) in led.by_ref().take(MAX_REVIEWS) {
            self.work.add(Slot(slot as u32), Some(Input::Review));
        }
        self.review_from = led.next().map_or(0, |(slot, _)| slot);
    }

    /// The current status of a group. It does not wake the group.
    fn status_of(&mut self, slot: usize) -> Option<(GroupId, NodeStatus)> {
        let group = self.groups[slot].as_ref()?;
        let mut status = group.member.status();
        status.stopped |= group.stopping.is_some();
        // An idle leader has no turn in which it could publish that a follower is silent.
        let followers = status.raft.peers.iter();
        let is_current = || {
            status.raft.conflicts.is_empty()
                && followers.clone().all(|it| it.active)
                && self.cores.is_idle_with(group.id, followers.map(|it| it.id))
        };
        if status.raft.role == Role::Leader
            && !is_current()
            && let Ok(current) =
                (self.cores).with(group.id, self.common.env().now(), |core| core.status())
        {
            status.raft = current;
        }
        status.observed.troubles = self.common.links.troubles().cloned();
        Some((group.id, status))
    }

    #[cfg(feature = "metrics")]
    fn report_metrics(&mut self) {
        // A feature must not change the run of a simulation.
        if !self.common.env().has_tokio_timers() {
            return;
        }
        for slot in self.sweep.next_slots(self.groups.len()) {
            if let Some((_, status)) = self.status_of(slot) {
                self.sweep.add(&status);
            }
        }
        let id = self.common.options.raft.id;
        let free_bytes = self.common.space.free_bytes();
        self.sweep
            .report_if_complete(id, self.groups.len(), free_bytes);
    }

    fn send_link_reports(&mut self, now: Instant) {
        let has_expired = self.switch.has_expired_certificate();
        self.has_expired_certificate = has_expired;
        let loses_large_packets = |peer| self.switch.loses_large_packets(peer);
        for (to, report) in self
            .common
            .poll_links(has_expired, loses_large_packets, now)
        {
            // The next round repeats a report that is refused.
            let _ = self.switch.send_report(to, report, now);
        }
    }

    /// Sends the heartbeats, and what timeouts and heartbeats have caused.
    fn send_for_cores(&mut self, now: Instant) {
        while let Some(transmit) = self.cores.poll_transmit() {
            if let Err(Refused::Unreachable(Transmit { to, message, .. })) =
                self.switch.send(transmit, now)
            {
                match message {
                    Parcel::Group { group, .. } => self.cores.handle_unsent(group, to, now),
                    _ => self.cores.handle_unreachable(to, now),
                }
            }
        }
    }

    fn give_turns(&mut self, now: Instant) {
        let mut work = mem::take(&mut self.work);
        // Groups the inputs by slot. The second field keeps each group's inputs in order.
        work.reasons.sort_unstable();
        let mut turns = work.reasons.chunk_by(|a, b| a.0 == b.0).peekable();
        while turns.peek().is_some() {
            // Hand jobs to the workers after each chunk of turns. Their threads then wake once for
            // many groups, and work while the next chunk runs.
            let held = self.common.pools.apply.hold();
            for reasons in turns.by_ref().take(self.common.limits.turns_at_once) {
                let take = |&(_, at): &_| work.inputs.get_mut(at as usize)?.take();
                self.give_turn(reasons[0].0, &mut reasons.iter().filter_map(take), now);
            }
            self.common.send_disk_jobs();
            drop(held);
            self.send_for_cores(now);
        }
        work.reasons.clear();
        work.inputs.clear();
        self.work = work;
    }

    fn give_turn(&mut self, slot: Slot, inputs: &mut dyn Iterator<Item = Input>, now: Instant) {
        // The inbox of a group that has stopped may have asked for a turn.
        let Some(group) = &mut self.groups[slot.index()] else {
            return (self.budget).note(slot, &mut Share::default(), Usage::default());
        };
        let id = group.id;
        let entered = group.span.enter();
        let mut port = Port::new(&mut self.switch, id);
        let mut turn = |raft: &mut RecordedRaft| {
            let next = group.member.turn(raft, &mut port, &mut self.common, inputs);
            let unapplied = raft.applied().next()..=raft.commit();
            (next, raft.role() == Role::Leader, unapplied)
        };
        let (next, leads, unapplied) = match &mut group.stopping {
            Some(raft) => turn(raft),
            None => {
                let lent = self.cores.lend_at(group.place, now, |raft| {
                    let mut raft = RecordedRaft::from(raft);
                    let turned = turn(&mut raft);
                    (raft.into_box(), turned)
                });
                lent.expect(HAS_CORE)
            }
        };
        drop(entered);
        let (due, leads) = match next {
            Next::Runs { due, .. } => (due, leads),
            Next::Stops | Next::HasStopped => (None, false),
        };
        let place = matches!(next, Next::Runs { .. }).then_some(group.place);
        let mut usage = place.map_or_else(Usage::default, |_| group.member.usage());
        if place.is_none() {
            self.replay.remove(slot);
        } else if (self.replay).takes_load(slot, unapplied, || group.member.wanted_entries()) {
            usage.wants_load = false;
        }
        self.budget.note(slot, &mut group.share, usage);
        (self.budget).release(&mut group.share, &mut self.cores, place);
        group.set_deadline(due, slot, &mut self.deadlines);
        if mem::replace(&mut group.leads, leads) != leads
            && let Some(spread) = &mut self.spread
        {
            spread.note(id, leads, now);
        }
        match next {
            // A stopping leader must send no more heartbeats, or its followers would not elect
            // another one.
            Next::Stops if group.stopping.is_none() => {
                let raft = self.cores.take(id, now).expect(HAS_CORE);
                group.stopping = Some(Box::new(raft).into());
            }
            Next::Runs { .. } | Next::Stops => {}
            Next::HasStopped => {
                self.free.push(slot);
                if let Some(Group { member, span, .. }) = self.groups[slot.index()].take() {
                    span.in_scope(|| member.end());
                }
            }
        }
    }
}

const HAS_CORE: &str = "a group has its core in `cores` until it stops";

impl Group {
    fn set_deadline(&mut self, due: Option<Instant>, slot: Slot, all: &mut TimingWheel<Slot>) {
        if self.deadline.map(|(_, at)| at) == due {
            return;
        }
        if let Some((timer, _)) = self.deadline {
            all.cancel(timer);
        }
        self.deadline = due.map(|due| (all.insert(due, slot), due));
    }
}
