//! Checks which package depends on which, and that the pure crates have few dependencies and none
//! that does I/O.

use std::collections::{BTreeMap, BTreeSet};

use cargo_metadata::{DependencyKind, MetadataCommand, Package};

/// For each package of the workspace, the packages of the workspace that it may depend on.
const ALLOWED: &[(&str, &[&str])] = &[
    ("quorate-clocks", &[]),
    ("quorate-transport", &["quorate-clocks"]),
    ("quorate-session", &["quorate-clocks"]),
    ("quorate-session-sqlx", &["quorate-session"]),
    (
        "quorate-consistency",
        &["quorate-clocks", "quorate-session"],
    ),
    ("quorate-cells", &["quorate-clocks", "quorate-transport"]),
    (
        "quorate-cells-sqlx",
        &[
            "quorate-cells",
            "quorate-cells-sql",
            "quorate-clocks",
            // For its README and its tests.
            "quorate-idempotency-tokio",
            "quorate-leases-tokio",
        ],
    ),
    (
        "quorate-cells-mysql",
        &[
            "quorate-cells",
            // For its README and its tests.
            "quorate-idempotency-tokio",
            "quorate-leases-tokio",
        ],
    ),
    (
        "quorate-cells-sqlite",
        &[
            "quorate-cells",
            // For its README and its tests.
            "quorate-idempotency-tokio",
            "quorate-leases-tokio",
        ],
    ),
    (
        "quorate-sql-clients",
        &["quorate-cells", "quorate-cells-sql"],
    ),
    ("quorate-cells-sql", &["quorate-cells", "quorate-clocks"]),
    (
        "quorate-cells-kube",
        &[
            "quorate-cells",
            // To show the holder of a lease.
            "quorate-leases",
            // For its README and its tests.
            "quorate-leases-tokio",
        ],
    ),
    (
        "quorate-cells-redis",
        &[
            "quorate-cells",
            "quorate-clocks",
            // For its tests of leases.
            "quorate-leases",
            "quorate-leases-tokio",
        ],
    ),
    ("quorate-cells-redb", &["quorate-cells", "quorate-clocks"]),
    ("quorate-cells-etcd", &["quorate-cells", "quorate-clocks"]),
    (
        "quorate-recipes",
        &[
            "quorate-clocks",
            "quorate-cells",
            "quorate-cells-sqlx",
            "quorate-idempotency-tokio",
            "quorate-leases-tokio",
            "quorate-session-sqlx",
        ],
    ),
    ("quorate-test-kit", &["quorate-clocks", "quorate-transport"]),
    ("quorate-test-servers", &["quorate-test-kit"]),
    ("quorate-postgres-isolation", &["quorate-consistency"]),
    (
        "quorate-raft-core",
        &["quorate-clocks", "quorate-transport"],
    ),
    (
        "quorate-paxos",
        &[
            "quorate-clocks",
            "quorate-transport",
            // For its sets of voters.
            "quorate-raft-core",
            // For its tests.
            "quorate-consistency",
            "quorate-sim",
        ],
    ),
    (
        "quorate-paxos-node",
        &[
            "quorate-cells",
            "quorate-clocks",
            "quorate-paxos",
            "quorate-transport",
            // For the opening of a redb file.
            "quorate-cells-redb",
            // For the seams of a driver.
            "quorate-raft-log",
            "quorate-raft-node",
            // For its tests.
            "quorate-consistency",
            "quorate-idempotency-http",
            "quorate-leases-tokio",
            "quorate-raft-sim",
            "quorate-sim",
        ],
    ),
    ("quorate-leases", &["quorate-clocks", "quorate-transport"]),
    (
        "quorate-leases-tokio",
        &["quorate-cells", "quorate-clocks", "quorate-leases"],
    ),
    (
        "quorate-idempotency",
        &["quorate-clocks", "quorate-transport"],
    ),
    (
        "quorate-idempotency-tokio",
        &["quorate-cells", "quorate-clocks", "quorate-idempotency"],
    ),
    (
        "quorate-idempotency-http",
        &[
            "quorate-cells",
            "quorate-clocks",
            "quorate-idempotency",
            "quorate-idempotency-tokio",
            "quorate-transport",
        ],
    ),
    (
        "quorate-idempotency-grpc-tests",
        &["quorate-cells", "quorate-idempotency-http"],
    ),
    (
        "quorate-payments",
        &[
            "quorate-cells-sqlx",
            "quorate-idempotency-http",
            "quorate-test-servers",
        ],
    ),
    ("quorate-sim", &["quorate-clocks", "quorate-transport"]),
    (
        "quorate-raft-sim",
        &[
            "quorate-clocks",
            "quorate-transport",
            "quorate-consistency",
            "quorate-raft",
            "quorate-raft-core",
            "quorate-raft-log",
            "quorate-raft-node",
            "quorate-sim",
        ],
    ),
    ("quorate-tcp", &["quorate-clocks", "quorate-transport"]),
    (
        "quorate-raft-log",
        &["quorate-raft-core", "quorate-transport", "quorate-clocks"],
    ),
    (
        "quorate-redb-log",
        &["quorate-raft-core", "quorate-raft-log", "quorate-clocks"],
    ),
    (
        "quorate-raft-node",
        &[
            "quorate-raft-core",
            "quorate-raft-log",
            "quorate-transport",
            "quorate-clocks",
        ],
    ),
    (
        "quorate-raft",
        &[
            "quorate-clocks",
            "quorate-idempotency",
            "quorate-raft-log",
            "quorate-raft-node",
            "quorate-tcp",
            "quorate-transport",
        ],
    ),
    ("quorate-banks", &["quorate-raft", "quorate-raft-sim"]),
    ("quorate-redb-state", &["quorate-raft-node"]),
    ("quorate-sqlite-state", &["quorate-raft-node"]),
    (
        "quorate",
        &[
            "quorate-cells",
            "quorate-clocks",
            "quorate-transport",
            "quorate-consistency",
            "quorate-idempotency",
            "quorate-leases",
            "quorate-paxos",
            "quorate-raft",
            "quorate-raft-core",
            "quorate-raft-log",
            "quorate-raft-node",
            "quorate-raft-sim",
            "quorate-sim",
            "quorate-tcp",
        ],
    ),
    (
        "quorate-benches",
        &[
            "quorate-clocks",
            "quorate-transport",
            "quorate-consistency",
            "quorate-idempotency",
            "quorate-leases",
            "quorate-paxos",
            "quorate-raft-core",
            "quorate-raft-node",
            "quorate-raft-sim",
            "quorate-sim",
            "quorate-tcp",
        ],
    ),
    (
        "quorate-counts",
        &[
            "quorate-benches",
            "quorate-clocks",
            "quorate-transport",
            "quorate-consistency",
            "quorate-idempotency",
            "quorate-leases",
            "quorate-raft-core",
            "quorate-raft-log",
            "quorate-raft-node",
        ],
    ),
    (
        "quorate-compare",
        &[
            "quorate-benches",
            "quorate-clocks",
            "quorate-consistency",
            "quorate-idempotency",
            "quorate-transport",
            "quorate-tcp",
            "quorate-paxos",
            "quorate-raft",
            "quorate-raft-log",
            "quorate-raft-core",
            "quorate-raft-node",
        ],
    ),
    (
        "quorate-compare-cells",
        &[
            "quorate-cells",
            "quorate-cells-etcd",
            "quorate-cells-redis",
            "quorate-cells-sqlx",
            "quorate-clocks",
            "quorate-idempotency-http",
            "quorate-leases",
            "quorate-leases-tokio",
            "quorate-test-servers",
        ],
    ),
];

/// For each pure crate, the external packages that it may depend on. None of them does I/O for us.
const PURE: [(&str, &[&str]); 8] = [
    // rustix and web-time are behind the feature `system-clock`, and only read the clock.
    (
        "quorate-clocks",
        &["rustix", "serde", "thiserror", "web-time"],
    ),
    ("quorate-transport", &["bytes", "crc32fast", "thiserror"]),
    ("quorate-raft-core", &["bytes", "serde", "thiserror"]),
    ("quorate-paxos", &["bytes", "hashbrown", "thiserror"]),
    (
        "quorate-consistency",
        &["bytes", "serde", "serde_json", "thiserror"],
    ),
    ("quorate-session", &["serde", "thiserror"]),
    // parking_lot is behind the feature `shared`, for stores that threads share.
    (
        "quorate-idempotency",
        &["blake3", "bytes", "parking_lot", "serde", "thiserror"],
    ),
    (
        "quorate-leases",
        &["bytes", "hashbrown", "serde", "thiserror"],
    ),
];

/// Most packages that a pure crate may link into a program with default features, itself included.
/// Procedural macros do not count.
const MAX_PURE_TREE: usize = 9;

fn packages() -> Vec<Package> {
    let mut command = MetadataCommand::new();
    command
        .no_deps()
        .other_options(["--offline".to_owned(), "--locked".to_owned()]);
    command
        .exec()
        .expect("cargo metadata runs in this workspace")
        .packages
}

fn dependencies(package: &Package, kind: DependencyKind) -> BTreeSet<&str> {
    package
        .dependencies
        .iter()
        .filter(|dependency| dependency.kind == kind)
        .map(|dependency| dependency.name.as_str())
        .collect()
}

#[test]
fn packages_depend_only_on_what_is_allowed() {
    let allowed: BTreeMap<_, _> = ALLOWED.iter().copied().collect();
    let packages = packages();
    let found: BTreeSet<_> = packages
        .iter()
        .map(|package| package.name.as_str())
        .collect();
    assert_eq!(
        found,
        allowed.keys().copied().collect(),
        "ALLOWED must list exactly the packages of the workspace"
    );
    for package in &packages {
        for kind in [
            DependencyKind::Normal,
            DependencyKind::Development,
            DependencyKind::Build,
        ] {
            for to in dependencies(package, kind) {
                // Tests of any package may use the simulator, the checkers, TCP, the kit, private
                // servers, and the package itself with more features.
                let test = kind == DependencyKind::Development
                    && [
                        "quorate-consistency",
                        "quorate-sim",
                        "quorate-tcp",
                        "quorate-test-kit",
                        "quorate-test-servers",
                        package.name.as_str(),
                    ]
                    .contains(&to);
                assert!(
                    !found.contains(to) || test || allowed[package.name.as_str()].contains(&to),
                    "{} must not depend on {to} ({kind:?}); if it should, add {to} to ALLOWED",
                    package.name
                );
            }
        }
    }
}

#[test]
fn pure_crates_depend_on_nothing_that_does_io() {
    let pure: BTreeMap<_, _> = PURE.into_iter().collect();
    let packages = packages();
    for package in packages
        .iter()
        .filter(|package| pure.contains_key(package.name.as_str()))
    {
        let outside = dependencies(package, DependencyKind::Normal)
            .into_iter()
            .filter(|name| !name.starts_with("quorate"));
        for name in outside {
            assert!(
                pure[package.name.as_str()].contains(&name),
                "{} must not depend on {name}; if {name} does no I/O, add it to PURE",
                package.name
            );
        }
        assert!(
            dependencies(package, DependencyKind::Build).is_empty(),
            "{} is pure and must not have build dependencies",
            package.name
        );
    }
}

#[test]
fn dev_dependencies_on_the_simulator_have_no_version() {
    for package in packages() {
        for dependency in &package.dependencies {
            if dependency.name == "quorate-sim" && dependency.kind == DependencyKind::Development {
                assert_eq!(
                    dependency.req.to_string(),
                    "*",
                    "{} cannot be published with a versioned dev-dependency on quorate-sim; use only `path`",
                    package.name
                );
            }
        }
    }
}

#[test]
fn pure_crates_link_few_packages() {
    for (name, _) in PURE {
        let output = std::process::Command::new(env!("CARGO"))
            .args([
                "tree",
                "--offline",
                "--locked",
                "--prefix",
                "none",
                "--edges",
                "normal,no-proc-macro",
            ])
            .args(["--package", name])
            .output()
            .expect("cargo tree runs in this workspace");
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let lines = String::from_utf8_lossy(&output.stdout).into_owned();
        let tree: BTreeSet<&str> = lines
            .lines()
            .filter_map(|line| line.split_whitespace().next())
            .collect();
        assert!(
            tree.len() <= MAX_PURE_TREE,
            "{name} links {} packages, the limit is {MAX_PURE_TREE}: {tree:?}",
            tree.len()
        );
    }
}
