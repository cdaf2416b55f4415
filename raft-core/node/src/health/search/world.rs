//! Three members, and the steps that can happen to them.

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, Message, Role, Term};

use super::member::{APPLY_TICKS, IDS, Member, Network, TICK};
use super::{Reached, Trail};
use crate::Stall;

/// A lost note is repeated or has expired after this many ticks.
const DOUBT_TICKS: u32 = 7;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Hang(NodeId, Stall),
    Resume(NodeId),
    /// The state of this member goes wrong, and all members begin to send digests.
    Diverge(NodeId),
    /// The state of this member goes wrong, and no member sends a digest by itself.
    Fork(NodeId),
    /// The first member turns out to be a copy that has taken part without the second.
    LateCopy(NodeId, NodeId),
    /// The health machine of this follower forgets all that it has not saved.
    Restart(NodeId),
    Mark(NodeId),
    Clear(NodeId),
    Lose(Loss),
    EndLoss,
    /// This member stands for election at once, whatever its health.
    Elect(NodeId),
    StopLeader,
    RemoveLeader,
    CrashLeader,
    Wait {
        ticks: u32,
    },
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Loss {
    NextNote,
    /// All notes from and to this member.
    NotesOf(NodeId),
}

#[derive(Clone, Hash)]
pub(super) struct World {
    pub(super) members: [Member; 3],
    pub(super) now: Instant,
    pub(super) loss: Option<Loss>,
    /// Until then, the leader may be wrong about a member, because a note was lost.
    pub(super) doubt_until: [Instant; 3],
    /// The leader's term when the network was last empty, and who was unfit then.
    pub(super) at_rest: Option<(Term, [bool; 3])>,
    /// Whether a leader has been stopped, removed or crashed. That happens once.
    has_departure: bool,
    pub(super) has_copy: bool,
}

impl World {
    /// Member 0 leads.
    pub(super) fn new(delayed: Option<NodeId>, trail: &mut Trail) -> Self {
        let mut world = Self {
            members: IDS.map(|id| Member::new(id, delayed == Some(id))),
            now: Instant::ORIGIN,
            loss: None,
            doubt_until: [Instant::ORIGIN; 3],
            at_rest: None,
            has_departure: false,
            has_copy: false,
        };
        world.input(IDS[0], trail, |it, now| it.raft.campaign(now).unwrap());
        world.tick(trail);
        assert_eq!(world.leader().map(Member::id), Some(IDS[0]));
        world
    }

    pub(super) fn member(&self, id: NodeId) -> &Member {
        &self.members[id.0 as usize]
    }

    pub(super) fn member_mut(&mut self, id: NodeId) -> &mut Member {
        &mut self.members[id.0 as usize]
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|it| !it.truth.is_down)
    }

    pub(super) fn leader(&self) -> Option<&Member> {
        let leaders = self.running().filter(|it| it.raft.role() == Role::Leader);
        leaders.max_by_key(|it| it.raft.term())
    }

    /// One member hangs at a time, and one diverges. Any number can be marked.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::from([1, APPLY_TICKS].map(|ticks| Step::Wait { ticks }));
        let mut offer = |step, is_possible: bool| steps.extend(is_possible.then_some(step));
        let leader = self.leader().filter(|it| it.raft.transferring().is_none());
        let none_hangs = self.running().all(|it| it.truth.hang.is_none());
        for member in self.running() {
            let id = member.id();
            offer(Step::Hang(id, Stall::Disk), none_hangs);
            offer(Step::Hang(id, Stall::StateMachine), none_hangs);
            offer(Step::Resume(id), member.truth.hang.is_some());
            offer(Step::Diverge(id), member.truth.digest.is_none());
            offer(Step::Mark(id), !member.truth.is_marked);
            offer(Step::Clear(id), member.truth.is_marked);
            offer(Step::Lose(Loss::NotesOf(id)), self.loss.is_none());
            offer(Step::Elect(id), leader.is_some_and(|it| it.id() != id));
            let follows = member.raft.role() == Role::Follower && member.truth.hang.is_none();
            offer(Step::Restart(id), self.has_copy && follows);
        }
        offer(Step::Lose(Loss::NextNote), self.loss.is_none());
        offer(Step::EndLoss, self.loss.is_some());
        for step in [Step::StopLeader, Step::RemoveLeader, Step::CrashLeader] {
            offer(step, leader.is_some() && !self.has_departure);
        }
        steps
    }

    pub(super) fn take(&mut self, step: Step, trail: &mut Trail) {
        match step {
            Step::Hang(id, stall) => {
                self.member_mut(id).truth.hang = Some(stall);
                self.write(trail);
            }
            Step::Resume(id) => self.input(id, trail, |it, _| it.truth.hang = None),
            Step::Diverge(id) => {
                for member in &mut self.members {
                    member.truth.digest = Some(u64::from(member.id() == id));
                }
                let was_marked = self.member(id).truth.is_marked;
                self.write(trail);
                self.tick(trail);
                if !was_marked && self.member(id).truth.is_marked {
                    trail.reach(Reached::MarkByDigests);
                }
            }
            Step::Fork(id) => self.member_mut(id).truth.is_forked = true,
            Step::LateCopy(copy, absent) => self.reveal_copy(copy, absent, trail),
            Step::Restart(id) => self.input(id, trail, Member::start_health),
            Step::Mark(id) => self.input(id, trail, |it, now| {
                it.with_health(now, |health, facts| health.set_mark(Some(Index(1)), facts));
            }),
            Step::Clear(id) => self.input(id, trail, |it, now| {
                it.truth.digest = it.truth.digest.and(Some(0));
                it.truth.is_forked = false;
                it.with_health(now, |health, facts| health.set_mark(None, facts));
            }),
            Step::Lose(loss) => self.loss = Some(loss),
            Step::EndLoss => self.loss = None,
            Step::Elect(id) => {
                // The transfer begins outside of an input, so it is not judged as a choice.
                let leader = self.leader().unwrap().id();
                let now = self.now;
                _ = self.member_mut(leader).raft.transfer_leadership(id, now);
                self.input(leader, trail, |_, _| {});
                if self
                    .leader()
                    .is_some_and(|it| it.id() == id && it.truth.is_unfit(now))
                {
                    trail.reach(Reached::UnfitIsElected);
                }
            }
            Step::StopLeader => self.depart(trail, |it, now| {
                if let Some(to) = it.raft.successor() {
                    it.raft.transfer_leadership(to, now).unwrap();
                }
                it.truth.is_stopping = true;
            }),
            Step::RemoveLeader => self.depart(trail, |it, now| {
                let change = it.raft.change().remove(it.id());
                _ = it.raft.change_membership(&change, now);
            }),
            Step::CrashLeader => self.depart(trail, |it, _| it.truth.is_stopping = true),
            Step::Wait { ticks } => (0..ticks).for_each(|_| self.tick(trail)),
        }
    }

    pub(super) fn tick(&mut self, trail: &mut Trail) {
        self.now = self.now + TICK;
        // The members notice their stalls one after the other, so this is no time of rest.
        for id in IDS {
            self.spread(id, trail, |it, now| it.raft.handle_timeout(now));
        }
        self.rest();
    }

    fn depart(&mut self, trail: &mut Trail, input: fn(&mut Member, Instant)) {
        self.has_departure = true;
        let leader = self.leader().unwrap().id();
        self.input(leader, trail, input);
        let truth = &mut self.member_mut(leader).truth;
        truth.is_down = truth.is_stopping;
    }

    pub(super) fn write(&mut self, trail: &mut Trail) {
        if let Some(leader) = self.leader().map(Member::id) {
            self.input(leader, trail, |it, now| {
                _ = it.raft.propose(Bytes::new(), now)
            });
        }
    }

    pub(super) fn input(&mut self, id: NodeId, trail: &mut Trail, input: fn(&mut Member, Instant)) {
        self.spread(id, trail, input);
        self.rest();
    }

    fn rest(&mut self) {
        let unfit = IDS.map(|id| self.member(id).truth.is_unfit(self.now));
        self.at_rest = self.leader().map(|it| (it.raft.term(), unfit));
    }

    /// Gives a member an input, and delivers messages until there are none.
    fn spread(&mut self, id: NodeId, trail: &mut Trail, input: fn(&mut Member, Instant)) {
        let mut network = Network::new();
        self.turn(id, &mut network, trail, input);
        for _ in 0..1_000 {
            let Some((from, to, message)) = network.pop_front() else {
                return;
            };
            if matches!(message, Message::Digest(_)) && self.loses_note(from, to) {
                trail.reach(Reached::LostNote);
            } else {
                self.turn(to, &mut network, trail, |it, now| {
                    it.receive(from, message, now)
                });
            }
        }
        panic!("the leadership does not settle: the messages do not end, {trail}");
    }

    fn loses_note(&mut self, from: NodeId, to: NodeId) -> bool {
        match self.loss {
            Some(Loss::NextNote) => self.loss = None,
            Some(Loss::NotesOf(id)) if id == from || id == to => {}
            _ => return false,
        }
        for id in [from, to] {
            self.doubt_until[id.0 as usize] = self.now + TICK * DOUBT_TICKS;
        }
        true
    }

    fn turn(
        &mut self,
        id: NodeId,
        network: &mut Network,
        trail: &mut Trail,
        input: impl FnOnce(&mut Member, Instant),
    ) {
        let now = self.now;
        let member = self.member_mut(id);
        if member.truth.is_down {
            return;
        }
        let transfers = member.raft.counters().transfers;
        input(member, now);
        member.turn(network, now);
        if member.raft.counters().transfers > transfers {
            // A removed leader steps down as soon as it has told its successor.
            let told = network
                .iter()
                .rfind(|(.., it)| matches!(it, Message::TimeoutNow(_)));
            let to = member
                .raft
                .transferring()
                .or_else(|| told.map(|(_, to, _)| *to));
            self.check_hand_over(id, to.unwrap(), trail);
        }
    }
}
