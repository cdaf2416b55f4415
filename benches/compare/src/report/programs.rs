//! Builds and runs the programs that measure.

use std::path::Path;
use std::process::Command;

use super::sections::Section;
use crate::output::Row;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Program {
    Compare,
    RaftCores,
    /// `quorate-compare` with the rivals that take long to build.
    LargeRivals,
    Cells,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Build {
    /// With the profile `bench`.
    Tuned,
    /// As `cargo build --release` builds a new project.
    Untuned,
    /// Counts every allocation. Only its results about memory are used.
    Counting,
}

impl Build {
    /// The options of cargo, separated by spaces.
    const fn options(self) -> &'static str {
        match self {
            Self::Tuned => "--profile bench",
            Self::Untuned => "--profile untuned",
            Self::Counting => "--profile untuned --features bytes",
        }
    }
}

/// The options of `cargo run`, separated by spaces.
fn options(program: Program, build: Build) -> String {
    // `idempotent` asks for a newer Rust than it needs.
    let program = match program {
        Program::Compare => "-p quorate-compare",
        Program::RaftCores => "-p quorate-compare --bin raft-cores",
        Program::LargeRivals => {
            "-p quorate-compare --features idempotent,logs,openraft --ignore-rust-version"
        }
        Program::Cells => "-p quorate-compare-cells --features idempotent --ignore-rust-version",
    };
    format!("{} {program}", build.options())
}

/// The command that prints the results of a section as text.
pub(super) fn command_line(section: &Section, build: Build) -> String {
    let options = options(section.program, build);
    format!("cargo run {options} -- {}", section.arguments)
}

/// Builds `quorate`, which the comparison of services starts.
pub(super) fn build_service(build: Build) -> Result<(), String> {
    cargo(&format!(
        "build {} -p quorate --bin quorate",
        build.options()
    ))
    .map(drop)
}

pub(super) fn build(program: Program, build: Build) -> Result<(), String> {
    // Unlike `cargo build`, this builds only one of the package's programs.
    cargo(&format!("run {} -- --help", options(program, build))).map(drop)
}

pub(super) fn run(section: &Section, build: Build, is_quick: bool) -> Result<Vec<Row>, String> {
    let options = options(section.program, build);
    let quick = if is_quick { section.quick } else { "" };
    let arguments = section.arguments;
    let output = cargo(&format!("run {options} -- {arguments} {quick} --json"))?;
    let mut rows = Vec::new();
    for line in output.lines().filter(|line| line.starts_with('{')) {
        let mut row: Row =
            serde_json::from_str(line).map_err(|error| format!("{error}: {line}"))?;
        row.is_untuned = build == Build::Untuned;
        if build != Build::Counting || row.unit == "bytes" {
            rows.push(row);
        }
    }
    Ok(rows)
}

/// Runs cargo in this workspace, and returns its output.
fn cargo(arguments: &str) -> Result<String, String> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `cargo run` has described this package in these variables. Some build scripts run again whenever they change.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    let output = cargo
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .arg("--quiet")
        .args(arguments.split_whitespace())
        .output()
        .map_err(|error| format!("cannot start cargo: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let mut lines = errors.lines();
    let error = lines.find(|line| line.to_ascii_lowercase().starts_with("error"));
    let error = error.map_or_else(|| output.status.to_string(), str::to_owned);
    Err(format!("`cargo {arguments}` failed: {error}"))
}
