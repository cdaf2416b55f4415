//! Sets `QUORATE_BUILD` to a hash of the program's sources. It tells two builds of one version
//! apart.
//!
//! A commit id would need git, would miss uncommitted changes, and would make cargo compile this
//! package again after each commit.
#![allow(clippy::disallowed_methods, reason = "reads the sources")]

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::{fs, io};

fn main() -> io::Result<()> {
    let mut hash = DefaultHasher::new();
    add(Path::new("src"), &mut hash)?;
    let manifest = fs::read_to_string("Cargo.toml")?;
    // Cargo rewrites the manifest when it packs the crate. A packed crate has no workspace around
    // it.
    if manifest.contains("version.workspace = true") {
        let root = Path::new("../..");
        add(&root.join("Cargo.lock"), &mut hash)?;
        let workspace = fs::read_to_string(root.join("Cargo.toml"))?;
        for folder in dependencies(&manifest).filter_map(|name| folder_of(name, &workspace)) {
            add(&root.join(folder).join("src"), &mut hash)?;
        }
    }
    println!("cargo::rustc-env=QUORATE_BUILD={:016x}", hash.finish());
    Ok(())
}

/// The names in the section `[dependencies]`.
fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
    let lines = manifest
        .lines()
        .skip_while(|line| *line != "[dependencies]");
    let section = lines.skip(1).take_while(|line| !line.starts_with('['));
    section.filter_map(|line| line.split([' ', '.']).next())
}

/// The folder of a dependency. `None` unless the dependency is a member of the workspace.
fn folder_of<'a>(name: &str, workspace: &'a str) -> Option<&'a str> {
    let start = format!("{name} = {{");
    let line = workspace.lines().find(|line| line.starts_with(&start))?;
    line.split_once("path = \"")?.1.split('"').next()
}

/// Hashes a file, or the files of a folder. Skips tests and hidden files, because they are not part
/// of the program.
fn add(path: &Path, hash: &mut DefaultHasher) -> io::Result<()> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    if name == "tests" || name.starts_with('.') {
        return Ok(());
    }
    if path.is_dir() {
        let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
        let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
        paths.sort();
        for path in paths {
            add(&path, hash)?;
        }
    } else if path.is_file() {
        println!("cargo::rerun-if-changed={}", path.display());
        fs::read(path)?.hash(hash);
    }
    Ok(())
}
