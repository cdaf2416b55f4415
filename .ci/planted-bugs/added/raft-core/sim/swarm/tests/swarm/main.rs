/// Searches a random seed that fails with each bug, in the way that its list names.
#[test]
fn planted_bugs_are_caught() {
    let mut missed = Vec::new();
    let bugs = Vec::from_iter(quorate_clocks::planted::chosen().filter(|it| it.catcher == "swarm"));
    assert!(!bugs.is_empty(), "QUORATE_MUTANTS names no bug of this run");
    for bug in bugs {
        let fails = |seed| {
            let run = [run::<Members<OnDisk>>, run::<Members<InMemory>>][seed as usize % 2];
            let failed = quorate_clocks::planted::with(bug.name, || run(seed)).err()?;
            // A seed that fails without the bug shows nothing.
            (failed.what.starts_with(bug.symptom) && run(seed).is_ok()).then_some((seed, failed))
        };
        match quorate_test_kit::seeds(0..10_000).find_map(fails) {
            Some((seed, failed)) => println!("{}: seed {seed}: {}", bug.name, failed.what),
            None => missed.push(bug.name),
        }
    }
    assert_eq!(missed, [""; 0], "no seed catches these bugs");
}
