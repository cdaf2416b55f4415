//! The handle with which the application uses one group.

use core::ops::{Deref, DerefMut};

use quorate_clocks::Instant;

use super::group::State;
use super::{GroupId, MultiRaft, Place, UnknownGroup};
use crate::{Index, Raft, Role};

/// One group of a [`MultiRaft`], inside [`MultiRaft::with`].
///
/// It dereferences to the group's [`Raft`], so it has every command, and a function that takes a
/// `&mut Raft` serves a group too. A command wakes the group, and reading does not.
///
/// Messages, writes, events and timeouts go through the [`MultiRaft`]. Do not poll them here,
/// because the writes of a group must have one order.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::multi::{GroupId, MultiConfig, MultiRaft};
/// use quorate_raft_core::{Config, Membership, Recovered, Role};
///
/// let now = Instant::ORIGIN;
/// let mut node = MultiRaft::start(MultiConfig::new(Config::joining(NodeId(1))), now)?;
/// let founders = Membership::of_voters([1, 2, 3].map(NodeId))?;
/// node.create(GroupId(7), founders, Recovered::default(), None, now)?;
/// assert_eq!(node.with(GroupId(7), now, |group| group.role())?, Role::Follower);
/// let proposed = node.with(GroupId(7), now, |group| group.propose("x = 1".into(), now))?;
/// assert!(proposed.is_err(), "only the leader accepts a proposal");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Group<'a> {
    raft: &'a mut Raft,
    now: Instant,
    /// `None` if the group is awake.
    asleep: Option<Asleep>,
    has_command: bool,
    is_compacted: bool,
}

/// A sleeping group, which the first command wakes.
#[derive(Debug)]
struct Asleep {
    /// When the node of the leader was last heard.
    leader_heard: Option<Instant>,
}

impl Deref for Group<'_> {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        self.raft
    }
}

/// # Proposing and reading in a group
impl MultiRaft {
    /// Accesses one group. Commands wake the group, except [`Group::compact`]. Reading its state
    /// does not wake it.
    ///
    /// # Errors
    ///
    /// If the group does not exist here.
    pub fn with<R>(
        &mut self,
        group: GroupId,
        now: Instant,
        what: impl FnOnce(&mut Group<'_>) -> R,
    ) -> Result<R, UnknownGroup> {
        self.advance(now);
        let place = self.groups.place(group).ok_or(UnknownGroup { group })?;
        if self.dozes_early(place) {
            // Waking is cheaper than rebuilding a copy. The member dozes again after the next
            // `poll_transmit`.
            self.wake(place);
        }
        match self.unpack(place) {
            Some(raft) => Ok(self.with_unpacked(place, raft, what)),
            None => self.with_awake(place, what).ok_or(UnknownGroup { group }),
        }
    }

    fn with_awake<R>(&mut self, place: Place, what: impl FnOnce(&mut Group<'_>) -> R) -> Option<R> {
        let awake = self.groups.awake(place)?;
        let mut group = Group {
            raft: &mut awake.raft,
            now: self.now,
            asleep: None,
            has_command: false,
            is_compacted: false,
        };
        let answer = what(&mut group);
        let has_command = group.has_command;
        let is_compacted = group.is_compacted;
        if has_command {
            awake.note_use(self.now);
        }
        if has_command || is_compacted {
            self.schedule(place);
        }
        Some(answer)
    }

    /// `raft` is the member as it would be if it woke now.
    fn with_unpacked<R>(
        &mut self,
        place: Place,
        mut raft: Raft,
        what: impl FnOnce(&mut Group<'_>) -> R,
    ) -> R {
        let is_asleep = matches!(self.groups.state(place), Some(State::Asleep(_)));
        let leader = raft.leader.filter(|_| is_asleep);
        let leader_heard = leader.and_then(|leader| self.peers.heard(leader));
        let follows = raft.role == Role::Follower;
        let mut group = Group {
            raft: &mut raft,
            now: self.now,
            asleep: is_asleep.then_some(Asleep { leader_heard }),
            has_command: false,
            is_compacted: false,
        };
        let answer = what(&mut group);
        if group.has_command {
            self.wake(place);
            if let Some(awake) = self.groups.awake(place) {
                *awake.raft = raft;
                awake.note_use(self.now);
            }
            self.schedule(place);
            // The leader of a sleeping follower sleeps too.
            if let Some(leader) = leader.filter(|_| follows)
                && let Some(slot) = self.groups.slot(place)
            {
                self.peers.add_wake(leader, slot.group, self.now);
            }
        } else if group.is_compacted {
            self.replace_packed(place, raft);
        }
        answer
    }
}

impl DerefMut for Group<'_> {
    fn deref_mut(&mut self) -> &mut Raft {
        self.has_command = true;
        if let Some(asleep) = self.asleep.take() {
            self.raft.wake(self.now, asleep.leader_heard);
        }
        self.raft
    }
}

impl Group<'_> {
    /// See [`Raft::compact`]. Does not wake the group.
    pub fn compact(&mut self, through: Index) {
        self.is_compacted = true;
        self.raft.compact(through);
    }
}
