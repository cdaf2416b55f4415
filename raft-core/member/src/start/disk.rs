//! What a log says about its node, and the file `bootstrap` beside it.
//!
//! That file exists on one node, from the beginning of `quorate init` until the cluster has its
//! second voter. Its only line is `nodes=` and the number of nodes.

use std::io::{self, ErrorKind};
use std::path::Path;

use quorate_raft_log::files::{FileSystem, Mode};
use quorate_raft_log::has_damaged_files;
use quorate_raft_node::{
    ClaimError, Config, DiskState, Index, Log, LogStore, Membership, Opened, is_prepared,
};

use super::machine::{Content, Kind, Plan, Stage, short_id};

const BOOTSTRAP: &str = "bootstrap";

impl Content {
    /// Reads an open log. `address` is the one at which others reach this node now.
    ///
    /// # Errors
    ///
    /// If the log belongs to another node, or if the disk fails.
    pub fn read(
        files: &dyn FileSystem,
        log: &mut Log,
        opened: &Opened,
        plan: &Plan,
        address: &str,
    ) -> Result<Self, ClaimError> {
        let id = plan.id;
        let initial = log.founders(id, &Membership::default())?;
        let list = Config::new(id, plan.list.keys().copied()).founders;
        let has_other_list = !plan.list.is_empty() && log.founders(id, &list).is_err();
        let directory = log.directory();
        let is_ours = |name: &str| name == BOOTSTRAP;
        files.make_private(&directory, &is_ours);
        let unreadable = |error: io::Error| ClaimError::Store(error.into());
        let mut content = Self {
            bootstrap_size: read_bootstrap(files, &directory).map_err(unreadable)?,
            has_damaged_files: has_damaged_files(files, &directory).map_err(unreadable)?,
            initial_members: initial.members().to_vec(),
            has_other_list,
            is_new: true,
            ..Self::default()
        };
        let has_entries = opened.recovered.last > Index::ZERO;
        // Asking for the record of the disk would write one.
        if has_entries || !log.identity()?.is_empty() {
            let record = log.disk_record()?;
            let newest = opened.recovered.memberships.last();
            let newest = newest.map(|(_, members)| members);
            let members = newest.unwrap_or(&initial);
            let own = members.contact(id);
            content.disk = Some(record.disk.0);
            content.is_new = record.state == DiskState::New;
            content.was_added =
                matches!(record.state, DiskState::Admitted { since } if since > Index::ZERO);
            content.is_healing = record.lost().is_some();
            content.cluster = members.cluster().or_else(|| record.cluster()).map(short_id);
            content.members = newest.map(|it| it.members().to_vec()).unwrap_or_default();
            content.removed = members.removed().to_vec();
            // The log of a member that is being repaired or catches up may lack the others.
            content.is_alone = members.members() == [id]
                && !record.has_peers()
                && !members.was_recovered()
                && !own.is_some_and(|own| own.has_joined)
                && (initial.members() == [id] || members.removed().is_empty());
            let recorded = own.map(|own| own.address.clone());
            content.old_address = recorded.filter(|old| !old.is_empty() && old != address);
            content.stage = if has_entries || !content.is_new {
                Stage::Used
            } else {
                Stage::Unadmitted
            };
        }
        let has_begun = content.bootstrap_size.is_some();
        let is_prepared = if content.stage == Stage::Used {
            // In the service, only `quorate init` leaves a first state on a new disk.
            content.is_new && is_prepared(id, opened) && (has_begun || plan.kind == Kind::Member)
        } else {
            has_begun
        };
        if is_prepared {
            content.stage = Stage::Prepared;
        }
        Ok(content)
    }
}

/// Writes the file `bootstrap` into the directory of a log, durably.
pub fn begin_bootstrap(files: &dyn FileSystem, log: &Path, nodes: u32) -> io::Result<()> {
    let text = format!("nodes={nodes}\n");
    files.replace(log, "bootstrap.new", BOOTSTRAP, text.as_bytes())
}

/// Removes the file `bootstrap` durably, if it exists.
pub fn end_bootstrap(files: &dyn FileSystem, log: &Path) -> io::Result<()> {
    let path = log.join(BOOTSTRAP);
    if files.kind(&path)?.is_none() {
        return Ok(());
    }
    files.remove(&path)?;
    files.sync_directory(log)
}

/// A damaged file counts as one for several nodes, whose writes wait for the second voter.
fn read_bootstrap(files: &dyn FileSystem, log: &Path) -> io::Result<Option<u32>> {
    let file = match files.open(&log.join(BOOTSTRAP), Mode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = vec![0; file.size()?.min(64) as usize];
    file.read_to_check(&mut bytes, 0)?;
    let text = String::from_utf8_lossy(&bytes);
    let nodes = text.trim().strip_prefix("nodes=");
    Ok(Some(nodes.and_then(|it| it.parse().ok()).unwrap_or(2)))
}
