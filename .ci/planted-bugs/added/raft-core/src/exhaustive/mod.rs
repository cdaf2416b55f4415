/// Searches small clusters exhaustively for the planted bugs. `docs/evidence.md` has the command
/// and the result.
#[test]
#[ignore = "takes minutes without --release"]
fn bugs_of_the_core_are_found() {
    use quorate_clocks::planted;

    let quick = Bounds {
        checks_names: false,
        most_states: 100_000,
        ..BOUNDS
    };
    let worlds = [
        (
            "two members",
            Bounds {
                reads: 1,
                crashes: 1,
                ..quick
            },
        ),
        (
            "three members, one term",
            Bounds {
                members: 3,
                terms: 1,
                reads: 1,
                crashes: 1,
                waiting_writes: 1,
                ..quick
            },
        ),
        (
            "slow disks",
            Bounds {
                proposals: 0,
                crashes: 1,
                waiting_writes: 2,
                ..quick
            },
        ),
        (
            "compaction",
            Bounds {
                beats: 1,
                compactions: 1,
                ..quick
            },
        ),
        (
            "three members, two terms",
            Bounds {
                members: 3,
                proposals: 0,
                ..quick
            },
        ),
    ];
    let bugs = planted::ALL.iter().filter(|bug| bug.list == "raft-core");
    let (mut found, mut count) = (0, 0);
    for bug in bugs {
        count += 1;
        let search = |(name, bounds): &(&'static str, Bounds)| {
            let wrong = planted::with(bug.name, || explore(*bounds)).err()?;
            Some((*name, wrong))
        };
        match worlds.iter().find_map(search) {
            Some((world, wrong)) => {
                found += 1;
                let law = wrong.lines().next().unwrap_or_default();
                let steps = wrong.lines().count() - 1;
                println!("{}: {world}, {steps} steps: {law:.100}", bug.name);
            }
            None => println!("{}: not found", bug.name),
        }
    }
    println!("{found} of {count}");
    assert!(found >= 10);
}
