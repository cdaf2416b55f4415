/// `docs/evidence.md` has the command and the result.
#[test]
fn planted_bugs_of_the_lease_are_found() {
    use quorate_clocks::planted;

    // While rule 2 holds, no state is wrong without these rules. Their own tests notice it.
    let needs_a_test = ["CountsFromPromises", "ReusesOldAttempt", "OwnsByNode"];
    let bugs = planted::ALL.iter().filter(|bug| bug.list == "paxos-lease");
    for bug in bugs {
        let search = |(name, bounds): &(&'static str, Bounds)| {
            let wrong = planted::with(bug.name, || explore(bounds)).err()?;
            assert!(!wrong.contains("panics"), "{}: {wrong}", bug.name);
            Some((*name, wrong))
        };
        let found = ALL.iter().find_map(search);
        assert_eq!(
            found.is_none(),
            needs_a_test.contains(&bug.name),
            "{}",
            bug.name
        );
        if let Some((name, wrong)) = found {
            let what = wrong.lines().next().unwrap_or_default();
            std::println!(
                "{}: {name}, {} steps: {what}",
                bug.name,
                wrong.lines().count() - 1
            );
        }
    }
}
