//! Checks that each published package contains its licences, README and metadata, and what cargo
//! builds in the workspace.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use cargo_metadata::{DependencyKind, MetadataCommand, Package};

#[test]
fn every_published_package_is_complete() {
    let metadata = MetadataCommand::new().no_deps().exec().unwrap();
    let is_published = |package: &&Package| package.publish.is_none();
    let outside = metadata.workspace_root.join(".ci/outside/Cargo.toml");
    let outside = fs::read_to_string(outside).unwrap();
    let mut published = 0;
    for package in metadata.packages.iter().filter(is_published) {
        let name = &package.name;
        let folder = package.manifest_path.parent().unwrap();
        for file in ["LICENSE-APACHE", "LICENSE-MIT"] {
            let text = fs::read_to_string(folder.join(file)).unwrap_or_default();
            let original = fs::read_to_string(metadata.workspace_root.join(file)).unwrap();
            assert_eq!(text, original, "{name}: {file} is missing or differs");
        }
        assert!(package.readme.is_some(), "{name} has no README");
        assert!(package.description.is_some(), "{name} has no description");
        // crates.io accepts at most five of each.
        let (keywords, categories) = (&package.keywords, &package.categories);
        assert!((1..=5).contains(&keywords.len()), "{name}: {keywords:?}");
        assert!(
            (1..=5).contains(&categories.len()),
            "{name}: {categories:?}"
        );
        let docs = package.metadata.pointer("/docs/rs/all-features");
        assert_eq!(
            docs,
            Some(&true.into()),
            "{name}: set `package.metadata.docs.rs.all-features = true`"
        );
        assert!(
            outside.contains(&format!("\n{name} = ")),
            "{name}: add it to .ci/outside/Cargo.toml, which checks the packed crates"
        );
        published += 1;
    }
    assert!(published > 0);
}

#[test]
fn cargo_run_in_the_workspace_starts_quorate() {
    let metadata = MetadataCommand::new().no_deps().exec().unwrap();
    // Cargo chooses the members by the current directory, which is that of this package.
    let mut in_root = MetadataCommand::new();
    in_root.current_dir(&metadata.workspace_root).no_deps();
    let metadata = in_root.exec().unwrap();
    let members = metadata.workspace_default_packages().into_iter();
    let programs = members.filter_map(|package| package.default_run.as_deref());
    assert_eq!(Vec::from_iter(programs), ["quorate"]);
}

/// The packages that cargo builds with these arguments, each with its features.
fn built_with(arguments: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .args(["tree", "--offline", "--locked", "--edges", "normal,build"])
        .args(["--prefix", "none", "--format", "{p} {f}"])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let lines = str::from_utf8(&output.stdout).unwrap().lines();
    lines.map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn cargo_run_builds_quorate_with_the_same_features_as_cargo_build() {
    let (alone, with_others) = (built_with(&["--package", "quorate"]), built_with(&[]));
    let differing = Vec::from_iter(alone.difference(&with_others));
    assert!(
        differing.is_empty(),
        "other default members enable more features of {differing:?}; enable them in transport/cluster/Cargo.toml too"
    );
}

/// With `autotests = false`, cargo ignores a file that is neither a module of `tests/main.rs` nor
/// listed in `Cargo.toml`.
#[test]
fn every_file_of_tests_is_compiled() {
    let metadata = MetadataCommand::new().no_deps().exec().unwrap();
    let mut modules = 0;
    for package in &metadata.packages {
        let folder = package.manifest_path.with_file_name("tests");
        let Ok(main) = fs::read_to_string(folder.join("main.rs")) else {
            continue;
        };
        for entry in folder.read_dir_utf8().unwrap() {
            let path = entry.unwrap().into_path();
            let has_code = path.extension() == Some("rs")
                || path.join("mod.rs").exists()
                || path.join("main.rs").exists();
            let mut roots = package.targets.iter().map(|target| &target.src_path);
            if has_code && !roots.any(|root| root.starts_with(&path)) {
                let line = format!("mod {};", path.file_stem().unwrap());
                assert!(main.contains(&line), "add `{line}` to {folder}/main.rs");
                modules += 1;
            }
        }
    }
    assert!(modules > 0);
}

/// Cargo refuses `--example NAME` if two packages have that name, and their files overwrite each
/// other.
#[test]
fn no_two_programs_or_examples_have_one_name() {
    let metadata = MetadataCommand::new().no_deps().exec().unwrap();
    let mut owners = BTreeMap::new();
    for package in &metadata.packages {
        for target in &package.targets {
            if target.is_bin() || target.is_example() {
                let name = target.name.replace('-', "_");
                let other = owners.insert(name, &package.name);
                assert_eq!(other, None, "{} of {}", target.name, package.name);
            }
        }
    }
    assert!(owners.contains_key("bank"));
}

/// The crates share hidden modules, and `sqlx-core` does not follow semver.
#[test]
fn dependencies_without_a_stable_api_have_exact_versions() {
    let metadata = MetadataCommand::new().no_deps().exec().unwrap();
    let mut exact = 0;
    for package in metadata.packages.iter().filter(|it| it.publish.is_none()) {
        for dependency in &package.dependencies {
            let (name, range) = (&dependency.name, dependency.req.to_string());
            let is_unstable = dependency.path.is_some() || name == "sqlx-core";
            if is_unstable && dependency.kind != DependencyKind::Development {
                assert!(range.starts_with('='), "{}: {name} {range}", package.name);
                exact += 1;
            }
        }
    }
    assert!(exact > 0);
}
