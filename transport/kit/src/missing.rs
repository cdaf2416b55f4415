//! Tests that need something which this machine lacks.

use std::env;
use std::io::{self, Write};

/// Reports that a test ends early, without testing. Panics if the variable `CI` is set.
#[track_caller]
pub fn not_tested(reason: &str) {
    assert!(env::var_os("CI").is_none(), "NOT TESTED: {reason}");
    // Unlike `eprintln!`, this is also shown for tests that pass.
    writeln!(io::stderr(), "NOT TESTED: {reason}").expect("stderr is open");
}
