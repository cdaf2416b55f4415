//! Groups for `Host` of `quorate-raft-node`, which runs the driver of one [`Raft`] for each group.
//! This node keeps the timers, and shares the heartbeats.

use alloc::boxed::Box;

use quorate_clocks::{Instant, NodeId};

use super::group::{EVENT, State, WRITE};
use super::{CreateError, GroupId, MultiRaft, Place};
use crate::{Config, Raft};

#[doc(hidden)]
impl MultiRaft {
    /// Like [`create`](Self::create), with a member that you have started.
    ///
    /// # Errors
    ///
    /// Those of `create`, and if the member has other settings than
    /// [`MultiConfig::groups`](super::MultiConfig::groups), besides its initial members.
    pub fn insert(&mut self, group: GroupId, raft: Raft, now: Instant) -> Result<(), CreateError> {
        self.advance(now);
        self.check_room(group)?;
        let expected = Config {
            founders: raft.config.founders.clone(),
            ..self.config.groups.clone()
        };
        // An unused member is rebuilt with the common settings.
        if raft.config != expected {
            return Err(CreateError::OtherSettings { group });
        }
        self.add(group, raft);
        Ok(())
    }

    /// A small number that stands for a group until it is removed. Another group can get the number
    /// afterwards.
    #[inline]
    pub fn place(&self, group: GroupId) -> Option<u32> {
        self.groups.place(group)
    }

    /// Wakes the group at a [`place`](Self::place), and passes its member to `turn`, which must
    /// return the same member.
    ///
    /// `turn` can give the member messages and commands, and take its outputs. The remaining
    /// outputs come from this node. Take the writes of a group always here or always from
    /// [`poll_write`](Self::poll_write), because a receipt also confirms earlier writes.
    pub fn lend_at<R>(
        &mut self,
        place: u32,
        now: Instant,
        turn: impl FnOnce(Box<Raft>) -> (Box<Raft>, R),
    ) -> Option<R> {
        self.advance(now);
        self.wake_with_leader(place);
        let (mut awake, state) = self.groups.take_awake(place)?;
        self.busy_links.tell(&mut awake.raft, self.now);
        let answer;
        (awake.raft, answer) = turn(awake.raft);
        awake.note_use(self.now);
        *state = State::Awake(awake);
        self.schedule(place);
        Some(answer)
    }

    pub(super) fn wake_with_leader(&mut self, place: Place) {
        if let Some(slot) = self.groups.slot(place)
            && let State::Asleep(packed) = &slot.state
            && packed.leader() != self.config.groups.id
        {
            self.peers.add_wake(packed.leader(), slot.group, self.now);
        }
        self.wake(place);
    }

    /// The next group with a write or an event, for a driver that takes them in
    /// [`lend_at`](Self::lend_at).
    ///
    /// The group is named again after its next input or loan, if something is left.
    #[must_use = "the group's writes and events wait until the caller takes them"]
    pub fn poll_busy(&mut self) -> Option<GroupId> {
        loop {
            let (place, queue) = match self.to_write.pop_front() {
                Some(place) => (place, WRITE),
                None => (self.to_report.pop_front()?, EVENT),
            };
            self.note_dequeued(place, queue);
            let awake = self.groups.awake(place);
            if awake.is_some_and(|awake| awake.raft.has_write() || awake.raft.has_event()) {
                return self.groups.slot(place).map(|slot| slot.group);
            }
        }
    }

    /// The driver could not send a message of `group` to `to`. See [`Raft::handle_unreachable`].
    ///
    /// This is no use of the group, so it can become idle while a node is down.
    pub fn handle_unsent(&mut self, group: GroupId, to: NodeId, now: Instant) {
        self.advance(now);
        if let Some(place) = self.groups.place(group)
            && let Some(awake) = self.groups.awake(place)
        {
            awake.raft.handle_unreachable(to, self.now);
            self.schedule(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::multi::MultiConfig;
    use crate::{Recovered, Role};

    const ID: NodeId = NodeId(1);
    const GROUP: GroupId = GroupId(7);

    fn node() -> MultiRaft {
        MultiRaft::new(MultiConfig::new(Config::joining(ID)), 1, Instant::ORIGIN).unwrap()
    }

    fn member(config: Config) -> Raft {
        Raft::new(
            config,
            Recovered::default(),
            crate::Identity::trusting_any_disk(),
            2,
            Instant::ORIGIN,
        )
        .unwrap()
    }

    #[test]
    fn a_member_with_other_settings_is_refused() {
        let mut config = Config::new(ID, [ID]);
        config.leases = false;
        let inserted = node().insert(GROUP, member(config), Instant::ORIGIN);
        assert_eq!(inserted, Err(CreateError::OtherSettings { group: GROUP }));
    }

    #[test]
    fn groups_beyond_the_limit_stay_due() {
        let mut node = node();
        for group in (0..10).map(GroupId) {
            node.insert(group, member(Config::new(ID, [ID])), Instant::ORIGIN)
                .unwrap();
        }
        let now = Instant::from_millis(5_000);
        let mut have_stood = alloc::collections::BTreeSet::new();
        for expected in [4, 8, 10] {
            assert!(node.poll_timeout().is_some_and(|due| due <= now));
            node.handle_some_timeouts(4, now);
            have_stood.extend(core::iter::from_fn(|| node.poll_busy()));
            assert_eq!(have_stood.len(), expected);
        }
    }

    #[test]
    fn a_sleeping_member_is_taken_as_it_was_and_can_return() {
        let mut node = node();
        let mut now = Instant::ORIGIN;
        node.insert(GROUP, member(Config::new(ID, [ID])), now)
            .unwrap();
        while !node.is_asleep(GROUP) {
            now = node.poll_timeout().unwrap();
            node.handle_timeout(now);
            while node.poll_transmit().is_some() {}
            while let Some(group) = node.poll_busy() {
                let drain = |mut raft: Box<Raft>| {
                    super::super::packed::tests::drain(&mut raft, now);
                    (raft, ())
                };
                node.lend_at(node.place(group).unwrap(), now, drain)
                    .unwrap();
            }
        }
        let raft = node.take(GROUP, now).unwrap();
        assert_eq!((raft.role(), raft.commit().0), (Role::Leader, 1));
        assert_eq!(node.place(GROUP), None);
        assert_eq!(node.insert(GROUP, raft, now), Ok(()));
    }
}
