//! Checks what rustfmt does not: the width of comments, and that READMEs show all of their code.

use std::fs;
use std::path::PathBuf;

/// Each file of the repository whose name ends like this, with its text.
fn files(ending: &str) -> Vec<(PathBuf, String)> {
    let mut folders = vec![PathBuf::from(crate::ROOT)];
    let mut found = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("target") && !path.ends_with(".git") {
                folders.push(path);
            } else if path.to_string_lossy().ends_with(ending) {
                let text = fs::read_to_string(&path).unwrap();
                found.push((path, text));
            }
        }
    }
    assert!(found.len() > 10, "found only {} files", found.len());
    found
}

/// Code, tables and links cannot be wrapped.
#[test]
fn comments_are_as_wide_as_the_code() {
    let mut wide = Vec::new();
    for (path, text) in files(".rs") {
        let mut is_code = false;
        for (number, line) in (1..).zip(text.lines()) {
            let Some(comment) = line.trim_start().strip_prefix("//") else {
                is_code = false;
                continue;
            };
            let comment = comment.trim_start_matches(['/', '!']).trim_start();
            is_code ^= comment.starts_with("```");
            let has_link = ["://", "](", "]: "].map(|sign| comment.contains(sign));
            let is_prose = !is_code && !comment.starts_with('|') && !has_link.contains(&true);
            if is_prose && line.chars().count() > 100 {
                wide.push(format!("{}:{number}", path.display()));
            }
        }
    }
    assert!(wide.is_empty(), "wider than 100 columns: {wide:#?}");
}

/// GitHub and crates.io show the lines that rustdoc hides.
#[test]
fn no_readme_has_hidden_lines() {
    let mut hidden = Vec::new();
    for (path, text) in files("README.md") {
        let blocks = text.split("```").skip(1).step_by(2);
        let rust = blocks.filter(|block| block.starts_with("rust") || block.starts_with("no_run"));
        for line in rust.flat_map(str::lines).map(str::trim_start) {
            if line == "#" || line.starts_with("# ") {
                hidden.push(format!("{}: {line}", path.display()));
            }
        }
    }
    assert!(hidden.is_empty(), "{hidden:#?}");
}
