//! Checks that `.ci/catches` accepts only a test that fails because of the planted bug.

use std::process::Command;

use crate::ROOT;

/// `script` stands in for `cargo test`. `$2` is `--exact` when one test is repeated.
fn is_caught(script: &str) -> bool {
    let mut catches = Command::new(format!("{ROOT}/.ci/catches"));
    catches.args(["Bug", "sh", "-c", script, "cargo"]);
    catches.output().unwrap().status.success()
}

/// A script whose one test fails if `condition` holds.
fn failing_if(condition: &str) -> String {
    format!("if {condition}; then echo 'test a ... FAILED'; exit 1; fi; echo 'test a ... ok'")
}

#[test]
fn a_test_that_fails_exactly_with_the_bug_catches_it() {
    assert!(is_caught(&failing_if(r#"[ "$PLANT_BUG" = Bug ]"#)));
}

#[test]
fn no_other_failure_counts() {
    let is_first_run = r#"[ "$2" != --exact ]"#;
    assert!(!is_caught(&failing_if(is_first_run)));
    assert!(!is_caught(&failing_if("true")));
    assert!(!is_caught(&failing_if("false")));
    assert!(!is_caught("echo 'error: could not compile'; exit 101"));
}
