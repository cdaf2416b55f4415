//! Tools for the work on files.

use std::io;
use std::ops::Range;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_log::files::{FileSystem, Mode, OpenFile};
use quorate_raft_node::env::Env;

use crate::calls::Boxed;
use crate::erased::Erased;

pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// The folder in a member's directory for the copies of backups and restores.
const FOLDER: &str = "unfinished-copies";

/// A file or a folder that a drop removes.
pub(crate) struct Scratch {
    pub(crate) files: Arc<dyn FileSystem>,
    pub(crate) path: PathBuf,
}

impl Scratch {
    /// Chooses a random path that begins with `prefix`, and creates nothing.
    pub(crate) fn new(env: &dyn Env, prefix: &Path) -> Self {
        let files = Arc::clone(env.files());
        let mut path = prefix.to_owned();
        let suffix = format!(".unfinished-{}", files.random());
        path.as_mut_os_string().push(suffix);
        Self { files, path }
    }

    /// Creates an empty folder in the directory of a member.
    pub(crate) fn folder(env: &dyn Env, data: &Path) -> io::Result<Self> {
        let folder = Self::new(env, &data.join(FOLDER).join("state"));
        folder.files.establish(&folder.path)?;
        Ok(folder)
    }

    /// Opens a file of this folder for reading.
    pub(super) fn open(&self, name: impl AsRef<Path>) -> io::Result<Arc<dyn OpenFile>> {
        Ok(self.files.open(&self.path.join(name), Mode::Read)?.into())
    }

    /// Removes the folders that a crash has left. The caller has locked `data`.
    pub(crate) fn clean(env: &dyn Env, data: &Path) {
        // If this fails, the next start removes them.
        if let Ok(Some(_)) = env.files().kind(&data.join(FOLDER)) {
            let _ = env.files().remove(&data.join(FOLDER));
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The removal of a folder fails if another thread adds a file meanwhile.
        let _ = (0..3).find(|_| self.files.remove(&self.path).is_ok());
    }
}

/// Reads a part of a file.
pub(super) fn chunks(
    file: Arc<dyn OpenFile>,
    part: Range<u64>,
) -> impl Iterator<Item = io::Result<Bytes>> {
    let end = part.end;
    part.step_by(CHUNK_BYTES).map(move |at| {
        let mut chunk = vec![0; (end - at).min(CHUNK_BYTES as u64) as usize];
        file.read_exact_at(&mut chunk, at)?;
        Ok(chunk.into())
    })
}

/// Runs `work` on a thread that may block. A panic continues in the caller.
pub async fn blocking<T: Send + 'static>(
    env: &Arc<dyn Env>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let work = Box::new(|| Erased::new(work()));
    on_thread(env, work).await.open()
}

fn on_thread(env: &Arc<dyn Env>, work: Box<dyn FnOnce() -> Erased + Send>) -> Boxed<'_, Erased> {
    Box::pin(async move {
        // The simulator has no tokio runtime, and its files never block.
        if !env.has_tokio_timers() {
            return work();
        }
        match tokio::task::spawn_blocking(work).await {
            Ok(done) => done,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down, and drops the caller.
            Err(_) => std::future::pending().await,
        }
    })
}
