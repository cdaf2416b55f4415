//! Checks `ARCHITECTURE.md` against the files of the workspace.

use crate::{WORKSPACE, read};

#[test]
fn the_architecture_names_every_package_and_only_paths_that_exist() {
    let root = &WORKSPACE.workspace_root;
    let page = read("ARCHITECTURE.md");
    assert!(page.lines().count() <= 250, "the page has become too long");
    let prose: String = page.split("```").step_by(2).collect();
    let quoted: Vec<&str> = prose.split('`').skip(1).step_by(2).collect();

    let is_path = |text: &&&str| text.contains('/') || text.ends_with(".rs");
    let mut missing: Vec<_> = quoted.iter().filter(is_path).collect();
    assert!(missing.len() > 50, "found only {missing:?}");
    missing.retain(|path| !root.join(path).exists());
    assert!(missing.is_empty(), "these paths do not exist: {missing:?}");

    for package in &WORKSPACE.packages {
        let folder = package.manifest_path.parent().unwrap();
        let folder = folder.strip_prefix(root).unwrap().as_str();
        assert!(quoted.contains(&folder), "the map lacks `{folder}`");
    }
}
