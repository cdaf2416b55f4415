//! Runs `quorate sim --real`.

use quorate_test_kit::{bound, is_thorough, seeds};

use super::sim::{line, sim};

#[test]
#[ignore = "slow"]
fn the_service_keeps_its_promises_and_takes_every_rare_path() {
    let seeds = seeds(0..bound(2, 48));
    let (said, err) = sim(&format!(
        "--real --seeds {seeds:?} --nodes 3,3,3,5,3,1,3 --keep-going"
    ));
    assert_eq!(said.code, Some(0), "{}{err}", said.out);
    let passed = match seeds.count() {
        1 => "1 run passed".to_owned(),
        runs => format!("{runs} runs passed"),
    };
    assert!(said.out.starts_with(&passed), "{}", said.out);
    if is_thorough() {
        assert!(
            said.out.contains("  a member is replaced\n"),
            "{}",
            said.out
        );
        assert!(!said.out.contains(" 0  "), "{}", said.out);
    }
    // The warnings of the simulated nodes stay out.
    assert!(
        err.contains("seeds/min") && err.lines().count() == 1,
        "{err}"
    );
}

/// Each process has other secrets for its hash tables.
#[test]
#[ignore = "slow"]
fn a_seed_repeats_with_its_file_operations_and_answers() {
    let (first, _) = sim("--real --seed 9 --trace");
    assert_eq!(first.code, Some(0), "{}", line(&first.out, "BROKEN"));
    for event in ["Rename /data/identity", "GET /v1/watch/kv", "append "] {
        assert!(first.out.contains(event), "{event}");
    }
    let (again, _) = sim("--real --seed 9 --trace");
    let mut lines = first.out.lines().zip(again.out.lines());
    assert_eq!(lines.find(|(first, again)| first != again), None);
    let (untraced, _) = sim("--real --seed 9");
    assert_eq!(
        line(&untraced.out, "fingerprint"),
        line(&first.out, "fingerprint")
    );
}

#[test]
#[ignore = "slow"]
fn a_run_is_drawn_with_the_command_that_repeats_it() {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("run.html");
    let options = "--seed 2 --real --nodes 3 --faults none --seconds 1";
    let (said, err) = sim(&format!("{options} --html {}", page.display()));
    assert_eq!(said.code, Some(0), "{}{err}", said.out);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(
        page.contains(options) && page.contains("DELETE /v1/kv/"),
        "{page}"
    );
}

#[test]
fn options_that_do_not_apply_are_refused_by_name() {
    for (options, name) in [
        ("--scene cap", "--scene"),
        ("--plant goes-back", "--plant"),
        ("--futures 2", "--futures"),
        ("--seed 1 --branch 1:1", "--branch"),
        ("--protocol raft", "--protocol"),
        ("--faults loss,amnesia", "amnesia"),
    ] {
        let (said, err) = sim(&format!("--real {options}"));
        assert_eq!((said.code, &said.out[..]), (Some(2), ""), "{options}");
        assert!(err.contains("--real") && err.contains(name), "{err}");
    }
}
