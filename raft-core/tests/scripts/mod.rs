//! Scripts: commands for a cluster, and its expected output.
//!
//! The commands are those of the interaction tests of etcd's Raft library (rafttest), so that its
//! scripts can run against this core.
//!
//! * The scripts beside this file are compared completely. `QUORATE_REWRITE=1` replaces their
//!   expected output by the actual one.
//! * `QUORATE_RAFT_SCRIPTS` names a folder with scripts of others. Only the output of `raft-log`
//!   and `raft-state` is compared: what the cluster has decided, not by which messages. Their test
//!   is ignored by default. Run it with
//!   `cargo test -p quorate-raft-core --test raft_core -- --ignored published_`.
//!
//! Our scripts have additional commands (`read`, `read-anywhere`, `reads`, `withhold-snapshots`)
//! and arguments (`witnesses=(3)`, `w3`, `hand-over=`).
//!
//! # Intended differences
//!
//! | Subject | This core | The other library | What the test harness does |
//! |---|---|---|---|
//! | the term of a first snapshot | at most the node's term | term 1, while the node is in term 0 | gives the snapshot term 0 |
//! | pre-votes | always | only with `prevote=` | grants them itself |
//! | votes while a leader is heard | refused | granted without `checkquorum=` | first lets much time pass for the voter |
//! | a leader without a quorum | steps down | only with `checkquorum=` | sets the election timeout to an hour |
//! | the quorum check | an election timeout after each answer | once in each timeout | uses two timeouts of the script |
//! | vote requests to a node that hears a leader | refused with an answer | ignored | does not send the answer |
//! | a candidate that a majority refused | waits for its timeout | becomes a follower | shows a follower |
//! | a lost append | shows after two answers to heartbeats, an interval apart | after one | gives each answer twice |
//! | the successor in a transfer | is told once it has answered a recent heartbeat | at once | lets it answer one outside the network |
//! | a new membership | counts once it is appended | once it is applied | shows `(Voter)` as of the commit, which needs the new quorum |
//! | a change before the first commit of a term | refused | accepted | keeps it, and the proposals after it, waiting |
//! | a change that is not allowed | refused | an entry without a change | proposes an empty command |
//! | a change without effect | refused | an entry | proposes an empty command, and shows it as the change |
//! | `disable-conf-change-validation=` | not supported | makes every change | proposes an empty command, and shows it as the change |
//! | a removed leader | transfers its leadership | does not | sends no request to the successor, unless `hand-over=` is set |
//! | a removed leader | steps down | leads on without `step-down-on-removal=` | shows it as the leader until its term ends; it sends nothing |
//! | a message of an earlier term | answered with the newer term | ignored without `prevote=` and `checkquorum=` | does not deliver it |
//! | a message that waits for a write | is sent when the node is processed | by the thread that writes | does the same, except for a leader |
//! | a candidate's vote requests | are sent once its term is durable | at once | writes a term alone at once; the candidate's own vote counts after its write |
//! | answers | in the order in which they were made | after all other messages | sends them last |
//! | a proposal on a follower | refused with the leader's id | forwarded | forwards it |
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "scripts are files, and a variable names others"
)]

mod node;
mod parcel;
mod proposals;
mod script;
mod status;
mod world;

use std::path::{Path, PathBuf};

use script::Compared;

fn scripts(folder: &Path) -> Vec<PathBuf> {
    let read = std::fs::read_dir(folder);
    let read = read.unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut files: Vec<PathBuf> = read.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|end| end == "txt"));
    files.sort_unstable();
    files
}

/// Runs all scripts of a folder, and reports every difference.
fn run_all(folder: &Path, compared: Compared) -> usize {
    let files = scripts(folder);
    assert!(!files.is_empty(), "{} has no scripts", folder.display());
    let (mut count, mut wrong) = (0, Vec::new());
    for file in &files {
        match script::run(file, compared) {
            Ok((outputs, text)) => {
                count += outputs;
                let old = std::fs::read_to_string(file).unwrap();
                if compared == Compared::Everything && text != old {
                    std::fs::write(file, text).unwrap();
                }
            }
            Err(error) => wrong.push(error),
        }
    }
    eprintln!(
        "{} scripts, {} wrong, {count} outputs as they should be",
        files.len(),
        wrong.len()
    );
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
    count
}

#[test]
fn our_scripts_print_the_expected_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    assert!(run_all(&folder, Compared::Everything) > 50);
}

#[test]
#[ignore = "needs the scripts of others: set QUORATE_RAFT_SCRIPTS"]
fn published_scripts_decide_the_same() {
    let Some(folder) = std::env::var_os("QUORATE_RAFT_SCRIPTS") else {
        panic!(
            "set QUORATE_RAFT_SCRIPTS to a folder with scripts in the language of etcd's rafttest"
        );
    };
    let compared = run_all(Path::new(&folder), Compared::States);
    assert!(
        compared > 0,
        "no script has a `raft-log` or `raft-state` to compare"
    );
}

#[test]
fn script_errors_name_their_line() {
    let folder = std::env::temp_dir().join(format!("quorate-scripts-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let error_of = |text: &str| {
        let file = folder.join("wrong.txt");
        std::fs::write(&file, text).unwrap();
        script::run(&file, Compared::States).unwrap_err()
    };
    let error = error_of("# A cluster.\nadd-nodes 1 voters=(1)\n----\nok\n\nfly 1\n----\nok\n");
    assert!(
        error.ends_with("wrong.txt:6: fly: there is no such command"),
        "{error}"
    );
    let error = error_of("add-nodes 1 voters=(1)\n----\nok\n\nraft-state\n----\n1: StateLeader\n");
    assert!(
        error.contains("wrong.txt:5: raft-state should print"),
        "{error}"
    );
    let error = error_of("add-nodes 1 voters=(1) colour=red\n----\nok\n");
    assert!(error.ends_with("there is no argument colour"), "{error}");
    std::fs::remove_dir_all(&folder).unwrap();
}
