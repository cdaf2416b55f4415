//! Builds and runs the programs that measure.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use quorate_measure::Row;
use serde::Deserialize;

use crate::WORKSPACE;
use crate::progress::Progress;
use crate::results::{Scope, parse_rows};
use crate::sections::{Build, Program, Section};

/// The options of cargo for all programs with the default profile. They are the same for any choice
/// of comparisons, so that the programs share their dependencies, and nothing is built twice.
const UNTUNED: &str = "--profile untuned -p quorate-compare -p quorate-compare-cells --features \
                       idempotent,logs";

/// Without the large rivals, which would take minutes with fat LTO.
const TUNED: &str = "--profile bench -p quorate-compare";

/// The service is built with the comparison of clusters, which starts it. They share the libraries.
const CLUSTERS: &str = "--release --manifest-path benches/compare/clusters/Cargo.toml \
                        --target-dir target/clusters -p quorate -p quorate-compare-clusters";

const OVERVIEW: &str = "--profile untuned -p quorate-compare";
const OVERVIEW_CLUSTERS: &str = "--release --manifest-path benches/compare/clusters/Cargo.toml \
                                 --target-dir target/clusters --no-default-features";

pub(crate) const CLUSTERS_FILE: &str = "target/clusters/release/quorate-compare-clusters";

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

    fn of(program: Program, build: Build, scope: Scope) -> Self {
        let options = match (scope, program) {
            (Scope::Overview, Program::Clusters) => OVERVIEW_CLUSTERS,
            (Scope::Overview, _) => OVERVIEW,
            (Scope::Full, Program::Clusters) => CLUSTERS,
            (Scope::Full, _) if build == Build::Tuned => TUNED,
            (Scope::Full, _) => UNTUNED,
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

pub(crate) struct Programs<'a> {
    /// The file of each program, or why it could not be built.
    files: BTreeMap<Target, Result<PathBuf, String>>,
    scope: Scope,
    /// The arguments that add the user's systems to the clusters.
    added: &'a [OsString],
    progress: &'a Progress,
}

impl<'a> Programs<'a> {
    /// Builds what the sections need, with one call of cargo for each set of options.
    ///
    /// Both scopes write the same files, with different features. So only a file that cargo has
    /// just reported is used, never one that merely exists.
    pub(crate) fn build(
        sections: &[&Section],
        scope: Scope,
        added: &'a [OsString],
        progress: &'a Progress,
    ) -> Self {
        let mut wanted = BTreeMap::<_, BTreeSet<_>>::new();
        for section in sections {
            let builds = builds(section, scope).iter();
            let targets = builds.map(|&build| Target::of(section.program, build, scope));
            let service = needs_service(section, scope).then_some(Target::SERVICE);
            for Target { options, name } in targets.chain(service) {
                wanted.entry(options).or_default().insert(name);
            }
        }
        let mut files = BTreeMap::new();
        for (number, (&options, names)) in (1..).zip(&wanted) {
            let names = Vec::from_iter(names.iter().copied());
            progress.begin(&format!(
                "building {} ({number} of {})",
                names.join(", "),
                wanted.len()
            ));
            // A program that cannot be built, for example without `protoc`, must not stop the
            // others.
            let arguments = format!(
                "build --locked --keep-going {options} --bin {}",
                names.join(" --bin ")
            );
            let mut output = Vec::new();
            let error = watch(&mut cargo(&arguments), progress, &mut output).err();
            let error = error.as_deref().unwrap_or("it built no program");
            for name in names {
                let file = executable(&output, name)
                    .ok_or_else(|| format!("`cargo {arguments}` failed: {error}"));
                files.insert(Target { options, name }, file);
            }
        }
        Self {
            files,
            scope,
            added,
            progress,
        }
    }

    /// Lets the clusters validate the user's systems before anything is measured.
    pub(crate) fn check_added(&self) -> Result<(), String> {
        let target = Target::of(Program::Clusters, Build::Untuned, self.scope);
        match self.files.get(&target) {
            Some(Ok(file)) if !self.added.is_empty() => {
                let mut command = Command::new(file);
                command.args((self.scope == Scope::Overview).then_some("--overview"));
                command.arg("--check").args(self.added);
                watch(&mut command, self.progress, &mut Vec::new())
                    .map_err(|error| format!("cannot add the systems: {error}"))
            }
            _ => Ok(()),
        }
    }

    /// Measures a section that was passed to [`build`](Self::build). A program that fails can
    /// still add rows.
    pub(crate) fn run(
        &self,
        section: &Section,
        is_quick: bool,
        rows: &mut Vec<Row>,
    ) -> Result<(), String> {
        if needs_service(section, self.scope) {
            self.files[&Target::SERVICE].as_ref()?;
        }
        let mut arguments = match self.scope {
            Scope::Full => section.arguments.split_whitespace().collect(),
            Scope::Overview => section.overview_arguments.to_vec(),
        };
        if is_quick {
            arguments.extend(section.quick.split_whitespace());
        }
        arguments.push("--json");
        for &build in builds(section, self.scope) {
            let target = Target::of(section.program, build, self.scope);
            let mut command = Command::new(self.files[&target].as_ref()?);
            command.args(&arguments);
            if section.has_clusters() {
                command.args(self.added);
            }
            let mut output = Vec::new();
            let mut outcome = watch(&mut command, self.progress, &mut output);
            for row in parse_rows(&String::from_utf8_lossy(&output)) {
                match row {
                    Ok(row) if build == Build::Counting && row.unit != "bytes" => {}
                    Ok(row) => rows.push(Row {
                        is_tuned: build == Build::Tuned,
                        ..row
                    }),
                    Err(error) => outcome = outcome.and(Err(error)),
                }
            }
            outcome.map_err(|why| {
                format!("`{} {}` failed: {why}", target.name, arguments.join(" "))
            })?;
        }
        match self.scope {
            Scope::Full => Ok(()),
            Scope::Overview => section.keep_overview(rows),
        }
    }
}

fn builds(section: &Section, scope: Scope) -> &'static [Build] {
    match scope {
        Scope::Full => section.builds,
        Scope::Overview => &[Build::Untuned],
    }
}

fn needs_service(section: &Section, scope: Scope) -> bool {
    section.has_clusters() && scope == Scope::Full
}

/// The commands that print the results of a section as text.
pub(crate) fn command_lines(section: &Section, scope: Scope) -> Vec<String> {
    match scope {
        Scope::Full => section
            .builds
            .iter()
            .map(|&build| command_line(section, build))
            .collect(),
        Scope::Overview => vec![format!("cargo compare --only {}", section.name)],
    }
}

fn command_line(section: &Section, build: Build) -> String {
    let profile = if build == Build::Tuned {
        "bench"
    } else {
        "untuned"
    };
    let arguments = section.arguments;
    let package = match section.program {
        Program::Clusters => {
            return format!("cargo build {CLUSTERS} && {CLUSTERS_FILE} {arguments}");
        }
        Program::Compare | Program::RaftCores => "quorate-compare",
        Program::LargeRivals => "quorate-compare --features idempotent,logs",
        Program::Cells => "quorate-compare-cells --features idempotent",
    };
    let name = Target::of(section.program, build, Scope::Full).name;
    format!("cargo run --profile {profile} -p {package} --bin {name} -- {arguments}")
}

/// The file of the program with this name, if cargo has built it.
fn executable(messages: &[u8], name: &str) -> Option<PathBuf> {
    #[derive(Deserialize)]
    struct Artifact {
        executable: PathBuf,
    }

    let lines = messages.split(|&byte| byte == b'\n');
    let artifacts = lines.filter_map(|line| serde_json::from_slice::<Artifact>(line).ok());
    let mut files = artifacts.map(|artifact| artifact.executable);
    files.find(|file| file.file_stem().is_some_and(|stem| stem == name))
}

/// A call of cargo in this workspace.
fn cargo(arguments: &str) -> Command {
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
        .current_dir(WORKSPACE)
        .args(arguments.split_whitespace())
        .args(["--color=never", "--message-format=json-render-diagnostics"]);
    cargo
}

/// Runs a command, shows its standard error as it arrives, and collects its output. A failure is
/// described by the command's first error.
fn watch(command: &mut Command, progress: &Progress, output: &mut Vec<u8>) -> Result<(), String> {
    let child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = child.map_err(|error| format!("cannot start it: {error}"))?;
    let mut stdout = child.stdout.take().expect("it is piped");
    let stderr = BufReader::new(child.stderr.take().expect("it is piped"));
    let mut first_error = None;
    let read = std::thread::scope(|threads| {
        threads.spawn(|| {
            for line in stderr.split(b'\n').map_while(io::Result::ok) {
                let line = String::from_utf8_lossy(&line);
                if is_step(&line) {
                    progress.step(line.trim());
                } else {
                    progress.say(&line);
                }
                if line.to_ascii_lowercase().starts_with("error") {
                    first_error.get_or_insert_with(|| line.into_owned());
                }
            }
        });
        stdout.read_to_end(output)
    });
    let status = child.wait().map_err(|error| error.to_string())?;
    read.map_err(|error| format!("cannot read its output: {error}"))?;
    if status.success() {
        return Ok(());
    }
    Err(first_error.unwrap_or_else(|| status.to_string()))
}

/// Whether the line is cargo's progress, or has the form `[DONE/TOTAL] text`.
fn is_step(line: &str) -> bool {
    let word = line.split_whitespace().next().unwrap_or_default();
    word.replace(char::is_numeric, "") == "[/]"
        || matches!(
            word,
            "Downloading" | "Downloaded" | "Compiling" | "Finished"
        )
}
