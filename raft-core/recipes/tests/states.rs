//! These programs check what they show.

use std::process::Command;

#[test]
fn each_state_survives_a_restart_and_reaches_new_members() {
    for program in [
        env!("CARGO_BIN_EXE_quorate-redb-state"),
        env!("CARGO_BIN_EXE_quorate-sqlite-state"),
    ] {
        let output = Command::new(program).output().unwrap();
        assert!(output.status.success(), "{program}: {output:?}");
    }
}
