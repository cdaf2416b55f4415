/// Searches a failing seed for each bug whose catcher is one of these runs. `QUORATE_MUTANTS`
/// chooses among the bugs.
#[test]
fn planted_bugs_are_caught() {
    let (mut tried, mut missed) = (0, Vec::new());
    for bug in quorate_clocks::planted::chosen() {
        let run: Run = match bug.catcher {
            "nodes" => nodes,
            "hosts" => hosts,
            "twins" => twins,
            "ledgers" => ledgers,
            "slips" => slips,
            "bad" => bad_machines,
            "damage" => damage,
            "groups" => groups,
            "switch" => switch::all,
            _ => continue,
        };
        let name = bug.name;
        tried += 1;
        let fails = |seed| {
            let planted = quorate_clocks::planted::with(name, || run(seed, &plan_of(seed), None));
            // A seed that fails without the bug shows nothing.
            planted
                .err()
                .filter(|_| run(seed, &plan_of(seed), None).is_ok())
        };
        match seeds(0..10_000).find_map(fails) {
            Some(failure) => println!("{name}: seed {}: {}", failure.seed, failure.what),
            None => missed.push(name),
        }
    }
    assert!(tried > 0, "QUORATE_MUTANTS names no bug of these runs");
    assert_eq!(missed, [""; 0], "no seed catches these bugs");
}
