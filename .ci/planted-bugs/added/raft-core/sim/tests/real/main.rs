/// Searches a failing seed for each bug that `QUORATE_MUTANTS` names, as `Bug:nodes` or with the
/// name of another run, with commas between them.
#[test]
#[allow(clippy::disallowed_methods, reason = "reads a variable")]
fn planted_bugs_are_caught() {
    let mutants = std::env::var("QUORATE_MUTANTS").expect("QUORATE_MUTANTS names the bugs");
    let mut missed = Vec::new();
    for mutant in mutants.split(',') {
        let (name, run) = match mutant.split_once(':') {
            Some((name, "nodes")) => (name, nodes as Run),
            Some((name, "hosts")) => (name, hosts as Run),
            Some((name, "twins")) => (name, twins as Run),
            Some((name, "ledgers")) => (name, ledgers as Run),
            Some((name, "slips")) => (name, slips as Run),
            Some((name, "bad")) => (name, bad_machines as Run),
            Some((name, "groups")) => (name, groups as Run),
            _ => panic!("{mutant} does not end with the name of a run, such as :nodes"),
        };
        let fails = |seed| {
            let planted = quorate_clocks::planted::with(name, || run(seed, &plan_of(seed), None));
            // A seed that fails without the bug shows nothing.
            planted
                .err()
                .filter(|_| run(seed, &plan_of(seed), None).is_ok())
        };
        match seeds(0..10_000).find_map(fails) {
            Some(failure) => println!("{mutant}: seed {}: {}", failure.seed, failure.what),
            None => missed.push(mutant),
        }
    }
    assert_eq!(missed, [""; 0], "no seed catches these bugs");
}
