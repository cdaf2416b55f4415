//! Checks that `.ci/catches` accepts only a test that fails because of its planted bug.

use std::process::Command;

use crate::ROOT;

/// `script` stands in for `cargo test`. `$3` is the name if only one test runs.
fn is_caught(script: &str) -> bool {
    let mut catches = Command::new(format!("{ROOT}/.ci/catches"));
    catches.args(["One a\nTwo b", "sh", "-c", script, "cargo"]);
    catches.output().unwrap().status.success()
}

/// A script with the tests `a`, `b` and `c`. The test `$name` fails if `condition` holds.
fn failing_if(condition: &str) -> String {
    format!(
        r#"for name in ${{3:-a b c}}; do
            if {condition}; then echo "test $name ... FAILED"; failed=1
            else echo "test $name ... ok"; fi
        done; exit ${{failed:-0}}"#
    )
}

const OWN_BUG: &str = r#"[ "$PLANT_BUG $name" = "One a" ] || [ "$PLANT_BUG $name" = "Two b" ]"#;

#[test]
fn tests_that_fail_exactly_with_their_bugs_catch_them() {
    assert!(is_caught(&failing_if(OWN_BUG)));
}

#[test]
fn no_other_failure_counts() {
    for condition in [
        "true",
        "false",
        r#"[ "$PLANT_BUG" = One ]"#,
        r#"[ -n "$PLANT_BUG" ] && [ $name = a ]"#,
        &format!("{OWN_BUG} || [ $name = c ]"),
    ] {
        assert!(!is_caught(&failing_if(condition)), "{condition}");
    }
    assert!(!is_caught("echo 'error: could not compile'; exit 101"));
    let crashes = r#"[ -z "$PLANT_BUG" ] && printf 'test a ... ok\ntest b ... ok\n'"#;
    assert!(!is_caught(crashes));
}

#[test]
fn a_named_test_must_have_run_without_its_bug() {
    assert!(!is_caught(r#"[ -z "$3" ] || echo "test $3 ... FAILED""#));
}
