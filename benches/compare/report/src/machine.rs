//! Where the results come from.

use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

use crate::WORKSPACE;

pub(crate) const NEEDS_LINUX: &str = "The clusters are not measured, because they need Linux.";

/// The crates whose versions the report names.
const RIVALS: [&str; 16] = [
    "adya",
    "crdts",
    "dashmap",
    "hiqlite",
    "hlc-gen",
    "idempotent",
    "moka",
    "omnipaxos",
    "openraft",
    "raft",
    "raft-engine",
    "redb",
    "stateright",
    "todc-utils",
    "uhlc",
    "vclock",
];

/// The name and the program of each server.
const SERVERS: [(&str, &str); 3] = [
    ("etcd", "etcd"),
    ("PostgreSQL", "psql"),
    ("Redis", "redis-server"),
];

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Machine {
    /// Such as `AMD EPYC 7B13`.
    pub(crate) processor: String,
    /// The cores, the generation of the processor, and the operating system.
    pub(crate) details: String,
    /// Of Quorate, the compiler, the rivals and the servers.
    pub(crate) versions: Vec<String>,
}

impl Machine {
    pub(crate) fn this() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let about = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let field = |wanted: &str| {
            about.lines().find_map(|line| {
                let (field, value) = line.split_once(':')?;
                (field.trim() == wanted).then(|| value.trim())
            })
        };
        // Virtual machines often hide the exact name.
        let generation = field("cpu family").zip(field("model"));
        let generation = generation.map_or_else(String::new, |(family, model)| {
            format!("family {family}, model {model}, ")
        });
        let processor = field("model name").unwrap_or(std::env::consts::ARCH);
        let mut versions = vec![format!("Quorate {}", env!("CARGO_PKG_VERSION"))];
        versions.extend(program_version(("Rust", "rustc")));
        versions.extend(RIVALS.into_iter().filter_map(crate_version));
        versions.extend(SERVERS.into_iter().filter_map(program_version));
        Self {
            processor: processor.to_owned(),
            details: format!("{generation}{cores} cores, {}", std::env::consts::OS),
            versions,
        }
    }

    /// Such as `Quorate 0.2.0`.
    pub(crate) fn version(&self) -> &str {
        let ours = self.versions.iter().find(|it| it.starts_with("Quorate "));
        ours.map_or("Quorate", String::as_str)
    }

    /// The first cell of each table.
    pub(crate) fn heading(&self) -> String {
        format!("{}, {}", self.version(), self.processor.replace("(R)", ""))
    }
}

/// The commit of the workspace, if it is a Git checkout. Changed pages and results do not count as
/// local changes.
pub(crate) fn commit() -> Option<String> {
    // Git would otherwise describe a repository around an unpacked archive.
    Path::new(WORKSPACE).join(".git").metadata().ok()?;
    let git = |arguments: &str| {
        let output = Command::new("git")
            .current_dir(WORKSPACE)
            .args(arguments.split(' '))
            .output()
            .ok()?;
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let commit = git("rev-parse --short=8 HEAD")?;
    let changes = git("--no-optional-locks status --porcelain -- *.rs *.toml *.lock")?;
    let remark = if changes.is_empty() {
        ""
    } else {
        " with local changes"
    };
    Some(commit + remark)
}

fn crate_version(name: &str) -> Option<String> {
    let locked = concat!(
        include_str!("../../../../Cargo.lock"),
        include_str!("../../clusters/Cargo.lock")
    );
    // hiqlite has an older openraft. Of several versions, the newest is the last.
    let (_, rest) = locked.rsplit_once(&format!("name = \"{name}\"\nversion = \""))?;
    let (version, _) = rest.split_once('"')?;
    let name = if name == "raft" { "raft-rs" } else { name };
    Some(format!("{name} {version}"))
}

/// The name with the first number that the program prints for `--version`.
fn program_version((name, program): (&str, &str)) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    let output = String::from_utf8_lossy(&output.stdout);
    let mut words = output.split([' ', '=', '\n']);
    let version = words.find(|word| word.starts_with(|first: char| first.is_ascii_digit()))?;
    Some(format!("{name} {version}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rival_has_a_version() {
        for name in RIVALS {
            assert!(crate_version(name).is_some(), "{name} is not in Cargo.lock");
        }
    }
}
