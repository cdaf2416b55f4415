//! Tests whose servers listen beyond loopback.

use std::env;
use std::process::Command;

use crate::process::assert_passes;
use crate::{not_tested, this_test};

const IS_INSIDE: &str = "TEST_HAS_OWN_NETWORK";

/// Returns true in a network namespace that has the addresses `10.0.0.*`, and no link to the
/// outside. Otherwise it runs the test `name` in such a namespace, with these `variables`, and
/// returns false. Panics unless the test passes there.
///
/// Begin the test with `if !has_own_network("module::test", &[]) { return; }`.
#[must_use]
#[track_caller]
pub fn has_own_network(name: &str, variables: &[(&str, &str)]) -> bool {
    if env::var_os(IS_INSIDE).is_some() {
        return true;
    }
    let probe = in_namespace().arg("true").output();
    if probe.is_ok_and(|output| output.status.success()) {
        let test = this_test(name);
        let mut command = in_namespace();
        command.arg(test.get_program()).args(test.get_args());
        assert_passes(command.env(IS_INSIDE, "1").envs(variables.iter().copied()));
    } else {
        not_tested("`unshare` and `ip` cannot create a network namespace here");
    }
    false
}

/// Runs its arguments as a program.
fn in_namespace() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-ec"]);
    command.arg(
        r#"PATH="$PATH:/usr/sbin"
           ip link set lo up
           ip address add 10.0.0.1/24 dev lo
           exec "$0" "$@""#,
    );
    command
}
