//! The empty file `superseded` beside the log of a node that a recovery has given up. A host has
//! one file `superseded-ID` for each such group.
//!
//! Without the file, such nodes would elect a leader whenever the recovered cluster is down.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_log::files::{FileSystem, Mode};
use quorate_raft_node::GroupId;
use quorate_raft_node::env::Env;

use crate::backup::blocking;

const NAME: &str = "superseded";
/// A hanging disk must not keep the node running.
pub(crate) const SAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the directory of a log has the file.
pub fn is_saved(files: &dyn FileSystem, log: &Path) -> io::Result<bool> {
    Ok(files.kind(&log.join(NAME))?.is_some())
}

/// Removes the file of a node, or of the only such group, durably. Returns whether one existed.
pub fn undo(files: &dyn FileSystem, log: &Path) -> io::Result<bool> {
    let groups = groups(files, log)?;
    if groups.len() > 1 {
        // Most of these recoveries may have been right, and their old copies must stay stopped.
        return Err(io::Error::other(format!(
            "it has {} groups that were given up. Delete the file {NAME}-ID of each group whose \
             recovery was a mistake",
            groups.len()
        )));
    }
    for id in &groups {
        undo_group(files, log, *id)?;
    }
    Ok(remove(files, log, NAME)? || !groups.is_empty())
}

/// Why the node with the data directory `data` stops, and both ways out.
pub fn advice(data: &Path) -> String {
    let data = data.display();
    format!(
        "the cluster was recovered without this node, so it must not run on {data}. Its data is \
         kept. To join the recovered cluster, start it on an empty directory. If the recovery was \
         a mistake, stop all nodes of the recovered cluster, whose new writes are then lost, and \
         run: quorate members undo-recovery {data}"
    )
}

pub(super) async fn save(env: &Arc<dyn Env>, log: &Path) -> io::Result<()> {
    let files = Arc::clone(env.files());
    let log = log.to_owned();
    let write = move || create(&*files, &log, NAME);
    let written = env.timeout(SAVE_TIMEOUT, blocking(env, write)).await;
    written.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// The groups that have a file in the directory of a host.
pub fn groups(files: &dyn FileSystem, host: &Path) -> io::Result<BTreeSet<GroupId>> {
    let names = files.list(host)?;
    let ids = names.iter().filter_map(|name| {
        let id = name.to_str()?.strip_prefix(NAME)?.strip_prefix('-')?;
        id.parse().ok().map(GroupId)
    });
    Ok(ids.collect())
}

pub(crate) fn save_group(files: &dyn FileSystem, host: &Path, id: GroupId) -> io::Result<()> {
    create(files, host, &name_of(id))
}

pub(crate) fn undo_group(files: &dyn FileSystem, host: &Path, id: GroupId) -> io::Result<()> {
    remove(files, host, &name_of(id)).map(drop)
}

fn name_of(id: GroupId) -> String {
    format!("{NAME}-{}", id.0)
}

/// An empty file cannot be torn, so it needs no temporary one.
fn create(files: &dyn FileSystem, directory: &Path, name: &str) -> io::Result<()> {
    files.open(&directory.join(name), Mode::Create)?.sync()?;
    files.sync_directory(directory)
}

fn remove(files: &dyn FileSystem, directory: &Path, name: &str) -> io::Result<bool> {
    let path = directory.join(name);
    if files.kind(&path)?.is_none() {
        return Ok(false);
    }
    files.remove(&path)?;
    files.sync_directory(directory)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use quorate_raft_log::files::{Fate, Simulated};

    use super::*;

    #[test]
    fn an_undo_does_not_choose_among_groups() {
        let disk = Simulated::new(0);
        let files = &*disk.start(|_, _| Fate::Succeeds);
        let host = Path::new("/");
        let both = [1, 2].map(GroupId);
        for id in both {
            save_group(files, host, id).unwrap();
        }
        assert!(
            undo(files, host)
                .unwrap_err()
                .to_string()
                .contains("2 groups")
        );
        assert_eq!(groups(files, host).unwrap(), both.into());
        undo_group(files, host, both[0]).unwrap();
        assert!(undo(files, host).unwrap());
        assert!(groups(files, host).unwrap().is_empty());
    }
}
