//! The task of a host. It keeps the time and the heartbeats for all groups, and gives a turn to each group that has work.
#![allow(clippy::disallowed_types, reason = "the hasher has fixed keys")]

use std::collections::HashMap;
use std::future::poll_fn;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::{iter, mem};

use quorate_clocks::{Instant, TimerId, TimingWheel};
use quorate_raft_core::multi::{GroupId, MultiRaft, Parcel};
use quorate_raft_core::{Message, Role};
use quorate_transport::{Received, Refused, Transmit};
use tracing::{Instrument, Span};

use super::door::{Door, Request};
use super::spread::Spread;
use super::switch::Switch;
use crate::driver::{Hosted, Turn};
use crate::env::{Env, Timer};
use crate::work::{Pool, lock};

/// Maximum number of messages in one round, so that they do not delay other inputs.
const MAX_MESSAGES: usize = 4_096;

/// Maximum number of groups that begin an election in one round. A busy host has long rounds, so it begins no more than it can finish.
const MAX_TIMEOUTS: usize = 32;

pub(super) struct Task {
    cores: MultiRaft,
    env: Arc<dyn Env>,
    switch: Arc<Mutex<Switch>>,
    door: Arc<Door>,
    /// For the log and for the state machines.
    pools: [Pool; 2],
    /// With fixed keys, the groups end in the same order in each run of a simulation. Only the program chooses their ids.
    groups: HashMap<GroupId, Running, BuildHasherDefault<DefaultHasher>>,
    /// The groups that get a turn in this round. A group can be there several times.
    ready: Vec<GroupId>,
    /// The messages of this round.
    received: Vec<(GroupId, Received<Message>)>,
    /// When the drivers need a turn. The cores have their own timers.
    deadlines: TimingWheel<GroupId>,
    spread: Option<Spread>,
    /// The number of groups that stop.
    ending: usize,
    ends_with_last_group: bool,
}

struct Running {
    driver: Box<dyn Hosted>,
    waker: Waker,
    /// Adds the group to the driver's log lines.
    span: Span,
    deadline: Option<(TimerId, Instant)>,
    leads: bool,
}

impl Task {
    pub(super) fn new(
        cores: MultiRaft,
        env: Arc<dyn Env>,
        switch: Arc<Mutex<Switch>>,
        door: Arc<Door>,
        pools: [Pool; 2],
        spreads_leaders: bool,
    ) -> Self {
        Self {
            spread: spreads_leaders.then(|| Spread::new(&cores.config().groups)),
            cores,
            env,
            switch,
            door,
            pools,
            groups: HashMap::default(),
            ready: Vec::new(),
            received: Vec::new(),
            deadlines: TimingWheel::new(),
            ending: 0,
            ends_with_last_group: false,
        }
    }

    pub(super) async fn run(mut self) {
        let mut timer = self.env.timer();
        poll_fn(|cx| self.round(cx, &mut timer)).await;
        poll_fn(|cx| lock(&self.switch).poll_close(cx)).await;
    }

    /// Does all work that waits, and then lets other tasks run. Ready when the host has ended.
    fn round(&mut self, cx: &mut Context<'_>, timer: &mut Box<dyn Timer>) -> Poll<()> {
        for request in self.door.take(&mut self.ready, cx) {
            self.take_request(request);
        }
        let has_more = self.take_messages(cx);
        let now = self.env.now();
        self.take_time(now);
        lock(&self.switch).send_backlog();
        self.send_for_cores(now);
        self.ready.extend(iter::from_fn(|| self.cores.poll_busy()));
        // Groups that `poll_busy` names after their turn wait for their disk or their state machine. The report starts the next round.
        self.give_turns(now);
        if self.ends_with_last_group && self.groups.is_empty() && self.ending == 0 {
            return Poll::Ready(());
        }
        timer.set_earliest([
            self.cores.poll_timeout(),
            self.deadlines.next(),
            self.spread.as_ref().and_then(Spread::due),
            lock(&self.switch).due(now),
        ]);
        if timer.is_due(cx) || has_more {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn take_request(&mut self, request: Request) {
        match request {
            Request::Start {
                group,
                raft,
                driver,
            } => {
                let inserted = self.cores.insert(group, *raft, self.env.now());
                inserted.expect(
                    "the log is open for one member of a group, and all have the host's settings",
                );
                let running = Running {
                    driver,
                    waker: self.door.waker(group),
                    span: tracing::error_span!(parent: None, "group", id = group.0),
                    deadline: None,
                    leads: false,
                };
                self.groups.insert(group, running);
                self.ready.push(group);
            }
            Request::Shutdown => {
                self.spread = None;
                self.groups
                    .values()
                    .for_each(|running| running.driver.shut_down());
            }
            Request::GroupEnded => self.ending -= 1,
            Request::EndWithLastGroup => self.ends_with_last_group = true,
        }
    }

    /// Returns whether more messages may wait.
    fn take_messages(&mut self, cx: &mut Context<'_>) -> bool {
        let mut switch = lock(&self.switch);
        for _ in 0..MAX_MESSAGES {
            let Poll::Ready(Received { from, message }) = switch.poll_recv(cx) else {
                return false;
            };
            let Parcel::Group { group, message } = message else {
                // The promise not to vote counts from this time. With one from before the heartbeat arrived, it would end before the
                // leader's lease.
                self.cores.handle_message(from, message, self.env.now());
                continue;
            };
            self.received.push((group, Received { from, message }));
            self.ready.push(group);
        }
        true
    }

    fn take_time(&mut self, now: Instant) {
        if self.cores.poll_timeout().is_some_and(|due| due <= now) {
            self.cores.handle_some_timeouts(MAX_TIMEOUTS, now);
        }
        while let Some((_, group)) = self.deadlines.pop(now) {
            if let Some(running) = self.groups.get_mut(&group) {
                running.deadline = None;
                self.ready.push(group);
            }
        }
        if let Some(spread) = &mut self.spread {
            spread.hand_over_when_due(&mut self.cores, now);
        }
    }

    /// Sends the heartbeats, and what timeouts and heartbeats have caused.
    fn send_for_cores(&mut self, now: Instant) {
        let mut switch = lock(&self.switch);
        while let Some(transmit) = self.cores.poll_transmit() {
            if let Err(Refused::Unreachable(Transmit { to, message, .. })) = switch.send(transmit) {
                match message {
                    Parcel::Group { group, .. } => self.cores.handle_unsent(group, to, now),
                    _ => self.cores.handle_unreachable(to, now),
                }
            }
        }
    }

    fn give_turns(&mut self, now: Instant) {
        let (mut ready, mut received) = (mem::take(&mut self.ready), mem::take(&mut self.received));
        ready.sort_unstable();
        ready.dedup();
        // Stable, so that the messages of a group stay in order.
        received.sort_by_key(|(group, _)| *group);
        let mut received = received.into_iter().peekable();
        for groups in ready.chunks(self.env.limits().turns_at_once) {
            let _held = self.pools.each_ref().map(Pool::hold);
            for &group in groups {
                let own = iter::from_fn(|| Some(received.next_if(|(of, _)| *of == group)?.1));
                self.give_turn(group, own, now);
            }
            self.send_for_cores(now);
        }
    }

    fn give_turn(
        &mut self,
        group: GroupId,
        mut received: impl Iterator<Item = Received<Message>>,
        now: Instant,
    ) {
        let Some(running) = self.groups.get_mut(&group) else {
            // The senders repeat their messages, in case the group starts later.
            return received.for_each(drop);
        };
        let lent = self.cores.lend(group, now, |raft| {
            let _entered = running.span.enter();
            let cx = Context::from_waker(&running.waker);
            let (raft, turn) = running.driver.turn(raft, &mut received, &cx);
            let leads = raft.role() == Role::Leader;
            (raft, (turn, leads))
        });
        let Ok((Turn::Next(due), leads)) = lent else {
            return self.end(group, now);
        };
        running.set_deadline(due, group, &mut self.deadlines);
        if mem::replace(&mut running.leads, leads) != leads
            && let Some(spread) = &mut self.spread
        {
            spread.note(group, leads, now);
        }
    }

    /// The driver gets the core for good, and stops in a task of its own.
    fn end(&mut self, group: GroupId, now: Instant) {
        if let Some(spread) = &mut self.spread {
            spread.note(group, false, now);
        }
        if let Some(mut running) = self.groups.remove(&group)
            && let Ok(raft) = self.cores.take(group, now)
        {
            running.set_deadline(None, group, &mut self.deadlines);
            let end = running.driver.end(raft).instrument(running.span);
            let ending = Ending(Arc::clone(&self.door));
            self.ending += 1;
            self.env.spawn(Box::pin(async move {
                let _ending = ending;
                end.await;
            }));
        }
    }
}

/// Tells the task that a group has stopped, even after a panic.
struct Ending(Arc<Door>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.request(Request::GroupEnded);
    }
}

impl Running {
    fn set_deadline(
        &mut self,
        due: Option<Instant>,
        group: GroupId,
        all: &mut TimingWheel<GroupId>,
    ) {
        if self.deadline.map(|(_, at)| at) == due {
            return;
        }
        if let Some((timer, _)) = self.deadline {
            all.cancel(timer);
        }
        self.deadline = due.map(|due| (all.insert(due, group), due));
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.door.close();
    }
}
