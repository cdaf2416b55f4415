//! The pages of the repository: their links lead somewhere, and they name no address that the
//! project lacks.

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    crate::ROOT.into()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// All files with one of the `endings`, except those in the `skipped` folders.
fn files(folder: &Path, endings: &[&str], skipped: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let ending = path.extension().unwrap_or_default();
        if path.is_dir() && !skipped.iter().any(|name| path.ends_with(name)) {
            found.extend(files(&path, endings, skipped));
        } else if endings.iter().any(|wanted| ending == *wanted) {
            found.push(path);
        }
    }
    found
}

/// All Markdown files in a folder, except those in `src`, whose links are for rustdoc.
fn pages(folder: &Path) -> Vec<PathBuf> {
    files(folder, &["md"], &["target", "src", ".git"])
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
    let target = match file {
        "" => page.to_owned(),
        _ if file.contains("://") => return true,
        _ => page.with_file_name(file),
    };
    let has_heading = |text: String| text.lines().filter_map(anchor).any(|it| it == heading);
    target.exists() && (heading.is_empty() || has_heading(read(&target)))
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut links = 0;
    let mut broken = Vec::new();
    for page in pages(&root()) {
        let text = read(&page);
        let prose: String = text.split("```").step_by(2).collect();
        let defined = prose
            .lines()
            .filter_map(|line| Some(line.strip_prefix('[')?.split_once("]: ")?.1));
        for after in prose.split("](").skip(1).chain(defined) {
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

/// Whether a line names Quorate at a public host. The project has no address there.
fn names_an_address(line: &str) -> bool {
    let hosts = [
        "github.com/",
        "github.com:",
        "docs.rs/",
        "docs.rs/crate/",
        "crates.io/crates/",
    ];
    let mut names = line.match_indices("quorate");
    names.any(|(at, _)| hosts.iter().any(|host| line[..at].ends_with(host)))
}

/// Whether a line takes one of our crates from elsewhere than the reader's checkout.
fn fetches_a_crate(line: &str) -> bool {
    line.split(['`', '&']).any(|code| {
        let code = code.trim_start_matches([' ', '/', '!', '$']);
        let is_command = code.starts_with("cargo add ") || code.starts_with("cargo install ");
        let is_dependency = code.split_once(" = ").is_some_and(|(name, source)| {
            name.starts_with("quorate") && source.starts_with(['"', '{'])
        });
        (is_dependency || is_command && code.contains(" quorate")) && !code.contains("path")
    })
}

#[test]
fn no_page_comment_or_manifest_names_an_address_that_we_do_not_have() {
    assert!(names_an_address("[tcp](https://docs.rs/quorate-tcp)"));
    assert!(fetches_a_crate("$ cargo add tokio quorate-tcp"));
    assert!(fetches_a_crate("//! quorate-tcp = \"0.1\""));

    let mut found = Vec::new();
    for file in files(&root(), &["md", "rs", "toml"], &["target", ".git"]) {
        let ending = file.extension().unwrap();
        for line in read(&file).lines().map(str::trim) {
            let is_code = ending == "rs" && !line.starts_with("//") && !line.contains("doc = ");
            // Cargo itself checks the dependencies in a manifest.
            if !is_code && (names_an_address(line) || ending != "toml" && fetches_a_crate(line)) {
                found.push(format!("{}: {line}", file.display()));
            }
        }
    }
    assert!(found.is_empty(), "name a path in the checkout: {found:#?}");
}
