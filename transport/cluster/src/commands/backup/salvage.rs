//! Reads the intact part of a damaged data directory as a backup.
//!
//! A node that went on with the shortened log would give out the lost revisions and fencing tokens
//! again. A restore continues beyond them.

use std::error::Error;
use std::path::Path;
use std::{fs, io};

use quorate_raft_core::Payload;
use quorate_raft_log::files::{FileSystem, System, create_directory};
use quorate_raft_log::{Log, LogOptions};
use quorate_raft_node::{StateMachine, restore_snapshot};

use crate::commands::say;
use crate::serve::{LOG_DIRECTORY, Replica, cluster_in};
use crate::service::Service;
use crate::service::backup_file::read_service;
use crate::service::backup_file::{self, Header, Version};

/// How many bytes of entries are read at a time.
const PIECE_BYTES: usize = 4 << 20;

/// Works on a temporary copy in `scratch`, so that no node can start on the shortened log.
pub(super) fn salvage(
    data: &Path,
    scratch: &Path,
    accepts_mark: bool,
) -> Result<(Header, Service), Box<dyn Error>> {
    // Other errors do not matter: a damaged volume is often mounted read-only.
    let lock = System.lock(&data.join(LOG_DIRECTORY).join("lock"));
    if matches!(&lock, Err(error) if error.kind() == io::ErrorKind::WouldBlock) {
        return Err("a node runs on it. Stop it first, or use quorate backup".into());
    }
    if data.join(LOG_DIRECTORY).join("diverged").exists() && !accepts_mark {
        let why = "its node is marked as diverged, because its data differs from that of the \
                   others. Restore a backup or another directory. To accept this data, add --force";
        return Err(why.into());
    }
    let scratch = tempfile::tempdir_in(scratch)?;
    let copied = scratch.path().join(LOG_DIRECTORY);
    copy(&data.join(LOG_DIRECTORY), &copied)?;
    let (log, opened) = Log::salvage(&copied, LogOptions::default())?;
    let mut replica = Replica::default();
    if let Some(snapshot) = &opened.snapshot {
        restore_snapshot(&log, snapshot, &mut replica)?;
    }
    let mut applied = opened.recovered.applied;
    let last = opened.recovered.last;
    if last.0 == 0 {
        return Err("no entry of its log is intact. Restore a backup".into());
    }
    while applied < last {
        for entry in log.entries(applied.next(), last, PIECE_BYTES)? {
            applied = entry.position.index;
            if let Payload::Command(command) = &entry.payload {
                replica.apply(applied, command);
            }
        }
    }
    say("restore", format!("writes after revision {last} are lost"));
    let cluster = cluster_in(data).unwrap_or_else(|| "quorate".to_owned());
    let contents = replica.service().contents();
    let backup = backup_file::write(Version::Complete, cluster, last.0, None, contents);
    Ok(read_service(&Vec::from_iter(backup.flatten())[..])?)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_file() {
        return fs::copy(from, to).map(drop);
    }
    create_directory(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        // Without the file `disk`, the copy belongs to no cluster, so any damage can be cut off.
        if name != "lost+found" && name != "disk" {
            copy(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}
