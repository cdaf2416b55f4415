//! Building and measuring, with a script in the place of cargo and of each program.

use std::fs;

use crate::{Folder, has, lines, overview};

fn stand_ins() -> Folder {
    let folder = Folder::new();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/command/stand-in");
    fs::create_dir(folder.path("built")).unwrap();
    for name in [
        "cargo",
        "my node",
        "built/quorate",
        "built/quorate-compare",
        "built/quorate-compare-clusters",
        "built/raft-cores",
    ] {
        std::os::unix::fs::symlink(script, folder.path(name)).unwrap();
    }
    folder.write(
        "rows",
        String::from_iter(overview().iter().map(|(_, rows)| lines(rows))),
    );
    folder
}

#[test]
fn the_quick_command_builds_little_and_shows_its_progress() {
    let folder = stand_ins();
    let output = folder.run(&[]);
    assert!(output.status.success(), "{output:?}");
    for part in ["s  Compiling something", "s  [1/2] a step", "Building took"] {
        has(&String::from_utf8_lossy(&output.stderr), part);
    }
    let calls = folder.read("calls");
    assert_eq!(calls.matches("cargo|build|--locked").count(), 2);
    has(&calls, "--profile|untuned|-p|quorate-compare|--bin");
    has(&calls, "--no-default-features");
    assert!(calls.ends_with(
        "clusters|--overview|--skip=failover|--json|\n\
         quorate-compare-clusters|--overview|--rows=failover|--json|\n"
    ));
    let files = fs::read_dir(folder.path("target/comparison/overview"));
    assert_eq!(files.unwrap().count(), 3);
}

#[test]
fn both_commands_pass_on_systems() {
    for scope in [&[][..], &["--full", "--only=clusters"]] {
        let folder = stand_ins();
        folder.succeeds(
            &[
                scope,
                &[
                    "--system=a b=my node",
                    "--system=c=./my node",
                    "--baseline=my node",
                ],
            ]
            .concat(),
        );
        let node = folder.path("").canonicalize().unwrap().join("my node");
        let added = format!(
            "--json|--system=a b={0}|--system=c={0}|--baseline={0}|",
            node.display()
        );
        has(&folder.read("calls"), &added);
    }
}

#[test]
fn a_short_full_run_keeps_the_results_of_an_earlier_run() {
    let folder = stand_ins();
    folder.write("results.json", "earlier");
    // The stand-ins lack some programs.
    folder.fails(&["--full", "--quick", "--folder=."], "comparisons failed");
    assert_eq!(folder.read("results.json"), "earlier");
    folder.fails(&["--full", "--folder=."], "comparisons failed");
    has(&folder.read("results.json"), "raft-batches");
}

#[test]
fn mistakes_fail_before_the_build() {
    let folder = stand_ins();
    folder.fails(&["--system=a=./missing"], "is not a file");
    folder.fails(&["--baseline=rows"], "is not executable");
    folder.fails(&["--system=my node"], "a name and a program");
    folder.fails(&["--system=a=my node"; 2], "two systems");
    folder.fails(&["--system=a=my node", "--only=keys"], "--only clusters");
    folder.fails(&["--only=logs"], "--full --only logs");
    folder.fails(&["--folder=rows"], "cannot write");
    assert!(!folder.path("calls").exists());
}

#[test]
fn a_failed_part_keeps_all_results_and_can_be_repeated() {
    let folder = stand_ins();
    folder.write("raft-cores fails", "");
    folder.fails(&["--folder=."], "comparisons failed: raft-batches\n");
    for part in ["the disk is full", "entry, alone", "process crashes"] {
        has(&folder.read("ratios.svg"), part);
    }
    fs::remove_file(folder.path("raft-cores fails")).unwrap();
    has(
        &folder.succeeds(&["--from=results.json", "--only=raft-batches"]),
        "process crashes",
    );
}

#[test]
fn a_missing_program_or_row_is_a_failure() {
    let folder = stand_ins();
    fs::remove_file(folder.path("built/raft-cores")).unwrap();
    folder.fails(&[], "comparisons failed: raft-batches\n");
    folder.write("rows", "");
    folder.fails(&["--only=keys"], "keys has no row");
}
