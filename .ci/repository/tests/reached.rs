//! Checks which packages `.ci/run changed` and `.ci/long changed` choose for a changed file.

use std::collections::BTreeSet;
use std::process::Command;

use crate::{ROOT, WORKSPACE};

fn reached_with(file: &str, options: &str) -> BTreeSet<String> {
    let script = format!("test -e {file} && echo {file} | .ci/reached.py {options}");
    let mut shell = Command::new("sh");
    let output = shell.current_dir(ROOT).args(["-c", &script]).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    let names = str::from_utf8(&output.stdout).unwrap().lines();
    // This file names the paths too.
    let others = names.filter(|name| *name != env!("CARGO_PKG_NAME"));
    others.map(str::to_owned).collect()
}

fn reached(file: &str) -> BTreeSet<String> {
    reached_with(file, "")
}

#[test]
fn a_library_reaches_all_that_is_built_on_it() {
    let reached = reached("raft-core/log/src/log.rs");
    for user in [
        "quorate-raft-log",
        "quorate-raft",
        "quorate-swarm",
        "quorate",
    ] {
        assert!(reached.contains(user), "{user} is not in {reached:?}");
    }
    assert!(!reached.contains("quorate-raft-core"), "{reached:?}");
}

#[test]
fn a_library_that_only_tests_use_reaches_those_tests_and_no_further() {
    let reached = reached("leases/tokio/src/lib.rs");
    assert!(reached.contains("quorate-cells-sqlx"), "{reached:?}");
    // These depend on packages whose tests use the library.
    assert!(!reached.contains("quorate"), "{reached:?}");
    assert!(!reached.contains("quorate-swarm"), "{reached:?}");
}

#[test]
fn an_adapter_the_changelog_and_a_test_reach_no_other_package() {
    let adapter = Vec::from_iter(reached("consistency/cells/mysql/src/lib.rs"));
    assert_eq!(adapter, ["quorate-cells-mysql"]);
    assert_eq!(reached("CHANGELOG.md"), BTreeSet::new());
    let test = Vec::from_iter(reached("clocks/tests/main.rs"));
    assert_eq!(test, ["quorate-clocks"]);
}

#[test]
fn a_file_reaches_the_packages_that_read_it() {
    for (file, reader) in [
        ("docs/recovery.md", "quorate"),
        ("benches/DETAILS.md", "quorate-report"),
        (
            "raft-core/member/deploy/kubernetes/pod.yaml",
            "quorate-cells-kube",
        ),
        ("raft-core/member/examples/bank.rs", "quorate-raft-recipes"),
        ("raft-core/member/src/writer/window.rs", "quorate-raft-loom"),
        ("transport/cluster/src/main.rs", "quorate-raft-metadata"),
    ] {
        assert!(reached(file).contains(reader), "{file} misses {reader}");
    }
}

#[test]
fn the_lock_file_reaches_every_package() {
    assert_eq!(reached("Cargo.lock").len(), WORKSPACE.packages.len() - 1);
}

#[test]
fn a_checker_can_be_kept_from_reaching_the_simulations() {
    let checker = "consistency/src/lib.rs";
    assert!(reached(checker).contains("quorate-swarm"));
    let alone = reached_with(checker, "--not-through quorate-consistency");
    assert_eq!(Vec::from_iter(alone), ["quorate-consistency"]);
}
