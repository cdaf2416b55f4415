//! The checks at each start: compares the database with the files beside it, and records the new
//! incarnation in both. These checks find a restored database; the machine finds a restored
//! directory.

use std::io;
use std::path::Path;

use quorate_clocks::{Incarnation, NodeId};
use quorate_raft_node::env::Env;
use redb::{Database, Error, ReadableTable, WriteTransaction};

use crate::OpenError;
use crate::directory::FILE;
use crate::identity::{COMMITS, Commits, DISK, Identity, damaged};
use crate::store::is_sole_voter;
use crate::tables::{ABOUT, DISKS, NEWEST_FORMAT, RECORDS, checksum};

/// The table `about`.
struct About {
    format: u64,
    node: NodeId,
    /// `0` in a new database.
    incarnation: Incarnation,
    /// The id in the file `disk`, once that file exists.
    disk: Option<u64>,
    commits: u64,
    /// The last incarnation has kept `sum` current, and the file `commits` valid.
    is_checked: bool,
}

/// Begins an incarnation of node `id`. Returns `None` and changes nothing if the database has gone
/// back.
///
/// The database gets the incarnation before the file `disk`, and names that file only after it
/// exists. So a crash between any two steps looks neither like a restore nor like a lost file.
pub(crate) fn begin(
    env: &dyn Env,
    database: &Database,
    directory: &Path,
    id: NodeId,
) -> Result<Option<(Identity, Commits)>, OpenError> {
    let files = &**env.files();
    let path = directory.join(FILE);
    let failed = |source| OpenError::File {
        path: path.clone(),
        source,
    };
    let failed_in = |name, error: io::Error| OpenError::File {
        path: directory.join(name),
        source: error.into(),
    };
    let failed_beside = |error| failed_in(DISK, error);
    let transaction = database
        .begin_write()
        .map_err(|error| failed(error.into()))?;
    let Some(about) = read_about(&transaction, id).map_err(failed)? else {
        return Err(OpenError::Foreign { path });
    };
    if !(1..=NEWEST_FORMAT).contains(&about.format) {
        let format = about.format;
        return Err(OpenError::Format { path, format });
    }
    if about.node != id {
        let owner = about.node;
        return Err(OpenError::OtherNode { path, owner, id });
    }
    check_sum(&transaction, about.is_checked).map_err(failed)?;
    // Invariant: the files are written after the commit that they describe. So if they are ahead of
    // the database, or belong to another disk, the database was replaced or has lost a commit.
    let mut found = Identity::read(files, directory).map_err(failed_beside)?;
    if let Some(found) = &found {
        let commits = match Commits::read(files, &directory.join(COMMITS), found.disk) {
            Ok(None) if about.is_checked => return Err(failed_in(COMMITS, damaged())),
            Ok(commits) => commits.unwrap_or(0),
            Err(error) => return Err(failed_in(COMMITS, error)),
        };
        let is_older = about.incarnation < found.incarnation() || about.commits < commits;
        if is_older || about.disk.is_some_and(|disk| disk != found.disk) {
            return Ok(None);
        }
    } else if is_sole_voter(&transaction, id).map_err(failed)? {
        // No quorum could seat a new disk. Deleting the file `disk` accepts the loss.
        // If the cluster has grown since, each start that a peer remembers counts as lost.
        let incarnations = vec![Incarnation(1)];
        found = about.disk.map(|disk| Identity { disk, incarnations });
    }
    // Without the file `disk`, this is a new disk: the database is empty, or the file was lost. The
    // exception is a used database that has never named that file. It comes from a version without
    // disk ids, and counts as admitted.
    let is_new = found.is_none() && (about.incarnation.0 == 0 || about.disk.is_some());
    // The wall clock keeps the incarnation above those that a lost or restored directory has
    // forgotten. So no ballot is used twice.
    let highest = about.incarnation.0.max(env.wall().as_millis());
    let incarnation = Incarnation(highest.saturating_add(1));
    let mut identity = found.unwrap_or_else(|| Identity::new(files));
    // The file is durable before `checked` says so.
    let commits = Commits::create(files, directory, identity.disk, about.commits)
        .map_err(|error| failed_in(COMMITS, error))?;
    record_incarnation(transaction, id, incarnation, is_new).map_err(failed)?;
    identity
        .begin_incarnation(incarnation, files, directory)
        .map_err(failed_beside)?;
    if about.disk != Some(identity.disk) {
        name_disk(database, identity.disk).map_err(failed)?;
    }
    Ok(Some((identity, commits)))
}

/// Returns `None` for the database of another program. A new database belongs to `id`.
fn read_about(transaction: &WriteTransaction, id: NodeId) -> Result<Option<About>, Error> {
    let is_empty = transaction.list_tables()?.next().is_none()
        && transaction.list_multimap_tables()?.next().is_none();
    let table = transaction.open_table(ABOUT)?;
    let get = |name| Ok::<_, Error>(table.get(name)?.map(|number| number.value()));
    let Some(format) = get("format")?.or_else(|| is_empty.then_some(1)) else {
        return Ok(None);
    };
    let life = get("life")?.unwrap_or(0);
    Ok(Some(About {
        format,
        node: get("node")?.map_or(id, NodeId),
        incarnation: Incarnation(life),
        disk: get("disk")?,
        commits: get("commits")?.unwrap_or(0),
        is_checked: get("checked")? == Some(life),
    }))
}

/// Compares the records with `sum` if that is current, and otherwise sets it.
fn check_sum(transaction: &WriteTransaction, is_current: bool) -> Result<(), Error> {
    let mut sum = 0_u64;
    for entry in transaction.open_table(RECORDS)?.iter()? {
        let (key, value) = entry?;
        sum = sum.wrapping_add(checksum(key.value(), value.value()));
    }
    let mut about = transaction.open_table(ABOUT)?;
    let saved = about.insert("sum", sum)?.map(|saved| saved.value());
    if is_current && saved != Some(sum) {
        return Err(Error::Corrupted(damaged().to_string()));
    }
    Ok(())
}

fn record_incarnation(
    transaction: WriteTransaction,
    id: NodeId,
    incarnation: Incarnation,
    is_new: bool,
) -> Result<(), Error> {
    let mut table = transaction.open_table(ABOUT)?;
    if table.get("format")?.is_none() {
        table.insert("format", 1)?;
    }
    table.insert("node", id.0)?;
    table.insert("life", incarnation.0)?;
    table.insert("checked", incarnation.0)?;
    if is_new {
        table.insert("new", 1)?;
        table.remove("disk")?;
    }
    drop(table);
    transaction.open_table(DISKS)?;
    Ok(transaction.commit()?)
}

fn name_disk(database: &Database, disk: u64) -> Result<(), Error> {
    let transaction = database.begin_write()?;
    transaction.open_table(ABOUT)?.insert("disk", disk)?;
    Ok(transaction.commit()?)
}
