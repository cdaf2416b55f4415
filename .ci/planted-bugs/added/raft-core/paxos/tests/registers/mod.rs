/// The first seeds must fail with each of these bugs. The test of the same name in `src/exhaustive`
/// finds the others.
#[test]
fn planted_bugs_are_found_soon() {
    use quorate_clocks::planted;

    let bugs = [
        "ReusesBallot",
        "AppliesTwice",
        "ReadsHighest",
        "NoJointEpoch",
        "AcceptsOldEpochs",
        "CountsOldAnswers",
        "AnswersBeforeDurable",
        "ForgetsAfterQuorum",
        "SettlesOneKey",
    ];
    for bug in bugs {
        let fails = |seed: &u64| {
            let plan = Plan {
                changes_members: seed % 2 == 1,
                ..Plan::default()
            };
            let with_bug = planted::with(bug, || run(*seed, &plan));
            // The bug must be what fails.
            with_bug.is_err() && run(*seed, &plan).is_ok()
        };
        let seed = (0..500).find(fails);
        let seed = seed.unwrap_or_else(|| panic!("{bug} is not found"));
        println!("{bug}: seed {seed}");
    }
}
