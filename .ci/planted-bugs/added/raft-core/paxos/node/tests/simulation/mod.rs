#[test]
fn planted_bugs_are_found() {
    find_planted("paxos-node", |seed| run(seed, &plan(seed)));
}

#[test]
fn planted_bugs_of_a_bad_machine_are_found() {
    find_planted("paxos-machine", |seed| bad_machine::run(seed, false));
}

/// Each bug must make one of the first seeds fail.
fn find_planted(list: &str, run: fn(u64) -> Result<Report, Failure>) {
    use quorate_clocks::planted;

    let bugs = planted::ALL.iter().filter(|bug| bug.list == list);
    let mut missed = Vec::new();
    for bug in bugs.map(|bug| bug.name) {
        let fails = |seed| {
            let failure = planted::with(bug, || run(seed)).err()?;
            // The bug must be what fails.
            run(seed).is_ok().then_some(failure)
        };
        match seeds(0..2_000).find_map(fails) {
            Some(failure) => println!("{bug}: seed {}, {}", failure.seed, failure.kind()),
            None => missed.push(bug),
        }
    }
    assert_eq!(missed, [""; 0], "bugs are not found");
}

#[test]
fn planted_bugs_of_seats_are_found() {
    use quorate_clocks::planted;

    let bugs = planted::ALL.iter().filter(|bug| bug.list == "paxos-seats");
    let mut missed = Vec::new();
    for bug in bugs.map(|bug| bug.name) {
        let script: slips::Script = match bug {
            "PaxosIgnoresAdvice" => continue,
            "PaxosBelievesStranger" => slips::strays,
            "PaxosFoundsWithoutBackers" | "PaxosBacksTwice" | "PaxosBindsAlone" => slips::founding,
            "PaxosVotesOnAnyDisk" | "PaxosRebindsSeat" | "PaxosSeatsEmptyDisk" => {
                slips::replacement
            }
            _ => slips::slips,
        };
        let fails = |seed| {
            let failure = planted::with(bug, || slips::run(seed, script, false)).err()?;
            slips::run(seed, script, false).is_ok().then_some(failure)
        };
        match seeds(0..2_000).find_map(fails) {
            Some(failure) => println!("{bug}: seed {}, {}", failure.seed, failure.kind()),
            None => missed.push(bug),
        }
    }
    assert_eq!(missed, [""; 0], "bugs are not found");
}

#[test]
fn planted_random_advice_loses_nothing() {
    for seed in seeds(0..40) {
        let run = || slips::run(seed, slips::slips, false);
        if let Err(failure) = quorate_clocks::planted::with("PaxosIgnoresAdvice", run) {
            assert_eq!(failure.kind(), "liveness", "seed {seed}: {}", failure.what);
        }
    }
}
