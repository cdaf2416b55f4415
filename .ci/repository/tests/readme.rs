//! Checks that the README copies its Rust code from an example, so that it compiles, and its
//! figures from the comparison.

use crate::read;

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

#[test]
fn the_readme_quotes_at_most_eight_rows_of_the_comparison() {
    let readme = read("README.md");
    let comparison = read("benches/README.md");
    let (_, section) = readme.split_once("\n## Compare\n").unwrap();
    let section = section.split("\n## ").next().unwrap();
    let table: Vec<_> = section
        .lines()
        .filter(|line| line.starts_with('|'))
        .collect();
    let [_head, _rule, rows @ ..] = &table[..] else {
        panic!("the section Compare of README.md has no table");
    };
    assert!(rows.len() <= 8, "README.md quotes {} rows", rows.len());
    for row in &table {
        assert!(
            comparison.lines().any(|line| line == *row),
            "benches/README.md does not contain this row of README.md:\n{row}"
        );
    }
}
