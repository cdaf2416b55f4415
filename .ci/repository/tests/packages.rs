//! Checks that each published package contains its licences, README and metadata, and what cargo
//! builds in the workspace.

use std::collections::BTreeMap;
use std::fs;

use cargo_metadata::{DependencyKind, Package};

use crate::{WORKSPACE, read, tree};

#[test]
fn every_published_package_is_complete() {
    let is_published = |package: &&Package| package.publish.is_none();
    let outside = read(".ci/outside/Cargo.toml");
    let mut published = 0;
    for package in WORKSPACE.packages.iter().filter(is_published) {
        let name = &package.name;
        let folder = package.manifest_path.parent().unwrap();
        for file in ["LICENSE-APACHE", "LICENSE-MIT"] {
            let text = fs::read_to_string(folder.join(file)).unwrap_or_default();
            let original = read(file);
            assert_eq!(text, original, "{name}: {file} is missing or differs");
        }
        assert!(package.readme.is_some(), "{name} has no README");
        assert!(package.description.is_some(), "{name} has no description");
        // crates.io accepts at most five of each.
        let keywords = &package.keywords;
        let categories = &package.categories;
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
    let members = WORKSPACE.workspace_default_packages().into_iter();
    let programs = members.filter_map(|package| package.default_run.as_deref());
    assert_eq!(Vec::from_iter(programs), ["quorate"]);
}

#[test]
fn cargo_test_needs_no_other_features_than_cargo_run() {
    let of_run = tree("--edges normal,build");
    let of_test = tree("--edges normal,build,dev");
    let differing = Vec::from_iter(of_run.difference(&of_test));
    assert!(
        differing.is_empty(),
        "tests enable more features of {differing:?}; enable them in .ci/features too"
    );
}

#[test]
fn the_installed_command_has_no_features_for_tests() {
    let installed = tree("--edges normal,build --package quorate");
    let tokio = installed.iter().find(|line| line.starts_with("tokio "));
    assert!(!tokio.unwrap().contains("test-util"));
}

/// Cargo neither runs nor lists the tests of a target with these settings. A program may say
/// `test = false`, because `.ci/unrun_tests.py` fails if it has a test.
#[test]
fn no_target_hides_its_tests() {
    for package in &WORKSPACE.packages {
        for target in &package.targets {
            let name = format!("{} of {}", target.name, package.name);
            assert!(
                target.test || !(target.is_lib() || target.is_test()),
                "{name}: remove `test = false`, and mark slow tests with `ignore`"
            );
            assert!(
                target.doctest || !target.is_lib(),
                "{name}: remove `doctest = false`"
            );
        }
    }
}

/// A test behind a feature that is off is neither run nor listed.
#[test]
fn a_package_alone_is_tested_with_the_features_that_it_has_in_the_workspace() {
    let together = tree("--depth 0 --workspace");
    for package in &WORKSPACE.packages {
        if !package.features.is_empty() {
            let alone = tree(&format!("--depth 0 --package {}", package.name));
            assert!(
                alone.is_subset(&together),
                "{alone:?} lacks features; enable them with a dev-dependency on `path = \".\"`"
            );
        }
    }
}

/// With `autotests = false`, cargo ignores a file that is neither a module of `tests/main.rs` nor
/// listed in `Cargo.toml`.
#[test]
fn every_file_of_tests_is_compiled() {
    let mut modules = 0;
    for package in &WORKSPACE.packages {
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
    let mut owners = BTreeMap::new();
    for package in &WORKSPACE.packages {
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

/// The crates share hidden modules.
#[test]
fn dependencies_without_a_stable_api_have_exact_versions() {
    let mut exact = 0;
    for package in WORKSPACE.packages.iter().filter(|it| it.publish.is_none()) {
        for dependency in &package.dependencies {
            let name = &dependency.name;
            let range = dependency.req.to_string();
            if dependency.path.is_some() && dependency.kind != DependencyKind::Development {
                assert!(range.starts_with('='), "{}: {name} {range}", package.name);
                exact += 1;
            }
        }
    }
    assert!(exact > 0);
}

/// `sqlx` pins `sqlx-core`, so a narrower range would keep users from its patch releases.
#[test]
fn sqlx_core_has_the_range_of_sqlx() {
    let mut users = 0;
    for package in &WORKSPACE.packages {
        let range = |name: &str| {
            let dependency = package.dependencies.iter().find(|it| it.name == name)?;
            Some(dependency.req.to_string())
        };
        if let Some(core) = range("sqlx-core") {
            assert!(core.starts_with('^'), "{}: {core}", package.name);
            assert_eq!(Some(core), range("sqlx"), "{}", package.name);
            users += 1;
        }
    }
    assert!(users > 0);
}

#[test]
fn dev_dependencies_on_the_simulator_have_no_version() {
    for package in &WORKSPACE.packages {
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

/// `.ci/release front_pages` compiles the programs.
#[test]
fn every_front_page_has_the_same_parts_in_order() {
    for package in WORKSPACE.packages.iter().filter(|it| it.publish.is_none()) {
        let name = &package.name;
        let rust = package.rust_version.as_ref().unwrap();
        let library = read(package.manifest_path.with_file_name("src/lib.rs").as_str());
        let page = read(package.manifest_path.with_file_name("README.md").as_str());
        // The README of a command is about the command.
        let page = if package.default_run.is_some() {
            library.replace("//! ", "")
        } else {
            page
        };
        let mut rest = &page[..];
        for part in [
            &format!("[dependencies] # Rust 1.{} or newer", rust.minor),
            &format!("\n{name} = {{ git = "),
            "fn main(",
            "# Limits\n",
        ] {
            let parts = rest.split_once(part);
            rest = parts.unwrap_or_else(|| panic!("{name} lacks {part:?}")).1;
        }
        if library.contains("#![doc = include_str!(\"../README.md\")]") {
            for target in page.split("](").skip(1) {
                let is_live = target.starts_with('#') || target.starts_with("https://");
                assert!(
                    is_live,
                    "{name} has a link that is dead in rustdoc: {target:.60}"
                );
            }
        }
    }
}
