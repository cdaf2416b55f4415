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
        (3, &[(3, Behind)], 0),
        (3, &[(1, CertificateExpired)], 0),
        (5, &[(2, ShortOfSpace)], 1),
        (3, &[(2, LateCopy)], 1),
        (
            5,
            &[(2, Diverged), (3, Diverged), (4, Diverged), (5, Behind)],
            0,
        ),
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

#[test]
fn only_voters_that_all_reach_each_other_count() {
    for (voters, silent, links, tolerance) in [
        (3, None, &[(2, 3)][..], 0),
        (4, None, &[(2, 3)], 0),
        (5, None, &[(4, 5)], 1),
        (5, None, &[(2, 3), (2, 4), (2, 5)], 1),
        (5, None, &[(2, 3), (4, 5)], 0),
        (5, Some(5), &[(4, 5)], 1),
        (7, None, &[(2, 3), (3, 4), (2, 4)], 1),
    ] {
        let mut evidence = cluster(voters, &Vec::from_iter(silent.map(|id| (id, Silent))));
        evidence.broken_links = links.iter().map(|&(a, b)| (NodeId(a), NodeId(b))).collect();
        let verdict = evidence.judge();
        assert_eq!(verdict.failure_tolerance, Some(tolerance), "{links:?}");
        assert_eq!(verdict.findings.len(), links.len() + silent.iter().len());
    }
}

#[test]
fn no_advice_destroys_data_without_a_working_majority() {
    let all = Conditions(u32::MAX).iter();
    for (condition, has_leader) in all.flat_map(|it| [(it, false), (it, true)]) {
        let mut evidence = cluster(3, &[(2, Silent), (3, condition), (9, condition)]);
        evidence.leader = evidence.leader.filter(|_| has_leader);
        for finding in evidence.judge().findings {
            let destroys = finding.contains("replace") || finding.contains("remove");
            // Beside a leader, node 3 may still count, so that the others can be spared.
            let is_needed = !has_leader || finding.starts_with("node 3");
            assert!(!(destroys && is_needed), "{finding}");
        }
    }
}

#[test]
fn the_advice_on_an_absent_member_keeps_the_redundancy() {
    let advice = |voters, conditions: &[_]| cluster(voters, conditions).judge().findings.join("\n");
    assert!(advice(3, &[(3, Silent)]).ends_with("Start it, or replace it"));
    assert!(advice(3, &[(3, Silent), (2, Behind)]).ends_with("Start it, and keep its data"));
    assert!(advice(3, &[(9, Silent)]).ends_with("Start it, or remove it"));
    for (voters, is_surplus) in [(1, false), (2, false), (3, true), (4, false), (5, true)] {
        let said = advice(voters, &[(9, Silent), (9, LacksVote)]);
        assert_eq!(said.contains("remove it"), is_surplus, "{voters}: {said}");
        let said = advice(voters + 1, &[(2, OpenSeat)]);
        assert_eq!(said.contains("remove it"), is_surplus, "{voters}: {said}");
    }
    let mut evidence = cluster(3, &[(3, Silent)]);
    evidence.running.insert(NodeId(3));
    let said = evidence.judge().findings.concat();
    assert!(
        said.contains("Raft port") && !said.contains("Start it"),
        "{said}"
    );
}

#[test]
fn a_follower_advises_no_replacement_because_it_cannot_know_who_is_down() {
    for condition in [Diverged, Differs, Tied] {
        let mut evidence = cluster(3, &[(2, condition)]);
        assert!(evidence.judge().findings.concat().contains("replace"));
        evidence.is_from_follower = true;
        let said = evidence.judge().findings.concat();
        assert!(!said.contains("replace"), "{said}");
    }
}
