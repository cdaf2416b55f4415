//! Shows that the tests catch known bugs: plants them in a copy of the workspace and runs a command
//! there.
//!
//! ```sh
//! # Check that each bug still fits the source. Takes a second.
//! cargo run --manifest-path .ci/planted-bugs/Cargo.toml
//! # Plant all bugs in a copy of the workspace, and run a command in that copy.
//! cargo run --manifest-path .ci/planted-bugs/Cargo.toml cargo thorough --test demo_catches_bugs
//! # List the bugs that these tests must catch, each with its test if it names one.
//! cargo run --manifest-path .ci/planted-bugs/Cargo.toml -- --caught-by 'log tests'
//! ```
//!
//! The lists in `bugs/` say which text each bug replaces. If the check fails because the source has
//! changed, fix the list.
//!
//! The copy contains all bugs, each behind a switch that is off. To turn one on, a test calls
//! `quorate_clocks::planted::with`, and a program reads the environment variable `PLANT_BUG`.
//!
//! The files in `added/` exist only in the copy. If the source has a file of the same name, their
//! text is appended to it.

mod list;
mod replace;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs, io};

use list::Bug;

fn main() -> ExitCode {
    match run() {
        Ok(status) => status,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<ExitCode, String> {
    let home = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = home.ancestors().nth(2).ok_or("the workspace is missing")?;
    let bugs = list::read_all(&home.join("bugs"))?;
    if let [_, flag, catcher] = &Vec::from_iter(env::args())[..]
        && flag == "--caught-by"
    {
        let mut caught = bugs.iter().filter(|bug| bug.catcher == *catcher).peekable();
        caught.peek().ok_or(format!("no bug names {catcher:?}"))?;
        for bug in caught {
            match &bug.test {
                Some(test) => println!("{} {test}", bug.name),
                None => println!("{}", bug.name),
            }
        }
        return Ok(ExitCode::SUCCESS);
    }
    let mut changed = replace::plant(root, &bugs)?;
    println!("{} bugs fit the source", bugs.len());

    let mut command = env::args_os().skip(1);
    let Some(program) = command.next() else {
        return Ok(ExitCode::SUCCESS);
    };
    changed.insert("clocks/src/planted_list.rs".into(), table(&bugs));
    add(root, &home.join("added"), &mut changed)?;

    let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| "target".into(), PathBuf::from);
    let target = root.join(target);
    let copy = target.join("planted-bugs/workspace");
    update(root, &copy, &changed)
        .map_err(|error| format!("cannot write {}: {error}", copy.display()))?;
    let mut child = Command::new(&program);
    // `cargo run` has described this package in variables. The build script of ring watches them,
    // so they would make cargo compile everything with TLS again, and once more afterwards.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            child.env_remove(&name);
        }
    }
    let status = child
        .args(command)
        .current_dir(&copy)
        .env("QUORATE_SOURCE", root)
        .env("QUORATE_THOROUGH", "1")
        .env("CARGO_TARGET_DIR", target.join("planted-bugs/target"))
        // Dependencies are shared with ordinary builds. Any wrapper makes cargo keep the
        // workspace's own crates apart.
        .env("CARGO_BUILD_BUILD_DIR", &target)
        .env("RUSTC_WORKSPACE_WRAPPER", "env")
        .status()
        .map_err(|error| format!("cannot run {}: {error}", program.display()))?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The list of bugs as a Rust expression, for `quorate_clocks::planted::ALL`.
fn table(bugs: &[Bug]) -> String {
    let mut table = String::from("&[\n");
    for bug in bugs {
        let _ = writeln!(
            table,
            "    Bug {{ list: {:?}, name: {:?}, source: {:?}, description: {:?}, catcher: {:?}, symptom: {:?} }},",
            bug.list, bug.name, bug.source, bug.description, bug.catcher, bug.symptom
        );
    }
    table + "]\n"
}

/// Adds the files that exist only in the copy.
fn add(root: &Path, folder: &Path, changed: &mut BTreeMap<PathBuf, String>) -> Result<(), String> {
    for path in
        files(folder).map_err(|error| format!("cannot list {}: {error}", folder.display()))?
    {
        let added = list::read(&folder.join(&path))?;
        let text = match changed.get(&path) {
            Some(text) => text.clone(),
            None if root.join(&path).exists() => list::read(&root.join(&path))?,
            None => String::new(),
        };
        changed.insert(path, text + &added);
    }
    Ok(())
}

/// Brings the copy up to date. Equal files are left alone, so that cargo builds only what has
/// changed.
fn update(root: &Path, copy: &Path, changed: &BTreeMap<PathBuf, String>) -> io::Result<()> {
    let sources = files(root)?;
    fs::create_dir_all(copy)?;
    for old in files(copy)? {
        if !changed.contains_key(&old) && !root.join(&old).exists() {
            fs::remove_file(copy.join(old))?;
        }
    }
    for path in sources.iter().chain(changed.keys()) {
        let from = root.join(path);
        let to = copy.join(path);
        fs::create_dir_all(to.parent().unwrap_or(copy))?;
        let current = fs::read(&to).ok();
        if let Some(text) = changed.get(path) {
            if current.as_deref() != Some(text.as_bytes()) {
                fs::write(to, text)?;
            }
        } else if current != Some(fs::read(&from)?) {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}

/// All source files below a folder, relative to it.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(next)? {
            let entry = entry?;
            let is_source = entry.file_name() != "target" && entry.file_name() != ".git";
            if entry.file_type()?.is_dir() {
                folders.extend(is_source.then(|| entry.path()));
            } else if let Ok(path) = entry.path().strip_prefix(folder) {
                found.push(path.to_owned());
            }
        }
    }
    Ok(found)
}
