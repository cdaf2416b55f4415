//! Scripted digests on which no quorum agrees.

use super::Trail;
use super::member::IDS;
use super::world::{Step, World};

/// Lets the members compare these digests. `None` stands for a member that sends none.
fn compare(world: &mut World, digests: [Option<u64>; 3]) {
    for (member, digest) in world.members.iter_mut().zip(digests) {
        member.truth.digest = digest;
    }
    world.write(&mut Trail::default());
    world.tick(&mut Trail::default());
    for member in &mut world.members {
        member.truth.digest = None;
    }
}

/// Member 0 has compared the digests, and member 1 has led for a while.
fn under_next_leader(digests: [Option<u64>; 3]) -> World {
    let trail = &mut Trail::default();
    let mut world = World::new(None, trail);
    compare(&mut world, digests);
    world.take(Step::Elect(IDS[1]), trail);
    world.take(Step::Wait { ticks: 10 }, trail);
    assert_eq!(world.leader().unwrap().id(), IDS[1]);
    world
}

/// The number of the leader's findings, and who is marked.
fn outcome(world: &mut World) -> (usize, [bool; 3]) {
    let now = world.now;
    let verdict = world.member_mut(IDS[1]).status(now).verdict();
    assert_eq!(verdict.failure_tolerance, Some(1));
    let marked = IDS.map(|id| world.member(id).truth.is_marked);
    (verdict.findings.len(), marked)
}

#[test]
fn a_tie_needs_attention_under_the_next_leader_until_a_quorum_agrees() {
    let mut world = under_next_leader([1, 2, 3].map(Some));
    assert_eq!(outcome(&mut world), (1, [false; 3]));

    let mut decided = world.clone();
    compare(&mut decided, [2, 2, 3].map(Some));
    assert_eq!(outcome(&mut decided), (1, [false, false, true]));

    compare(&mut world, [Some(2); 3]);
    assert_eq!(outcome(&mut world), (0, [false; 3]));
}

#[test]
fn a_difference_that_a_further_digest_can_decide_is_no_tie() {
    let mut open = under_next_leader([Some(1), Some(2), None]);
    assert_eq!(outcome(&mut open), (0, [false; 3]));
    let mut decided = under_next_leader([1, 2, 2].map(Some));
    assert_eq!(outcome(&mut decided), (1, [true, false, false]));
}

/// A member of 0.1.4 sends and takes digests like one that does not compare responses.
#[test]
fn responses_are_not_compared_with_those_of_0_1_4() {
    let marked = |are_new: [bool; 3], digests: [u64; 3]| {
        let mut world = World::new(None, &mut Trail::default());
        for (member, is_new) in world.members.iter_mut().zip(are_new) {
            member.set_compares_responses(is_new);
        }
        compare(&mut world, digests.map(Some));
        IDS.map(|id| world.member(id).truth.is_marked)
    };
    assert_eq!(marked([true; 3], [1, 1, 2]), [false, false, true]);
    for are_new in [[true, true, false], [false, false, true]] {
        assert_eq!(marked(are_new, [1, 1, 2]), [false; 3]);
    }
    for are_new in [[true, false, false], [false, true, true]] {
        assert_eq!(marked(are_new, [1, 2, 2]), [false; 3]);
    }
}
