//! Checks that the README and the guides copy their Rust code from tested programs, and their
//! figures from the comparison.

use crate::{WORKSPACE, read};

#[test]
fn the_code_in_the_readme_is_in_the_example() {
    let readme = read("README.md");
    let tested = ["raft-core/member/examples/bank.rs"];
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

fn cells(row: &str) -> Vec<&str> {
    row.trim_matches('|').split('|').map(str::trim).collect()
}

#[test]
fn the_figures_in_the_readme_are_those_of_the_comparison() {
    let readme = read("README.md");
    let comparison = read("benches/README.md");
    let (_, clusters) = comparison
        .split_once("\n## Clusters of three processes\n")
        .unwrap();
    let measured = clusters.lines().filter(|line| line.starts_with('|'));
    let measured = Vec::from_iter(measured.map(cells));

    let (_, section) = readme.split_once("\n## How fast is it?\n").unwrap();
    let section = section.split("\n## ").next().unwrap();
    let mut table = &measured[..0];
    let mut checked = 0;
    for row in section.lines().filter(|line| line.starts_with("| ")) {
        let [name, ours, theirs, ratio] = cells(row)[..] else {
            panic!("a table compares two systems: {row}");
        };
        if ratio == "ratio" {
            let is_head = |row: &Vec<&str>| row[1..].starts_with(&[ours, theirs]);
            table = &measured[measured.iter().position(is_head).unwrap()..];
            continue;
        }
        let source = table.iter().find(|row| row[0] == name).unwrap();
        let (number, _unit) = theirs.split_once(' ').unwrap();
        assert_eq!(source[1], ours, "{name}");
        assert_eq!(source[2], format!("{number} ({ratio})"), "{name}");
        checked += 1;
    }
    assert!(checked > 0);
}

/// A line `<!-- from PATH -->` names the tested program that the next block of code is taken from.
/// Dependencies come from the front page of a crate, which `.ci/front_pages.py` compiles.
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
        assert_eq!(excerpts.len(), blocks, "a block of {guide} names no source");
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
