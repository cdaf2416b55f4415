//! Runs `quorate sim` with different options.

use std::process::Command;

use quorate_raft_sim::Plant;
use quorate_test_kit::{bound, is_thorough, seeds};

#[derive(Debug, Eq, PartialEq)]
pub(crate) struct Said {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
}

pub(crate) fn sim(options: &str) -> (Said, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg("sim")
        .args(options.split_whitespace())
        .output()
        .unwrap();
    let said = Said {
        code: output.status.code(),
        out: String::from_utf8(output.stdout).unwrap(),
    };
    (said, String::from_utf8(output.stderr).unwrap())
}

/// The rest of the line that starts with this word.
pub(crate) fn line<'a>(out: &'a str, word: &str) -> &'a str {
    let lines = out.lines().find_map(|line| line.strip_prefix(word));
    lines
        .unwrap_or_else(|| panic!("no line begins with {word:?}: {out}"))
        .trim()
}

#[test]
#[ignore = "slow"]
fn seeds_that_pass_report_what_happened() {
    let (said, err) = sim("--protocol raft --seeds 0..8 --nodes 3");
    assert_eq!(said.code, Some(0), "{err}");
    assert!(
        said.out.starts_with("8 runs passed, seeds 0..8, 3 nodes\n"),
        "{}",
        said.out
    );
    for (title, count) in [
        ("messages", "lost "),
        ("nodes", "crashes "),
        ("disks", "syncs "),
        ("time", "steps "),
        ("raft", "elections "),
    ] {
        assert!(line(&said.out, title).contains(count), "{}", said.out);
    }
    assert!(err.contains("steps/s"), "{err}");
}

/// Many seeds fail if they never cause an event that they must test. A single node never loses a
/// message.
#[test]
#[ignore = "slow"]
fn only_many_seeds_in_which_too_little_happens_fail() {
    // Few seeds need not show every event.
    let (said, err) = sim("--seeds 0..5 --nodes 1");
    assert_eq!(said.code, Some(0), "{err}");
    if is_thorough() {
        let (said, err) = sim("--seeds 0..500 --nodes 1");
        assert_eq!(said.code, Some(1), "{err}");
        assert!(line(&said.out, "NEVER").contains("lost, "), "{}", said.out);
        // With restricted options, the events are not expected.
        let (said, err) = sim("--seeds 0..500 --nodes 1 --no-operators --seconds 1");
        assert_eq!(said.code, Some(0), "{err}");
    }
}

#[test]
#[ignore = "slow"]
fn the_output_does_not_depend_on_the_threads() {
    for options in [
        bound("--seeds 3..7 --seconds 2", "--seeds 3..15"),
        "--seeds 0..40 --plant reads-at-once --seconds 8",
    ] {
        let (alone, _) = sim(&format!("{options} --threads 1"));
        for threads in bound(&[5][..], &[1, 2, 5]) {
            let (said, _) = sim(&format!("{options} --threads {threads}"));
            assert_eq!(said, alone);
        }
    }
}

/// The simulation catches a bug, and prints a command that shows it again.
#[test]
#[ignore = "slow"]
fn a_planted_bug_is_caught_and_shown_again() {
    for (plant, seeds, kind) in [
        (Plant::AcknowledgesEarly, "0..40", "acknowledged"),
        (Plant::SkipsCommand, "0..40", "state machine safety"),
        (Plant::ReadsAtOnce, "0..40", "reads"),
        (Plant::AltersCommand, "0..40", "log matching"),
    ] {
        let options = format!("--seeds {seeds} --plant {plant} --shrink");
        let (said, _) = sim(&options);
        assert_eq!(said.code, Some(1), "{plant}: {}", said.out);
        assert!(
            line(&said.out, "BROKEN").starts_with(&format!("{kind}: ")),
            "{}",
            said.out
        );
        let again = line(&said.out, "reproduce")
            .strip_prefix("quorate sim ")
            .unwrap();
        let (shown, _) = sim(again);
        assert_eq!(shown.code, Some(1), "{again}");
        assert!(
            line(&shown.out, "BROKEN").starts_with(&format!("{kind}: ")),
            "{}",
            shown.out
        );
        // The command contains only the faults that the bug needs.
        assert_eq!(
            line(&shown.out, "faults"),
            line(&said.out, "needs").split(';').next().unwrap()
        );
    }
}

/// For a cluster that cannot recover, the output names and draws the step that caused it.
#[test]
#[ignore = "slow"]
fn the_step_is_found_from_which_there_is_no_way_back() {
    let (said, _) = sim("--seeds 0..40 --plant withholds-snapshots");
    let broken = line(&said.out, "BROKEN");
    assert!(broken.starts_with("no progress: "), "{}", said.out);
    let lost = line(&said.out, "too late");
    assert!(lost.starts_with("step "), "{}", said.out);
    let drawn = said.out.split("         time  n1 ").nth(1).unwrap();
    let last = drawn.trim().lines().last().unwrap().trim();
    assert_eq!(last, "from here on the cluster does not recover");
    // The step lies in the first 15 seconds, while there are faults.
    let at = lost.split(", ").nth(1).unwrap();
    let seconds: f64 = at.split('s').next().unwrap().parse().unwrap();
    assert!(seconds <= 15.0, "{lost}");
}

/// `--futures` finds a bug that the plain run of a seed misses, and prints a command that shows it
/// again.
#[test]
#[ignore = "slow"]
fn other_futures_of_a_run_show_more() {
    let seeds = bound(10..20, 0..40);
    let (said, _) = sim(&format!(
        "--seeds {seeds:?} --futures 10 --plant refutes-early --keep-going"
    ));
    assert_eq!(said.code, Some(1), "{}", said.out);
    let mut commands = said.out.lines().filter(|line| line.contains("--branch "));
    let command = commands
        .next()
        .and_then(|line| line.split_once("quorate sim "));
    let (_, again) = command.unwrap_or_else(|| panic!("no other future failed: {}", said.out));
    let (shown, _) = sim(again);
    assert_eq!(shown.code, Some(1), "{again}");
    let broken = line(&shown.out, "BROKEN");
    assert!(broken.starts_with("refuted: "), "{broken}");
}

/// The end of the run is drawn as text, as a page and as an SVG file.
#[test]
#[ignore = "slow"]
fn a_violation_is_drawn() {
    let directory = tempfile::tempdir().unwrap();
    let bug = "--seeds 0..40 --plant skips-command";
    for (name, begins) in [("run.html", "<!DOCTYPE html>"), ("run.svg", "<svg ")] {
        let file = directory.path().join(name);
        let (said, err) = sim(&format!("{bug} --rows 12 --html {}", file.display()));
        assert_eq!(said.code, Some(1), "{err}");
        let page = std::fs::read_to_string(&file).unwrap();
        assert!(page.starts_with(begins), "{page}");
        let broken = line(&said.out, "BROKEN");
        assert!(
            page.contains(&broken.replace('"', "&quot;")),
            "{broken}: {page}"
        );
        let again = line(&said.out, "reproduce");
        assert_eq!(page.contains(again), name == "run.html", "{again}");
        let drawn = said.out.split("         time  n1 ").nth(1).unwrap();
        // The names, what was before, 12 rows, and the violation.
        assert_eq!(drawn.trim().lines().count(), 1 + 1 + 12 + 1, "{drawn}");
        assert!(drawn.contains(" o---------->|"), "{drawn}");
    }
    // With --html, a run that passes is drawn too.
    let file = directory.path().join("held.html");
    let (said, _) = sim(&format!("--seed 3 --seconds 2 --html {}", file.display()));
    assert_eq!(said.code, Some(0));
    assert!(std::fs::read_to_string(&file).unwrap().contains("LEADER"));
    let nowhere = directory.path().join("no/such/place.html");
    let (said, err) = sim(&format!(
        "--seed 3 --seconds 2 --html {}",
        nowhere.display()
    ));
    assert_eq!(said.code, Some(2));
    assert!(err.contains("place.html"), "{err}");
}

/// The text and the page of a scene have the same content.
#[test]
fn a_scene_is_played() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("scene.html");
    let (said, err) = sim(&format!("--scene split-brain --html {}", file.display()));
    assert_eq!(said.code, Some(0), "{err}");
    for words in [
        "refused: I have seen token #2",
        "What happens when the cluster is cut in half?",
    ] {
        assert!(said.out.contains(words), "{}", said.out);
        assert!(std::fs::read_to_string(&file).unwrap().contains(words));
    }
    let (unknown, err) = sim("--scene nothing");
    assert_eq!(unknown.code, Some(2));
    assert!(err.contains("split-brain") && err.contains("cap"), "{err}");
}

#[test]
#[ignore = "slow"]
fn a_bug_that_needs_a_fault_does_not_show_without_it() {
    let seeds = seeds(0..bound(3, 40));
    let (said, _) = sim(&format!(
        "--seeds {seeds:?} --plant forgets-vote --faults none"
    ));
    assert_eq!(said.code, Some(0), "{}", said.out);
}

#[test]
#[ignore = "slow"]
fn every_seed_that_fails_is_named() {
    let (first, _) = sim("--seeds 0..12 --plant skips-command");
    let (all, _) = sim("--seeds 0..12 --plant skips-command --keep-going");
    let count = |said: &Said| {
        said.out
            .lines()
            .filter(|line| line.starts_with("BROKEN"))
            .count()
    };
    assert_eq!((first.code, count(&first)), (Some(1), 1));
    assert!(all.code == Some(1) && count(&all) > 1, "{}", all.out);
}

#[test]
fn a_trace_shows_every_step() {
    let (said, _) = sim("--seed 5 --trace --seconds 1");
    assert_eq!(said.code, Some(0));
    let steps = said.out.lines().filter(|line| line.contains(" #")).count();
    assert!(steps > 50, "{}", said.out);
    assert!(said.out.contains(" <- n1 "), "{}", said.out);
}

#[test]
fn invalid_options_are_refused() {
    for (options, why) in [
        ("--seeds 7..7", "the range is empty"),
        ("--seeds 7", "A..B"),
        ("--seed 1 --seeds 1..3", "cannot be used with"),
        ("--trace", "--seed"),
        ("--faults gremlins", "there are skew, clock-steps"),
        ("--plant gremlins", "there are nothing, forgets-vote"),
        ("--nodes 0", "from 1 to 9"),
        ("--threads 0", "threads"),
        ("--protocol paxos", "raft"),
        ("--seconds=-1", "between 0 and"),
    ] {
        let (said, err) = sim(options);
        assert_eq!(said.code, Some(2), "{options}");
        assert!(err.contains(why), "{options}: {err}");
    }
}
