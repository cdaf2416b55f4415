//! Turns the state of a running member into the chunks of a backup.

use std::io;
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::env::Env;
use quorate_raft_node::health::Condition;
use quorate_raft_node::{
    DurableStateMachine, Frozen, Index, Pace, ReadAt, ReadLevel, Rest, StateMachine, StoreError,
    tree,
};

use super::files::{CHUNK_BYTES, chunks};
use super::format::Head;
use super::{Backup, Chunks, Scratch, blocking};
use crate::Error;
use crate::audience::Audience;
use crate::calls::Boxed;
use crate::local::Local;
use crate::replica::Replica;
use crate::writer::Retries;

type Stream = Box<dyn Iterator<Item = io::Result<Bytes>> + Send>;

/// The chunks of a backup, of at most 1 MiB. A drop removes the copy of the state.
pub(crate) struct Source {
    env: Arc<dyn Env>,
    /// `None` after the last chunk.
    rest: Option<Stream>,
    crc: crc32fast::Hasher,
}

/// A state that later commands do not change.
enum Fixed {
    InMemory(Frozen),
    OnDisk(Rest, Scratch),
}

/// Ends the slow part of a copy when nobody waits for it.
struct StopOnDrop(Arc<Pace>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Local {
    /// Fails if this member must give no backup.
    pub(crate) fn check_backup(&self, audience: Audience) -> Result<(), Error> {
        let id = self.roster.id();
        let node = self.roster.status();
        let obstacle = node.conditions(id).against(Condition::may_send_state);
        let Some(condition) = obstacle.filter(|_| audience == Audience::User) else {
            return Ok(());
        };
        let why = match node.mark() {
            Some(index) => format!(
                "the state of {id} has differed from that of the others since entry {index} or \
                 earlier"
            ),
            None => format!("{id} {condition}"),
        };
        Err(Error::NotDone(format!(
            "{why}. Take the backup from another member, or use `quorate backup --force`"
        )))
    }

    /// Returns when the state is copied. Without `is_current`, it needs no majority.
    /// `timeout` limits only the wait for a majority.
    pub(crate) async fn begin_backup(
        &self,
        audience: Audience,
        is_current: bool,
        timeout: Duration,
    ) -> Result<Source, Error> {
        self.check_backup(audience)?;
        if is_current {
            let confirm = |patience| {
                let view = Arc::new(|_: &Replica, _| ());
                self.attempt_read(audience, ReadLevel::Anywhere, view, patience)
            };
            Retries::local(&self.link, timeout).repeat(confirm).await?;
        }
        tokio::select! {
            biased;
            end = self.roster.end() => Err(end),
            source = self.copy_state(is_current) => {
                self.check_backup(audience)?;
                source.map_err(failed)
            }
        }
    }

    async fn copy_state(&self, is_current: bool) -> Result<Source, StoreError> {
        let is_in_memory = self.program.is_in_memory;
        let env = Arc::clone(&self.link.env);
        let data = self.settings.data.clone();
        let fix = move |replica: &mut Replica, at: ReadAt| -> Result<_, StoreError> {
            if at.applied == Index::ZERO {
                Err(
                    "this member has applied nothing since its start, and has no snapshot. Start \
                     a majority, or recover the cluster",
                )?;
            }
            let fixed = if is_in_memory {
                Fixed::InMemory(replica.freeze())
            } else {
                let folder = Scratch::folder(&*env, &data)?;
                Fixed::OnDisk(replica.copy(&folder.path)?, folder)
            };
            let index = replica.control.command_index(at.applied);
            Ok((fixed, at.applied, index, replica.control.version()))
        };
        let fixed = self.node.read_mut(ReadLevel::Local, fix).await;
        let (fixed, applied, index, version) = fixed??;
        let last = self.roster.status().raft.last.index;
        let later = last.0.saturating_sub(applied.0);
        let head = Head {
            backup: Backup {
                cluster: self.settings.cluster.clone(),
                index,
                version,
                is_current,
                unapplied: if is_current { 0 } else { later },
            },
            saved_at: self.link.micros(),
            is_in_memory,
            parts: Vec::new(),
        };
        let env = Arc::clone(&self.link.env);
        let rate = self.settings.tuned().snapshot_bytes_per_second;
        let pace = Arc::new(Pace::new_in(Arc::clone(&env), rate));
        let _stop = StopOnDrop(Arc::clone(&pace));
        let rest = Some(blocking(&env, move || fixed.finish(head, &pace)).await?);
        let crc = crc32fast::Hasher::new();
        Ok(Source { env, rest, crc })
    }
}

impl Fixed {
    /// Returns the file without its checksum.
    fn finish(self, mut head: Head, pace: &Pace) -> Result<Stream, StoreError> {
        let parts: Stream = match self {
            Self::InMemory(frozen) => {
                let snapshot = frozen.into_bytes()?;
                head.parts.push(("state".into(), snapshot.len() as u64));
                Box::new(split(snapshot))
            }
            Self::OnDisk(rest, folder) => {
                rest.finish(pace)?;
                let mut files = Vec::new();
                for name in tree::walk(&*folder.files, &folder.path)? {
                    if tree::is_folder(&name) {
                        head.parts.push((name, 0));
                        continue;
                    }
                    let file = folder.open(&name)?;
                    // Only a sync reports a failed write of the cache.
                    file.sync()?;
                    let part = (name, file.size()?);
                    head.parts.push(part.clone());
                    files.push(part);
                }
                // A state can have more files than a process may open.
                let read = move |(name, bytes): (String, u64)| -> Stream {
                    match folder.open(&name) {
                        Ok(file) => Box::new(chunks(file, 0..bytes)),
                        Err(error) => Box::new(once(Err(error))),
                    }
                };
                Box::new(files.into_iter().flat_map(read))
            }
        };
        Ok(Box::new(split(head.encode()?).chain(parts)))
    }
}

impl Chunks for Source {
    fn next(&mut self) -> Boxed<'_, Result<Option<Bytes>, Error>> {
        Box::pin(async {
            // After an error or a dropped call, no checksum follows.
            let Some(mut rest) = self.rest.take() else {
                return Ok(None);
            };
            // At the end, that thread also removes the copy.
            let next = blocking(&self.env, move || Some((rest.next()?, rest)));
            let Some((chunk, rest)) = next.await else {
                let checksum = self.crc.clone().finalize();
                return Ok(Some(checksum.to_le_bytes().to_vec().into()));
            };
            let chunk = chunk.map_err(failed)?;
            debug_assert!(chunk.len() <= CHUNK_BYTES);
            self.crc.update(&chunk);
            self.rest = Some(rest);
            Ok(Some(chunk))
        })
    }
}

fn split(mut bytes: Bytes) -> impl Iterator<Item = io::Result<Bytes>> {
    let starts = (0..bytes.len()).step_by(CHUNK_BYTES);
    starts.map(move |_| Ok(bytes.split_to(bytes.len().min(CHUNK_BYTES))))
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::NotDone(format!("cannot copy the state for a backup: {error}"))
}
