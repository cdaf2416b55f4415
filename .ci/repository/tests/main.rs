//! Checks of the whole workspace.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "reads files and runs cargo"
)]

mod architecture;
mod catches;
mod comments;
mod layers;
mod packages;
mod pages;
mod reached;
mod readme;
mod workflows;

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::LazyLock;

use cargo_metadata::{Metadata, MetadataCommand};

/// Cargo chooses the default members by the current directory, so it runs here.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

static WORKSPACE: LazyLock<Metadata> = LazyLock::new(|| {
    let mut command = MetadataCommand::new();
    command.current_dir(ROOT).no_deps().exec().unwrap()
});

fn read(path: &str) -> String {
    std::fs::read_to_string(WORKSPACE.workspace_root.join(path)).expect(path)
}

/// The packages that `cargo tree` shows with these arguments, each with its version and features.
fn tree(arguments: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(ROOT)
        .args(["tree", "--offline", "--locked"])
        .args(["--prefix", "none", "--format", "{p} {f}"])
        .args(arguments.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let lines = str::from_utf8(&output.stdout).unwrap().lines();
    lines.map(|line| line.replace(" (*)", "")).collect()
}
