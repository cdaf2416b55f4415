#[test]
fn the_search_finds_each_planted_bug() {
    use quorate_clocks::planted;

    let mut missed = Vec::new();
    for bug in planted::ALL.iter().filter(|bug| bug.list == "seats") {
        // Most bugs show early, so search all scenes a little first.
        let found = [5_000, 500_000].into_iter().find_map(|most| {
            let fails = |scene: &Scene| Some((scene.name, search(*scene, most).err()?));
            planted::with(bug.name, || SCENES.iter().find_map(fails))
        });
        match found {
            Some((scene, why)) => println!("{}: {scene}: {:?}", bug.name, why.lines().next()),
            None => missed.push(bug.name),
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}
