//! All groups of a node: creating and removing them, and everything that arrives for them.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId, SplitMix64, TimingWheel};
use quorate_transport::{Receipt, Transmit, Write};

use super::awake::Awake;
use super::busy::BusyLinks;
use super::elections::{Elections, Pace};
use super::followers::Absent;
use super::group::{Groups, State};
use super::peers::{Liveness, Peers};
use super::support::GrantedSupport;
use super::{
    Beats, CreateError, GroupId, GroupSave, MultiConfig, MultiCounters, MultiEvent, Parcel, Place,
    UnknownGroup,
};
use crate::{Admission, Config, Identity, Membership, Message, Raft, Recovered, Role, StartError};

/// Many Raft groups on one node, without I/O.
///
/// Drive it like a [`Raft`] whose messages, writes and events name their group.
/// [`with`](Self::with) runs any command of `Raft` in one group. The cost depends on the groups
/// that have work: the node has one deadline for all groups, sends heartbeats to the same node in
/// one message, and packs unused groups. The [module](super) shows a driver.
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::multi::{GroupId, MultiConfig, MultiRaft};
/// use quorate_raft_core::{Config, Membership, Recovered, Role};
///
/// let config = MultiConfig::new(Config::joining(NodeId(1)));
/// let mut node = MultiRaft::start(config, Instant::ORIGIN)?;
/// let alone = Membership::of_voters([NodeId(1)])?;
/// for group in (0..1_000).map(GroupId) {
///     node.create(group, alone.clone(), Recovered::default(), None, Instant::ORIGIN)?;
/// }
/// // Each group elects its only member once the vote is durable.
/// let now = Instant::ORIGIN;
/// while let Some(write) = node.poll_write() {
///     node.handle_written(write.receipt, now);
/// }
/// node.with(GroupId(7), now, |group| {
///     assert_eq!(group.role(), Role::Leader);
///     group.propose(Bytes::from("x = 1"), now)
/// })??;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct MultiRaft {
    pub(super) config: MultiConfig,
    /// The settings from which members are rebuilt. Its initial members are those of the first
    /// group, and other groups share them if they can.
    pub(super) template: Config,
    /// The latest instant of any call.
    pub(super) now: Instant,
    pub(super) groups: Groups,
    /// Timers of groups that are awake and not led here, and of supported leaders that will sleep.
    /// They may fire too early.
    pub(super) wheel: TimingWheel<Place>,
    /// The largest number of timers since the wheel was created.
    pub(super) most_timers: usize,
    /// Awake and dozing groups that are led here. All send their heartbeats at `beat_at`.
    pub(super) led: Vec<Place>,
    pub(super) beat_at: Instant,
    /// Dozing groups whose leader on another node sends them heartbeats. None of them times out
    /// before `followed_due`.
    pub(super) followed: Vec<Place>,
    pub(super) followed_due: Instant,
    /// Draws the seeds of groups, and the marks of dozing followers.
    pub(super) random: SplitMix64,
    pub(super) peers: Peers,
    pub(super) busy_links: BusyLinks,
    pub(super) elections: Elections,
    /// Groups that may have something to send, to write or to report.
    pub(super) to_transmit: VecDeque<Place>,
    pub(super) to_write: VecDeque<Place>,
    pub(super) to_report: VecDeque<Place>,
    pub(super) outbox: VecDeque<Transmit<Parcel>>,
    /// Writes that the driver has not reported as durable.
    pub(super) in_flight: VecDeque<InFlight>,
    pub(super) next_receipt: Receipt,
    /// Unknown groups to report, in order and as a set.
    pub(super) unknown: VecDeque<(GroupId, NodeId)>,
    pub(super) unknown_groups: BTreeSet<GroupId>,
    /// Removed groups, as a set and oldest first.
    removed: BTreeSet<GroupId>,
    removed_in_order: VecDeque<GroupId>,
    pub(super) counters: MultiCounters,
}

/// A write of a group.
#[derive(Clone, Copy, Debug)]
pub(super) struct InFlight {
    pub(super) receipt: Receipt,
    pub(super) place: Place,
    pub(super) generation: u32,
    /// The receipt of the group's own [`Raft`].
    pub(super) of_group: Receipt,
}

/// # Starting, and managing groups
impl MultiRaft {
    /// Starts a node without groups. After a restart, [`create`](Self::create) each group again
    /// with the data from its disk.
    ///
    /// Needs the feature `std`, on Unix or Windows.
    ///
    /// # Errors
    ///
    /// If a setting is out of its bounds.
    #[cfg(all(feature = "std", any(unix, windows)))]
    pub fn start(config: MultiConfig, now: Instant) -> Result<Self, StartError> {
        Self::new(config, quorate_clocks::random_seed(), now)
    }

    /// Like `start`, with your own seed.
    ///
    /// **The seed must be random at each start,** as for [`Raft::new`]. Other nodes also detect a
    /// restart by it.
    pub fn new(config: MultiConfig, seed: u64, now: Instant) -> Result<Self, StartError> {
        config.check()?;
        let mut random = SplitMix64::new(seed);
        let incarnation = random.next_u64() ^ now.as_nanos();
        let peers = Peers::new(incarnation, config.max_beats);
        Ok(Self {
            template: Config {
                founders: Membership::default(),
                ..config.groups.clone()
            },
            elections: Elections::new(config.groups.election_timeout),
            config,
            now,
            groups: Groups::default(),
            wheel: TimingWheel::new(),
            most_timers: 0,
            led: Vec::new(),
            beat_at: now,
            followed: Vec::new(),
            followed_due: now,
            random,
            peers,
            busy_links: BusyLinks::default(),
            to_transmit: VecDeque::new(),
            to_write: VecDeque::new(),
            to_report: VecDeque::new(),
            outbox: VecDeque::new(),
            in_flight: VecDeque::new(),
            next_receipt: Receipt::default().next(),
            unknown: VecDeque::new(),
            unknown_groups: BTreeSet::new(),
            removed: BTreeSet::new(),
            removed_in_order: VecDeque::new(),
            counters: MultiCounters::default(),
        })
    }

    /// Adds a new group, or one that was recovered from disk.
    ///
    /// `founders` are the [founders](Config::founders) of the group, or the default (nobody) if
    /// this node joins it later. By default, a new group starts once all its founders have created
    /// it. `recovered` and `identity` are the group's log and its last record, as for
    /// [`Raft::start`]. A replica that this node has [removed](Self::remove) can be created again.
    ///
    /// # Errors
    ///
    /// Changes nothing then.
    pub fn create(
        &mut self,
        group: GroupId,
        founders: Membership,
        recovered: Recovered,
        identity: impl Into<Identity>,
        now: Instant,
    ) -> Result<(), CreateError> {
        self.advance(now);
        self.check_room(group)?;
        let config = Config {
            founders,
            ..self.config.groups.clone()
        };
        // A replica that returns to this node must not get the disk id of the last one.
        let seed = self.random.next_u64();
        let raft = Raft::new(config, recovered, identity, seed, self.now).map_err(|error| {
            let error = Box::new(error);
            CreateError::Start { group, error }
        })?;
        self.add(group, raft);
        Ok(())
    }

    pub(super) fn check_room(&self, group: GroupId) -> Result<(), CreateError> {
        if self.groups.place(group).is_some() {
            return Err(CreateError::Exists { group });
        }
        let limit = self.config.max_groups;
        if self.groups.len() >= limit as usize {
            return Err(CreateError::Full { limit });
        }
        Ok(())
    }

    pub(super) fn add(&mut self, group: GroupId, raft: Raft) {
        if self.removed.remove(&group) {
            self.removed_in_order.retain(|other| *other != group);
        }
        self.peers.add_salt(|| raft.salt(group));
        if self.template.founders.members().is_empty() {
            let voters = raft.config.founders.members().iter().copied();
            self.template.founders = Membership::of_voters(voters).unwrap_or_default();
        }
        let state = State::Awake(Awake::new(Box::new(raft), self.now));
        let place = self.groups.insert(group, state);
        self.schedule(place);
    }

    /// Removes a group from this node. Late messages for it are dropped. If its leader adds this
    /// node again, [`MultiEvent::Unknown`] reports the group.
    ///
    /// Call this after [`Event::Rejected`](crate::Event::Rejected), or if the group is deleted on
    /// all nodes. Delete the group's log and its record together. Messages, writes and events that
    /// were not polled are lost. If this node led the group, the other members elect a new leader.
    ///
    /// # Errors
    ///
    /// If the group does not exist here. The group then still counts as removed, so after a restart
    /// a driver can remove the same groups again.
    pub fn remove(&mut self, group: GroupId, now: Instant) -> Result<(), UnknownGroup> {
        self.remember_removed(group);
        self.take(group, now).map(drop)
    }

    /// Like [`remove`](Self::remove), but returns the member with the outputs that were not polled.
    /// Late messages are reported as unknown.
    ///
    /// # Errors
    ///
    /// If the group does not exist here.
    #[doc(hidden)]
    pub fn take(&mut self, group: GroupId, now: Instant) -> Result<Raft, UnknownGroup> {
        self.advance(now);
        let place = self.groups.place(group).ok_or(UnknownGroup { group })?;
        self.wake(place);
        if let Some(awake) = self.groups.awake(place)
            && awake.raft.role == Role::Leader
        {
            // Nobody else would wake sleeping followers.
            for &other in &awake.raft.others {
                self.peers.add_wake(other, group, self.now);
            }
        }
        self.leave_led(place);
        self.cancel_timer(place);
        self.elections.forget(place);
        match self.groups.remove(group) {
            Some(State::Awake(awake)) => Ok(*awake.raft),
            _ => Err(UnknownGroup { group }),
        }
    }

    fn remember_removed(&mut self, group: GroupId) {
        if !self.removed.insert(group) {
            return;
        }
        self.removed_in_order.push_back(group);
        if self.removed.len() > self.config.max_removed
            && let Some(oldest) = self.removed_in_order.pop_front()
        {
            self.removed.remove(&oldest);
        }
    }

    /// All groups, sorted by id.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.ids()
    }

    /// Whether a group exists here and sleeps.
    pub fn is_asleep(&self, group: GroupId) -> bool {
        let place = self.groups.place(group);
        let state = place.and_then(|place| self.groups.state(place));
        matches!(state, Some(State::Asleep(_)))
    }

    /// Whether a group is idle and led here, and all these followers answer. Its
    /// [status](Raft::status) then shows them as active, but takes much longer to get.
    #[doc(hidden)]
    pub fn is_idle_with(
        &self,
        group: GroupId,
        mut followers: impl Iterator<Item = NodeId>,
    ) -> bool {
        let place = self.groups.place(group);
        let answers = |id| {
            let answered = self.peers.find(id).map(|it| it.requested.confirmed_at);
            answered.is_some_and(|at| self.now.since(at) < self.template.election_timeout)
        };
        match place.and_then(|place| self.groups.state(place)) {
            Some(State::SupportedLeader(leader)) => {
                leader.absent == Absent::default() && followers.all(answers)
            }
            _ => false,
        }
    }

    /// What the node has done since it started.
    pub const fn counters(&self) -> MultiCounters {
        self.counters
    }

    /// The settings.
    pub const fn config(&self) -> &MultiConfig {
        &self.config
    }
}

/// # Telling the node what has happened
impl MultiRaft {
    /// Handles a message of another node. Stale, unknown and malformed messages are dropped and
    /// counted.
    pub fn handle_message(&mut self, from: NodeId, parcel: Parcel, now: Instant) {
        self.advance(now);
        if from == self.config.groups.id {
            return;
        }
        match parcel {
            Parcel::Group { group, message } => {
                if let Some(place) = self.find(group, from) {
                    self.wake(place);
                    self.deliver(place, from, message);
                } else if offers_open_seat(&message) {
                    self.report_unknown(group, from);
                }
            }
            Parcel::Beats(beats) => self.handle_beats(from, &beats),
        }
    }

    fn handle_beats(&mut self, from: NodeId, beats: &Beats) {
        match self.peers.handle_sign_of_life(from, beats, self.now) {
            Liveness::Unchanged => {}
            Liveness::Returned => self.wake_groups_shared_with(from, true),
            Liveness::Restarted => {
                self.lose_support(from);
                self.stop_supporting(from);
                self.wake_groups_shared_with(from, false);
                let peer = self.peers.get(from, self.now);
                peer.heard = self.now;
                peer.granted = GrantedSupport::new();
            }
        }
        if let Some(round) = &beats.support_round {
            self.handle_support_round(from, round);
        }
        if !beats.heartbeats.is_empty() {
            self.handle_heartbeats(from, &beats.heartbeats);
        }
        if let Some(reply) = &beats.support_reply {
            self.handle_support_reply(from, reply);
        }
        self.handle_replies(from, &beats.replies);
        for &group in &beats.wakes {
            if let Some(place) = self.find(group, from) {
                self.wake(place);
                if let Some(awake) = self.groups.awake(place) {
                    awake.note_use(self.now);
                }
            }
        }
    }

    fn deliver(&mut self, place: Place, from: NodeId, message: Message) {
        if let Some(awake) = self.groups.awake(place) {
            awake.note_use(self.now);
            self.busy_links.tell(&mut awake.raft, self.now);
            awake.raft.handle_message(from, message, self.now);
            self.schedule(place);
        }
    }

    /// Finds the group of a message. Counts and reports groups that do not exist here.
    pub(super) fn find(&mut self, group: GroupId, from: NodeId) -> Option<Place> {
        let place = self.groups.place(group);
        if place.is_some() {
            return place;
        }
        if self.removed.contains(&group) {
            self.counters.late += 1;
            return None;
        }
        self.counters.unknown += 1;
        self.report_unknown(group, from);
        None
    }

    fn report_unknown(&mut self, group: GroupId, from: NodeId) {
        if self.unknown_groups.len() < self.config.max_unknown && self.unknown_groups.insert(group)
        {
            self.unknown.push_back((group, from));
        }
    }

    /// Handles everything that is due. Calls may be early, late or repeated.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.handle_due(usize::MAX, false, now);
    }

    /// Like [`handle_timeout`](Self::handle_timeout), but at most `most` groups stand for election
    /// or repeat a request. The others stay due. Heartbeats are not limited.
    ///
    /// If thousands of groups elect at once, their answers take longer than an election timeout,
    /// and all begin again. So this call also limits the voters that know no leader and await
    /// answers. The limit begins at 8. It grows while answers come quickly, and shrinks while they
    /// come slowly. Handle the messages that have arrived between two calls.
    pub fn handle_some_timeouts(&mut self, most: usize, now: Instant) {
        self.handle_due(most, true, now);
    }

    fn handle_due(&mut self, mut most: usize, is_limited: bool, now: Instant) {
        self.advance(now);
        self.busy_links.expire(self.now);
        self.miss_leaders();
        self.expire_attempts();
        self.handle_timers(&mut most, is_limited);
        // A timer may make a group a leader here, which needs a beat. A beat may wake groups whose
        // timers are due.
        while self.needs_beats() && self.now >= self.beat_at {
            self.beat();
            self.handle_timers(&mut most, is_limited);
        }
    }

    fn handle_timers(&mut self, most: &mut usize, is_limited: bool) {
        while *most > 0 {
            let waited = self.elections.next(is_limited, self.now);
            let Some(place) = waited.or_else(|| self.pop_timer()) else {
                return;
            };
            let Some(awake) = self.groups.awake(place) else {
                continue;
            };
            let raft = &mut awake.raft;
            self.busy_links.tell(raft, self.now);
            if raft.poll_timeout().is_some_and(|due| due <= self.now) {
                let pace = if is_limited {
                    self.elections.pace(place, raft, waited.is_some(), self.now)
                } else {
                    Pace::Free
                };
                match pace {
                    Pace::Free => raft.handle_timeout(self.now),
                    Pace::Attempt => {
                        raft.handle_timeout(self.now);
                        self.elections.note_attempt(place, raft, self.now);
                    }
                    Pace::Wait => continue,
                }
                *most -= 1;
            }
            self.schedule(place);
        }
    }

    /// The next awake group whose timer has fired.
    fn pop_timer(&mut self) -> Option<Place> {
        while !self.wheel.is_empty() {
            let (_, place) = self.wheel.pop(self.now)?;
            if !self.wake_to_sleep(place)
                && let Some(awake) = self.groups.awake(place)
            {
                awake.timer = None;
                return Some(place);
            }
        }
        None
    }

    /// All writes up to and including `receipt` are durable, whatever their group.
    pub fn handle_written(&mut self, receipt: Receipt, now: Instant) {
        self.advance(now);
        while let Some(&write) = self.in_flight.front()
            && write.receipt <= receipt
        {
            self.in_flight.pop_front();
            // The last of consecutive writes of a group acknowledges all of them.
            let is_same_group = |next: &InFlight| {
                next.receipt <= receipt
                    && (next.place, next.generation) == (write.place, write.generation)
            };
            if self.in_flight.front().is_some_and(is_same_group) {
                continue;
            }
            let slot = self.groups.slot(write.place);
            if slot.is_none_or(|slot| slot.generation != write.generation) {
                continue;
            }
            if let Some(awake) = self.groups.awake(write.place) {
                awake.raft.handle_written(write.of_group, self.now);
                self.schedule(write.place);
            }
        }
    }

    /// The driver cannot reach `to`. Awake groups that are led here stop streaming to it until it
    /// answers.
    pub fn handle_unreachable(&mut self, to: NodeId, now: Instant) {
        self.advance(now);
        if self.peers.find(to).is_none() || !self.peers.note_unreachable(to, self.now) {
            return;
        }
        for &place in &self.led {
            if let Some(awake) = self.groups.awake(place) {
                awake.raft.handle_unreachable(to, self.now);
            }
        }
    }

    /// Handles a hint that the process of `node` has stopped, in every group that it leads. See
    /// [`Raft::handle_stopped`].
    ///
    /// These groups wake up. The order of the turns depends on the group's id, so that the new
    /// leaders spread over the nodes.
    pub fn handle_stopped(&mut self, node: NodeId, now: Instant) {
        self.advance(now);
        if node == self.config.groups.id {
            return;
        }
        self.busy_links.forget(node);
        for place in self.groups.places() {
            let Some(slot) = self.groups.slot(place) else {
                continue;
            };
            let group = slot.group;
            let leader = match &slot.state {
                State::Awake(awake) => awake.raft.leader,
                State::DozingFollower(follower) => Some(follower.leader),
                State::Asleep(packed) => Some(packed.leader()),
                State::DozingLeader(_) | State::SupportedLeader(_) | State::Empty => None,
            };
            if leader != Some(node) {
                continue;
            }
            // Waking withdraws the support, and counts the promise from the last accepted round.
            // If the hint is wrong, a sleeping leader wakes too, and its heartbeat cancels it.
            self.wake_with_leader(place);
            if let Some(awake) = self.groups.awake(place) {
                awake.note_use(self.now);
                awake.raft.handle_stopped_rotated(node, group.0, self.now);
            }
            self.schedule(place);
        }
    }
}

/// Whether a leader says that the receiver is a member without a disk yet, so it was just added.
fn offers_open_seat(message: &Message) -> bool {
    matches!(message, Message::Greeting(greeting)
        if greeting.introduction.decision == Admission::Member
            && greeting.credentials.recorded.is_none())
}

crate::machine::machine!(MultiRaft, Parcel, GroupSave, MultiEvent);
