#[test]
fn each_planted_bug_fails_the_test_of_its_rule() {
    use quorate_clocks::planted;

    let rules: [(&str, fn()); 9] = [
        (
            "CountsFromPromises",
            the_holders_time_counts_from_before_the_first_request,
        ),
        (
            "CountsFromGrant",
            the_holders_time_counts_from_before_the_first_request,
        ),
        (
            "ReplacesValidLease",
            a_valid_lease_of_another_owner_is_never_replaced,
        ),
        (
            "OwnsByNode",
            a_valid_lease_of_another_owner_is_never_replaced,
        ),
        (
            "ReusesOldAttempt",
            a_lease_of_an_earlier_attempt_counts_like_that_of_another_owner,
        ),
        ("CountsMessages", answers_are_counted_by_node),
        ("VotesAfterRestart", a_restarted_node_is_silent_for_a_term),
        (
            "ReleasesByOwner",
            a_late_release_does_not_end_the_next_lease,
        ),
        ("TrustsTimers", the_lease_ends_without_a_timer),
    ];
    let bugs = planted::ALL.iter().filter(|bug| bug.list == "paxos-lease");
    assert!(
        bugs.map(|bug| bug.name)
            .eq(rules.iter().map(|(bug, _)| *bug))
    );
    for (bug, rule) in rules {
        rule();
        let run = std::panic::catch_unwind(|| planted::with(bug, rule));
        assert!(run.is_err(), "no test notices {bug}");
    }
}
