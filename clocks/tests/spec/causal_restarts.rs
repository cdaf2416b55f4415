//! Follows the advice of `CausalBroadcast` on restarts. Leaving out any part of it must fail.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::{
    Actor, BroadcastLimits, BroadcastMessage, CausalBroadcast, Incarnation, MatrixClock, NodeId,
    Received, SplitMix64, VersionVector,
};
use quorate_test_kit::{bound, seeds};

type Payload = [u8; 1];

/// How the members save and restart. The first two ways follow the advice.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Serde,
    Parts,
    PartsWithoutKept,
    BroadcastsBeforeSaving,
    AcknowledgesBeforeSaving,
    SavesTheApplicationSeparately,
}

#[derive(Clone)]
struct Member {
    machine: CausalBroadcast<Payload>,
    /// The application's state.
    log: Vec<Payload>,
}

enum Packet {
    Message(BroadcastMessage<Payload>),
    Delivered(Actor, VersionVector),
}

impl Member {
    fn new(at: usize) -> Self {
        let members = [0, 1, 2].map(|node| Actor::new(NodeId(node), Incarnation(1)));
        let matrix = MatrixClock::with_members(members).unwrap();
        Self {
            machine: CausalBroadcast::new(members[at], matrix, BroadcastLimits::default()).unwrap(),
            log: Vec::new(),
        }
    }

    fn restarted(&self, way: Way) -> Self {
        let saved = &self.machine;
        let mut machine;
        if matches!(way, Way::Parts | Way::PartsWithoutKept) {
            let matrix = MatrixClock::from_bytes(&saved.matrix().to_bytes()).unwrap();
            machine = CausalBroadcast::new(saved.me(), matrix, *saved.limits()).unwrap();
            for message in saved.all_kept().filter(|_| way == Way::Parts) {
                assert!(machine.restore(message.clone()));
            }
        } else {
            machine = postcard::from_bytes(&postcard::to_vec(saved).unwrap()).unwrap();
            assert_eq!(&machine, saved);
        }
        let log = self.log.clone();
        Self { machine, log }
    }

    fn acknowledgement(&self) -> Packet {
        Packet::Delivered(self.machine.me(), self.machine.delivered().clone())
    }

    fn handle(&mut self, packet: &Packet, way: Way) {
        let accepted = match packet {
            Packet::Message(message) => self.machine.receive(message.clone()).is_ok(),
            Packet::Delivered(from, vector) => self.machine.acknowledge(*from, vector).is_ok(),
        };
        assert!(accepted || !matches!(way, Way::Serde | Way::Parts));
    }

    fn deliver(&mut self) {
        while let Some(message) = self.machine.poll_deliver() {
            self.log.push(message.into_payload());
        }
    }
}

/// `to` gets the acknowledgement of `from`, and requests the messages that it misses.
fn repair(members: &mut [Member; 3], from: usize, to: usize, way: Way) {
    let [from, to] = members.get_disjoint_mut([from, to]).unwrap();
    to.handle(&from.acknowledgement(), way);
    for range in to.machine.missing() {
        for message in from.machine.kept(range) {
            to.handle(&Packet::Message(message.clone()), way);
        }
    }
}

/// Whether every member delivers each message once, and after its causes.
fn is_right(seed: u64, way: Way) -> bool {
    let mut random = SplitMix64::new(seed);
    let mut members = [0, 1, 2].map(Member::new);
    let mut disks = members.clone();
    // Every packet can arrive at any later time, and any number of times.
    let mut packets = vec![members[0].acknowledgement()];
    let mut causes = BTreeMap::new();
    for step in 0..150 {
        let at = random.index(3);
        let member = &mut members[at];
        match random.below(10) {
            0 => {
                let message = member.machine.broadcast([step]).unwrap();
                causes.insert([step], member.log.clone());
                member.log.push([step]);
                if way != Way::BroadcastsBeforeSaving {
                    disks[at] = member.clone();
                }
                packets.push(Packet::Message(message));
            }
            1..=3 => {
                if way != Way::AcknowledgesBeforeSaving {
                    disks[at] = member.clone();
                }
                packets.push(member.acknowledgement());
                repair(&mut members, at, (at + 1 + random.index(2)) % 3, way);
            }
            4 | 5 => {
                member.deliver();
                if way == Way::SavesTheApplicationSeparately {
                    disks[at].log.clone_from(&member.log);
                }
            }
            6 => *member = disks[at].restarted(way),
            _ => member.handle(&packets[random.index(packets.len())], way),
        }
    }
    for to in 0..3 {
        repair(&mut members, (to + 1) % 3, to, way);
        repair(&mut members, (to + 2) % 3, to, way);
        members[to].deliver();
    }
    members.iter().all(|member| {
        let mut seen = BTreeSet::new();
        let is_next =
            |it: &Payload| causes[it].iter().all(|cause| seen.contains(cause)) && seen.insert(*it);
        member.log.len() == causes.len() && member.log.iter().all(is_next)
    })
}

#[test]
fn members_that_follow_the_advice_deliver_everything_once_and_in_order() {
    for seed in seeds(0..bound(40, 5_000)) {
        for way in [Way::Serde, Way::Parts] {
            assert!(is_right(seed, way), "seed {seed}, {way:?}");
        }
    }
}

#[test]
fn each_part_of_the_advice_is_needed() {
    for way in [
        Way::PartsWithoutKept,
        Way::BroadcastsBeforeSaving,
        Way::AcknowledgesBeforeSaving,
        Way::SavesTheApplicationSeparately,
    ] {
        assert!(
            !(0..200).all(|seed| is_right(seed, way)),
            "{way:?} did no harm"
        );
    }
}

#[test]
fn a_member_that_lost_its_state_is_heard_only_as_a_new_incarnation() {
    let [mut lost, mut peer, third] = [0, 1, 2].map(|at| Member::new(at).machine);
    peer.receive(lost.broadcast([1]).unwrap()).unwrap();
    assert!(peer.poll_deliver().is_some());
    assert_eq!(peer.acknowledge(third.me(), lost.delivered()), Ok(1));

    let mut same = Member::new(0).machine;
    assert_eq!(
        peer.receive(same.broadcast([2]).unwrap()),
        Ok(Received::Duplicate)
    );
    assert!(same.acknowledge(peer.me(), peer.delivered()).is_ok());

    let me = lost.me().next_life().unwrap();
    peer.leave(lost.me(), 1).unwrap();
    peer.join(me, &peer.delivered().clone()).unwrap();
    let mut next = CausalBroadcast::new(me, peer.matrix().clone(), *peer.limits()).unwrap();
    peer.receive(next.broadcast([2]).unwrap()).unwrap();
    assert_eq!(peer.poll_deliver().unwrap().payload(), &[2]);
}
