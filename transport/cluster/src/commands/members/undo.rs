//! `quorate members undo-recovery`.

use std::io;
use std::path::Path;

use quorate_raft::seam::start::superseded;
use quorate_raft_log::files::{FileSystem, Kind, System};

use crate::commands::{CommandError, say};
use crate::serve::LOG_DIRECTORY;

pub(super) fn run(data: &Path) -> Result<(), CommandError> {
    let shown = data.display();
    let failed = |error: io::Error| CommandError::Refused(format!("cannot use {shown}: {error}"));
    let mut has_log = false;
    // A `Member` has its log in the data directory itself.
    for log in [data.to_owned(), data.join(LOG_DIRECTORY)] {
        if System.kind(&log).map_err(failed)? != Some(Kind::Directory) {
            break;
        }
        if superseded::undo(&System, &log).map_err(failed)? {
            let advice = "Keep the nodes of the recovered cluster stopped until they are empty";
            say(
                "members",
                format!("the node can start on {shown}. {advice}"),
            );
            return Ok(());
        }
        has_log |= System.kind(&log.join("owner")).map_err(failed)?.is_some();
    }
    if !has_log {
        return Err(CommandError::Input(format!(
            "{shown} has no log. Name the data directory of a node"
        )));
    }
    say("members", format!("{shown} has nothing to undo"));
    Ok(())
}
