//! The pages of the repository: their links lead somewhere, and their code is that of programs that
//! compile.

use std::fs;
use std::path::{Path, PathBuf};

/// Links to the files of the repository begin like this where the text is also shown elsewhere.
const REPOSITORY: &str = "https://github.com/quorate/quorate/blob/main/";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// All Markdown files in a folder, except those in `src`, whose links are for rustdoc.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let is_skipped = ["target", "src", ".git"].map(|name| path.ends_with(name));
        if path.is_dir() && !is_skipped.contains(&true) {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|ending| ending == "md") {
            found.push(path);
        }
    }
    found
}

/// The anchor that GitHub gives to a line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let heading = line.strip_prefix('#')?.trim_start_matches('#').trim();
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|char| char.is_alphanumeric() || "-_".contains(char));
    Some(anchor)
}

fn leads_somewhere(page: &Path, link: &str) -> bool {
    let (file, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = match file.strip_prefix(REPOSITORY) {
        Some(file) => root().join(file),
        None if file.contains("://") => return true,
        None if file.is_empty() => page.to_owned(),
        None => page.with_file_name(file),
    };
    let has_heading = |text: String| text.lines().filter_map(anchor).any(|it| it == heading);
    target.exists() && (heading.is_empty() || has_heading(read(&target)))
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let (mut links, mut broken) = (0, Vec::new());
    for page in pages(&root()) {
        let text = read(&page);
        let prose: String = text.split("```").step_by(2).collect();
        for after in prose.split("](").skip(1) {
            let link = after.split(')').next().unwrap();
            links += 1;
            if !leads_somewhere(&page, link) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(links > 100, "found only {links} links");
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_code_of_each_guide_is_in_its_example() {
    // The indentation may differ.
    let lines =
        |text: &str| -> Vec<String> { text.lines().map(str::trim).map(Into::into).collect() };
    for (folder, guide, example) in [
        ("raft-core/member", "EMBEDDING.md", "examples/bank.rs"),
        ("raft-core/node", "EMBEDDING.md", "examples/tcp.rs"),
        ("transport/sim", "TESTING.md", "examples/primary_backup.rs"),
    ] {
        let folder = root().join(folder);
        let (text, code) = (read(&folder.join(guide)), read(&folder.join(example)));
        let code = lines(&code);
        assert!(text.contains("```rust\n"), "{guide} shows no code");
        for block in text.split("```rust\n").skip(1) {
            let block = block.split("```").next().unwrap();
            let wanted = lines(block);
            assert!(
                code.windows(wanted.len()).any(|window| window == wanted),
                "{example} does not contain this code of {guide}:\n{block}"
            );
        }
    }
}
