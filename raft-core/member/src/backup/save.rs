//! Writes the chunks of a backup to a file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_log::files::{Mode, OpenFile};
use quorate_raft_node::env::Env;
use quorate_raft_node::{Index, StoreError};

use super::files::chunks;
use super::format::{Head, MAGIC, Saved};
use super::{Backup, BackupCheck, Scratch, blocking};
use crate::Error;
use crate::calls::Boxed;

/// The bytes of a backup, from this process or from another one.
pub(crate) trait Chunks {
    /// `None` at the end.
    fn next(&mut self) -> Boxed<'_, Result<Option<Bytes>, Error>>;
}

/// Replaces the file at `path` only by a backup that is whole and durable.
pub(crate) async fn save(
    env: &Arc<dyn Env>,
    path: &Path,
    mut from: impl Chunks,
) -> Result<Backup, Error> {
    let failed = |error| {
        let path = path.display();
        Error::Refused(format!("cannot save a backup as {path}: {error}"))
    };
    let unfinished = Scratch::new(&**env, path);
    let path = Path::new(".").join(path);
    let created = blocking(env, || Sink::create(unfinished, path));
    let mut sink = created.await.map_err(failed)?;
    while let Some(chunk) = from.next().await? {
        let written = blocking(env, move || sink.write(&chunk));
        sink = written.await.map_err(failed)?;
    }
    blocking(env, || sink.publish()).await.map_err(failed)
}

struct Sink {
    file: Box<dyn OpenFile>,
    check: BackupCheck,
    unfinished: Scratch,
    path: PathBuf,
}

impl Sink {
    fn create(unfinished: Scratch, path: PathBuf) -> Result<Self, StoreError> {
        unfinished.files.check_backup_target(&path, MAGIC)?;
        Ok(Self {
            file: unfinished.files.open(&unfinished.path, Mode::New)?,
            check: BackupCheck::default(),
            unfinished,
            path,
        })
    }

    fn write(mut self, chunk: &[u8]) -> Result<Self, StoreError> {
        self.check.add(chunk);
        self.file.write_all_at(chunk, self.file.size()?)?;
        // A sync of the log on the same disk may have to wait for all unsynced bytes.
        self.file.sync()?;
        Ok(self)
    }

    fn publish(self) -> Result<Backup, StoreError> {
        let new = self.check.finish()?;
        let files = &*self.unfinished.files;
        let path = &self.path;
        // The file may have appeared while the backup arrived.
        files.check_backup_target(path, MAGIC)?;
        let may_be_ahead =
            || Head::peek(files, path).is_none_or(|old| old.backup.index > new.index);
        if files.kind(path)?.is_some() && may_be_ahead() {
            let old = Saved::open(files, path).map(|old| old.head.backup);
            match old.map_err(StoreError::into_inner) {
                Ok(old) if old.index <= new.index => {}
                // The cluster may have been bootstrapped again by mistake.
                Ok(old) if new.is_current || old.cluster != new.cluster => {
                    keep_copy(&self.unfinished, path, old.index)?
                }
                Ok(old) => Err(format!(
                    "it reaches index {}, and the stale backup only {}. Name another file",
                    old.index, new.index
                ))?,
                Err(error) if !new.is_current && error.is::<io::Error>() => Err(error)?,
                Err(_) => {}
            }
        }
        drop(self.file);
        files.rename(&self.unfinished.path, path)?;
        files.sync_directory(&path.with_file_name(""))?;
        Ok(new)
    }
}

/// Copies a backup to a free name beside it, durably.
fn keep_copy(beside: &Scratch, path: &Path, index: Index) -> io::Result<()> {
    let files = &beside.files;
    let mut unfinished = Scratch {
        files: Arc::clone(files),
        path: beside.path.clone(),
    };
    unfinished.path.as_mut_os_string().push("0");
    let mut kept = path.to_owned();
    kept.as_mut_os_string().push(format!(".index-{}", index.0));
    while files.kind(&kept)?.is_some() {
        kept.as_mut_os_string().push("+");
    }
    let old = files.open(path, Mode::Read)?;
    let all = 0..old.size()?;
    let copy = files.open(&unfinished.path, Mode::New)?;
    for chunk in chunks(old.into(), all) {
        copy.write_all_at(&chunk?, copy.size()?)?;
        copy.sync()?;
    }
    drop(copy);
    files.rename(&unfinished.path, &kept)?;
    tracing::warn!(
        kept = %kept.display(),
        "the cluster is behind its last backup, so that one is kept"
    );
    files.sync_directory(&path.with_file_name(""))
}
