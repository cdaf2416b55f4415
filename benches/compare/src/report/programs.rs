//! Builds and runs the programs that measure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde::Deserialize;

use super::sections::{Build, Program, Section};
use crate::output::Row;

/// The options of cargo for all programs with the default profile. They are the same for any choice
/// of comparisons, so that the programs share their dependencies, and nothing is built twice.
/// `idempotent` asks for a newer Rust than it needs.
const UNTUNED: &str = "--profile untuned -p quorate-compare -p quorate-compare-cells --features \
                       idempotent,logs --ignore-rust-version";

/// The options of the command that starts the report, which has built most of this. Large rivals
/// would take minutes with fat LTO.
const TUNED: &str = "--profile bench -p quorate-compare";

/// The service is built with the comparison of clusters, which starts it. They share the libraries.
const CLUSTERS: &str = "--release --manifest-path benches/compare/clusters/Cargo.toml \
                        --target-dir target/clusters -p quorate -p quorate-compare-clusters";

/// A program for cargo to build.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Target {
    /// Separated by spaces.
    options: &'static str,
    name: &'static str,
}

impl Target {
    const SERVICE: Self = Self {
        options: CLUSTERS,
        name: "quorate",
    };

    fn of(program: Program, build: Build) -> Self {
        let options = if program == Program::Clusters {
            CLUSTERS
        } else if build == Build::Tuned {
            TUNED
        } else {
            UNTUNED
        };
        let name = match program {
            _ if build == Build::Counting => "count-memory",
            Program::Compare | Program::LargeRivals => "quorate-compare",
            Program::Clusters => "quorate-compare-clusters",
            Program::RaftCores => "raft-cores",
            Program::Cells => "quorate-compare-cells",
        };
        Self { options, name }
    }
}

/// The file of each program, or why it could not be built.
pub(super) struct Programs(BTreeMap<Target, Result<PathBuf, String>>);

impl Programs {
    /// Builds what the sections need, with one call of cargo for each set of options. Tells `begin`
    /// about each call.
    pub(super) fn build(sections: &[&Section], begin: impl Fn(String)) -> Self {
        let mut wanted = BTreeMap::<_, BTreeSet<_>>::new();
        for section in sections {
            let builds = section.builds.iter();
            let targets = builds.map(|&build| Target::of(section.program, build));
            let service = (section.program == Program::Clusters).then_some(Target::SERVICE);
            for Target { options, name } in targets.chain(service) {
                wanted.entry(options).or_default().insert(name);
            }
        }
        let mut programs = BTreeMap::new();
        for (options, names) in wanted {
            let names = Vec::from_iter(names);
            // A program that cannot be built, for example without `protoc`, must not stop the
            // others.
            let arguments = format!(
                "build --keep-going {options} --bin {}",
                names.join(" --bin ")
            );
            begin(format!("cargo {arguments}"));
            let output = cargo(&arguments);
            for name in names {
                let file = output.clone().and_then(|output| {
                    let failed = || failure(&format!("cargo {arguments}"), &output);
                    executable(&output, name).ok_or_else(failed)
                });
                programs.insert(Target { options, name }, file);
            }
        }
        Self(programs)
    }

    /// Measures a section that was passed to [`build`](Self::build). A program that fails can
    /// still add rows.
    pub(super) fn run(
        &self,
        section: &Section,
        build: Build,
        is_quick: bool,
        rows: &mut Vec<Row>,
    ) -> Result<(), String> {
        if section.program == Program::Clusters {
            self.0[&Target::SERVICE].clone()?;
        }
        let target = Target::of(section.program, build);
        let quick = if is_quick { section.quick } else { "" };
        let arguments = format!("{} {quick} --json", section.arguments);
        let output = Command::new(self.0[&target].as_ref()?)
            .args(arguments.split_whitespace())
            .output()
            .map_err(|error| format!("cannot start {}: {error}", target.name))?;
        // Says why single systems have failed.
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        for mut row in parse(&String::from_utf8_lossy(&output.stdout))? {
            row.is_tuned = build == Build::Tuned;
            if build != Build::Counting || row.unit == "bytes" {
                rows.push(row);
            }
        }
        if !output.status.success() {
            return Err(failure(&format!("{} {arguments}", target.name), &output));
        }
        Ok(())
    }
}

/// The rows that a program has printed with `--json`.
pub(super) fn parse(output: &str) -> Result<Vec<Row>, String> {
    let lines = output.lines().filter(|line| line.starts_with('{'));
    let row = |line| serde_json::from_str(line).map_err(|error| format!("{error}: {line}"));
    lines.map(row).collect()
}

/// The command that prints the results of a section as text.
pub(super) fn command_line(section: &Section, build: Build) -> String {
    let profile = if build == Build::Tuned {
        "bench"
    } else {
        "untuned"
    };
    let package = match section.program {
        Program::Clusters => {
            return format!(
                "cargo build {CLUSTERS} && target/clusters/release/quorate-compare-clusters"
            );
        }
        Program::Compare | Program::RaftCores => "quorate-compare",
        Program::LargeRivals => "quorate-compare --features idempotent,logs --ignore-rust-version",
        Program::Cells => "quorate-compare-cells --features idempotent --ignore-rust-version",
    };
    let name = Target::of(section.program, build).name;
    let arguments = section.arguments;
    format!("cargo run --profile {profile} -p {package} --bin {name} -- {arguments}")
}

/// The file of the program with this name, if cargo has built it.
fn executable(cargo: &Output, name: &str) -> Option<PathBuf> {
    #[derive(Deserialize)]
    struct Artifact {
        executable: PathBuf,
    }

    let lines = cargo.stdout.split(|&byte| byte == b'\n');
    let artifacts = lines.filter_map(|line| serde_json::from_slice::<Artifact>(line).ok());
    let mut files = artifacts.map(|artifact| artifact.executable);
    files.find(|file| file.file_stem().is_some_and(|stem| stem == name))
}

/// Runs cargo in this workspace.
fn cargo(arguments: &str) -> Result<Output, String> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `cargo run` has described this package in these variables. Some build scripts run again
    // whenever they change.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .args(arguments.split_whitespace())
        .args(["--quiet", "--message-format", "json-render-diagnostics"])
        .output()
        .map_err(|error| format!("cannot start cargo: {error}"))
}

/// Describes a command that has failed, by its first error.
fn failure(command: &str, output: &Output) -> String {
    let errors = String::from_utf8_lossy(&output.stderr);
    let mut lines = errors.lines();
    let error = lines.find(|line| line.to_ascii_lowercase().starts_with("error"));
    let error = error.map_or_else(|| output.status.to_string(), str::to_owned);
    format!("`{command}` failed: {error}")
}
