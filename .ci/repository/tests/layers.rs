//! Checks which package may depend on which.

use cargo_metadata::DependencyKind::{Build, Development};
use cargo_metadata::{DependencyKind, Package};

use crate::{WORKSPACE, tree};

/// A package may depend on its own layer, and on those before it.
#[derive(Debug, PartialEq, PartialOrd)]
enum Layer {
    Pure,
    Driver,
    /// Simulators and checkers.
    Tool,
    Service,
    Unpublished,
}

/// Every primitive may use these packages.
const BASE: [&str; 3] = ["quorate-clocks", "quorate-transport", "quorate-cells"];

/// The only other arrows between the libraries of two top-level folders.
const BRIDGES: [(&str, &str); 6] = [
    ("quorate-cells-kube", "quorate-leases"),
    ("quorate-paxos-node", "quorate-cells-redb"),
    ("quorate-raft", "quorate-idempotency"),
    ("quorate-raft", "quorate-tcp"),
    ("quorate-raft-sim", "quorate-consistency"),
    ("quorate-raft-sim", "quorate-sim"),
];

/// The external packages that a pure crate may use.
const WITHOUT_IO: &str = "base64 blake3 bytes crc32fast hashbrown serde serde_json thiserror";

/// Behind features: these read the clock, or lock a store that threads share.
const OPTIONAL: [(&str, &str); 3] = [
    ("quorate-clocks", "rustix"),
    ("quorate-clocks", "web-time"),
    ("quorate-idempotency", "parking_lot"),
];

/// Most packages that a pure crate may link into a program with default features, itself included.
/// Procedural macros do not count.
const MAX_PURE_TREE: usize = 9;

fn is_pure(package: &Package) -> bool {
    package.categories.iter().any(|name| name == "no-std")
}

fn layer(package: &Package) -> Layer {
    match package.name.as_str() {
        "quorate" => Layer::Service,
        "quorate-consistency" | "quorate-sim" | "quorate-raft-sim" => Layer::Tool,
        _ if package.publish.is_some() => Layer::Unpublished,
        _ if is_pure(package) => Layer::Pure,
        _ => Layer::Driver,
    }
}

/// The top-level folder of a package. The service and its client are not part of a primitive.
fn primitive(package: &Package) -> &str {
    let root = &WORKSPACE.workspace_root;
    match package.manifest_path.strip_prefix(root).unwrap() {
        path if path.starts_with("transport/cluster") => "service",
        path => path.iter().next().unwrap(),
    }
}

fn member(name: &str) -> Option<&'static Package> {
    WORKSPACE.packages.iter().find(|it| *it.name == name)
}

/// Fails if `is_allowed` refuses a dependency within the workspace.
#[track_caller]
fn each_arrow(is_allowed: fn(&Package, &Package, DependencyKind) -> bool) {
    for from in &WORKSPACE.packages {
        for dependency in from.dependencies.iter().filter(|it| it.path.is_some()) {
            let to = member(&dependency.name).unwrap();
            let is_allowed = is_allowed(from, to, dependency.kind);
            assert!(is_allowed, "{} must not depend on {}", from.name, to.name);
        }
    }
}

#[test]
fn no_package_depends_on_a_higher_layer() {
    each_arrow(|from, to, kind| kind == Development || layer(to) <= layer(from));
}

#[test]
fn primitives_are_independent() {
    each_arrow(|from, to, kind| {
        let is_library = kind != Development && layer(from) != Layer::Unpublished;
        !is_library
            || [primitive(to), "service"].contains(&primitive(from))
            || BASE.contains(&to.name.as_str())
            || BRIDGES.contains(&(&from.name, &to.name))
    });
}

#[test]
fn tests_compile_neither_the_service_nor_a_store_without_need() {
    each_arrow(|from, to, _| primitive(to) != "service" || primitive(from) == "service");
    for line in tree("--edges normal,build,dev") {
        let (name, _) = line.split_once(' ').unwrap_or_default();
        let is_store = name.starts_with("quorate-cells-")
            || ["quorate-test-servers", "fjall", "kube", "redb", "sqlx-core"].contains(&name);
        assert!(!is_store, "`cargo test` must not compile {name}");
    }
}

#[test]
fn pure_crates_link_few_packages_and_none_that_does_io() {
    let pure = Vec::from_iter(WORKSPACE.packages.iter().filter(|it| is_pure(it)));
    assert!(!pure.is_empty());
    for Package {
        name, dependencies, ..
    } in pure
    {
        for to in dependencies.iter().filter(|it| it.kind != Development) {
            assert_ne!(to.kind, Build, "{name} has a build dependency");
            let is_allowed = member(&to.name).is_some_and(is_pure)
                || WITHOUT_IO.split(' ').any(|known| known == to.name)
                || to.optional && OPTIONAL.contains(&(name, &to.name));
            assert!(is_allowed, "{name} is pure, and must not use {}", to.name);
        }
        let linked = tree(&format!("--edges normal,no-proc-macro --package {name}"));
        assert!(linked.len() <= MAX_PURE_TREE, "{name} links {linked:#?}");
    }
}

#[test]
fn the_client_compiles_no_simulator_checker_consensus_clap_or_allocator() {
    for line in tree("--edges normal,build --all-features --package quorate-client") {
        let (name, _) = line.split_once(' ').unwrap();
        let is_allowed = match member(name) {
            Some(ours) => layer(ours) < Layer::Tool && primitive(ours) != "raft-core",
            None => !name.starts_with("clap") && !name.contains("malloc"),
        };
        assert!(is_allowed, "quorate-client must not compile {name}");
    }
}
