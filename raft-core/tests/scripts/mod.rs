//! Scripts: commands for a cluster, and its expected output.
//!
//! The commands are those of the interaction tests of etcd's Raft library (rafttest), so that its
//! scripts can run against this core.
//!
//! * The scripts beside this file are compared completely. `QUORATE_REWRITE=1` replaces their
//!   expected output by the actual one.
//! * `QUORATE_RAFT_SCRIPTS` names a folder with scripts of others. After each command, the last
//!   role, term, leader, commit index and match index that its output shows for a node must be
//!   those of this core. `raft-log` and `raft-state` are compared completely, messages not at all.
//!   A script that shows nothing to compare fails. `intended.rs` lists each value that may differ.
//!   The test is ignored by default; `docs/evidence.md` has its command.
//!
//! Our scripts have additional commands (`read`, `read-anywhere`, `reads`, `withhold-snapshots`)
//! and arguments (`witnesses=(3)`, `w3`, `hand-over=`).
//!
//! # Intended differences
//!
//! | Subject | This core | The other library | What the test harness does |
//! |---|---|---|---|
//! | the term of a first snapshot | at most the node's term | term 1, while the node is in term 0 | gives the snapshot term 0 |
//! | `campaign` and `forget-leader` | keep promises, and the wait after a start with a log | act at once | first lets much time pass for the node |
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
//! | the answer to a heartbeat of a new term | waits until the term is durable (Raft, figure 2), and so for all earlier writes | is sent at once | answers itself while entries wait for the disk |
//! | answers | in the order in which they were made | after all other messages | sends them last |
//! | a proposal on a follower | refused with the leader's id | forwarded | forwards it |
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "scripts are files, and a variable names others"
)]

mod intended;
mod node;
mod parcel;
mod proposals;
mod published;
mod script;
mod shown;
mod status;
mod world;

use std::path::{Path, PathBuf};

fn scripts(folder: &Path) -> Vec<PathBuf> {
    let read = std::fs::read_dir(folder);
    let read = read.unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut files: Vec<PathBuf> = read.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|end| end == "txt"));
    files.sort_unstable();
    assert!(!files.is_empty(), "{} has no scripts", folder.display());
    files
}

#[test]
fn our_scripts_print_the_expected_output() {
    let files = scripts(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts"));
    let mut count = 0;
    let mut wrong = Vec::new();
    for file in &files {
        match script::run(file) {
            Ok((outputs, text)) => {
                count += outputs;
                let old = std::fs::read_to_string(file).unwrap();
                if text != old {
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
    assert!(count > 50);
}
