//! `quorate sim --real` must report each bug of the service.
// It starts a program.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::process::Command;

use quorate_clocks::planted;

#[test]
fn a_seed_fails_with_each_bug_and_passes_without_it() {
    let sim = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(["sim", "--real"]);
        command
    };
    let bugs = planted::ALL.iter();
    for bug in bugs.filter(|bug| bug.list.starts_with("service")) {
        let mut search = sim();
        search
            .args(["--seeds", "0..1000"])
            .env("PLANT_BUG", bug.name);
        let shown = String::from_utf8(search.output().unwrap().stdout).unwrap();
        let found = shown.split_once("reproduce   quorate sim --seed ");
        let (_, rest) = found.unwrap_or_else(|| panic!("{} was not found:\n{shown}", bug.name));
        let seed = rest.split_whitespace().next().unwrap();
        println!(
            "{}, seed {seed}: {}",
            bug.name,
            shown.lines().next().unwrap()
        );
        let healthy = sim().args(["--seed", seed]).output().unwrap();
        assert!(healthy.status.success(), "{healthy:?}");
    }
}
