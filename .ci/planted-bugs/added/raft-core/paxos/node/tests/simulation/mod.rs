/// Each bug must make one of the first seeds fail.
#[test]
fn planted_bugs_are_found() {
    use quorate_clocks::planted;

    let bugs = planted::ALL.iter().filter(|bug| bug.list == "paxos-node");
    let mut missed = Vec::new();
    for bug in bugs.map(|bug| bug.name) {
        let fails = |seed| {
            let failure = planted::with(bug, || run(seed, &plan(seed))).err()?;
            // The bug must be what fails.
            run(seed, &plan(seed)).is_ok().then_some(failure)
        };
        match seeds(0..2_000).find_map(fails) {
            Some(failure) => println!("{bug}: seed {}, {}", failure.seed, failure.kind()),
            None => missed.push(bug),
        }
    }
    assert_eq!(missed, [""; 0], "bugs are not found");
}
