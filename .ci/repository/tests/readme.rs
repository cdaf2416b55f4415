//! Checks that the README and the guides copy their Rust code from tested programs.

use crate::{WORKSPACE, read};

#[test]
fn the_code_in_the_readme_is_in_the_example() {
    let readme = read("README.md");
    let tested = [
        "leases/examples/fenced_lock.rs",
        "raft-core/member/examples/bank.rs",
    ];
    let mut blocks = 0;
    for block in readme.split("```rust\n").skip(1) {
        let source = tested[blocks];
        let example = read(source);
        let block = block.split("```").next().unwrap();
        // The indentation may differ.
        let lines = |text: &str| -> Vec<String> {
            text.lines().map(|line| line.trim().to_owned()).collect()
        };
        let wanted = lines(block);
        let found = lines(&example);
        assert!(
            found.windows(wanted.len()).any(|window| window == wanted),
            "{source} does not contain this code of README.md:\n{block}"
        );
        blocks += 1;
    }
    assert_eq!(blocks, tested.len());
}

/// A line `<!-- from PATH -->` names the tested program that the next block of code is taken from.
/// Dependencies come from the front page of a crate, which `.ci/front_pages.py` compiles.
/// A whole manifest names its own test instead, and `.ci/pages.py` checks that.
#[test]
fn the_code_in_the_guides_is_in_the_programs_that_they_name() {
    let lines =
        |text: &str| -> Vec<String> { text.lines().map(|line| line.trim().to_owned()).collect() };
    let docs = WORKSPACE.workspace_root.join("docs");
    for entry in docs.read_dir_utf8().unwrap() {
        let guide = entry.unwrap().into_path();
        let text = read(guide.as_str());
        let excerpts = Vec::from_iter(text.split("<!-- from ").skip(1));
        let blocks = text.matches("```rust").count() + text.matches("```toml").count();
        let manifests = text.matches("```toml\n# Tested by ").count();
        assert_eq!(
            excerpts.len() + manifests,
            blocks,
            "a block of {guide} names no source"
        );
        for excerpt in excerpts {
            let (source, rest) = excerpt.split_once(" -->").unwrap();
            let (_language, block) = rest.split("```").nth(1).unwrap().split_once('\n').unwrap();
            let wanted = lines(block);
            let found = lines(&read(source));
            assert!(
                found.windows(wanted.len()).any(|window| window == wanted),
                "{source} does not contain this code of {guide}:\n{block}"
            );
        }
    }
}
