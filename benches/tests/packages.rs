//! Checks that each published package contains its licences, README and metadata.
#![allow(clippy::disallowed_methods, reason = "reads files")]

use std::fs;

use cargo_metadata::{MetadataCommand, Package};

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
