use super::*;
use Condition::*;

/// Node 1 leads, and node 9 is a learner.
fn cluster(voters: u64, conditions: &[(u64, Condition)]) -> Evidence {
    let members = Membership::of_voters((1..=voters).map(NodeId)).unwrap();
    let mut evidence = Evidence {
        membership: members.with_learners([NodeId(9)]).unwrap(),
        leader: Some(NodeId(1)),
        ..Evidence::default()
    };
    for &(id, condition) in conditions {
        evidence.add(NodeId(id), Conditions::from_iter([condition]));
    }
    evidence
}

#[test]
fn the_tolerance_leaves_a_quorum_and_a_leader() {
    for (voters, conditions, tolerance) in [
        (1, &[][..], 0),
        (2, &[], 0),
        (3, &[], 1),
        (4, &[], 1),
        (5, &[], 2),
        (2, &[(9, LacksVote)], 0),
        (3, &[(9, Silent)], 1),
        (3, &[(1, Paused)], 0),
        (3, &[(2, SlowDisk), (3, SeesOtherCluster)], 1),
        (3, &[(3, Diverged)], 1),
        (3, &[(2, Diverged), (3, Diverged)], 0),
        (3, &[(2, Silent), (3, Silent)], 0),
        (5, &[(5, Silent), (5, OpenSeat)], 1),
        (5, &[(4, DiskStalls), (5, NeedsSnapshot)], 0),
    ] {
        let verdict = cluster(voters, conditions).judge();
        assert_eq!(
            verdict.failure_tolerance,
            Some(tolerance),
            "{voters} {conditions:?}"
        );
        assert_eq!(verdict.findings.len(), conditions.len(), "{verdict:?}");
    }
}

#[test]
fn a_witness_votes_but_cannot_take_over() {
    for (conditions, tolerance) in [(&[][..], 1), (&[(2, Diverged)], 0)] {
        let mut evidence = cluster(3, conditions);
        evidence.membership = evidence.membership.with_witnesses([NodeId(3)]).unwrap();
        assert_eq!(evidence.judge().failure_tolerance, Some(tolerance));
    }
}

#[test]
fn a_limit_needs_attention_and_keeps_the_tolerance() {
    let mut evidence = cluster(3, &[]);
    evidence.troubles.push("full".to_owned());
    assert!(evidence.judge().needs_attention());
    assert_eq!(evidence.judge().failure_tolerance, Some(1));
}

#[test]
fn a_marked_leader_without_a_successor_is_cleared_and_not_replaced() {
    let said = |conditions| cluster(3, conditions).judge().findings.join("\n");
    let stuck = said(&[(1, Diverged), (2, NeedsSnapshot), (3, Silent)][..]);
    assert!(
        stuck.contains("clear-diverged 1") && stuck.contains("withholds"),
        "{stuck}"
    );
    assert!(!stuck.contains(": replace it"), "{stuck}");
    assert!(!said(&[(1, Diverged), (3, Silent)][..]).contains("clear-diverged"));
}
